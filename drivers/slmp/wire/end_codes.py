"""The end codes with which a controller rejects a request, and their remedies."""

from __future__ import annotations

import enum
from typing import Final


class Cause(enum.Enum):
    """The kind of a rejection. Only after `FAULT` may a write have been executed."""

    ADDRESS = enum.auto()
    SETTINGS = enum.auto()
    BUSY = enum.auto()
    FAULT = enum.auto()


_MEANINGS: Final = {
    (0x4031, 0xC056, 0xC1A9): (
        Cause.ADDRESS,
        "the address is outside the CPU's device range: correct it, or the device settings in GX Works",
    ),
    (0x4030, 0xC05A, 0xC05B, 0xC05C, 0xC1AA): (
        Cause.ADDRESS,
        "the CPU does not have this device: check the address and `series`",
    ),
    (0x0055, 0x4010, 0x4013, 0xC062): (
        Cause.SETTINGS,
        "the CPU does not allow writes in RUN: select 'Enable online change' in its Ethernet settings",
    ),
    (0xC200, 0xC201, 0xC204): (
        Cause.SETTINGS,
        "the port is locked by a remote password: exempt this connection from it in GX Works",
    ),
    (0x4001, 0x4002, 0xC059, 0xC0D9): (
        Cause.SETTINGS,
        "the CPU does not support the request: check `series`",
    ),
    (0x4005, 0xC051, 0xC052): (
        Cause.SETTINGS,
        "the request has too many points for this module: use a shorter array",
    ),
    (0xC050,): (Cause.SETTINGS, "the port expects ASCII: set its communication data code to binary"),
    (0xC0B2, 0xC0BD, 0xC86C): (Cause.BUSY, "the Ethernet module is busy: scan less often"),
    (0xC05E,): (Cause.FAULT, "the CPU did not respond to its Ethernet module in time: check its diagnostics"),
}
_BY_CODE: Final = {code: meaning for codes, meaning in _MEANINGS.items() for code in codes}
_OTHER: Final = (
    Cause.FAULT,
    "the request failed: look up the code in the manual of the CPU or Ethernet module",
)


class EndCodeError(Exception):
    """The controller responded with an end code other than 0."""

    def __init__(self, code: int) -> None:
        self.code: Final = code
        self.cause, text = _BY_CODE.get(code, _OTHER)
        super().__init__(f"{text} (end code {code:04X})")
