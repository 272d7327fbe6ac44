"""Application protocol control information (IEC 60870-5-104 §5): encode and decode I, S and U frames."""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.iec104.wire.terms import APDU_LENGTH_MIN, FUNCTIONS, START, Function
from gateway.core.errors import RemoteProtocolError

HEAD_SIZE: Final = 2  # start and length
APCI_SIZE: Final = HEAD_SIZE + APDU_LENGTH_MIN
LENGTH_MAX: Final = 0xFF  # largest length that the framing can express: two more than the standard allows
FRAME_SIZE_MAX: Final = HEAD_SIZE + LENGTH_MAX
_SHOWN_MAX: Final = 8  # invalid octets quoted in an error message


class Frame(NamedTuple):
    """One APDU. I: `send`, `receive` and `asdu`; S: `receive`; U: `function`."""

    send: int = -1  # N(S)
    receive: int = -1  # N(R)
    function: Function | None = None
    asdu: bytes = b""


def i_frame(send: int, receive: int, asdu: bytes) -> bytes:
    """Build an I frame (information transfer).

    The caller ensures numbers of 0..32767 and an ASDU of 1..249 octets.
    """
    return (
        bytes(
            (
                START,
                APDU_LENGTH_MIN + len(asdu),
                send << 1 & 0xFF,
                send >> 7,
                receive << 1 & 0xFF,
                receive >> 7,
            )
        )
        + asdu
    )


def s_frame(receive: int) -> bytes:
    """Build an S frame (supervisory), which acknowledges every I frame below `receive`."""
    return bytes((START, APDU_LENGTH_MIN, 1, 0, receive << 1 & 0xFF, receive >> 7))


def u_frame(function: Function) -> bytes:
    """Build a U frame (unnumbered control)."""
    return bytes((START, APDU_LENGTH_MIN, function, 0, 0, 0))


def decode(frame: bytes) -> Frame:
    """Decode one complete frame.

    Raises RemoteProtocolError for a U frame that does not have exactly one function.

    Unused octets and bits are ignored. An I frame may lack an ASDU, because every numbered frame must be
    acknowledged whatever it contains.
    """
    first = frame[2]
    receive = frame[4] >> 1 | frame[5] << 7
    if not first & 1:
        return Frame(first >> 1 | frame[3] << 7, receive, None, frame[APCI_SIZE:])
    if not first & 2:
        return Frame(receive=receive)
    function = FUNCTIONS.get(first)
    if function is None:
        raise RemoteProtocolError(
            f"U frame: found control octet 0x{first:02x}, expected exactly one function"
        )
    return Frame(function=function)


def decode_run(frames: Sequence[bytes], head_size: int) -> tuple[int, int, bytes] | None:
    """Decode a run of I frames whose ASDUs share a header.

    Return the first N(S), the N(R), and one ASDU with all their objects.

    Return None if the frames are not consecutively numbered I frames of equal length and N(R).
    """
    first = frames[0]
    rest = len(first) - APCI_SIZE - head_size
    if rest < 0:
        return None
    try:
        rows = struct.iter_unpack(f"<HHH{head_size}x{rest}s", b"".join(frames))
    except struct.error:
        return None
    starts, sends, receives, objects = zip(*rows, strict=True)
    count, send, receive = len(frames), sends[0], receives[0]
    is_run = (
        len(starts) == count == starts.count(starts[0]) == receives.count(receive)
        and not send & 1
        and sends == tuple(range(send, send + 2 * count, 2))
    )
    if not is_run:
        return None
    return send >> 1, receive >> 1, b"".join((first[APCI_SIZE : APCI_SIZE + head_size], *objects))


class Framer:
    """Splits a byte stream into frames. It never buffers more than one partial frame."""

    def __init__(self) -> None:
        self._rest = b""  # less than FRAME_SIZE_MAX

    def feed(self, data: bytes, frames: list[bytes]) -> None:
        """Append every complete frame to `frames`.

        Raises RemoteProtocolError at data that does not start a frame.

        The frames before the invalid data are still appended. The stream cannot be resynchronised, so the
        caller must drop the connection.
        """
        if self._rest:
            data = self._rest + data
            self._rest = b""
        at, end = 0, len(data)
        while at < end:
            if data[at] != START:
                excerpt = data[at : at + _SHOWN_MAX].hex(" ")
                raise RemoteProtocolError(f"frame: found {excerpt}, expected it to start with {START:02x}")
            if at + 1 == end:
                break
            length = data[at + 1]
            if length < APDU_LENGTH_MIN:
                raise RemoteProtocolError(
                    f"frame: found length {length}, expected at least {APDU_LENGTH_MIN}"
                )
            stop = at + HEAD_SIZE + length
            if stop > end:
                break
            frames.append(data[at:stop])
            at = stop
        self._rest = data[at:]
