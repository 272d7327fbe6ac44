"""The rows and columns in which "Find tags" shows memory. Each value is decoded as its tag would be."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from drivers.s7.variable import Area, Variable
from gateway.core import quality as q
from gateway.core.contracts.browse import Candidate, Column
from gateway.core.point import Value
from gateway.kit.browse_grid import Evidence

VALUE_BYTES_MAX: Final = 12  # of all types but strings
_WIDTHS: Final = {1: "B", 2: "W", 4: "D"}
_TEXT_START: Final = re.compile(rb"[ -~\xa0-\xff]+")


class View(NamedTuple):
    """A set of columns, each with its type and bit."""

    label: str
    step: int  # bytes from one row to the next
    types: tuple[tuple[str, int], ...]

    @property
    def columns(self) -> list[Column]:
        """The headings."""
        return [Column(str(bit), "Bit") if name == "Bool" else Column(name) for name, bit in self.types]


def _types(*names: str) -> tuple[tuple[str, int], ...]:
    return tuple((name, 0) for name in names)


VIEWS: Final = {
    "common": View("Common types", 2, _types("Int", "Word", "DInt", "DWord", "Real", "String")),
    "bits": View("Bits and bytes", 1, (*(("Bool", bit) for bit in range(8)), *_types("Byte", "SInt"))),
    "wide": View("64-bit values", 2, _types("LReal", "LInt", "LWord")),
    "times": View("Times and dates", 2, _types("Time", "S5Time", "TOD", "Date", "DT", "DTL")),
}


def string_length(data: bytes) -> int:
    """Return the declared length of the string that seems to start `data`, or 0."""
    is_string = (
        len(data) > 2 and 0 < data[1] <= data[0] < 0xFF and _TEXT_START.fullmatch(data[2 : 2 + data[1]])
    )
    return data[0] if is_string else 0


def address_of(variable: Variable) -> str:
    """Return an address as STEP 7 writes it, such as `DB10.DBW4` or `M2.1`."""
    is_block = variable.area is Area.DATA_BLOCK
    prefix = f"DB{variable.db}.DB" if is_block else str(variable)[0]
    if variable.type == "bool":
        return f"{prefix}{'X' * is_block}{variable.byte}.{variable.bit}"
    width = None if variable.characters else _WIDTHS.get(variable.size)
    return f"{prefix}{width}{variable.byte}" if width else str(variable)


def candidate(
    variable: Variable, data: bytes, quality: q.Quality, configured: Mapping[Variable, str]
) -> Candidate:
    """Return the cell of a variable whose bytes start `data`."""
    value: Value = None
    reason, at = "", address_of(variable)
    try:
        value = variable.decode(data[: variable.size])
    except ValueError as error:
        quality, reason = q.BAD | q.INVALID, str(error)
    return Candidate(
        name=at.lower().replace(".", "_"),
        keys={"at": at, "type": str(variable.data_type)},
        value=value,
        quality=quality,
        reason=reason,
        is_plausible=_is_plausible(variable.type, value),
        configured=configured.get(variable, ""),
    )


def _is_plausible(kind: str, value: Value) -> bool:
    if isinstance(value, bool):
        return value
    if isinstance(value, float):
        return 1e-3 <= abs(value) < 1e7
    if isinstance(value, int):
        low, high = {"int": (1, 27_648), "dint": (0x8000, 10**7)}.get(kind, (1, 0))
        return low <= abs(value) <= high and value % 0x10000 != 0
    return isinstance(value, str) and kind in {"string", "dt", "dtl"} and value.isprintable()


def evidence(variable: Variable) -> Evidence:
    """Return the evidence for a plausible value in a view with one row for each word."""
    rows = (variable.size + 1) // 2
    weight = {"int": 0.45, "dint": 0.45, "real": 1.0}.get(variable.type, 1.1)
    return Evidence(rows, rows * weight, is_integer=variable.type in {"int", "dint"})
