"""The app's tables."""

from django.db import models


class Note(models.Model):
    text = models.CharField(max_length=200)
    attachment = models.FileField(blank=True)

    def __str__(self) -> str:
        return str(self.text)
