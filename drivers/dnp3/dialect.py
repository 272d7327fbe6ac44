"""How point lists write addresses: `BI4`, or a type beside a bare index."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import ClassVar, Final

from drivers.dnp3.point_address import FAMILIES
from gateway.config.parsing.table_dialect import COMMAND_AT, CellError, Cells, Dialect, OctetOrder

_COMMANDS: Final = {"crob": "bo", "aob": "ao"}
_TYPES: Final = {name: key for key in FAMILIES for name in (key, FAMILIES[key].words)} | _COMMANDS
_ADDRESS: Final = re.compile(r"([a-z]*)[ :_-]?([0-9]{1,5})(?:[.,]00?)?")


class Dnp3Dialect(Dialect):
    """The dialect of outstations, in both roles."""

    titles: ClassVar[Mapping[str, str]] = {
        **dict.fromkeys(("index", "point_index"), "at"),
        **dict.fromkeys(("type", "point_type"), "type"),
        "class": "event_class",
    }
    template = ("address", "class", "scale", "expr", "event deadband", "write", "select")

    def read(self, cells: Cells, octets: OctetOrder) -> Cells:  # noqa: ARG002 - an index is one number
        result, named = dict(cells), cells.get("type", "").lower()
        if family := _TYPES.get(named, ""):
            del result["type"]
            if not cells.get("at"):
                raise CellError(f"found the type {cells['type']} without an index, expected both", "at")
        for key, cell in cells.items():
            if re.search(r"(^|[._])at$", key) and (match := _ADDRESS.fullmatch(cell.lower())):
                own = _TYPES.get(match[1], match[1])
                if key == "at" and own and family and own != family:
                    raise CellError(f"found {cell} with the type {cells['type']}, expected one type", key)
                if own := own or (family if key in {"at", COMMAND_AT} and cell[0].isdigit() else ""):
                    result[key] = f"{own}:{int(match[2])}"
                if key == "at" and not _COMMANDS.keys().isdisjoint({named, match[1]}):
                    result["write"] = cells.get("write") or "yes"
        return result

    def classify(self, type_name: object) -> tuple[object, bool]:
        name = str(type_name).lower().partition(":")[0]  # an address has its type
        return name in {"bi", "dbi", "crob"}, name in _COMMANDS

    def state_count(self, type_name: object) -> int:
        return {"bi": 2, "dbi": 4}.get(str(type_name).lower().partition(":")[0], 0)
