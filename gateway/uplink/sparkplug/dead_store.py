"""Keeps the dead devices of an edge node, and their deferred records, across restarts."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S
from gateway.core.errors import StorageError
from gateway.core.point import Layout
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.record import SegmentRecord
from gateway.disk.state_file import AS_BYTES, StateFile, as_json
from gateway.pipeline.flow.outboxes.outbox import Position
from gateway.pipeline.flow.outboxes.renamed_layout import as_recorded
from gateway.pipeline.journal.codec import LAYOUT_ID_BYTES, decode_batch, encode_batch
from gateway.pipeline.journal.layout_codec import Layouts, layout_content
from gateway.uplink.sparkplug.deferred import DeferredBatches, Key

_log = logging.getLogger("gateway.uplink")

WRITE_BYTES_PER_S: Final = 100  # the file of records is rewritten whole, so a large one is written less often
WRITE_PAUSE_MAX_S: Final = 900

Deaths: TypeAlias = dict[str, Position]
"""Dead devices, each with the position of the journal at its DDEATH."""


class _SavedRecords(msgspec.Struct):
    layouts: list[bytes]
    records: list[tuple[Position, str, int, bytes]]  # position, stream, gateway's time, encoded batch


class DeadDeviceStore:
    """Stores dead devices and deferred records in two files next to `path`.

    A failed write is retried, and the journal keeps the records until it succeeds.
    """

    def __init__(
        self,
        path: Path,
        *,
        filesystem: FileSystem,
        run_in_thread: RunInThread,
        launch: Launch,
        on_lost: Callable[[], None] = lambda: None,
    ) -> None:
        """`on_lost()` is called if the saved records cannot be read."""
        self._on_lost = on_lost
        self._run_in_thread = run_in_thread
        self._launch = launch
        self._deaths_file = StateFile(
            AtomicFile(filesystem, path.with_name(f"{path.name}.dead")),
            as_json(dict[str, Position]),
            consequence="a restart forgets which Sparkplug devices are dead",
        )
        self._records_file = StateFile(
            AtomicFile(filesystem, path.with_name(f"{path.name}.deferred")),
            AS_BYTES,
            consequence="the journal keeps the deferred values of dead Sparkplug devices",
        )
        self._deaths: Deaths = {}  # the file's latest value
        self._version = 0  # version of the saved records
        self._due_ns = 0  # earliest time to write the records again
        self._is_loaded = False
        self._is_saving = False

    async def load(self) -> tuple[Deaths, list[tuple[Key, Batch]]]:
        """Return what was saved before the start. Later calls return nothing."""
        if self._is_loaded:
            return {}, []
        (records, is_lost), self._deaths = await self._run_in_thread(
            lambda: (self._read_records(), self._read_deaths())
        )
        self._is_loaded = True
        if is_lost:
            self._version = -1  # replaces the file, so that the loss is reported only once
            self._on_lost()
        return dict(self._deaths), records

    def _read_records(self) -> tuple[list[tuple[Key, Batch]], bool]:
        """Return the readable records, and whether any are lost. Blocks."""
        records: list[tuple[Key, Batch]] = []
        self._records_file.discard_unsaved()  # the journal releases whatever is loaded here
        try:
            records.extend(decode_records(self._records_file.load()))
        except (StorageError, msgspec.MsgspecError, ValueError) as error:
            _log.error("the deferred values of dead Sparkplug devices are lost", extra=_log_context(error))
            return records, True
        return records, False

    def _read_deaths(self) -> Deaths:
        try:
            return self._deaths_file.load() or {}
        except StorageError as error:
            _log.error("cannot read which Sparkplug devices are dead", extra=_log_context(error))
            return self._deaths

    def save(self, deaths: Deaths, deferred: DeferredBatches, now_ns: int) -> None:
        """Start to write what has changed, unless a write is in progress."""
        is_due = deferred.version != self._version and now_ns >= self._due_ns
        if not self._is_saving and (is_due or deaths != self._deaths):
            self._is_saving = True
            self._launch("sparkplug-save", self._save(dict(deaths), deferred if is_due else None, now_ns))

    async def _save(self, deaths: Deaths, deferred: DeferredBatches | None, now_ns: int) -> None:
        version, records = (
            (self._version, None) if deferred is None else (deferred.version, deferred.records())
        )

        def write() -> bool:
            if not self._deaths_file.flush() or records is None:
                return False
            body = encode_records(records)
            self._due_ns = now_ns + min(len(body) // WRITE_BYTES_PER_S, WRITE_PAUSE_MAX_S) * NS_PER_S
            return self._records_file.save(body)

        try:
            if deaths != self._deaths:
                self._deaths = deaths
                self._deaths_file.stage(deaths)
            are_records_saved = await self._run_in_thread(write)
            if are_records_saved and deferred is not None and records is not None:
                self._version = version
                deferred.on_saved(records)
        finally:
            self._is_saving = False


def _log_context(error: Exception) -> dict[str, str]:
    return {"reason": str(error)}


def encode_records(records: Mapping[Key, Batch]) -> bytes:
    """Encode records together with their layouts."""
    numbers: dict[Layout, int] = {}
    rows = []
    for (position, stream), batch in records.items():
        layout_id = numbers.setdefault(as_recorded(batch).layout, len(numbers)).to_bytes(
            LAYOUT_ID_BYTES, "little"
        )
        rows.append((position, stream, batch.time_ns(), encode_batch(batch, layout_id)))
    return msgspec.msgpack.encode(_SavedRecords([layout_content(layout) for layout in numbers], rows))


def decode_records(body: bytes | None, cache: Layouts | None = None) -> list[tuple[Key, Batch]]:
    """Decode the result of `encode_records`. Calls with the same `cache` share their layouts."""
    if body is None:
        return []
    saved = msgspec.msgpack.decode(body, type=_SavedRecords)
    layouts = list(map((cache or Layouts()).get, saved.layouts))
    records = []
    for position, stream, received_ns, encoded in saved.records:
        layout = layouts[int.from_bytes(encoded[:LAYOUT_ID_BYTES], "little")]
        record = SegmentRecord(
            type=0, position=position, stream=0, time_ns=received_ns, body=encoded, offset=0
        )
        records.append(((position, stream), decode_batch(record, layout)))
    return records
