"""The SDO server, which handles requests to read and write a node's objects (CiA 301 §7.2.4)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from drivers.can.wire.canopen import sdo_frames as frames
from drivers.can.wire.canopen.abort_codes import AbortCode

BLOCK_WRITE: Final = 0xC0
BLOCK_READ: Final = 0xA0


class SdoAbortError(Exception):
    """An object cannot be read or written. `code` is the SDO abort code."""

    def __init__(self, code: AbortCode) -> None:
        super().__init__(code)
        self.code: Final = code


class SdoServer:
    """An SDO server for one client at a time. A new request replaces an unfinished transfer."""

    def __init__(self, read: Callable[[int, int], bytes], write: Callable[[int, int, bytes], None]) -> None:
        """Both callbacks receive the index and subindex, and may raise `SdoAbortError`."""
        self._read: Final = read
        self._write: Final = write
        self._index = self._subindex = 0
        self._value = bytearray()  # data still to be sent, or received so far
        self._size: int | None = None
        self._mode = 0  # frames.READ or frames.WRITE during a segmented transfer
        self._toggle = 0

    def receive(self, data: bytes) -> bytes | None:
        """Handle the data of a request frame and return the response data, if any."""
        if len(data) < frames.SIZE:
            return None
        specifier = data[0] & frames.SPECIFIER
        if specifier == frames.ABORT:
            self._mode = 0
            return None
        try:
            if specifier in {frames.READ, frames.WRITE, BLOCK_READ, BLOCK_WRITE}:
                self._index, self._subindex = data[1] | data[2] << 8, data[3]
                self._mode = self._toggle = 0
                self._value.clear()
                if specifier == frames.READ:
                    return self._start_read()
                if specifier == frames.WRITE:
                    return self._start_write(data)
            elif self._mode:
                return self._segment(data, specifier)
            raise SdoAbortError(AbortCode.COMMAND)
        except SdoAbortError as abort:
            self._mode = 0
            return frames.abort(self._index, self._subindex, abort.code)

    # Helpers

    def _start_read(self) -> bytes:
        value = self._read(self._index, self._subindex)
        first = frames.initiate(frames.READ_RESPONSE, self._index, self._subindex, value)
        if not frames.is_expedited(first[0]):
            self._mode = frames.READ
            self._value += value
        return first

    def _start_write(self, data: bytes) -> bytes:
        if frames.is_expedited(data[0]):
            self._write(self._index, self._subindex, frames.expedited_value(data) or b"")
        else:
            self._size = frames.indicated_size(data)
            if (self._size or 0) > frames.VALUE_BYTES_MAX:
                raise SdoAbortError(AbortCode.MEMORY)
            self._mode = frames.WRITE
        return frames.with_index(frames.WRITE_RESPONSE, self._index, self._subindex)

    def _segment(self, data: bytes, specifier: int) -> bytes:
        expected = frames.READ_SEGMENT if self._mode == frames.READ else frames.WRITE_SEGMENT
        if specifier != expected:
            raise SdoAbortError(AbortCode.COMMAND)
        toggle = self._toggle
        if data[0] & frames.TOGGLE != toggle:
            raise SdoAbortError(AbortCode.TOGGLE)
        self._toggle ^= frames.TOGGLE
        if self._mode == frames.READ:
            part = bytes(self._value[: frames.SEGMENT_BYTES])
            del self._value[: frames.SEGMENT_BYTES]
            self._mode = frames.READ if self._value else 0
            return frames.segment(part, toggle=toggle, is_last=not self._value)
        self._value += frames.segment_data(data) or b""
        if len(self._value) > frames.VALUE_BYTES_MAX:
            raise SdoAbortError(AbortCode.MEMORY)
        if data[0] & 1:
            self._mode = 0
            if self._size not in {None, len(self._value)}:
                raise SdoAbortError(AbortCode.LENGTH)
            self._write(self._index, self._subindex, bytes(self._value))
        return frames.without_index(frames.WRITE_SEGMENT_RESPONSE | toggle)
