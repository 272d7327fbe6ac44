"""The devices of a MELSEC CPU, and their addresses as GX Works shows them."""

from __future__ import annotations

import re
from typing import Final, Literal, NamedTuple, TypeAlias

Series: TypeAlias = Literal["q", "l", "iq-r", "iq-f"]
NUMBER_MAX: Final = 0xFF_FFFF  # a request has three bytes for it
STATUS_REGISTER: Final = 203  # in SD


class DeviceType(NamedTuple):
    """A kind of memory, such as the data registers D."""

    name: str
    code: int
    point_bits: int  # 1 for a bit device, 16 for a word device
    is_hexadecimal: bool = False

    @property
    def is_io(self) -> bool:
        """Whether it is X or Y, whose numbers are octal in the iQ-F series."""
        return self.name in {"X", "Y"}

    @property
    def memory(self) -> str:
        """The name under which it overlaps with others. R is a window on ZR, normally on its start."""
        return "ZR" if self.name == "R" else self.name


_BITS: Final = {
    "X": 0x9C, "Y": 0x9D, "M": 0x90, "L": 0x92, "F": 0x93, "V": 0x94, "B": 0xA0, "S": 0x98, "SM": 0x91,
    "SB": 0xA1, "TS": 0xC1, "TC": 0xC0, "STS": 0xC7, "STC": 0xC6, "CS": 0xC4, "CC": 0xC3,
}  # fmt: skip
_WORDS: Final = {
    "D": 0xA8, "W": 0xB4, "R": 0xAF, "ZR": 0xB0, "Z": 0xCC, "SD": 0xA9, "SW": 0xB5, "TN": 0xC2, "STN": 0xC8,
    "CN": 0xC5, "RD": 0x2C,
}  # fmt: skip
DEVICES: Final = {
    name: DeviceType(name, code, point_bits, name in {"X", "Y", "B", "W", "SB", "SW"})
    for point_bits, codes in ((1, _BITS), (16, _WORDS))
    for name, code in codes.items()
}
BY_CODE: Final = {device.code: device for device in DEVICES.values()}
_BY_NAME: Final = DEVICES | {"SS": DEVICES["STS"], "SC": DEVICES["STC"], "SN": DEVICES["STN"]}
_NAMES: Final = "|".join(sorted(_BY_NAME, key=len, reverse=True))
_ADDRESS: Final = re.compile(rf"(?:K([1-8]))?({_NAMES})([0-9A-F]{{1,9}})(?:\.([0-9A-F]+))?")
TIMER_OR_COUNTER: Final = re.compile(r"(T|ST|C)([0-9]{1,9})")


class Address(NamedTuple):
    """An address as it is written, which does not depend on the series."""

    device: DeviceType
    number: int  # the digits of X and Y are always read as hexadecimal; see `point`
    bit: int | None = None  # of a word: D100.F
    digits: int = 0  # groups of four bits: K4M100

    def __str__(self) -> str:
        number = f"{self.number:X}" if self.device.is_hexadecimal else str(self.number)
        number = number if number[0].isdigit() else f"0{number}"
        prefix, suffix = f"K{self.digits}" * bool(self.digits), "" if self.bit is None else f".{self.bit:X}"
        return f"{prefix}{self.device.name}{number}{suffix}"

    def point(self, series: Series) -> int:
        """Return the device number in a request. Raises `ValueError`, which says what was expected."""
        if series != "iq-f" or not self.device.is_io:
            return self.number
        try:
            return int(f"{self.number:X}", 8)
        except ValueError:
            raise ValueError("only the digits 0 to 7, because X and Y are octal in the iQ-F series") from None


def parse_address(value: object) -> Address:
    """Parse `D100`, `X1F`, `D100.F` or `K4M100`. Raises `ValueError`, which says what was expected."""
    text = str(value).strip().upper()
    if timer := TIMER_OR_COUNTER.fullmatch(text):
        name, number = timer.groups()
        raise ValueError(f"{name}N{number} for its current value, or {name}S{number} for its contact")
    if (match := _ADDRESS.fullmatch(text)) is None:
        raise ValueError(f"an address such as D100, M5, X1F, D100.F or K4M100, in {', '.join(DEVICES)}")
    digits, name, number, bit = match.groups()
    device = _BY_NAME[name]
    if not device.is_hexadecimal and not number.isdigit():
        raise ValueError(f"a decimal number after {name}")
    if bit and (device.point_bits == 1 or len(bit) > 1):
        raise ValueError("a bit from 0 to F after a word device, such as D100.A for bit 10")
    if digits and device.point_bits > 1:
        raise ValueError(f"K{digits} only before a bit device, such as K{digits}M100")
    address = Address(
        device,
        int(number, 16 if device.is_hexadecimal else 10),
        int(bit, 16) if bit else None,
        int(digits or 0),
    )
    if address.number > NUMBER_MAX:
        raise ValueError(f"an address up to {Address(device, NUMBER_MAX)}")
    return address
