"""Who has to know of every document that comes in and goes out: the audit."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from gateway.core.document import Document
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument


class DocumentTrail(Protocol):
    """The methods that are not coroutines return at once, and raise nothing."""

    def received(
        self, position: Position, document: Document, *, source: str, sender: str, label: str
    ) -> None:
        """It is on disk. `sender`: who brought it, where the source knows that."""
        ...

    def answered(self, stored: StoredDocument, destination: str, refusal: str | None) -> None:
        """The destination has seen it, and took it or said why not. Call `sync` before acting on that."""
        ...

    async def sync(self) -> None:
        """Return once all lines so far are on disk. Raises `StorageError`; the lines are kept for a retry."""
        ...

    def read(self, position: Position, *, source: str, by: str) -> None:
        """Another system asked the source for it. `by`: who, where the source knows that."""
        ...

    def searched(self, places: Sequence[str], *, source: str, by: str) -> None:
        """Another system looked for text at these places of documents."""
        ...

    async def accessed(
        self, did: str, *, source: str, by: str, resources: Sequence[str], places: Sequence[str]
    ) -> None:
        """As `AccessAudit.accessed`: on disk when this returns. Raises `StorageError`."""
        ...


class NoTrail:
    """Implements `DocumentTrail` where nobody has to know."""

    def received(
        self, position: Position, document: Document, *, source: str, sender: str, label: str
    ) -> None:
        """Forgotten."""

    def answered(self, stored: StoredDocument, destination: str, refusal: str | None) -> None:
        """Forgotten."""

    async def sync(self) -> None:
        """Do nothing."""

    def read(self, position: Position, *, source: str, by: str) -> None:
        """Forgotten."""

    def searched(self, places: Sequence[str], *, source: str, by: str) -> None:
        """Forgotten."""

    async def accessed(
        self, did: str, *, source: str, by: str, resources: Sequence[str], places: Sequence[str]
    ) -> None:
        """Forgotten."""
