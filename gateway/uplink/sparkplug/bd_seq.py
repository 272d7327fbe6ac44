"""The bdSeq counter, which is persisted before each connection is opened."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.endpoint import Opener
from gateway.aio.environment import current_environment
from gateway.aio.transport.pump import Pump
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.disk.number import NumberFile
from gateway.kit.sparkplug.wire.node import SEQUENCE_MODULUS

_log = logging.getLogger("gateway.uplink")


class BdSeqCounter:
    """The bdSeq counter, incremented for each connection and kept across restarts.

    See Sparkplug 3.0 tck-id-payloads-ndeath-bdseq. A crash between `reserve` and the connection skips a
    number, but none is used twice in a row. If the disk fails, counting continues in memory so that values
    are not delayed.
    """

    def __init__(self, path: Path, *, filesystem: FileSystem, run_in_thread: RunInThread) -> None:
        self._path = path
        self._filesystem = filesystem
        self._run_in_thread = run_in_thread
        self._count = 0  # number of connections, including failed ones
        self._is_reserved = False
        self._has_logged = False

    async def reserve(self) -> None:
        """Persist the next number, unless the last reserved one is still unused."""
        if self._is_reserved:
            return
        await self._run_in_thread(self._reserve)
        self._is_reserved = True

    def consume(self) -> int:
        """Consume the reserved number and return it as the new connection's bdSeq, 0 to 255."""
        self._is_reserved = False
        return (self._count - 1) % SEQUENCE_MODULUS

    def _reserve(self) -> None:
        try:
            self._filesystem.make_directory(self._path.parent)
            file = NumberFile(self._path, filesystem=self._filesystem)
            count = max(self._count, *file.read()) + 1
            file.write(count)
        except OSError as error:
            # The stored number would be the same at every start.
            count = (self._count or current_environment().random_bytes(1)[0]) + 1
            if not self._has_logged:
                self._has_logged = True
                _log.error(
                    "cannot save the Sparkplug bdSeq: a host may mistake a late NDEATH for that of a newer "
                    "connection",
                    extra={"file": str(self._path), "reason": str(error)},
                )
        self._count = count


class BdSeqOpener:
    """An `Opener` that reserves a bdSeq before opening each connection."""

    def __init__(self, opener: Opener, number: BdSeqCounter) -> None:
        self._opener: Final = opener
        self._number: Final = number

    @property
    def address(self) -> str:
        """The broker's address in human-readable form."""
        return self._opener.address

    @property
    def waiting_for(self) -> str:
        """A description of what a pending `open` is waiting for."""
        return self._opener.waiting_for

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Reserve a bdSeq, then open the connection."""
        await self._number.reserve()
        return await self._opener.open(new_pump)

    def release(self) -> None:
        """Release the resources of the wrapped opener."""
        self._opener.release()
