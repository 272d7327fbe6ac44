"""Error messages for Modbus exception responses, with configuration hints where a setting can help."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

from drivers.modbus.wire import pdu
from drivers.modbus.wire.pdu import ExceptionCode, FunctionCode, Table

_TABLE_HINTS: Final[Mapping[Table, str]] = MappingProxyType(
    {
        Table.HOLDING_REGISTERS: "use ir: in the tag's at to read input registers (function 4)",
        Table.INPUT_REGISTERS: "use hr: in the tag's at to read holding registers (function 3)",
        Table.COILS: "use di: in the tag's at to read discrete inputs (function 2)",
        Table.DISCRETE_INPUTS: "use co: in the tag's at to read coils (function 1)",
    }
)
_SCRATCH_HINTS: Final[Mapping[int, str]] = MappingProxyType(
    {
        ExceptionCode.ILLEGAL_FUNCTION: "with scratch, reads use function 23, and function 3 on a standby",
        ExceptionCode.ILLEGAL_DATA_VALUE: "the device may reject scratch.value",
    }
)
_WRITE_HINTS: Final[Mapping[int, str]] = MappingProxyType(
    {
        FunctionCode.WRITE_SINGLE_COIL: "set write_function: multiple on the device to use function 15",
        FunctionCode.WRITE_SINGLE_REGISTER: "set write_function: multiple on the device to use function 16",
        FunctionCode.WRITE_MULTIPLE_COILS: "set write_function: auto on the device to use function 5",
        FunctionCode.WRITE_MULTIPLE_REGISTERS: "set write_function: auto on the device to use function 6",
        FunctionCode.READ_WRITE_MULTIPLE_REGISTERS: "set write_function: auto on the device to use functions "
        "6 and 16",
        FunctionCode.MASK_WRITE_REGISTER: "set bit_write: rmw on the device to read and write the whole "
        "register",
    }
)


def describe_read_rejection(code: int, table: Table, *, has_scratch: bool = False) -> str:
    """Describe a rejected read. For "illegal function", suggest the alternative table."""
    if has_scratch and table is Table.HOLDING_REGISTERS:
        return _with_hint(code, _SCRATCH_HINTS.get(code, ""))
    hint = _TABLE_HINTS.get(table, "") if code == ExceptionCode.ILLEGAL_FUNCTION else ""
    return _with_hint(code, hint)


def describe_write_rejection(code: int, request: bytes) -> str:
    """Describe a rejected write and, if possible, suggest a setting that uses another function code."""
    function, count = request[0], int.from_bytes(request[3:5], "big")
    is_multiple = function in {FunctionCode.WRITE_MULTIPLE_COILS, FunctionCode.WRITE_MULTIPLE_REGISTERS}
    has_other = code == ExceptionCode.ILLEGAL_FUNCTION and not (is_multiple and count > 1)
    return _with_hint(code, _WRITE_HINTS.get(function, "") if has_other else "")


def _with_hint(code: int, hint: str) -> str:
    return f"{pdu.describe_exception(code)}; {hint}" if hint else pdu.describe_exception(code)
