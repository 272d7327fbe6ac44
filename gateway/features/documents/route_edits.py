"""Selects and applies the edit with which a document goes to a destination. Delivery and previews share it.

The store has only the original, so the current routes decide. The record of a queued document names the edit
that it was accepted with, which keeps it from being sent unedited after the routes have changed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache, partial
from typing import Final, NamedTuple

from gateway.config.document_models import DocumentsSpec
from gateway.core.documents.document import Document, DocumentKind
from gateway.core.documents.document_editing import Content, EditableKind
from gateway.core.documents.document_paths import DocumentFilter
from gateway.core.errors import LinkError
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.routes import routes_of
from gateway.features.documents.translation import EDIT_REMOVED, NO_MAP, Translation, map_name, read_head
from gateway.pipeline.edit.function_steps import CallStep
from gateway.pipeline.edit.run import Edit, EditOutput, WouldBlockError
from gateway.pipeline.edit.steps import compile_edit

_NO_ROUTE: Final = "no route sends this document to this destination, so its edit is unknown: add a route"


class _Candidates(NamedTuple):
    """The routes from one source to one destination that have the same map, or none."""

    routes: list[tuple[DocumentFilter, str]]  # the `where` and the edit of each
    reader: FieldReader


class RouteEdits:
    """The edits of one `documents` section. It needs no running service, and any thread may use it."""

    def __init__(self, section: DocumentsSpec, types: Mapping[str, DocumentKind]) -> None:
        """`types` has the parser of each document type."""
        self._types: Final = types
        self._tables: Final = section.tables
        self._unusable_tables: Final = section.unusable_tables
        self._routes: Final = routes_of(section)
        self._sources: Final = section.sources
        self._steps: Final = {route.edit_id: route.edit for route in section.routes if route.edit}
        self._compiled: Final[dict[tuple[str, str], Edit]] = {}  # by edit and type
        self._candidates: Final = cache(self._find_candidates)
        self._edits_to: Final[dict[tuple[str, str, str], set[str]]] = {}  # by destination, type and map
        self._with_parts: Final[set[tuple[str, str]]] = set()  # destinations and types
        for route in section.routes:
            for name in route.to if route.edit else ():
                for type_ in route.carried_types(section.sources):
                    self._edits_to.setdefault((name, type_, route.map or NO_MAP), set()).add(route.edit_id)
                    if route.map is None and any(step.has_parts for step in route.edit or ()):
                        self._with_parts.add((name, type_))
        self._edited: Final = {(route.to[0], route.map) for route in self._routes if route.edit}

    def has_edits(self, destination: str) -> bool:
        """Return whether any route to the destination has an edit and no map."""
        return (destination, NO_MAP) in self._edited

    def may_edit(self, destination: str, type_: str) -> bool:
        """Return whether any route to the destination edits documents of a type, with or without a map."""
        return any(key[:2] == (destination, type_) for key in self._edits_to)

    def has_parts(self, destination: str, type_: str) -> bool:
        """Return whether an edit may divide the documents of a type, so that they need `parts`."""
        return (destination, type_) in self._with_parts

    def needs_route(self, destination: str, type_: str) -> bool:
        """Return whether the destination gets edited documents of a type, and so none without a route."""
        return (destination, type_, NO_MAP) in self._edits_to

    def completion(self, source: str, type_: str) -> Callable[[bytes], bytes] | None:
        """Return the `completion` of a source, for documents that it stored before it had one."""
        spec = self._sources.get(source)
        return spec.model.completion() if spec is not None and spec.model.type == type_ else None

    def edited(
        self,
        destination: str,
        type_: str,
        content: Content,
        *,
        source: str,
        fields: Mapping[str, str],
        accepted: Translation | None = None,
        received_ns: int = 0,
        may_block: bool = True,
        call: CallStep,
    ) -> Content | None:
        """Return the document as the destination receives it, or None if it is sent unedited.

        `fields` has the envelope and any fields that are already known. `accepted` is the destination's entry
        in the record of a queued document. Raises `ValueError` with the reason for dead-lettering the
        document, `LinkError` if it must wait for a lookup table, and otherwise as `Edit.apply`.
        """
        queued_with = "" if accepted is None else accepted.edit
        edit_id = self._select((destination, type_, NO_MAP), queued_with, content, source, fields)
        if not edit_id:
            return None
        edit = self._compile(edit_id, type_, may_block=may_block)
        content = self._completed(content, source, type_)
        return edit.apply(content, envelope=fields, received_ns=received_ns, may_block=may_block, call=call)

    def parts(
        self,
        destination: str,
        type_: str,
        content: Content,
        entry: str,
        *,
        source: str,
        fields: Mapping[str, str],
        accepted: Translation,
        received_ns: int,
        call: CallStep,
    ) -> list[EditOutput]:
        """Return the edited input of a map, or the result of `split` or `extract`; otherwise nothing.

        `entry` is one of `accepted.maps`. Blocks, and raises as `edited` does.
        """
        name = map_name(entry)
        if name == NO_MAP and not self.has_parts(destination, type_):
            return []
        edit_id = self._select((destination, type_, name), accepted.edit_of(entry), content, source, fields)
        edit = self._compile(edit_id, type_, may_block=True) if edit_id else None
        if edit is None or not (name or edit.has_parts):
            return []
        content = self._completed(content, source, type_)
        return edit.parts(content, envelope=fields, received_ns=received_ns, call=call)

    def _completed(self, content: Content, source: str, type_: str) -> Content:
        complete = self.completion(source, type_)
        return content if complete is None else Content.of(complete(read_head(content, 0)))

    def _select(
        self,
        key: tuple[str, str, str],
        queued_with: str,
        content: Content,
        source: str,
        fields: Mapping[str, str],
    ) -> str:
        """Return the edit for a destination, type and map, or an empty string if there is none."""
        destination, _, name = key
        if not queued_with and (destination, name) not in self._edited:
            return ""
        matching = self._matching(key, content, source, fields)
        if len(matching) > 1:
            raise ValueError("routes with different edits send this document to this destination")
        if matching:
            (edit_id,) = matching
            if queued_with and not edit_id:
                raise ValueError(EDIT_REMOVED)
        else:  # for example, its source was renamed
            edit_id, remaining = queued_with, self._edits_to.get(key, set())
            if (queued_with or remaining) and queued_with not in remaining:
                raise ValueError(_NO_ROUTE)
        return edit_id

    def _matching(
        self, key: tuple[str, str, str], content: Content, source: str, fields: Mapping[str, str]
    ) -> set[str]:
        """Return the edits of the routes that match, with an empty string for a route without one."""
        destination, type_, name = key
        try:
            routes, reader = self._candidates(destination, type_, name, source)
            if not all(path in fields for path in reader.paths):
                document = Document(type=type_, digest="", size_bytes=content.size_bytes)
                fields = {**fields, **reader.read(document, partial(read_head, content))[1]}
        except ValueError as error:
            raise ValueError(f"cannot read the fields that select its edit: {error}") from None
        return {edit_id for where, edit_id in routes if where.matches(fields)}

    def _find_candidates(self, destination: str, type_: str, name: str, source: str) -> _Candidates:
        routes = [
            route
            for route in self._routes
            if destination in route.to and route.map == name and route.admits(type_, source)
        ]
        paths = dict.fromkeys(path for route in routes for path in route.where)
        return _Candidates(
            [(DocumentFilter(route.where), route.edit) for route in routes],
            FieldReader(self._types.get(type_), paths),
        )

    def _compile(self, edit_id: str, type_: str, *, may_block: bool) -> Edit:
        if (edit_id, type_) in self._compiled:
            return self._compiled[edit_id, type_]
        for step in self._steps[edit_id]:
            for lookup in (step.lookup or {}).values():
                if lookup.columns in self._unusable_tables:
                    raise LinkError(f"the lookup table {lookup.table} is unusable: see `gateway check`")
        if not may_block:  # a document type may load definitions
            raise WouldBlockError
        kind: object = self._types.get(type_)
        if not isinstance(kind, EditableKind):
            raise ValueError(f"edit: documents of type {type_} cannot be edited")
        edit = self._compiled[edit_id, type_] = compile_edit(self._steps[edit_id], kind, self._tables)
        return edit
