"""Builds and parses the service data object (SDO) frames of client and server (CiA 301 §7.2.4.3)."""

from __future__ import annotations

from typing import Final

SIZE: Final = 8  # data bytes in every SDO frame
SEGMENT_BYTES: Final = 7
# Limit (CAN): Size of one CANopen object read by SDO.
# Beyond: The transfer is aborted.
VALUE_BYTES_MAX: Final = 65_536  # per object; real objects rarely exceed 1 kB

SPECIFIER: Final = 0xE0  # mask of the command specifier in the first byte
TOGGLE: Final = 0x10
ABORT: Final = 0x80

WRITE: Final = 0x20  # requests
READ: Final = 0x40
WRITE_SEGMENT: Final = 0x00
READ_SEGMENT: Final = 0x60

WRITE_RESPONSE: Final = 0x60  # responses
READ_RESPONSE: Final = 0x40
WRITE_SEGMENT_RESPONSE: Final = 0x20
READ_SEGMENT_RESPONSE: Final = 0x00


def with_index(command: int, index: int, subindex: int, data: bytes = b"") -> bytes:
    """Build a frame that carries an object's index and subindex."""
    return bytes((command, index & 0xFF, index >> 8, subindex)) + data.ljust(4, b"\0")


def without_index(command: int) -> bytes:
    """Build a frame with only a command byte, as used within a segmented transfer."""
    return bytes((command,)).ljust(SIZE, b"\0")


def abort(index: int, subindex: int, code: int) -> bytes:
    """Build an abort frame. Either side may send it."""
    return with_index(ABORT, index, subindex, code.to_bytes(4, "little"))


def initiate(command: int, index: int, subindex: int, value: bytes) -> bytes:
    """Build the initiate frame for a value: expedited if it has 1 to 4 bytes, otherwise with its size."""
    if 0 < len(value) <= 4:
        return with_index(command | (4 - len(value)) << 2 | 3, index, subindex, value)
    return with_index(command | 1, index, subindex, len(value).to_bytes(4, "little"))


def segment(part: bytes, *, toggle: int, is_last: bool) -> bytes:
    """Build a segment with up to 7 bytes of a value."""
    command = toggle | (SEGMENT_BYTES - len(part)) << 1 | is_last
    return bytes((command,)) + part.ljust(SEGMENT_BYTES, b"\0")


def segment_data(data: bytes) -> bytes | None:
    """Return the value bytes in a segment, or None if the frame is too short."""
    size = SEGMENT_BYTES - (data[0] >> 1 & 7)
    return data[1 : 1 + size] if len(data) > size else None


def expedited_value(data: bytes) -> bytes | None:
    """Return the value in an expedited frame, or None if the frame is too short."""
    size = 4 - (data[0] >> 2 & 3) if data[0] & 1 else len(data) - 4
    return data[4 : 4 + size] if len(data) >= 4 + size else None


def is_expedited(command: int) -> bool:
    """Return whether an initiate frame is expedited, that is, holds the complete value."""
    return bool(command & 2)


def indicated_size(data: bytes) -> int | None:
    """Return the size indicated in the initiate frame of a segmented transfer, or None if there is none."""
    return int.from_bytes(data[4:8], "little") if data[0] & 1 else None
