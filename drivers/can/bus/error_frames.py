"""Decodes the error frames in which a CAN controller reports its state. See linux/can/error.h."""

from __future__ import annotations

from typing import Final

TX_TIMEOUT: Final = 0x001
CONTROLLER: Final = 0x004
BUS_OFF: Final = 0x040
RESTARTED: Final = 0x100
ERROR_MASK: Final = TX_TIMEOUT | CONTROLLER | BUS_OFF | RESTARTED
"""The error classes to subscribe to.

Individual bus errors are excluded, as they could outnumber all messages.
"""

_CONTROLLER: Final = (
    (0x01, "receive overflows"),
    (0x02, "transmit overflows"),
    (0x0C, "times at the warning limit"),
    (0x30, "times error passive"),
)
_CLASSES: Final = ((TX_TIMEOUT, "transmit timeouts"), (RESTARTED, "restarts after bus-off"))


def decode_error_events(identifier: int, data: bytes) -> list[str]:
    """Return the counter names of the events in an error frame. `identifier` contains the error classes."""
    events = [name for bit, name in _CLASSES if identifier & bit]
    if identifier & CONTROLLER and len(data) > 1:
        events += [name for bits, name in _CONTROLLER if data[1] & bits]
    return events
