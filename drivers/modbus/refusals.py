"""Error messages for Modbus exception responses, with configuration hints where a setting can help."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from drivers.modbus.wire import pdu
from drivers.modbus.wire.pdu import ExceptionCode, FunctionCode, Table

_OTHER_TABLES: Final[Mapping[Table, str]] = MappingProxyType(
    {
        Table.HOLDING_REGISTERS: "ir: in the tag's at reads input registers, with function 4",
        Table.INPUT_REGISTERS: "hr: in the tag's at reads holding registers, with function 3",
        Table.COILS: "di: in the tag's at reads discrete inputs, with function 2",
        Table.DISCRETE_INPUTS: "co: in the tag's at reads coils, with function 1",
    }
)
_OTHER_WRITES: Final[Mapping[int, str]] = MappingProxyType(
    {
        FunctionCode.WRITE_SINGLE_COIL: "write_function: multiple at the device uses function 15",
        FunctionCode.WRITE_SINGLE_REGISTER: "write_function: multiple at the device uses function 16",
        FunctionCode.WRITE_MULTIPLE_COILS: "write_function: auto at the device uses function 5",
        FunctionCode.WRITE_MULTIPLE_REGISTERS: "write_function: auto at the device uses function 6",
        FunctionCode.MASK_WRITE_REGISTER: "bit_write: rmw at the device reads and writes the whole register",
    }
)


def read_refused(code: int, table: Table) -> str:
    """Describe a rejected read. For "illegal function", suggest the alternative table."""
    way_out = _OTHER_TABLES.get(table, "") if code == ExceptionCode.ILLEGAL_FUNCTION else ""
    return _said(code, way_out)


def write_refused(code: int, request: bytes) -> str:
    """Describe a rejected write and, if possible, suggest a setting that uses another function code."""
    function, count = request[0], int.from_bytes(request[3:5], "big")
    is_multiple = function in {FunctionCode.WRITE_MULTIPLE_COILS, FunctionCode.WRITE_MULTIPLE_REGISTERS}
    has_other = code == ExceptionCode.ILLEGAL_FUNCTION and not (is_multiple and count > 1)
    return _said(code, _OTHER_WRITES.get(function, "") if has_other else "")


def _said(code: int, way_out: str) -> str:
    return f"{pdu.meaning(code)}; {way_out}" if way_out else pdu.meaning(code)
