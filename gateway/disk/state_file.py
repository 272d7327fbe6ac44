"""Small typed state files, whose failed writes are logged once, retried and shown in health."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

import msgspec

from gateway.core.errors import StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.unsaved_files import Content, current_unsaved_files

T = TypeVar("T")


@dataclass(frozen=True)
class FileCodec(Generic[T]):
    """The format of a state file. `decode` raises `ValueError` or `msgspec.MsgspecError`."""

    encode: Callable[[T], bytes]
    decode: Callable[[bytes], T]


AS_BYTES: Final = FileCodec[bytes](bytes, bytes)


def as_json(kind: type[T]) -> FileCodec[T]:
    """Return the codec that stores a type as JSON."""
    return FileCodec(msgspec.json.encode, lambda body: msgspec.json.decode(body, type=kind))


class StateFile(Generic[T]):
    """A file without which its owner can continue. Writing creates its directory and skips unchanged content.

    Create it in the event loop, where it joins the gateway's `UnsavedFiles`. Use it in any thread.
    """

    def __init__(
        self, file: AtomicFile, codec: FileCodec[T], *, consequence: str, empty: T | None = None
    ) -> None:
        """`consequence` completes the warning "until it is saved, ...".

        No file is created for the value `empty`.
        """
        self.path: Final = file.path
        self._file: Final = file
        self._codec: Final = codec
        self._consequence: Final = consequence
        self._empty: Final = None if empty is None else codec.encode(empty)
        self._writer: Final = current_unsaved_files().writer(file)

    @property
    def error(self) -> str:
        """The error of a failed save, until the file has been saved."""
        return self._writer.error

    def load(self) -> T | None:
        """Return the latest value, even an unsaved one, or None if there is none. Blocks.

        Raises `StorageError` if the file is damaged, unreadable or from a newer release.
        """
        unsaved = self._writer.unsaved
        body = self._file.read() if unsaved is None else unsaved.body
        try:
            return None if body is None else self._codec.decode(body)
        except (msgspec.MsgspecError, ValueError) as error:
            raise StorageError(f"{self.path}: has an incompatible format: {error}") from error

    def save(self, value: T) -> bool:
        """Write a value, and return whether it is on disk. If not, the gateway retries. Blocks."""
        self.stage(value)
        return self.flush()

    def stage(self, value: T) -> int:
        """Set the value that `flush`, or else the gateway's stop, writes. Return its size. Does not block."""
        content = self._content(value)
        self._writer.stage(content)
        return len(content.body)

    def flush(self) -> bool:
        """Like `save`, for the value that was staged last."""
        return self._writer.flush()

    def save_or_raise(self, value: T) -> None:
        """Write a value on which an action depends. Raises `StorageError`, and never retries it. Blocks."""
        self._writer.write(self._content(value))

    def discard_unsaved(self) -> None:
        """Forget the unsaved value, so that it is not retried and `load` reads the disk. Blocks."""
        self._writer.discard()

    def _content(self, value: T) -> Content:
        body = self._codec.encode(value)
        return Content(body, self._consequence, is_empty=body == self._empty)
