"""What both ends of a service data object (SDO) send: CiA 301 §7.2.4.3."""

from __future__ import annotations

from typing import Final

SIZE: Final = 8  # bytes of every frame
SEGMENT_BYTES: Final = 7
# Limit (CAN): One CANopen object that is read by SDO.
# Beyond: The transfer is aborted.
VALUE_BYTES_MAX: Final = 65_536  # of one object; devices have texts and lists, and rarely more than 1 kB

SPECIFIER: Final = 0xE0  # the bits of the first byte that say what a frame is
TOGGLE: Final = 0x10
ABORT: Final = 0x80

WRITE: Final = 0x20  # requests
READ: Final = 0x40
WRITE_SEGMENT: Final = 0x00
READ_SEGMENT: Final = 0x60

WRITE_TAKEN: Final = 0x60  # answers
READ_BEGUN: Final = 0x40
SEGMENT_TAKEN: Final = 0x20
SEGMENT_OF_VALUE: Final = 0x00


def with_index(command: int, index: int, subindex: int, data: bytes = b"") -> bytes:
    """A frame that names its object."""
    return bytes((command, index & 0xFF, index >> 8, subindex)) + data.ljust(4, b"\0")


def without_index(command: int) -> bytes:
    """A frame of a transfer that has begun."""
    return bytes((command,)).ljust(SIZE, b"\0")


def abort(index: int, subindex: int, code: int) -> bytes:
    """Ends a transfer, from either side."""
    return with_index(ABORT, index, subindex, code.to_bytes(4, "little"))


def value_begun(command: int, index: int, subindex: int, value: bytes) -> bytes:
    """The first frame with a value: all of it if it has 1 to 4 bytes, otherwise its size."""
    if 0 < len(value) <= 4:
        return with_index(command | (4 - len(value)) << 2 | 3, index, subindex, value)
    return with_index(command | 1, index, subindex, len(value).to_bytes(4, "little"))


def segment(part: bytes, *, toggle: int, is_last: bool) -> bytes:
    """Up to 7 bytes of a longer value."""
    command = toggle | (SEGMENT_BYTES - len(part)) << 1 | is_last
    return bytes((command,)) + part.ljust(SEGMENT_BYTES, b"\0")


def part_of(data: bytes) -> bytes | None:
    """The bytes of a value in a segment; None if the frame is too short for them."""
    size = SEGMENT_BYTES - (data[0] >> 1 & 7)
    return data[1 : 1 + size] if len(data) > size else None


def expedited(data: bytes) -> bytes | None:
    """The value in a frame of `value_begun` that has all of it; None if the frame is too short."""
    size = 4 - (data[0] >> 2 & 3) if data[0] & 1 else len(data) - 4
    return data[4 : 4 + size] if len(data) >= 4 + size else None


def is_expedited(command: int) -> bool:
    """Whether the first frame has the whole value."""
    return bool(command & 2)


def size_of(data: bytes) -> int | None:
    """The size that the first frame of a longer value tells; None if it tells none."""
    return int.from_bytes(data[4:8], "little") if data[0] & 1 else None
