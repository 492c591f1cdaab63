"""Lists and adds notes, and serves their attachments."""

from django.http import FileResponse, HttpRequest, HttpResponse
from django.shortcuts import get_object_or_404, redirect, render

from .forms import NoteForm
from .models import Note


def index(request: HttpRequest) -> HttpResponse:
    if request.method == "POST":
        form = NoteForm(request.POST, request.FILES)
        if form.is_valid():
            form.save()
            return redirect("index")
    else:
        form = NoteForm()
    return render(request, "notes/index.html", {"form": form, "notes": Note.objects.order_by("-pk")})


def attachment(request: HttpRequest, pk: int) -> FileResponse:
    note = get_object_or_404(Note.objects.exclude(attachment=""), pk=pk)
    # As a download, an uploaded page cannot run its scripts on this site.
    return FileResponse(note.attachment.open(), as_attachment=True)
