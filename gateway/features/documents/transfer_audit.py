"""The audit of documents themselves: a line for each that came in, went out, or was read by another system.

The answer of a destination is synced before the queue acts on it. Other lines wait for the next sync, at most
a second. After a crash the lines about received documents are restored from the journal.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.threads import Worker
from gateway.core.clock import Clock
from gateway.core.document import Document
from gateway.core.errors import StorageError, StorageFull
from gateway.core.figures import rfc3339
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import Position
from gateway.disk.state_directory import AUDIT_RESERVE
from gateway.features.documents.disk_reserve import DiskReserve
from gateway.features.documents.records import LANE, StoredDocument, id_of, id_text
from gateway.features.documents.router import DocumentService

_log = logging.getLogger("gateway.documents")

STEM: Final = "traffic"  # of the files in `audit`
FILE_BYTES_MAX: Final = 8 << 20
FILES_MAX: Final = 64
GATHER_S: Final = 1.0
# Limit (Documents): Audit lines that wait for the disk.
# Beyond: Further lines are only counted.
WAITING_MAX: Final = 100_000  # lines, while the disk takes none


class AuditTrail:
    """Implements `DocumentTrail`, for any thread; the rest is for the event loop."""

    def __init__(self, filesystem: FileSystem, state: Path, *, clock: Clock) -> None:
        self._clock: Final = clock
        self._series: Final = Series(
            filesystem, state / "audit", STEM, file_bytes_max=FILE_BYTES_MAX, files_max=FILES_MAX
        )
        self._reserve: Final = DiskReserve(filesystem, state / AUDIT_RESERVE)
        self._waiting: Final[deque[tuple[int, dict[str, Any]]]] = deque()
        self._left_out = 0
        self._worker: Worker | None = None  # commands do not wait for these lines
        self._trouble = ""
        self._is_reserve_reported = False

    async def open(self, service: DocumentService) -> None:
        """Add what came in before a crash and has no line. Raises `StorageError`."""
        worker = self._worker = Worker("documents-audit")
        store, _ = service.opened()
        end = store.journal.end(LANE)

        def catch_up() -> None:
            newest, _ = self._series.open(is_newest_enough=True)
            last = _last(chain(reversed(newest), self._series.older_lines()))
            for stored in service.documents(after=last) if last else ():
                if stored.origin is None:
                    self._came(stored.position, stored.document, source=stored.source, label=stored.label)
            self._add("started", id=id_text(end))

        await worker.run(catch_up)
        await self.write()  # a crash within the first second needs it, too

    async def run(self) -> None:
        """Write until cancelled."""
        while True:
            await asyncio.sleep(GATHER_S)
            await self.write()

    async def write(self) -> None:
        """All lines so far are on disk, or said to be not."""
        with suppress(StorageError):  # `sync` has logged it, and the lines wait for the next attempt
            await self.sync()

    async def sync(self) -> None:
        """As `DocumentTrail.sync`. Concurrent callers share a sync."""
        if not self._waiting:
            return
        if self._worker is None:
            raise StorageError("the audit of documents is closed")
        try:
            await self._worker.run(self._write)
        except StorageError as error:
            if not self._trouble:
                _log.error("the audit of documents cannot be written", extra={"reason": str(error)})
            self._trouble = str(error)
            raise
        self._trouble = ""

    async def close(self) -> None:
        """Once no document comes or goes any more."""
        await self.write()
        if self._worker is not None:
            self._worker.close()
            self._worker = None
        self._series.close()

    # What is told

    def received(
        self, position: Position, document: Document, *, source: str, sender: str, label: str
    ) -> None:
        """As `DocumentTrail.received`."""
        self._came(position, document, source=source, label=label, sender=sender)

    def answered(self, stored: StoredDocument, destination: str, refusal: str | None) -> None:
        """As `DocumentTrail.answered`."""
        did = "delivered" if refusal is None else "refused"
        said = {"did": did, "id": id_text(stored.id), "destination": destination, "reason": refusal}
        self._waiting.append((self._clock.wall_ns(), said))  # never left out: its sender waits for `sync`

    def read(self, position: Position, *, source: str, by: str) -> None:
        """As `DocumentTrail.read`."""
        self._add("read", id=id_text(position), source=source, by=by)

    def searched(self, places: Sequence[str], *, source: str, by: str) -> None:
        """As `DocumentTrail.searched`."""
        self._add("search", source=source, by=by, places=places)

    async def accessed(
        self, did: str, *, source: str, by: str, resources: Sequence[str], places: Sequence[str]
    ) -> None:
        """As `DocumentTrail.accessed`. Those who ask at the same time share a sync."""
        if self._worker is None or len(self._waiting) >= WAITING_MAX:
            raise StorageError("the audit takes nothing now")
        self._add(did, source=source, by=by, resources=resources, places=places)
        await self.write()
        if self._trouble:
            raise StorageError(f"the audit cannot be written: {self._trouble}")

    # Parts

    def _came(self, position: Position, document: Document, **said: str) -> None:
        self._add(
            "received",
            at_ns=document.received_ns,
            id=id_text(position),
            **said,
            type=document.type,
            bytes=document.size_bytes,
            sha256=document.digest,
        )

    def _add(self, did: str, *, at_ns: int = 0, **said: Any) -> None:
        if len(self._waiting) < WAITING_MAX:
            self._waiting.append((at_ns or self._clock.wall_ns(), {"did": did, **said}))
        else:
            self._left_out += 1

    def _write(self) -> None:
        """On the thread."""
        waiting, left_out = self._waiting.copy(), self._left_out
        if not waiting:  # an earlier job has written them
            return
        lines = [_line(at_ns, said) for at_ns, said in waiting]
        if left_out:
            lines.append(_line(self._clock.wall_ns(), {"did": "left out", "documents": left_out}))
        self._append(b"".join(lines))
        for _ in waiting:
            self._waiting.popleft()
        self._left_out -= left_out

    def _append(self, data: bytes) -> None:
        """Write and sync, using the reserve if the disk is full. Runs on the thread."""
        try:
            self._series.append(data, sync=True)
        except StorageFull:
            if not self._use_reserve(partial(self._reserve.release, len(data))):
                raise
            self._series.append(data, sync=True)
        else:
            self._use_reserve(self._reserve.refill)

    def _use_reserve(self, change: Callable[[], bool | None]) -> bool:
        try:
            return bool(change())
        except OSError as error:  # the audit itself may still work
            if not self._is_reserve_reported:
                _log.warning("no disk space can be reserved for the audit", extra={"reason": str(error)})
            self._is_reserve_reported = True
            return False


def _line(at_ns: int, said: dict[str, Any]) -> bytes:
    line = {"time": rfc3339(at_ns), **{key: value for key, value in said.items() if value}}
    return msgspec.json.encode(line) + b"\n"


def _last(newest_first: Iterable[bytes]) -> Position | None:
    """Return the position up to which every received document has its line."""
    for line in newest_first:
        said = msgspec.json.decode(line)
        if said["did"] in {"received", "started"}:
            return id_of(said["id"])
    return None
