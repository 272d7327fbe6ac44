"""The columns of the grid. Each value is decoded by the code that would decode its tag."""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any, Final, NamedTuple

from drivers.modbus.decode import Decoder, compile_block
from drivers.modbus.field import ORDERS
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.pdu import Table
from gateway.core.contracts.browse import Candidate, Column
from gateway.core.encoding.float32 import shortest_singles
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.kit.browse_grid import Evidence

TEXT_REGISTERS_MAX: Final = 16
_TEXT: Final = re.compile(rb"([ -~]{2,})\0*")  # printable characters and their padding
_WORDS: Final = re.compile(r"(?=.*[A-Za-z0-9]{3})[\w .:/+#()-]{5,}")
_TWO_ORDERS: Final = ("ABCD", "BADC")  # for one register and for text, where the word order has no effect


class Interpretation(NamedTuple):
    """One way to read the registers that start at an address."""

    type: str
    order: str = "ABCD"
    bit: int | None = None

    @property
    def column(self) -> Column:
        """The heading of its column."""
        if self.bit is not None:
            return Column(str(self.bit), "Bit")
        if self.type == "string" or self.type.endswith("16"):
            return Column(self.order[:2], "text" if self.type == "string" else self.type)
        return Column(self.order, self.type)


def _in_all_orders(*types: str) -> tuple[Interpretation, ...]:
    return tuple(
        Interpretation(kind, order)
        for kind in types
        for order in (_TWO_ORDERS if kind in {"uint16", "int16", "string"} else ORDERS)
    )


VIEWS: Final = {
    "common": (
        "Common types",
        (
            Interpretation("uint16"),
            Interpretation("int16"),
            *_in_all_orders("float32"),
            Interpretation("int32"),
            Interpretation("int32", "CDAB"),  # the rare byte-swapped orders are in the next view
            *_in_all_orders("string"),
        ),
    ),
    "integers": ("16- and 32-bit integers", _in_all_orders("uint16", "int16", "uint32", "int32")),
    "wide": ("64-bit values", _in_all_orders("float64", "int64", "uint64")),
    "bits": ("Bits", tuple(Interpretation("bool", bit=bit) for bit in reversed(range(16)))),
}
"""The label and the columns of each view."""


def interpret(interpretation: Interpretation, data: bytes) -> tuple[dict[str, Any], Value, Quality] | None:
    """Decode the registers at the start of `data`, and return the tag's keys without `at`, value and quality.

    Return None if `data` is too short for the type, or does not start with text.
    """
    length = _text_length(data, interpretation.order) if interpretation.type == "string" else None
    if length == 0:
        return None
    keys, size, decode = _decoder(interpretation, length)
    if len(data) < size:
        return None
    (value,), quality = decode(data[:size])
    if interpretation.type == "float32" and isinstance(value, float):
        (value,) = shortest_singles([value])  # as a scan does
    return keys, value, quality if isinstance(quality, int) else quality[0]


@lru_cache(maxsize=128)
def _decoder(interpretation: Interpretation, length: int | None) -> tuple[dict[str, Any], int, Decoder]:
    """Return the keys, the size in bytes and the decoder of a tag."""
    kind, order, bit = interpretation
    keys: dict[str, Any] = {"type": kind}
    if bit is not None:
        keys["bit"] = bit
    if length is not None:
        keys["length"] = length
    keys["order"] = order  # also the default order, because the device's `defaults` may name another
    tag = ModbusTag.model_validate({"at": "hr:0", **keys})
    decode = compile_block([tag.field()], table=Table.HOLDING_REGISTERS, start=0, count=tag.count)
    return keys, 2 * tag.count, decode


def _text_length(data: bytes, order: str) -> int:
    """Return the number of bytes in the registers that hold text and its padding, or 0 if there is none."""
    text = bytearray(data[: 2 * TEXT_REGISTERS_MAX])
    if order == "BADC":
        text[0::2], text[1::2] = text[1::2], text[0::2]
    match = _TEXT.match(text)
    return 0 if match is None or not match[1].strip() else match.end() // 2 * 2


def is_plausible(interpretation: Interpretation, value: Value) -> bool:
    """Return whether a value is of the size that measurements usually have, or reads like a name."""
    if isinstance(value, bool):
        return value
    if isinstance(value, str):
        return _WORDS.fullmatch(value) is not None
    is_byte_swapped = interpretation.order in {"BADC", "DCBA"}  # rare, and often in range by coincidence
    if isinstance(value, float):
        return 1e-3 <= abs(value) < (1e4 if is_byte_swapped else 1e7)
    if not isinstance(value, int):
        return False
    if interpretation.type == "uint16":
        return 0 < value <= 10_000
    if interpretation.type == "int16":
        return -10_000 <= value < 0  # the unsigned column has the same positive values
    return not is_byte_swapped and value % 0x10000 != 0 and abs(value) < 10_000_000


def evidence(interpretation: Interpretation, candidate: Candidate, address: int, data: bytes) -> Evidence:
    """Return the evidence for a plausible value, whose registers start `data`."""
    count = _decoder(interpretation, candidate.keys.get("length"))[1] // 2
    explained = sum(any(data[at : at + 2]) for at in range(0, 2 * count, 2))
    if interpretation.type == "string":
        weight = 1.1 * explained
    elif isinstance(value := candidate.value, float):
        is_round = explained == count and float(f"{value:.5g}") == value  # hardly ever by chance
        weight = explained + 0.5 * is_round + 0.004 * (address % 2 == 0)  # an even address decides a tie
    else:  # small integers are often plausible by chance
        weight = 0.45 * explained
    if is_rare := interpretation.order in {"BADC", "DCBA"}:
        weight *= 0.7
    return Evidence(
        count,
        weight + count * bool(candidate.configured),
        is_integer=isinstance(candidate.value, int),
        is_rare=is_rare,
    )


def interpretation_of(tag: ModbusTag) -> Interpretation:
    """Return the column that shows a configured tag's raw value."""
    order = tag.order
    if tag.count == 1 or tag.type_name == "string":
        order = "BADC" if order in {"BADC", "DCBA"} else "ABCD"
    if tag.bit is not None:
        return Interpretation("bool", bit=tag.bit if order == "ABCD" else tag.bit ^ 8)
    return Interpretation(tag.type_name, order)
