"""How signal lists write information objects: `IOA`, `TI`, structured addresses and command types."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import ClassVar, Final

from drivers.iec104.information import parse_type
from gateway.config.parsing.table_dialect import (
    COMMAND_AT,
    CellError,
    Cells,
    Dialect,
    OctetOrder,
    OctetOrderError,
)

_OCTETS: Final = re.compile(r"([0-9]{1,4})[./-]([0-9]{1,4})[./-]([0-9]{1,4})")
_STATION_OCTETS: Final = re.compile(r"([0-9]{1,3})[./-]([0-9]{1,3})")
_FORMATTED: Final = re.compile(r"[1-9][0-9]*\.(00?|[0-9]{3})")  # 7.0 or 1.200 may be one whole number
_TYPE_NUMBER: Final = re.compile(r"(?i)(?:TI ?)?<?([0-9]{1,3})(?:[.,]00?)?>?")


class Iec104Dialect(Dialect):
    """The dialect of stations and servers."""

    titles: ClassVar[Mapping[str, str]] = {
        **dict.fromkeys(("ioa", "information_object_address"), "at"),
        **dict.fromkeys(("ti", "type_id", "type_identification", "asdu_type"), "type"),
        **dict.fromkeys(("common_address", "common_address_of_asdu", "asdu_address"), "common_address"),
        **dict.fromkeys(("ca", "casdu"), "common_address"),
        "command_ioa": COMMAND_AT,
    }
    template = ("common address", "address", "type", "scale", "expr", "group", "command address", "select")
    implied_keys = frozenset({"write"})

    def read(self, cells: Cells, octets: OctetOrder) -> Cells:
        result = dict(cells)
        for key, cell in cells.items():
            if key.endswith("type") and (number := _TYPE_NUMBER.fullmatch(cell)):
                result[key] = str(int(number[1]))
            elif re.search(r"(^|[._])at$", key) and (parts := _OCTETS.fullmatch(cell)):
                if max(numbers := list(map(int, parts.groups()))) > 0xFF:
                    raise CellError(f"found {cell}, expected three octets of 0 to 255, not a date", key)
                result[key] = _joined(numbers, octets, cell, key)
            elif key == "common_address" and (parts := _STATION_OCTETS.fullmatch(cell)):
                is_number = _FORMATTED.fullmatch(cell)
                if max(numbers := list(map(int, parts.groups()))) > 0xFF or (is_number and not octets):
                    continue
                if is_number and (numbers[1] or octets == "high-first"):
                    expected = f"a whole number, or the octets as {cell.replace('.', '/')}"
                    raise CellError(f"found the ambiguous {cell}, expected {expected}", key)
                result[key] = _joined(numbers, octets, cell, key)
        return result

    def classify(self, type_name: object) -> tuple[object, bool]:
        text = str(type_name).lower()
        parsed = parse_type(int(text) if text.isdecimal() and len(text) <= 3 else text)
        return (None, False) if parsed is None else (parsed.family.name, parsed.is_command)

    def state_count(self, type_name: object) -> int:
        return {"single": 2, "double": 4}.get(str(self.classify(type_name)[0]), 0)


def _joined(numbers: list[int], octets: OctetOrder, cell: str, key: str) -> str:
    if not octets:
        raise OctetOrderError(cell, key)
    return str(int.from_bytes(numbers, "big" if octets == "high-first" else "little"))
