"""The audit log of document transfers: a record for each document received, sent, or read by another system.

A destination's response is synced before the queue acts on it. Other records wait for the next sync, at most
a second. After a crash, the records of received documents are restored from the journal.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.core.clock import Clock
from gateway.core.documents.document import Document
from gateway.core.documents.document_envelope import SENDER_ADDRESS
from gateway.core.errors import StorageError
from gateway.core.formatting import rfc3339
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.state_directory import AUDIT_RESERVE
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.records import LANE, StoredDocument, id_text, parse_id
from gateway.features.documents.storage.disk_reserve import DiskReserve
from gateway.features.documents.trail import DocumentTrail

_log = logging.getLogger("gateway.documents")

STEM: Final = "traffic"  # name prefix of the files in `audit`
FILE_BYTES_MAX: Final = 8 << 20
FILES_MAX: Final = 64
FLUSH_INTERVAL_S: Final = 1.0
# Limit (Documents): Audit records that are waiting to be written to disk.
# Beyond: Further records are only counted.
WAITING_MAX: Final = 100_000  # records buffered while the disk accepts no writes


class AuditTrail(DocumentTrail):
    """Implements `DocumentTrail` for use from any thread. The other methods are for the event loop."""

    def __init__(self, filesystem: FileSystem, state: Path, *, clock: Clock) -> None:
        self._clock: Final = clock
        self._series: Final = Series(
            filesystem, state / "audit", STEM, file_bytes_max=FILE_BYTES_MAX, files_max=FILES_MAX
        )
        self.reserve: Final = DiskReserve(filesystem, state / AUDIT_RESERVE)
        self._waiting: Final[deque[tuple[int, dict[str, Any]]]] = deque()
        self._edits: Final[dict[tuple[Position, str], dict[str, Any]]] = {}  # of documents in flight
        self._no_effects: Final[dict[tuple[Position, str], str]] = {}  # likewise
        self._dropped = 0
        self._worker: Worker | None = None  # dedicated, so that commands never wait for these writes
        self._last_error = ""

    async def open(self, service: DocumentService) -> None:
        """Open the log, and add the records of received documents that a crash lost.

        Raises `StorageError`.
        """
        worker = self._worker = Worker("documents-audit")
        store, _ = service.require_open()
        end = store.journal.end(LANE)

        def catch_up() -> None:
            newest, _ = self._series.open(is_newest_enough=True)
            last = _last_audited_position(chain(reversed(newest), self._series.older_lines()))
            for stored in service.documents(after=last) if last else ():
                if stored.origin is None:
                    fields = {"source": stored.source, "label": stored.label}
                    sender = stored.fields.get(SENDER_ADDRESS, "")
                    self._add_received(stored.position, stored.document, **fields, sender=sender)
                    for name in stored.missed:
                        self.record_miss(stored.id, name)
            self._add("started", id=id_text(end))

        await worker.run(catch_up)
        await self.write()  # needed to recover from a crash within the first second

    async def run(self) -> None:
        """Write the buffered records periodically until cancelled."""
        while True:
            await asyncio.sleep(FLUSH_INTERVAL_S)
            await self.write()

    async def write(self) -> None:
        """Write the buffered records to disk. A failure is logged instead of raised."""
        with suppress(StorageError):  # `sync` has logged it, and the records are kept for the next attempt
            await self.sync()

    async def sync(self) -> None:
        """Implement `DocumentTrail.sync`. Concurrent callers share one sync."""
        if not self._waiting:
            return
        if self._worker is None:
            raise StorageError("the document audit log is closed")
        try:
            await self._worker.run(self._write)
        except StorageError as error:
            if not self._last_error:
                _log.error("cannot write the document audit log", extra={"reason": str(error)})
            self._last_error = str(error)
            raise
        self._last_error = ""

    async def close(self) -> None:
        """Flush and close the log. Call this after all transfers have ended."""
        await self.write()
        if self._worker is not None:
            self._worker.close()
            self._worker = None
        self._series.close()

    # Recording events

    def record_receipt(
        self, position: Position, document: Document, *, source: str, sender: str, label: str
    ) -> None:
        """Record a received document. See `DocumentTrail.record_receipt`."""
        self._add_received(position, document, source=source, label=label, sender=sender)

    def record_miss(self, id_: Position, destination: str) -> None:
        """Record a missed document. See `DocumentTrail.record_miss`."""
        self._add("missed", id=id_text(id_), destination=destination, reason="its queue was full")

    def note_edit(self, position: Position, destination: str, part: str, sent: Document | None) -> None:
        """Note what is sent instead of a document. See `DocumentTrail.note_edit`."""
        if sent is not None:
            parts = self._edits.setdefault((position, destination), {})
            parts[part] = {"bytes": sent.size_bytes, "sha256": sent.digest}
        elif self._edits:
            self._edits.get((position, destination), {}).pop(part, None)

    def note_drop(self, position: Position, destination: str, reason: str) -> None:
        """Note a drop, which `note_no_effect` replaces if no part remains. See `DocumentTrail.note_drop`."""
        self._no_effects[position, destination] = f"a part was left out: {reason}"

    def note_no_effect(self, position: Position, destination: str, reason: str) -> None:
        """Note why a document changed nothing. See `DocumentTrail.note_no_effect`."""
        self._no_effects[position, destination] = f"no effect: {reason}"

    def record_response(self, stored: StoredDocument, destination: str, rejection: str | None) -> None:
        """Record a destination's response. See `DocumentTrail.record_response`."""
        action = "delivered" if rejection is None else "refused"
        key = stored.position, destination
        fields: dict[str, Any] = {"did": action, "id": id_text(stored.id), "destination": destination}
        no_effect = self._no_effects.pop(key, None)
        fields["reason"] = rejection or no_effect
        if edits := self._edits.pop(key, None):
            parts = list(edits.values())
            fields |= {"label": "edited", **(parts[0] if len(parts) == 1 else {"parts": parts})}
        self._waiting.append((self._clock.wall_ns(), fields))  # never dropped: its sender waits for `sync`

    def read(self, position: Position, *, source: str, by: str) -> None:
        """Record a read by another system. See `DocumentTrail.read`."""
        self._add("read", id=id_text(position), source=source, by=by)

    def record_search(self, field_paths: Sequence[str], *, source: str, by: str) -> None:
        """Record a search by another system. See `DocumentTrail.record_search`."""
        self._add("search", source=source, by=by, places=field_paths)

    async def record_access(self, action: str, *, source: str, by: str, details: Mapping[str, Any]) -> None:
        """Record an access durably; see `DocumentTrail.record_access`. Concurrent callers share one sync."""
        if self._worker is None or len(self._waiting) >= WAITING_MAX:
            raise StorageError("the audit log cannot accept records at the moment")
        self._add(action, source=source, by=by, **details)
        await self.write()
        if self._last_error:
            raise StorageError(f"cannot write the audit log: {self._last_error}")

    # Helpers

    def _add_received(self, position: Position, document: Document, **fields: str) -> None:
        self._add(
            "received",
            at_ns=document.received_ns,
            id=id_text(position),
            **fields,
            type=document.type,
            bytes=document.size_bytes,
            sha256=document.digest,
        )

    def _add(self, action: str, *, at_ns: int = 0, **fields: Any) -> None:
        if len(self._waiting) < WAITING_MAX:
            self._waiting.append((at_ns or self._clock.wall_ns(), {"did": action, **fields}))
        else:
            self._dropped += 1

    def _write(self) -> None:
        """Write and sync the buffered records. Runs on the worker thread."""
        waiting, left_out = self._waiting.copy(), self._dropped
        if not waiting:  # an earlier job has written them
            return
        lines = [_line(at_ns, fields) for at_ns, fields in waiting]
        if left_out:
            lines.append(_line(self._clock.wall_ns(), {"did": "left out", "documents": left_out}))
        self.reserve.append(self._series, b"".join(lines))
        for _ in waiting:
            self._waiting.popleft()
        self._dropped -= left_out


def _line(at_ns: int, fields: dict[str, Any]) -> bytes:
    line = {"time": rfc3339(at_ns), **{key: value for key, value in fields.items() if value}}
    return msgspec.json.encode(line) + b"\n"


def _last_audited_position(newest_first: Iterable[bytes]) -> Position | None:
    """Return the position up to which every received document has an audit record."""
    for line in newest_first:
        record = msgspec.json.decode(line)
        if record["did"] in {"received", "started"}:
            return parse_id(record["id"])
    return None
