"""The number of a connection, on disk before the connection is made."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.endpoint import Opener
from gateway.aio.pump import Pump
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.disk.number import NumberFile
from gateway.uplink.sparkplug.wire.node import NUMBERS

_log = logging.getLogger("gateway.uplink")


class ConnectionNumber:
    """bdSeq: one more with each connection, also over restarts (Sparkplug 3.0 tck-id-payloads-ndeath-bdseq).

    A crash between `reserve` and the connection leaves a number out; none is ever used twice in a row. Where
    the disk fails the count goes on in memory: values do not wait for it.
    """

    def __init__(self, path: Path, *, filesystem: FileSystem, run_in_thread: RunInThread) -> None:
        self._path = path
        self._filesystem = filesystem
        self._run_in_thread = run_in_thread
        self._count = 0  # connections, those that came to nothing too
        self._is_reserved = False
        self._has_told = False

    async def reserve(self) -> None:
        """The next number is on disk; nothing where the last one was not used."""
        if self._is_reserved:
            return
        await self._run_in_thread(self._reserve)
        self._is_reserved = True

    def take(self) -> int:
        """bdSeq of the connection that is made now, 0 to 255."""
        self._is_reserved = False
        return (self._count - 1) % NUMBERS

    def _reserve(self) -> None:
        try:
            self._filesystem.make_directory(self._path.parent)
            file = NumberFile(self._path, filesystem=self._filesystem)
            count = max(self._count, *file.read()) + 1
            file.write(count)
        except OSError as error:
            count = self._count + 1
            if not self._has_told:
                self._has_told = True
                _log.error(
                    "the number of a Sparkplug connection cannot be kept: a host may take a death that comes"
                    " late for that of a newer connection",
                    extra={"file": str(self._path), "reason": str(error)},
                )
        self._count = count


class NumberedOpener:
    """An `Opener` that has the number of each connection reserved before it is made."""

    def __init__(self, opener: Opener, number: ConnectionNumber) -> None:
        self._opener: Final = opener
        self._number: Final = number

    @property
    def address(self) -> str:
        """Where it leads, for people."""
        return self._opener.address

    @property
    def awaited(self) -> str:
        """What is missing while `open` waits."""
        return self._opener.awaited

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """As `Opener.open`."""
        await self._number.reserve()
        return await self._opener.open(new_pump)

    def release(self) -> None:
        """As `Opener.release`."""
        self._opener.release()
