"""Reads example documents for previews and test cases, and finds the source that would receive them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from gateway.config.document_models import DocumentsSpec, SourceModel
from gateway.config.parsing.scalars import choice, format_choices
from gateway.core.documents.document import ATTACHED_BYTES_MAX, DocumentKind, HeadedKind
from gateway.core.documents.document_editing import Content
from gateway.core.errors import StorageError
from gateway.core.poison import isolated
from gateway.features.documents.preview.outputs import Previewer
from gateway.features.documents.translation import read_head
from gateway.pipeline.edit.templates import envelope_uses

_CHUNK_BYTES: Final = 1 << 20


def file_content(path: Path) -> Content:
    """Return the content of a file. A large one is read on demand. Raises `StorageError`."""

    def chunks() -> Iterator[bytes]:
        try:
            with path.open("rb") as file:
                while chunk := file.read(_CHUNK_BYTES):
                    yield chunk
        except OSError as error:
            raise StorageError(f"{path}: cannot be read: {error.strerror or error}") from None

    size_bytes = path.stat().st_size if path.is_file() else 0  # a pipe can be read only once
    return Content(size_bytes, chunks) if size_bytes > _CHUNK_BYTES else Content.of(b"".join(chunks()))


def split_file(content: Content, source: SourceModel, kind: DocumentKind | None) -> list[Content]:
    """Return the documents in a file, unless the source would store the file as one. Raises `ValueError`."""
    headed: object = kind
    is_whole = not getattr(source, "split", True) or isinstance(headed, HeadedKind)
    if kind is None or is_whole or content.size_bytes > ATTACHED_BYTES_MAX:
        return [content]
    return [Content.of(data) for data in kind.split(read_head(content, 0))]


def choose_source(
    previewer: Previewer, content: Content, *, name: str | None, destination: str | None
) -> str:
    """Return the source with this name, or else the only one that could receive the document for an edit.

    Raises `ValueError` that lists the sources to choose from.
    """
    section = previewer.section
    if name is not None:
        if name not in section.sources:
            raise ValueError(f"found the source {name!r}, expected {choice(name, section.sources)}")
        return name
    routes = [route for route in section.routes if destination is None or destination in route.to]
    routes = [route for route in routes if route.edit] or routes
    names = [
        candidate
        for candidate, spec in section.sources.items()
        if any(
            candidate in (route.sources or (candidate,))
            and spec.model.type in (route.type or (spec.model.type,))
            for route in routes
        )
    ] or list(section.sources)
    if len(names) > 1:
        names = [
            candidate for candidate in names if _can_parse(previewer.kind_of(candidate), content)
        ] or names
    if len(names) != 1:
        raise ValueError(f"found no source name, expected {format_choices(names)}")
    return names[0]


def _can_parse(kind: DocumentKind | None, content: Content) -> bool:
    if kind is None:
        return False
    headed: object = kind
    try:
        with isolated(ValueError, StorageError):
            if isinstance(headed, HeadedKind):
                kind.look(read_head(content, headed.head_bytes))
            else:
                kind.look(kind.split(read_head(content, ATTACHED_BYTES_MAX))[0])
    except ValueError:
        return False
    return True


def as_stored(content: Content, source: SourceModel) -> Content:
    """Return a document as the source would store it."""
    complete = source.completion()
    return content if complete is None else Content.of(complete(read_head(content, 0)))


def missing_envelope(
    section: DocumentsSpec, source: str, fields: Mapping[str, str], *, destination: str | None
) -> list[str]:
    """Return the envelope paths that the source supplies and its routes use, but that `fields` lacks."""
    used: set[str] = set()
    for route in section.routes:
        if destination in {None, *route.to} and source in route.carried_sources(section.sources):
            used.update(route.where)
            for step in route.edit or ():
                used.update(path for _, path in envelope_uses(step))
    return [path for path in section.sources[source].model.envelope() if path in used and path not in fields]


def default_envelope(source: SourceModel) -> dict[str, str]:
    """Return the envelope values that are the same for all documents of a source."""
    return {path: text for path, text in source.envelope().items() if text is not None}
