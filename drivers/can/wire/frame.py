"""The representation of a CAN frame that is used throughout this driver."""

from __future__ import annotations

from typing import Final, TypeAlias

Frame: TypeAlias = tuple[int, bytes, int]
"""A frame as (identifier with flags, data, wall-clock receive time in ns).

It is a plain tuple because a busy bus carries thousands of frames per second.
"""

# Flag bits in the identifier. The first three match Linux (can_id in linux/can.h).
EXTENDED: Final = 1 << 31  # 29-bit identifier; standard and extended 0x123 are different messages
REMOTE: Final = 1 << 30  # remote request; has no data
ERROR: Final = 1 << 29  # error report from the controller, not a frame on the bus
FD: Final = 1 << 32  # CAN FD: up to 64 bytes
BIT_RATE_SWITCH: Final = 1 << 33  # CAN FD: data at the higher bit rate
ERROR_STATE: Final = 1 << 34  # CAN FD: the sender is error passive

FD_LENGTHS: Final = (*range(9), 12, 16, 20, 24, 32, 48, 64)
"""The data length of a CAN FD frame for each length code. CAN 2.0 frames have up to 8 bytes."""

STANDARD_MASK: Final = 0x7FF
EXTENDED_MASK: Final = 0x1FFF_FFFF
MESSAGE_MASK: Final = EXTENDED | REMOTE | ERROR | EXTENDED_MASK
"""The identifier bits that distinguish messages. The CAN FD flags are not among them."""


def format_identifier(identifier: int) -> str:
    """Format an identifier for display: `0x123`, or `0x00000123x` if it is extended."""
    if identifier & EXTENDED:
        return f"0x{identifier & EXTENDED_MASK:08X}x"
    return f"0x{identifier & STANDARD_MASK:03X}"
