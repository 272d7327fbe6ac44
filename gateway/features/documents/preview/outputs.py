"""Routes and edits a document as a delivery would, without storing or sending it."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from functools import cache, partial
from itertools import islice
from typing import Final, NamedTuple

import msgspec

from gateway.config.document_models import DocumentsSpec
from gateway.core.document import Document, DocumentKind
from gateway.core.document_editing import Content
from gateway.core.document_paths import DocumentFilter
from gateway.core.errors import StorageError
from gateway.core.poison import isolated
from gateway.features.documents.api import EditPreview
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.preview.changes import Nodes, changed_fields, outline, shortened
from gateway.features.documents.route_edits import RouteEdits
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.routes import Routes, routes_of
from gateway.features.documents.translation import EDITED, NO_MAP, join_chunks

# Limit (Documents): Changed fields that the preview of an edit shows for one destination.
# Beyond: The others are counted.
CHANGES_MAX: Final = 2_000
_NO_FIELD: Final = "it changes no value, only how the document is written"


class Output(NamedTuple):
    """The result of the routes for one destination."""

    content: Content | None = None  # None if the edit fails, or if only the output of maps is sent
    is_edited: bool = False
    error: str = ""  # why the document would be dead-lettered
    maps: tuple[str, ...] = ()
    routes: tuple[int, ...] = ()  # indexes of the matching routes that have an edit


def read_head(content: Content, bytes_min: int) -> bytes:
    """Return at least the first `bytes_min` bytes of a document, or all of them if it is 0."""
    return join_chunks(content.chunks(), bytes_min)


class Previewer:
    """The routes and edits of one `documents` section. Methods block, and may raise `StorageError`."""

    def __init__(self, section: DocumentsSpec, types: Mapping[str, DocumentKind]) -> None:
        """`types` has the parser of each document type."""
        self.section: Final = section
        self._types: Final = types
        self._route_list: Final = routes_of(section)
        self._routes: Final = Routes(self._route_list, destinations=section.destinations)
        self._edits: Final = RouteEdits(section, types)
        self._maps: Final = DocumentTranslations(types)
        self._maps.use(section, None)

    def kind_of(self, source: str) -> DocumentKind | None:
        """Return the parser for the documents of a source, if they have one."""
        return self._types.get(self.section.sources[source].model.type)

    def outputs(
        self, type_: str, content: Content, *, source: str, fields: Mapping[str, str]
    ) -> dict[str, Output]:
        """Return the result for each destination that the document is routed to.

        `fields` has the envelope. Raises `ValueError` if the routes cannot read the fields that they need.
        """
        document, load = (
            Document(type=type_, digest="", size_bytes=content.size_bytes),
            partial(read_head, content),
        )
        paths = {path for route in self._route_list if route.admits(type_, source) for path in route.where}
        try:
            fields = {**fields, **FieldReader(self._types.get(type_), paths).read(document, load)[1]}
        except ValueError as error:
            raise ValueError(f"the routes cannot read it: {error}") from None
        routed = self._routes.destinations(
            type_, fields, source=source, unfit=self._maps.unfit(document, load)
        )
        outputs = {}
        for name, translation in routed.items():
            maps = tuple(map_name for map_name in translation.maps if map_name not in {NO_MAP, EDITED})
            output = Output(content if translation.has_original else None, maps=maps)
            if translation.is_edited:
                output = output._replace(
                    is_edited=True, routes=self._edited_routes(name, type_, source, fields)
                )
                try:
                    edited = self._edits.edited(name, type_, content, source=source, fields=fields)
                    output = output._replace(content=edited)
                except ValueError as error:
                    output = output._replace(content=None, error=str(error))
            outputs[name] = output
        return outputs

    def _edited_routes(
        self, destination: str, type_: str, source: str, fields: Mapping[str, str]
    ) -> tuple[int, ...]:
        return tuple(
            index
            for index, route in enumerate(self.section.routes)
            if route.edit
            and destination in route.to
            and source in (route.sources or (source,))
            and type_ in (route.type or (type_,))
            and DocumentFilter(route.where).matches(fields)
        )

    def describe(
        self, type_: str, content: Content, outputs: Mapping[str, Output]
    ) -> tuple[EditPreview, ...]:
        """Compare each output with the original."""
        original = cache(lambda: outline(self._types[type_], content))
        previews = []
        for name, output in outputs.items():
            preview = EditPreview(destination=name, outcome="edited", maps=output.maps)
            if output.error:
                preview = msgspec.structs.replace(preview, outcome="failed", reason=output.error)
            elif output.content is None or not output.is_edited:
                preview = msgspec.structs.replace(preview, outcome="original" if output.content else "mapped")
            elif _is_identical(content, output.content):
                preview = msgspec.structs.replace(preview, outcome="unchanged")
            else:
                preview = _with_changes(
                    preview, original, partial(outline, self._types[type_], output.content)
                )
            previews.append(preview)
        return tuple(previews)


def _with_changes(
    preview: EditPreview, before: Callable[[], Nodes], after: Callable[[], Nodes]
) -> EditPreview:
    try:
        with isolated(ValueError, StorageError):
            changes = changed_fields(before(), after())
            shown, left_out = tuple(map(shortened, islice(changes, CHANGES_MAX))), sum(1 for _ in changes)
    except ValueError as error:
        return msgspec.structs.replace(preview, reason=f"its result cannot be compared: {error}")
    return msgspec.structs.replace(
        preview, changes=shown, left_out=left_out, reason="" if shown else _NO_FIELD
    )


def _is_identical(first: Content, second: Content) -> bool:
    """Return whether two documents have the same bytes, however they are divided into chunks."""
    if first is second or first.size_bytes != second.size_bytes:
        return first is second
    return _digest(first) == _digest(second)


def _digest(content: Content) -> bytes:
    checksum = hashlib.sha256()
    for chunk in content.chunks():
        checksum.update(chunk)
    return checksum.digest()
