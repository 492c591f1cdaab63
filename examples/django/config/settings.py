"""Settings for running behind the gateway. compose.yaml sets the variables."""

import os
from pathlib import Path


def secret(name: str) -> str:
    """Read the file that NAME_FILE names, or else the variable NAME."""
    if path := os.environ.get(f"{name}_FILE"):
        return Path(path).read_text().strip()
    return os.environ.get(name, "")


# Django refuses to use an empty key. The image's build has no secrets, and needs none.
SECRET_KEY = secret("SECRET_KEY")
ALLOWED_HOSTS = [os.environ.get("SITE_HOST", "localhost")]

# The gateway terminates TLS, and replaces this header if a client sends it.
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
CSRF_COOKIE_SECURE = True

INSTALLED_APPS = ["django.contrib.staticfiles", "notes"]
MIDDLEWARE = [
    "config.health.health_check",
    "django.middleware.security.SecurityMiddleware",
    "whitenoise.middleware.WhiteNoiseMiddleware",
    "django.middleware.common.CommonMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]
ROOT_URLCONF = "config.urls"
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": "db",
        "NAME": "notes",
        "USER": "notes",
        "PASSWORD": secret("DB_PASSWORD"),
    }
}
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
TIME_ZONE = "UTC"

# Static files are part of the image, and uploads are on a volume.
STATIC_URL = "static/"
STATIC_ROOT = "/srv/static"
MEDIA_ROOT = "/srv/uploads"
STORAGES = {
    "default": {"BACKEND": "django.core.files.storage.FileSystemStorage"},
    "staticfiles": {"BACKEND": "whitenoise.storage.CompressedManifestStaticFilesStorage"},
}

# Without DEBUG, Django would only mail its errors. This makes them appear in `ctl logs`.
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "WARNING"},
}
