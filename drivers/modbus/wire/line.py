"""Serial line support shared by client and server: framing modes, timing and echo removal.

See MODBUS over Serial Line V1.02. The same sessions work over TCP, where a converter handles the line timing.
Frames are then delimited only by length and checksum, and there is no delay before sending.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable
from typing import Final, Protocol

import msgspec

from drivers.modbus.wire import ascii as ascii_
from drivers.modbus.wire import rtu
from drivers.modbus.wire.client import Counters
from drivers.modbus.wire.pauses import GLITCH_BYTES
from drivers.modbus.wire.pdu import PDU_SIZE_MAX
from drivers.modbus.wire.rtu import Frame, FrameKinds, HeaderCheck

ADDRESS_MAX: Final = 247  # highest slave address, §2.2; 248 to 255 are reserved
BROADCAST: Final = 0  # address of all slaves, §2.2
TURNAROUND_NS: Final = 100_000_000  # after a broadcast, §2.4.1: "typically from 100 ms to 200 ms"
_RTU_CHARACTER_BITS: Final = 11  # §2.5.1
_FAST_BAUD: Final = 19_200  # above this rate the inter-frame silence is fixed, §2.5.1.1
_FAST_SILENCE_NS: Final = 1_750_000
_ASCII_CHARACTER_TIMEOUT_NS: Final = 1_000_000_000  # inter-character timeout, §2.5.2.1
LATENCY_NS: Final = 20_000_000  # USB adapters deliver bytes every 16 ms, plus scheduling delay
TCP_SEGMENT_TIMEOUT_NS: Final = 100_000_000  # usual maximum between two TCP segments of one frame
LATENCY_TIMER_NS: Final = 300_000_000  # the latency timer of a USB adapter can be set as high as 255 ms
_TCP_CHUNK_GAP_NS: Final = 3_000_000_000  # the baud rate is unknown; enough for 256 bytes at 1200 baud


class Mode(enum.Enum):
    """The two serial transmission modes, §2.5."""

    RTU = "rtu"
    ASCII = "ascii"

    def encode(self, unit: int, pdu: bytes) -> bytes:
        """Encode a unit address and PDU as a frame in this mode."""
        return rtu.encode(unit, pdu) if self is Mode.RTU else ascii_.encode(unit, pdu)

    def size(self, pdu_size: int) -> int:
        """Return the frame length in characters for a PDU of `pdu_size` bytes."""
        return pdu_size + rtu.OVERHEAD if self is Mode.RTU else 2 * pdu_size + ascii_.OVERHEAD


class Timing(msgspec.Struct, frozen=True, kw_only=True):
    """The timing parameters of a serial line, in ns. Create them with `serial` or `over_tcp`."""

    character_ns: int  # transmission time of one character; 0 over TCP
    silence_ns: int  # minimum idle time before sending
    patience_ns: int  # this time without data is a pause, which may end a frame
    chunk_gap_ns: int  # longest time between two chunks of one frame
    quiet_ns: int  # idle time required before sending after a timeout
    turnaround_ns: int = TURNAROUND_NS

    @classmethod
    def serial(
        cls,
        mode: Mode,
        *,
        baud: int,
        character_bits: int = _RTU_CHARACTER_BITS,
        latency_ns: int = LATENCY_NS,
        turnaround_ns: int = TURNAROUND_NS,
    ) -> Timing:
        """Return the timing for a serial port.

        `character_bits` includes start, parity and stop bits. `latency_ns` is the port's maximum delay in
        delivering received data. RTU needs 3.5 characters of silence before a frame, or 1.75 ms above 19,200
        baud (§2.5.1.1); ASCII needs none.
        """
        character_ns = -(-character_bits * 1_000_000_000 // baud)
        silence_ns = _FAST_SILENCE_NS if baud > _FAST_BAUD else -(-character_ns * 7 // 2)
        is_rtu = mode is Mode.RTU
        return cls(
            character_ns=character_ns,
            silence_ns=silence_ns if is_rtu else 0,
            patience_ns=silence_ns + latency_ns if is_rtu else max(_ASCII_CHARACTER_TIMEOUT_NS, latency_ns),
            chunk_gap_ns=mode.size(PDU_SIZE_MAX) * character_ns
            + max(latency_ns, LATENCY_TIMER_NS if is_rtu else _ASCII_CHARACTER_TIMEOUT_NS),
            quiet_ns=silence_ns + latency_ns,
            turnaround_ns=turnaround_ns,
        )

    @classmethod
    def over_tcp(
        cls, *, patience_ns: int = TCP_SEGMENT_TIMEOUT_NS, turnaround_ns: int = TURNAROUND_NS
    ) -> Timing:
        """Return the timing for a TCP-to-serial converter, which handles the inter-frame silence itself."""
        return cls(
            character_ns=0,
            silence_ns=0,
            patience_ns=patience_ns,
            chunk_gap_ns=max(patience_ns, _TCP_CHUNK_GAP_NS),
            quiet_ns=patience_ns,
            turnaround_ns=turnaround_ns,
        )


class Framer(Protocol):
    """Splits received data into frames. Implemented by `rtu.Framer` and `ascii.Framer`."""

    @property
    def buffered(self) -> int:
        """The number of buffered bytes of an incomplete frame."""
        ...

    def expect(self, beginnings: Iterable[bytes], pdu_size: int = 0) -> None:
        """Accept frames with these prefixes even if their function code does not determine their length."""
        ...

    def feed(self, data: bytes, frames: list[Frame]) -> None:
        """Parse `data` and append the completed frames to `frames`."""
        ...

    def is_inside_frame(self, is_header: HeaderCheck) -> bool:
        """Return whether the buffer contains the start of an unfinished frame that is not noise."""
        ...

    def on_pause(self, frames: list[Frame], is_header: HeaderCheck) -> None:
        """Append the frames that a pause delimits, and keep a frame that may continue."""
        ...

    def discard(self) -> None:
        """Count the buffered data as damaged and discard it."""
        ...

    def on_idle_timeout(self, frames: list[Frame]) -> None:
        """Discard the unfinished frame, and append any complete frames that follow its start."""
        ...

    def clear(self) -> None:
        """Discard buffered data after the connection has been replaced."""
        ...


def framer(mode: Mode, frame_kinds: FrameKinds, counters: Counters, *, own: Iterable[int] = ()) -> Framer:
    """Create the RTU or ASCII framer for a line."""
    return rtu.Framer(frame_kinds, counters, own=own) if mode is Mode.RTU else ascii_.Framer(counters)


class Echo:
    """Removes the echo of sent frames on two-wire adapters whose receiver is always on.

    An echo is recognised by being identical to the sent frame. If no valid frame could start with those
    bytes, the echo is removed automatically and expected from then on. A write response that repeats the
    request is indistinguishable from an echo, so an echoing adapter must be configured (`is_expected`) for
    writes to be confirmed. A few bytes of noise may precede the echo; they are passed on.
    """

    __slots__ = ("_awaited", "_configured", "_counters", "_is_expected", "_matched", "_noise_allowed")

    def __init__(self, counters: Counters, *, is_expected: bool) -> None:
        self._counters: Final = counters
        self._configured: Final = is_expected
        self._is_expected = is_expected
        self._awaited = b""  # the sent frame whose echo may still arrive
        self._matched = 0  # number of its bytes echoed so far
        self._noise_allowed = 0  # number of other bytes that may still precede it

    @property
    def is_expected(self) -> bool:
        """Whether every sent frame is expected to be echoed."""
        return self._is_expected

    def sent(self, frame: bytes, *, is_unlike_answer: bool) -> None:
        """Record a sent frame.

        `is_unlike_answer` means that the next valid frame cannot be identical to it.
        """
        self._matched = 0
        self._awaited = frame if self._is_expected or is_unlike_answer else b""
        # A missed echo of a write would confirm or repeat it, so allow any noise that is too short to be the
        # damaged echo itself.
        self._noise_allowed = GLITCH_BYTES if is_unlike_answer else len(frame) - GLITCH_BYTES

    def strip(self, data: bytes) -> bytes:
        """Return `data` without the echo. A partial match is buffered until it completes or diverges."""
        if not self._awaited:
            return data
        noise = b"" if self._matched else data[: self._noise_allowed].partition(self._awaited[:1])[0]
        self._noise_allowed -= len(noise)
        return noise + self._strip_start(data[len(noise) :])

    def _strip_start(self, data: bytes) -> bytes:
        awaited, matched = self._awaited, self._matched
        size = min(len(data), len(awaited) - matched)
        if awaited.startswith(data[:size], matched):
            self._matched = matched + size
            if self._matched == len(awaited):
                self._awaited = b""
                self._is_expected = True
                self._counters.echoes += 1
            return data[size:]
        return self.flush() + data

    def flush(self) -> bytes:
        """Stop waiting for the echo and return the buffered partial match."""
        buffered = self._awaited[: self._matched]
        if self._awaited and self._is_expected:
            self._counters.collisions += 1
        self._awaited = b""
        self._matched = 0
        return buffered

    def clear(self) -> None:
        """Reset the echo state after the connection has been replaced."""
        self._awaited = b""
        self._matched = 0
        self._is_expected = self._configured
