"""The site's URLs."""

from django.urls import path
from notes import views

urlpatterns = [
    path("", views.index, name="index"),
    path("notes/<int:pk>/attachment", views.attachment, name="attachment"),
]
