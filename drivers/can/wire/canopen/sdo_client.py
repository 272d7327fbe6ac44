"""The SDO client, which reads and writes a node's objects with expedited and segmented transfers (CiA 301
§7.2.4).
"""

from __future__ import annotations

import enum
from typing import Final

import msgspec

from drivers.can.wire.canopen import sdo_frames as frames
from drivers.can.wire.canopen.abort_codes import AbortCode, describe_abort
from gateway.core.errors import LocalProtocolError
from gateway.core.timing.transfer_time import transfer_ns

# Limit (CAN): Time by which an SDO transfer may fall behind 50 bytes per second.
# Beyond: The transfer is aborted.
# Value: {} SDO timeouts
TRANSFER_TIMEOUTS_MAX: Final = 30


class SdoResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of an SDO transfer. `data` is empty after a write."""

    index: int
    subindex: int
    data: bytes = b""
    has_size: bool = True  # if False, no size was indicated and `data` may end in undefined bytes
    abort: int = 0  # abort code, or 0 on success
    is_silent: bool = False  # the node did not respond in time
    is_refused: bool = False  # the node aborted the transfer
    is_slow: bool = False  # with `is_silent`: the overall transfer deadline passed

    @property
    def reason(self) -> str:
        """A human-readable reason for the failure, or empty on success."""
        if self.is_slow:
            return "the transfer is too slow"
        return "no response" if self.is_silent else describe_abort(self.abort) if self.abort else ""


class _Step(enum.Enum):
    IDLE = enum.auto()
    READ = enum.auto()
    READ_SEGMENT = enum.auto()
    WRITE = enum.auto()
    WRITE_SEGMENT = enum.auto()


class SdoClient:
    """Runs SDO transfers with one node, one at a time.

    `read` and `write` start a transfer. `receive` and `on_deadline` return its result when it ends. After
    each call, `to_send` returns the frame data to send to the node.
    """

    def __init__(self, *, timeout_ns: int) -> None:
        """`timeout_ns` is the timeout for each response."""
        self._timeout_ns: Final = timeout_ns
        self._step = _Step.IDLE
        self._index = self._subindex = 0
        self._value = bytearray()  # data read so far, or still to be written
        self._size: int | None = None  # size of the value being read, as indicated by the node
        self._is_all_sent = False
        self._toggle = 0
        self._last = b""  # last frame received: CAN can deliver a frame twice
        self._deadline_ns: int | None = None
        self._limit_ns = 0  # deadline for the whole transfer; each byte extends it
        self._outgoing: list[bytes] = []

    @property
    def is_busy(self) -> bool:
        """Whether a transfer is in progress."""
        return self._step is not _Step.IDLE

    def read(self, index: int, subindex: int, now_ns: int) -> None:
        """Start reading an object."""
        self._start_transfer(_Step.READ, index, subindex, now_ns)
        self._outgoing.append(frames.with_index(frames.READ, index, subindex))

    def write(self, index: int, subindex: int, value: bytes, now_ns: int) -> None:
        """Start writing an object."""
        self._start_transfer(_Step.WRITE, index, subindex, now_ns)
        first = frames.initiate(frames.WRITE, index, subindex, value)
        self._is_all_sent = frames.is_expedited(first[0])
        self._value += value
        self._outgoing.append(first)

    def to_send(self) -> list[bytes]:
        """Return and clear the data of the frames that are waiting to be sent."""
        outgoing, self._outgoing = self._outgoing, []
        return outgoing

    def deadline_ns(self) -> int | None:
        """Return the monotonic time at which `on_deadline` must be called, or None if idle."""
        return None if self._deadline_ns is None else min(self._deadline_ns, self._limit_ns)

    def on_deadline(self, now_ns: int) -> SdoResult | None:
        """Abort the transfer and return its result if it has timed out."""
        deadline_ns = self.deadline_ns()
        if deadline_ns is None or now_ns < deadline_ns:
            return None
        self._outgoing.append(frames.abort(self._index, self._subindex, AbortCode.TIMEOUT))
        result = self._end(abort=AbortCode.TIMEOUT, is_silent=True)
        return msgspec.structs.replace(result, is_slow=self._limit_ns <= deadline_ns)

    def cancel(self) -> None:
        """Discard the transfer without sending an abort, because the bus or the node is gone."""
        self._end()
        self._outgoing.clear()

    def receive(self, data: bytes, now_ns: int) -> SdoResult | None:
        """Handle a frame from the node, and return the result if the transfer ends.

        Unrelated frames are ignored.
        """
        if self._step is _Step.IDLE or not data or data == self._last:
            return None
        is_abort = data[0] & frames.SPECIFIER == frames.ABORT
        if is_abort or self._step in {_Step.READ, _Step.WRITE}:
            if data[1:4] != frames.with_index(0, self._index, self._subindex)[1:4]:
                return None  # a late response, or one for another client
            if is_abort:
                code = int.from_bytes(data[4:8], "little") or AbortCode.GENERAL
                return self._end(abort=code, is_refused=True)
        self._last = data
        self._deadline_ns = now_ns + self._timeout_ns
        if self._step is _Step.READ:
            return self._on_read_response(data)
        if self._step is _Step.READ_SEGMENT:
            return self._on_read_segment(data)
        return self._on_write_response(data[0])

    # Helpers

    def _start_transfer(self, step: _Step, index: int, subindex: int, now_ns: int) -> None:
        if self._step is not _Step.IDLE:
            raise LocalProtocolError("an SDO transfer is already in progress")
        self._step, self._index, self._subindex = step, index, subindex
        self._toggle, self._last = 0, b""
        self._limit_ns = now_ns + TRANSFER_TIMEOUTS_MAX * self._timeout_ns
        self._value.clear()
        self._deadline_ns = now_ns + self._timeout_ns

    def _end(
        self, *, abort: int = 0, is_silent: bool = False, is_refused: bool = False, has_size: bool = True
    ) -> SdoResult:
        was_read = self._step in {_Step.READ, _Step.READ_SEGMENT} and not abort
        result = SdoResult(
            index=self._index,
            subindex=self._subindex,
            data=bytes(self._value) if was_read else b"",
            has_size=has_size,
            abort=abort,
            is_silent=is_silent,
            is_refused=is_refused,
        )
        self._step, self._deadline_ns = _Step.IDLE, None
        self._value.clear()
        return result

    def _abort(self, code: AbortCode) -> SdoResult:
        self._outgoing.append(frames.abort(self._index, self._subindex, code))
        return self._end(abort=code)

    def _on_read_response(self, data: bytes) -> SdoResult | None:
        if data[0] & frames.SPECIFIER != frames.READ_RESPONSE:
            return self._abort(AbortCode.COMMAND)
        if frames.is_expedited(data[0]):
            value = frames.expedited_value(data)
            if value is None:
                return self._abort(AbortCode.LENGTH)
            self._value += value
            return self._end(has_size=bool(data[0] & 1))
        self._size = frames.indicated_size(data)
        if self._size is not None and self._size > frames.VALUE_BYTES_MAX:
            return self._abort(AbortCode.MEMORY)
        self._step = _Step.READ_SEGMENT
        self._outgoing.append(frames.without_index(frames.READ_SEGMENT))
        return None

    def _on_read_segment(self, data: bytes) -> SdoResult | None:
        if data[0] & frames.SPECIFIER != frames.READ_SEGMENT_RESPONSE:
            return self._abort(AbortCode.COMMAND)
        if data[0] & frames.TOGGLE != self._toggle:
            return self._abort(AbortCode.TOGGLE)
        part = frames.segment_data(data)
        if part is None:
            return self._abort(AbortCode.LENGTH)
        self._value += part
        self._limit_ns += transfer_ns(len(part))
        if len(self._value) > frames.VALUE_BYTES_MAX:
            return self._abort(AbortCode.MEMORY)
        if data[0] & 1:
            is_complete = self._size is None or self._size == len(self._value)
            return self._end() if is_complete else self._abort(AbortCode.LENGTH)
        self._toggle ^= frames.TOGGLE
        self._outgoing.append(frames.without_index(frames.READ_SEGMENT | self._toggle))
        return None

    def _on_write_response(self, command: int) -> SdoResult | None:
        is_first = self._step is _Step.WRITE
        if command & frames.SPECIFIER != (
            frames.WRITE_RESPONSE if is_first else frames.WRITE_SEGMENT_RESPONSE
        ):
            return self._abort(AbortCode.COMMAND)
        if not is_first:
            if command & frames.TOGGLE != self._toggle:
                return self._abort(AbortCode.TOGGLE)
            self._toggle ^= frames.TOGGLE
        if self._is_all_sent:
            return self._end()
        self._step = _Step.WRITE_SEGMENT
        part = bytes(self._value[: frames.SEGMENT_BYTES])
        del self._value[: frames.SEGMENT_BYTES]
        self._limit_ns += transfer_ns(len(part))
        self._is_all_sent = not self._value
        self._outgoing.append(frames.segment(part, toggle=self._toggle, is_last=self._is_all_sent))
        return None
