"""The link layer (EN 13757-2): the requests of a master, and the long frame of a response."""

from __future__ import annotations

from typing import Final

ACK: Final = b"\xe5"
SND_NKE: Final = 0x40
SND_UD: Final = 0x53
REQ_UD2: Final = 0x5B
RSP_UD: Final = 0x08
FCB: Final = 0x20  # toggled to request the next telegram, and kept to have the last one repeated
SELECTED: Final = 0xFD  # the address of the meter that was selected by its secondary address
CI_SELECT: Final = 0x52
FRAME_BYTES_MAX: Final = 261
_SHORT_START, _LONG_START, _STOP = 0x10, 0x68, 0x16


def short_frame(control: int, address: int) -> bytes:
    """Return a frame without data."""
    return bytes((_SHORT_START, control, address, (control + address) & 0xFF, _STOP))


def long_frame(control: int, address: int, data: bytes) -> bytes:
    """Return a frame with `data`, which starts with the CI field."""
    body = bytes((control, address)) + data
    return bytes((_LONG_START, len(body), len(body), _LONG_START)) + body + bytes((sum(body) & 0xFF, _STOP))


def secondary_address(text: str) -> bytes:
    """Encode a number of 8 digits, or 16 with the manufacturer, version and medium. F is a wildcard."""
    data = bytes.fromhex(text.ljust(16, "F"))
    return data[3::-1] + data[4:]


def selection(text: str) -> bytes:
    """Return the request that selects the meters with a secondary address, and deselects all others."""
    return long_frame(SND_UD | FCB, SELECTED, bytes((CI_SELECT,)) + secondary_address(text))


def frame_body(frame: bytes) -> bytes | None:
    """Return the C, A and CI fields and the data of the long frame at the start, if that is intact."""
    if len(frame) < 9 or frame[0] != _LONG_START or frame[3] != _LONG_START or frame[1] != frame[2]:
        return None
    body = frame[4 : 4 + frame[1]]
    is_intact = len(body) >= 3 and frame[4 + frame[1] : 6 + frame[1]] == bytes((sum(body) & 0xFF, _STOP))
    return body if is_intact else None


def find_response(received: bytes) -> bytes | None:
    """Return the body of the first intact RSP_UD. Level converters can send stray bytes before it."""
    start = received.find(_LONG_START)
    while start >= 0:
        body = frame_body(received[start:])
        if body is not None and body[0] & 0xCF == RSP_UD:  # without the bits ACD and DFC
            return body
        start = received.find(_LONG_START, start + 1)
    return None
