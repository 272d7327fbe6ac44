"""The interface through which every received and delivered document is reported to the audit log."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from gateway.core.documents.document import Document
from gateway.disk.record import Position
from gateway.features.documents.records import StoredDocument


class DocumentTrail:
    """An audit trail for documents. This base class records nothing.

    The methods that are not coroutines return immediately and never raise.
    """

    def record_receipt(
        self, position: Position, document: Document, *, source: str, sender: str, label: str
    ) -> None:
        """Record that a document was received and is on disk.

        `sender` identifies the peer, if the source knows it.
        """

    def record_miss(self, id_: Position, destination: str) -> None:
        """Record that an optional destination missed a document."""

    def note_edit(self, position: Position, destination: str, part: str, sent: Document | None) -> None:
        """Note the edited document that is about to be sent, for the record of the response.

        `part` is its `OutgoingDocument.id`. `sent` is None if it is sent unchanged.
        """

    def note_drop(self, position: Position, destination: str, reason: str) -> None:
        """Note that a step has dropped a document or a part of it, for the record of the response."""

    def note_no_effect(self, position: Position, destination: str, reason: str) -> None:
        """Note why an accepted document changed nothing, for the record of the response."""

    def record_response(self, stored: StoredDocument, destination: str, rejection: str | None) -> None:
        """Record that a destination accepted or rejected a document.

        Call `sync` before acting on the response.
        """

    async def sync(self) -> None:
        """Wait until all records so far are on disk.

        Raises `StorageError`; the records are kept for a retry.
        """

    def read(self, position: Position, *, source: str, by: str) -> None:
        """Record that another system read a document from the source.

        `by` identifies it, if the source knows it.
        """

    def record_search(self, field_paths: Sequence[str], *, source: str, by: str) -> None:
        """Record that another system searched documents at these field paths."""

    async def record_access(
        self, action: str, *, source: str, by: str, details: Mapping[str, object]
    ) -> None:
        """Record an access like `AccessAudit.record_access`. `details` are further fields of the record.

        It is on disk when this returns. Raises `StorageError`.
        """
