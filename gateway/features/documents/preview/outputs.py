"""Routes and edits a document as a delivery would, without storing or sending it."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from functools import cache, partial
from itertools import islice
from typing import Any, Final, Literal, NamedTuple

import msgspec

from gateway.config.document_models import DocumentsSpec
from gateway.core.documents.document import Document, DocumentKind
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_paths import DocumentFilter
from gateway.core.errors import LinkError, StorageError
from gateway.core.poison import isolated
from gateway.features.documents.api import EditPreview
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.preview.changes import Nodes, changed_fields, outline, shortened
from gateway.features.documents.route_edits import RouteEdits
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.routes import Routes, routes_of
from gateway.features.documents.translation import map_name, read_head
from gateway.pipeline.edit.function_steps import DroppedError, StepError, StepProcesses
from gateway.pipeline.edit.run import EditOutput, digest_of

# Limit (Documents): Changed fields that the preview of an edit shows for one destination.
# Beyond: The others are counted.
CHANGES_MAX: Final = 2_000
_NO_FIELD: Final = "it changes no value, only how the document is written"


class Output(NamedTuple):
    """The result of the routes for one destination."""

    content: Content | None = None  # None if the edit fails, or if only parts or the output of maps are sent
    is_edited: bool = False
    error: str = ""  # why the document would not be sent
    failure: Literal["failed", "dropped", "waiting"] = "failed"  # with `error`
    maps: tuple[str, ...] = ()
    routes: tuple[int, ...] = ()  # indexes of the matching routes that have an edit
    parts: tuple[tuple[str, EditOutput], ...] = ()  # see `RouteEdits.parts`; each with the map that reads it

    @property
    def documents(self) -> list[Content]:
        """The documents after the edits and before any map."""
        return [*filter(None, (self.content,)), *(part.content for _, part in self.parts)]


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
        self._steps: Final = StepProcesses()

    def close(self) -> None:
        """End the processes of `python` steps. Otherwise they end with this object."""
        self._steps.close()

    def kind_of(self, source: str) -> DocumentKind | None:
        """Return the parser for the documents of a source, if they have one."""
        return self._types.get(self.section.sources[source].model.type)

    def outputs(
        self, type_: str, content: Content, *, source: str, fields: Mapping[str, str], received_ns: int = 0
    ) -> dict[str, Output]:
        """Return the result for each destination that the document is routed to.

        `fields` has the envelope, and `received_ns` defaults to now.
        Raises `ValueError` if the routes cannot read the fields that they need.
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
            maps = tuple(filter(None, map(map_name, translation.maps)))
            output = Output(
                content if translation.has_original else None,
                translation.is_edited,
                maps=maps,
                routes=self._edited_routes(name, type_, source, fields),
            )
            arguments: dict[str, Any] = {
                "source": source,
                "fields": fields,
                "accepted": translation,
                "received_ns": received_ns or time.time_ns(),
                "call": partial(self._steps.call, type_),
            }
            try:
                parts = tuple(
                    (map_name(entry), part)
                    for entry in translation.maps
                    for part in self._edits.parts(name, type_, content, entry, **arguments)
                )
                if not all(reader for reader, _ in parts):
                    output = output._replace(content=None)
                elif translation.is_edited:
                    output = output._replace(content=self._edits.edited(name, type_, content, **arguments))
                output = output._replace(parts=parts)
            except DroppedError as error:
                output = output._replace(content=None, error=error.full_reason, failure="dropped")
            except StepError as error:
                output = output._replace(content=None, error=error.full_reason)
            except LinkError as error:
                output = output._replace(content=None, error=str(error), failure="waiting")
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

        def compared(preview: EditPreview, edited: Content) -> EditPreview:
            if _is_identical(content, edited):
                return msgspec.structs.replace(preview, outcome="unchanged")
            return _with_changes(preview, original, partial(outline, self._types[type_], edited))

        previews = []
        for name, output in outputs.items():
            preview = EditPreview(destination=name, outcome="edited", maps=output.maps)
            if output.error:
                preview = msgspec.structs.replace(preview, outcome=output.failure, reason=output.error)
            elif output.content is None or not output.is_edited:
                preview = msgspec.structs.replace(preview, outcome="original" if output.content else "mapped")
            else:
                preview = compared(preview, output.content)
            if output.content or not output.parts or set(output.maps) - dict(output.parts).keys():
                previews.append(preview)
            count = len(output.documents)
            for number, (reader, part) in enumerate(output.parts, count - len(output.parts) + 1):
                preview = EditPreview(
                    destination=name,
                    outcome="edited",
                    maps=(reader,) if reader else (),
                    part=f"part {number} of {count}" if count > 1 or part.suffix else "",
                )
                if part.suffix:
                    reason = f"only an embedded {part.suffix} file of {part.content.size_bytes} bytes is sent"
                    previews.append(msgspec.structs.replace(preview, reason=reason))
                else:
                    previews.append(compared(preview, part.content))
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
    return digest_of(first) == digest_of(second)
