"""Interpret the column that gives a value's length, in registers, bytes or bits."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from drivers.modbus.tools.importing.table.column_titles import fold_text
from drivers.modbus.tools.importing.table.numbers import is_empty
from drivers.modbus.tools.importing.table.types import parse_type, register_count

_UNITS: Final = (
    (2, re.compile(r"byte|octet|字节|バイト|바이트")),
    (16, re.compile(r"\bbits?\b")),
    (1, re.compile(r"regist|\bregs?\b|word|worte|mots|rejestr|寄存器|レジスタ")),
)
_CELL: Final = re.compile(r"(\d{1,3})(?:[.,]0+)?\s*([a-z]*)", re.IGNORECASE)


class Quantities:
    """Converts the numbers of a length column to register counts."""

    def __init__(self, title: str, rows: Iterable[Mapping[str, str]]) -> None:
        self._per_register = _per_register(title) or _by_types(rows)

    def registers(self, row: Mapping[str, str]) -> int:
        """Return the number of registers of a row's value, or 0 if it is not given."""
        match = _CELL.fullmatch(row.get("quantity", ""))
        if match is None or is_empty(match[1]):
            return 0
        per_register = _per_register(match[2]) or self._per_register
        return (int(match[1]) + per_register - 1) // per_register if per_register else 0


def _per_register(text: str) -> int:
    normalised = fold_text(text)
    return next((count for count, pattern in _UNITS if pattern.search(normalised)), 0)


def _by_types(rows: Iterable[Mapping[str, str]]) -> int:
    """Infer the column's units per register from types of known width: for a U32, 2 means registers and 4
    means bytes.
    """
    counts = dict.fromkeys((1, 2, 16), 0)
    others = 0
    for row in rows:
        kind, match = parse_type(row.get("type", "")), _CELL.fullmatch(row.get("quantity", ""))
        if kind is None or match is None or not kind.is_wide or kind.name in {"string", "bool"}:
            continue
        per_register = int(match[1]) / register_count(kind.name)
        if per_register in counts:
            counts[int(per_register)] += 1
        else:
            others += 1
    best = max(counts, key=lambda candidate: counts[candidate])
    if counts[best] <= others:
        return 0 if others else 1
    return best
