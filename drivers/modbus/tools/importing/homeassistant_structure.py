"""Home Assistant's `structure`: a format of Python's `struct` that unpacks several registers.

Home Assistant applies `swap` to the whole block and unpacks it afterwards, so `swap: word` also reverses the
order of the values.
"""

from __future__ import annotations

import re
import struct
from typing import Any, Final, NamedTuple

_TYPES: Final = {
    "b": "int8", "B": "uint8", "h": "int16", "H": "uint16", "i": "int32", "I": "uint32", "l": "int32",
    "L": "uint32", "q": "int64", "Q": "uint64", "e": "float16", "f": "float32", "d": "float64", "s": "string",
}  # fmt: skip
_ORDERS: Final = ("ABCD", "BADC", "CDAB", "DCBA")  # bit 0: bytes are swapped, bit 1: words are swapped
_FORMAT: Final = re.compile(r"([<>!=@]?)((?:\s*\d{0,3}[a-zA-Z?])+)\s*")
_BYTES_MAX: Final = 250  # maximum data in one Modbus response


class Member(NamedTuple):
    """One value of a structure."""

    offset: int  # registers after the entity's address
    keys: dict[str, Any]  # the tag's type and byte order


def is_native(structure: str) -> bool:
    """Return whether the byte order is that of the computer that runs Home Assistant."""
    return not structure.startswith(("<", ">", "!"))


def parse_structure(structure: str, swap: str) -> list[Member]:
    """Return the values of a structure. `swap` is a byte order such as CDAB; native means little-endian.

    Raises ValueError with a message for the user if tags cannot express it.
    """
    fields, size = _fields(structure)
    swaps_bytes, swaps_words = bool(_ORDERS.index(swap) & 1), bool(_ORDERS.index(swap) & 2)
    is_little = not structure.startswith((">", "!"))
    members = []
    for code, start, length in fields:
        keys: dict[str, Any] = {"type": _TYPES[code]}
        if code in "bB":
            keys["byte"] = "high" if bool(start % 2) == swaps_bytes else None
        elif start % 2 or length % 2:
            raise ValueError(f"has '{code}' at byte {start}, which does not fill whole registers")
        elif code == "s":
            if swaps_words and length > 2:
                raise ValueError("has a string in reversed registers")
            keys |= {"length": length, "order": {"byte": "little"} if swaps_bytes else None}
        else:
            order = (swaps_bytes != is_little) | (swaps_words != is_little) << 1
            keys["order"] = _ORDERS[order] if order else None
        offset = size // 2 - start // 2 - (length + 1) // 2 if swaps_words else start // 2
        members.append(Member(offset, keys))
    return members


def _fields(structure: str) -> tuple[list[tuple[str, int, int]], int]:
    """Return (code, first byte, length in bytes) of each value, and the size of the structure."""
    match = _FORMAT.fullmatch(structure)
    if match is None:
        raise ValueError("is not a format such as '>2h'")
    is_aligned = match[1] in {"", "@"}
    fields, size = [], 0
    for digits, code in re.findall(r"(\d*)(\S)", match[2]):
        count = int(digits or 1)
        if code == "x":
            size += count
            continue
        if code not in _TYPES:
            raise ValueError(f"has '{code}', which is not supported")
        if is_aligned and code in "lL":
            raise ValueError(f"has '{code}', whose size is platform-dependent: start the format with > or <")
        length, repeats = (count, 1) if code == "s" else (struct.calcsize(f">{code}"), count)
        if is_aligned and code != "s":
            size += -size % length
        fields += [(code, size + number * length, length) for number in range(repeats)]
        size += repeats * length
        if size > _BYTES_MAX:
            break
    if not fields or size % 2 or size > _BYTES_MAX:
        raise ValueError(
            f"has {len(fields)} values in {size} bytes, expected values in 1 to 125 whole registers"
        )
    return fields, size
