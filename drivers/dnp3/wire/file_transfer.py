"""A file read or written in blocks: which request comes next, from each answer."""

from __future__ import annotations

from typing import Final

from drivers.dnp3.wire import files
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.events import Answered
from drivers.dnp3.wire.files import Block, BlockState, Command, Credentials, Entry, FileStatus, Mode, State
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.terms import Function
from gateway.core.errors import RemoteProtocolError

BLOCK_SIZE: Final = 1024  # asked for; the outstation may want less
FILE_SIZE_MAX: Final = 16 << 20  # octets, read


class Download:
    """Read a file or the entries of a directory: `begin`, then `take` each answer until it returns None."""

    def __init__(self, name: str, *, key: int = 0, size_max: int = FILE_SIZE_MAX) -> None:
        self.status = FileStatus.UNDEFINED  # SUCCESS once all is here
        self._command: Final = Command(name, Mode.READ, block_size=BLOCK_SIZE, key=key, permissions=0)
        self._size_max: Final = size_max
        self._handle: int | None = None
        self._blocks: list[bytes] = []  # together at most size_max
        self._size = 0
        self._is_closing = False

    @property
    def size(self) -> int:
        """The number of bytes read so far."""
        return self._size

    @property
    def data(self) -> bytes:
        """What was read; of a directory: for `files.entries`."""
        return b"".join(self._blocks)

    def begin(self) -> Request:
        """Open it."""
        return request(Function.OPEN_FILE, self._command)

    def take(self, answered: Answered) -> Request | None:
        """The next request, or None: `status` says how it went. Whatever was opened is closed."""
        if self._is_closing:
            return None
        found = answer(answered)
        if self._handle is None:
            if not isinstance(found, State) or found.status != FileStatus.SUCCESS:
                self.status = status_of(found)
                return None
            self._handle = found.handle
            return request(Function.READ, Block(self._handle, 0))
        number = len(self._blocks)
        if not isinstance(found, Block) or found.handle != self._handle:
            return self._close(status_of(found))
        if found.number != number:
            return self._close(FileStatus.BLOCK_SEQUENCE)
        self._size += len(found.data)
        if self._size > self._size_max:
            return self._close(FileStatus.BUFFER_OVERRUN)
        self._blocks.append(found.data)
        if found.is_last:
            return self._close(FileStatus.SUCCESS)
        return request(Function.READ, Block(self._handle, number + 1))

    def _close(self, status: FileStatus) -> Request:
        self.status = status
        self._is_closing = True
        return close(self._handle or 0)


class Upload:
    """Write a file: `begin`, then `take` each answer until it returns None."""

    def __init__(
        self,
        name: str,
        data: bytes,
        *,
        key: int = 0,
        permissions: int = files.PERMISSIONS_ALL,
        created_ms: int = 0,
    ) -> None:
        self.status = FileStatus.UNDEFINED  # SUCCESS once all is there and closed
        self._command: Final = Command(
            name, Mode.WRITE, len(data), BLOCK_SIZE, 0, key, permissions, created_ms
        )
        self._data: Final = data
        self._block_size = BLOCK_SIZE
        self._handle: int | None = None
        self._number = 0
        self._is_closing = False

    def begin(self) -> Request:
        """Open it for writing."""
        return request(Function.OPEN_FILE, self._command)

    def take(self, answered: Answered) -> Request | None:
        """The next request, or None: `status` says how it went. Whatever was opened is closed."""
        found = answer(answered)
        if self._is_closing:
            if self.status is FileStatus.SUCCESS:
                self.status = status_of(found)
            return None
        if self._handle is None:
            if not isinstance(found, State) or found.status != FileStatus.SUCCESS or not found.block_size:
                self.status = status_of(found)
                return None
            self._handle = found.handle
            self._block_size = min(BLOCK_SIZE, found.block_size)
            return self._write(self._handle)
        if not isinstance(found, BlockState) or found.number != self._number:
            return self._close(self._handle, FileStatus.BLOCK_SEQUENCE)
        if found.status != FileStatus.SUCCESS:
            return self._close(self._handle, status_of(found))
        self._number += 1
        if self._number * self._block_size >= len(self._data):
            return self._close(self._handle, FileStatus.SUCCESS)
        return self._write(self._handle)

    def _write(self, handle: int) -> Request:
        at = self._number * self._block_size
        stop = at + self._block_size
        return request(
            Function.WRITE, Block(handle, self._number, stop >= len(self._data), self._data[at:stop])
        )

    def _close(self, handle: int, status: FileStatus) -> Request:
        self.status = status
        self._is_closing = True
        return close(handle)


def request(function: Function, found: files.Object) -> Request:
    """A request with one object of group 70."""
    return Request(
        function=function, objects=(codec.sized(70, files.VARIATIONS[type(found)], files.encode(found)),)
    )


def close(handle: int) -> Request:
    """An open file is not needed any more."""
    return request(Function.CLOSE_FILE, State(handle, 0, 0, 0, 0))


def delete(name: str, *, key: int = 0) -> Request:
    """Delete a file; `status_of(answer(…))` says how it went."""
    return request(Function.DELETE_FILE, Command(name, Mode.DELETE, block_size=0, key=key, permissions=0))


def information(name: str) -> Request:
    """Ask what a file is; its `answer` is an `Entry`, or says why not."""
    return request(Function.GET_FILE_INFO, Entry(name))


def authenticate(user: str, password: str) -> Request:
    """Ask for a key; its `answer` is `Credentials` with it, 0 where they are refused."""
    return request(Function.AUTHENTICATE_FILE, Credentials(user, password))


def answer(answered: Answered) -> files.Object | None:
    """The one object of group 70 of an answer; None where it has none that can be read."""
    for one in answered.objects:
        if one.group == 70 and one.columns and len(one.columns[0]) == 1:
            try:
                return files.decode(one.variation, one.columns[0][0])
            except RemoteProtocolError:
                return None
    return None


def status_of(found: files.Object | None) -> FileStatus:
    """How an operation went, as far as its answer says it."""
    if isinstance(found, Entry):
        return FileStatus.SUCCESS
    if isinstance(found, State | BlockState) and found.status in frozenset(FileStatus):
        return FileStatus(found.status)
    return FileStatus.UNDEFINED
