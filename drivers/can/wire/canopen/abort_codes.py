"""SDO abort codes and their descriptions (CiA 301 table 22)."""

from __future__ import annotations

import enum
from typing import Final


class AbortCode(enum.IntEnum):
    """The SDO abort codes that the gateway sends."""

    TOGGLE = 0x0503_0000
    TIMEOUT = 0x0504_0000
    COMMAND = 0x0504_0001
    MEMORY = 0x0504_0005
    WRITE_ONLY = 0x0601_0001
    READ_ONLY = 0x0601_0002
    NO_OBJECT = 0x0602_0000
    LENGTH = 0x0607_0010
    NO_SUBINDEX = 0x0609_0011
    VALUE = 0x0609_0030
    GENERAL = 0x0800_0000


ABSENT: Final = frozenset({0x0601_0000, AbortCode.NO_OBJECT, AbortCode.NO_SUBINDEX})
"""The abort codes that mean the node has no such object."""
WRITE_REJECTED: Final = frozenset(
    {
        *(0x0504_0001, 0x0504_0005, 0x0601_0000, 0x0601_0001, 0x0601_0002, 0x0602_0000, 0x0604_0041),
        *(0x0604_0042, 0x0604_0043, 0x0607_0010, 0x0607_0012, 0x0607_0013, 0x0609_0011, 0x0609_0030),
        *(0x0609_0031, 0x0609_0032, 0x0609_0036, 0x060A_0023, 0x0800_0021, 0x0800_0022, 0x0800_0023),
    }
)
"""The abort codes that mean a write was rejected.

With other codes, the node may have applied the value before failing.
"""

_DESCRIPTIONS: Final = {
    0x0503_0000: "toggle bit not alternated",
    0x0504_0000: "SDO protocol timed out",
    0x0504_0001: "command specifier not valid or unknown",
    0x0504_0002: "invalid block size",
    0x0504_0003: "invalid sequence number",
    0x0504_0004: "CRC error",
    0x0504_0005: "out of memory",
    0x0601_0000: "unsupported access to an object",
    0x0601_0001: "the object is write-only",
    0x0601_0002: "the object is read-only",
    0x0602_0000: "no such object",
    0x0604_0041: "the object cannot be mapped to a PDO",
    0x0604_0042: "the objects to be mapped exceed the PDO length",
    0x0604_0043: "incompatible parameters",
    0x0604_0047: "internal incompatibility in the device",
    0x0606_0000: "hardware error",
    0x0607_0010: "the length does not match the data type",
    0x0607_0012: "the value is longer than the data type",
    0x0607_0013: "the value is shorter than the data type",
    0x0609_0011: "no such subindex",
    0x0609_0030: "invalid value",
    0x0609_0031: "value too high",
    0x0609_0032: "value too low",
    0x0609_0036: "the maximum is less than the minimum",
    0x060A_0023: "no SDO connection available",
    0x0800_0000: "general error",
    0x0800_0020: "the data cannot be transferred or stored",
    0x0800_0021: "the data cannot be transferred or stored because of local control",
    0x0800_0022: "not possible in the present state of the device",
    0x0800_0023: "no object dictionary",
    0x0800_0024: "no data available",
}


def describe_abort(code: int) -> str:
    """Describe an abort code, such as `no such object (0x06020000)`."""
    return f"{_DESCRIPTIONS.get(code, 'aborted')} (0x{code:08X})"
