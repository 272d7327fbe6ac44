"""Finds a stored document whose processing kills the process, for example by exhausting the memory.

A file exists while documents are served, and is removed by a clean stop. If a start finds it with the current
boot ID, the process was killed while the machine kept running. Only such a run records which of the older
documents it is processing. The file is never synced: the page cache outlives the process, and after a power
cut the boot ID differs, so the file is ignored.

A document that was in progress at a kill is a suspect. Suspects are processed one at a time, so that a good
document is not blamed again for another one. A suspect is cleared when an attempt to send it ends.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Final, TypeAlias

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.disk.record import Position

_log = logging.getLogger("gateway.documents")

FILE_NAME: Final = "attempts"
# Limit (Documents): Consecutive times that the process is killed while it processes the same document.
# Beyond: The document is dead-lettered with the reason, and the next one is sent.
KILLS_MAX: Final = 3

Attempt: TypeAlias = tuple[str, Position]
"""The name of a queue and the position of a document."""


class _Record(msgspec.Struct, frozen=True):
    """The first line of the file."""

    boot_id: str
    kills: list[tuple[Attempt, int]]  # the kill counts that apply if the process is killed now


class FatalAttempts:
    """Counts kills per document and queue. `open` and `close` block; the rest is for the event loop."""

    def __init__(self, directory: Path, *, boot_id: str, worker: Worker) -> None:
        self._path: Final = directory / FILE_NAME
        self._boot_id: Final = boot_id
        self._worker: Final = worker
        self._kills: dict[Attempt, int] = {}
        self._running: Final[set[Attempt]] = set()
        self._suspect_lock: Final = asyncio.Lock()
        self._watched_before = 0  # documents of earlier epochs are watched
        self._has_warned = False

    def open(self, epoch: int) -> None:
        """Read the kill counts that the last run left. `epoch` is the journal's epoch for this run."""
        try:
            # A file that is missing or torn means a clean stop or a power cut.
            with suppress(FileNotFoundError, msgspec.DecodeError, UnicodeDecodeError):
                record = msgspec.json.decode(self._path.read_bytes().partition(b"\n")[0], type=_Record)
                if record.boot_id == self._boot_id:
                    self._kills, self._watched_before = dict(record.kills), epoch
            self._path.touch(mode=0o600)
        except OSError as error:
            self._warn(error)
        self._write(self._line())

    def close(self) -> None:
        """Record a clean stop."""
        try:
            self._path.unlink(missing_ok=True)
        except OSError as error:
            self._warn(error)

    def is_watched(self, position: Position) -> bool:
        """Return whether a document must be processed inside `watch`."""
        return position[0] < self._watched_before

    def rejection_reason(self, attempt: Attempt) -> str:
        """Return why a document must not be processed again, or an empty string."""
        if self._kills.get(attempt, 0) < KILLS_MAX:
            return ""
        return (
            f"the gateway was killed {KILLS_MAX} times in a row while processing this document, possibly "
            "because it ran out of memory"
        )

    @asynccontextmanager
    async def watch(self, attempt: Attempt) -> AsyncIterator[None]:
        """Count a kill against the document if the process ends inside this block."""
        exclusive: AbstractAsyncContextManager[None] = (
            self._suspect_lock if attempt in self._kills else nullcontext()
        )
        async with exclusive:
            self._running.add(attempt)
            try:
                await self._worker.run(partial(self._write, self._line()))
                yield
            finally:
                self._running.discard(attempt)
                self._save()

    def discard(self, attempt: Attempt) -> None:
        """Drop the kill count of a document that the process has survived, or whose delivery has finished."""
        if self._kills.pop(attempt, 0):
            self._save()

    def _save(self) -> None:
        self._worker.submit(partial(self._write, self._line()), done=lambda _none: None, failed=self._warn)

    def _line(self) -> bytes:
        kills = self._kills | {attempt: self._kills.get(attempt, 0) + 1 for attempt in self._running}
        return msgspec.json.encode(_Record(self._boot_id, list(kills.items()))) + b"\n"

    def _write(self, line: bytes) -> None:
        """Overwrite the file in place. Truncating or replacing it would make ext4 flush it."""
        try:
            with suppress(FileNotFoundError):  # a write that was queued before `close`
                descriptor = os.open(self._path, os.O_WRONLY)
                try:
                    os.write(descriptor, line)
                finally:
                    os.close(descriptor)
        except OSError as error:  # delivery must continue on a full disk
            self._warn(error)

    def _warn(self, error: BaseException) -> None:
        if not self._has_warned:
            self._has_warned = True
            _log.warning(
                "cannot track documents that kill the process",
                extra={"file": str(self._path), "reason": str(error)},
            )
