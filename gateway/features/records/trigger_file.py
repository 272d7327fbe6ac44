"""Keeps the state of the records that messages trigger across a restart.

The file is written after the records that it accounts for are in the journal, and before their messages are
acknowledged. So after a crash, each message has its record or is delivered again. A saved record may
already be in the journal; a resume position names the last of those.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.errors import StorageError
from gateway.core.ports import Receipt
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.format_marks import NewerFormatError
from gateway.pipeline.flow.streams.receipts import COMMITTED, ManualReceipt, joint_receipt

# Senders stop when too many messages are unacknowledged, so a record that waits longer is saved as it is.
HOLD_S: Final = 0.25
_CHECK_S: Final = 0.25

_log = logging.getLogger("gateway.records")


class SavedRecord(msgspec.Struct, frozen=True):
    """A record that waits for other tags."""

    samples: dict[str, tuple[Any, int]]  # value and quality, by `Column.key`
    time_ns: int | None
    identity: bytes = b""


class StateRecord(msgspec.Struct, frozen=True):
    """A record that was made from a device's state. Its trigger fired between two times of the device."""

    after_ns: int
    upto_ns: int
    values: list[Any]  # the trigger's level, and the tags from its device


class TriggerState(msgspec.Struct, kw_only=True):
    """The state of one record."""

    trigger: str  # `RecordPlan.trigger_identity`
    level: Any = None
    time_ns: int | None = None  # the device's time for `level`
    earlier_level: Any = None  # the level among the messages that are older than that
    is_unacknowledged: bool = False  # the device may be waiting for the acknowledgement of `level`
    recorded: dict[str, Any] | None = None  # the inputs of the complete record of `level`, by `Column.key`
    known: dict[str, tuple[Any, int, int]] = {}  # value, quality and time, by `Column.key`
    changes: tuple[tuple[int, Any], ...] = ()  # the time and level of the last changes, by arrival
    from_states: tuple[StateRecord, ...] = ()  # the last ones that no history has repeated yet
    waiting: list[SavedRecord] = []


class TriggerFile:
    """Writes the states of all records. Changes that are made during one write share the next."""

    def __init__(self, filesystem: FileSystem, path: Path, journal_failure: Callable[[], str]) -> None:
        self.problem = ""
        self.receipt: Receipt = COMMITTED  # covers all changes so far
        self.states: Callable[[], dict[str, TriggerState]] = lambda: {}  # returns the current ones, by record
        self._filesystem: Final = filesystem
        self._file: Final = AtomicFile(filesystem, path)
        self._journal_failure: Final = journal_failure
        self._next: ManualReceipt | None = None
        self._after: dict[int, Receipt] = {}  # by identity
        self._withheld: list[ManualReceipt] = []
        self._waiting = 0
        self._is_none_waiting: Final = asyncio.Event()
        # Not supervised: links deliver messages before the service starts, and after it stops.
        self._task: asyncio.Task[None] | None = None

    def read(self) -> dict[str, TriggerState]:
        """Return the saved states. Blocks. An unreadable file is logged and counts as empty."""
        try:
            data = self._file.read()
            return {} if data is None else msgspec.msgpack.decode(data, type=dict[str, TriggerState])
        except (StorageError, msgspec.DecodeError) as error:
            message = "cannot read the triggers of records: waiting records are lost, and one may repeat"
            _log.error(message, extra={"reason": str(error)})
            return {}

    def count_waiting(self, change: int) -> None:
        """Change the number of records that wait for other tags."""
        self._waiting += change
        if not self._waiting:
            self._is_none_waiting.set()

    def save(self, after: Receipt = COMMITTED) -> None:
        """Write the states once `after` is committed."""
        self._after[id(after)] = after
        if self._next is None:
            self.receipt = self._next = ManualReceipt()
        if self._task is None or self._task.done():
            self._task = asyncio.create_task(self._write_changes())

    async def _write_changes(self) -> None:
        while self._next is not None:
            if self._waiting:
                self._is_none_waiting.clear()
                await wait_at_most(HOLD_S, self._is_none_waiting)
            states, after = self.states(), joint_receipt(list(self._after.values()))
            self._withheld.append(self._next)
            self._next, self._after = None, {}
            committed = asyncio.Event()
            after.on_commit(committed.set)
            while not (failure := self._journal_failure()) and not committed.is_set():
                await wait_at_most(_CHECK_S, committed)
            self.problem = failure or await asyncio.to_thread(self._write, states)
            if self.problem and any(state.waiting for state in states.values()):
                continue  # each of these records causes another write when it is stored
            withheld, self._withheld = self._withheld, []
            for receipt in withheld:
                after.on_commit(receipt.commit)

    def _write(self, states: dict[str, TriggerState]) -> str:
        """Write the file, and return "" or the reason why that failed."""
        try:
            self._file.write(msgspec.msgpack.encode(states))
        except NewerFormatError as error:
            return str(error)
        except (StorageError, OverflowError, UnicodeError) as error:
            with contextlib.suppress(OSError):  # an outdated level could hide a trigger; none cannot
                self._filesystem.unlink(self._file.path)
                self._filesystem.sync_directory(self._file.path.parent)
            return str(error)
        return ""
