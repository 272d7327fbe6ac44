"""The registry of document types. Drivers are loaded on demand."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Final

from gateway.pipeline.plan.plugins import document_types, driver_plugin

if TYPE_CHECKING:
    from gateway.core.documents.document import DocumentKind

_JSON: Final = "json"  # built in; belongs to no driver


class DocumentKinds(Mapping[str, "DocumentKind"]):
    """Maps each document type to its reader and writer, imported from the driver on first use."""

    def __getitem__(self, name: str) -> DocumentKind:
        if name == _JSON:
            from gateway.pipeline.translate.documents.json_document import KIND

            return KIND
        kind = driver_plugin(document_types()[name]).document(name)
        if kind is None:
            raise KeyError(name)
        return kind

    def __iter__(self) -> Iterator[str]:
        return iter((_JSON, *document_types()))

    def __len__(self) -> int:
        return 1 + len(document_types())
