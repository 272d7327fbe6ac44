"""The bdSeq counter, which is persisted before each connection is opened."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.endpoint import Opener
from gateway.aio.environment import current_environment
from gateway.aio.transport.pump import Pump
from gateway.config.permissions import describe_os_error
from gateway.core.errors import StorageError
from gateway.core.tasks import RunInThread
from gateway.disk.atomic_file import AtomicFile, CorruptFileError, PlainFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.number import NumberFile
from gateway.disk.state_file import StateFile, as_json
from gateway.kit.sparkplug.wire.node import SEQUENCE_MODULUS

_log = logging.getLogger("gateway.uplink")


class _CountFile(AtomicFile):
    """Presents a `NumberFile` to `StateFile` as decimal digits."""

    def read(self) -> bytes:
        try:
            count = max(NumberFile(self.path, filesystem=self.filesystem).read())
        except OSError as error:
            raise StorageError(f"{self.path}: cannot be read: {describe_os_error(error, 'read')}") from error
        if not count and any(PlainFile(self.filesystem, self.path).read() or b""):
            raise CorruptFileError(f"{self.path}: is corrupt: it has no valid number")
        return b"%d" % count

    def write(self, body: bytes) -> None:
        try:
            NumberFile(self.path, filesystem=self.filesystem).write(int(body))
        except OSError as error:
            reason = describe_os_error(error, "write")
            raise StorageError(f"{self.path}: cannot be written: {reason}") from error


class BdSeqCounter:
    """The bdSeq counter, incremented for each connection and kept across restarts.

    See Sparkplug 3.0 tck-id-payloads-ndeath-bdseq. A crash between `reserve` and the connection skips a
    number, but none is used twice in a row. If the disk fails, counting continues in memory so that values
    are not delayed.
    """

    def __init__(self, path: Path, *, filesystem: FileSystem, run_in_thread: RunInThread) -> None:
        self._file: Final = StateFile(
            _CountFile(filesystem, path),
            as_json(int),
            consequence="a Sparkplug host may mistake a late NDEATH for that of a newer connection",
        )
        self._run_in_thread = run_in_thread
        self._count = 0  # number of connections, including failed ones
        self._is_reserved = False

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
            stored = self._file.load() or 0
        except CorruptFileError as error:
            _log.warning("the stored bdSeq is lost", extra={"reason": str(error)})
            stored = 0
        except StorageError:  # saving reads the file too, and reports the error
            stored = 0
        count = max(self._count, stored) + 1
        if not self._file.save(count) and not self._count:
            count += current_environment().random_bytes(1)[0]  # the stored number is the same at every start
            self._file.stage(count)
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
