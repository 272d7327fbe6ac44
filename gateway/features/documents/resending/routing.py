"""Applies the routes of a configuration to stored documents, as if they had just arrived."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache, cached_property, partial
from typing import Final, TypeAlias

import msgspec

from gateway.config.document_models import DocumentsSpec
from gateway.core.documents.document import DocumentKind
from gateway.core.errors import StorageError
from gateway.features.documents.fields import FieldReader
from gateway.features.documents.records import StoredDocument, id_text
from gateway.features.documents.route_edits import RouteEdits
from gateway.features.documents.route_translations import DocumentTranslations
from gateway.features.documents.routes import Route, Routes, routed_paths
from gateway.features.documents.storage.store import DocumentStore
from gateway.features.documents.translation import Translation

_log = logging.getLogger("gateway.documents")

RouteStored: TypeAlias = Callable[[DocumentStore, StoredDocument], Mapping[str, Translation]]
"""A function that returns what the routes send to each destination. May block."""


class ResendRules(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of a configuration that the gate needs."""

    route: RouteStored
    destinations: Collection[str]
    types: Mapping[str, DocumentKind]
    edits: RouteEdits | None = None


class StoredRouter:
    """Routes stored documents according to a `documents` section that need not be active yet."""

    def __init__(
        self,
        section: DocumentsSpec,
        routes: Sequence[Route],
        types: Mapping[str, DocumentKind],
    ) -> None:
        self._section: Final = section
        self._types: Final = types
        self._places: Final = cache(lambda source, type_: tuple(routed_paths(section, source, type_)))
        self._reader: Final = cache(lambda type_, paths: FieldReader(types.get(type_), paths))
        self._routes_without: Final = cache(
            lambda paths: Routes(
                [route for route in routes if route.where.keys().isdisjoint(paths)],
                destinations=section.destinations,
            )
        )

    @cached_property
    def _translations(self) -> DocumentTranslations:
        translations = DocumentTranslations(self._types)
        translations.use(self._section, None)
        return translations

    def route(self, store: DocumentStore, stored: StoredDocument) -> Mapping[str, Translation]:
        """Implement `RouteStored`. A route that needs an unreadable field does not match."""
        document, load = stored.document, partial(store.spool.read, stored.document)
        paths, fields = self._places(stored.source, document.type), dict(stored.fields)

        def read(*selected: str) -> bool:
            try:
                reader = self._reader(document.type, selected)
                if reader.paths:
                    fields.update(reader.read(document, load)[1])
            except (ValueError, StorageError):  # the error text may contain patient data
                return False
            return True

        unreadable = () if read(*paths) else tuple(path for path in paths if not read(path))
        if unreadable:
            facts = {"id": id_text(stored.id), "fields": ", ".join(unreadable)}
            _log.warning("routes cannot read the fields of a stored document", extra=facts)
        return self._routes_without(unreadable).destinations(
            document.type, fields, source=stored.source, unfit=self._translations.unfit(document, load)
        )
