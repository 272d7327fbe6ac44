"""Sends an open file as the body of an answer, as fast as the peer takes it."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final, Protocol

from gateway.aio.threads import Worker
from gateway.api.request import FileBody

PIECE_BYTES: Final = 1 << 18


class Ended(Protocol):
    """Called once."""

    def __call__(self, *, is_whole: bool) -> None:
        """Whether all of it was sent."""
        ...


class FileSender:
    """`go_on` whenever the peer takes more."""

    def __init__(
        self, file: FileBody, worker: Worker, *, piece: Callable[[bytes], bool], ended: Ended
    ) -> None:
        """`piece(data)`: send it; whether the next one may follow at once."""
        self._file: Final = file
        self._worker: Final = worker
        self._piece: Final = piece
        self._ended: Final = ended
        self._offset = 0
        self._is_reading = False
        self._is_over = False

    def go_on(self) -> None:
        """The next piece, unless it comes already."""
        if self._is_reading or self._is_over:
            return
        if self._offset == self._file.size:
            self._close(is_whole=True)
            return
        self._is_reading = True
        count = min(PIECE_BYTES, self._file.size - self._offset)
        self._worker.submit(
            lambda: os.pread(self._file.descriptor, count, self._offset), done=self._read, failed=self._failed
        )

    def end(self) -> None:
        """The peer is gone."""
        self._is_over = True
        if not self._is_reading:
            self._file.close()

    def _read(self, data: bytes) -> None:
        self._is_reading = False
        if self._is_over:
            self._file.close()
        elif not data:
            self._close(is_whole=False)
        else:
            self._offset += len(data)
            if self._piece(data):
                self.go_on()

    def _failed(self, _error: BaseException) -> None:
        self._read(b"")

    def _close(self, *, is_whole: bool) -> None:
        if not self._is_over:
            self._is_over = True
            self._file.close()
            self._ended(is_whole=is_whole)
