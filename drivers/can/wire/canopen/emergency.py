"""Emergency (EMCY) messages, which report a node's faults (CiA 301 §7.2.7)."""

from __future__ import annotations

from typing import Final

import msgspec

_GROUPS: Final = {  # by the high byte of the code, or its first hex digit
    0x10: "generic error",
    0x20: "current",
    0x21: "current, input side",
    0x22: "current inside the device",
    0x23: "current, output side",
    0x30: "voltage",
    0x31: "mains voltage",
    0x32: "voltage inside the device",
    0x33: "output voltage",
    0x40: "temperature",
    0x41: "ambient temperature",
    0x42: "device temperature",
    0x50: "device hardware",
    0x60: "device software",
    0x61: "internal software",
    0x62: "user software",
    0x63: "data set",
    0x70: "additional modules",
    0x80: "monitoring",
    0x81: "communication",
    0x82: "protocol error",
    0x90: "external error",
    0xF0: "additional functions",
    0xFF: "device-specific error",
}
_CODES: Final = {
    0x8110: "CAN overrun, frames were lost",
    0x8120: "CAN controller error passive",
    0x8130: "life guard or heartbeat error",
    0x8140: "recovered from bus-off",
    0x8150: "two nodes use one CAN identifier",
    0x8210: "PDO not processed because it is too short",
    0x8220: "PDO longer than expected",
    0x8230: "destination object of a multiplexed PDO not available",
    0x8240: "unexpected length of SYNC",
    0x8250: "PDO not received in time",
}
_REGISTER: Final = (
    "generic",
    "current",
    "voltage",
    "temperature",
    "communication",
    "device profile",
    "reserved",
    "manufacturer",
)
_BITS: Final = {2: 1, 3: 2, 4: 3, 8: 4}  # error register bit, by the first hex digit of the code


class EmergencyMessage(msgspec.Struct, frozen=True):
    """An EMCY message.

    A `code` of 0x00xx means that a fault has cleared; if `register` is also 0, all have.
    """

    code: int
    register: int
    data: bytes  # 5 manufacturer-specific bytes

    @property
    def is_reset(self) -> bool:
        """Whether the message reports that a fault has cleared."""
        return self.code >> 8 == 0

    @property
    def text(self) -> str:
        """A description such as `0x3210 voltage inside the device; register: generic, voltage`, plus any
        non-zero data.
        """
        if self.is_reset:
            description = "no error" if not self.register else "error reset"
        else:
            description = describe_code(self.code)
        named = [label for bit, label in enumerate(_REGISTER) if self.register >> bit & 1]
        parts = [f"0x{self.code:04X} {description}"]
        if named:
            parts.append(f"register: {', '.join(named)}")
        if any(self.data):
            parts.append(f"data: {self.data.hex(' ')}")
        return "; ".join(parts)


def describe_code(code: int) -> str:
    """Return the standard's description of an emergency error code, or of its group."""
    group = code >> 8
    return _CODES.get(code) or _GROUPS.get(group) or _GROUPS.get(group & 0xF0) or "unknown error"


def parse_emergency(data: bytes) -> EmergencyMessage | None:
    """Parse the data of an EMCY frame, or return None if it is too short."""
    if len(data) < 3:  # the standard requires 8, but devices often omit the manufacturer's part
        return None
    return EmergencyMessage(data[0] | data[1] << 8, data[2], bytes(data[3:8]))


def register_bit(code: int) -> int:
    """Return the error register bit for a code (CiA 301 table 48), or the generic bit if it has none."""
    return _BITS.get(code >> 12, 0)
