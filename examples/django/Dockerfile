FROM debian:trixie-backports
RUN apt-get update \
    && apt-get install -y --no-install-recommends \
        gunicorn python3-django/trixie-backports python3-psycopg python3-whitenoise \
    && rm -rf /var/lib/apt/lists/*
ENV PYTHONUNBUFFERED=1
WORKDIR /app
COPY . .
# A new volume takes its owner from the image's directory.
RUN python3 manage.py collectstatic --no-input && install -d -o www-data -g www-data /srv/uploads
USER www-data
EXPOSE 8000
CMD ["gunicorn", "--bind", "0.0.0.0:8000", "--workers", "2", "--threads", "4", "config.wsgi"]
