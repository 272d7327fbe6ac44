"""Names and values in statements.

MySQL has no arrays, and a prepared statement for each size of a batch would cost more than its rows. Values
are therefore literals. Texts are written in hexadecimal, so that no `sql_mode` can make them part of the SQL.
"""

from __future__ import annotations

import contextlib
import math
import re
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from gateway.uplink.mysql.errors import rejection
from gateway.uplink.sql.sql_text import json_text, storable
from gateway.uplink.sql.wide_rows import Column, Misread

_INTEGER_TYPES: Final = frozenset({"tinyint", "smallint", "mediumint", "int", "bigint", "bit", "year"})
_NUMERIC_TYPES: Final = _INTEGER_TYPES | {"decimal", "float", "double"}
_INTEGER: Final = re.compile(r"\s*[-+]?[0-9]{1,30}\s*")
_TYPE: Final = re.compile(r"([a-z]*)(\([0-9,]+\))?")
_MEMBER: Final = re.compile(r"'((?:[^']|'')*)'")
_POSITION: Final = re.compile(r"\s*[-+]?[0-9][0-9.]*\s*")
_BYTES: Final = re.compile(r"\\x((?:[0-9a-f]{2})*)")  # from `storable_json`
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def identifier(*names: str) -> str:
    """Quote a name, or the parts of a qualified name."""
    return ".".join(["`" + name.replace("`", "``") + "`" for name in names])


def literal(value: Any) -> str:
    """Return a number, a text, bytes or None as SQL. No column holds NaN or an infinity: they are NULL."""
    if isinstance(value, str):
        return f"_utf8mb4 X'{storable(value).encode().hex()}'"
    if isinstance(value, bytes):
        return f"_binary X'{value.hex()}'"
    if isinstance(value, int):
        return f"{value:d}"
    return repr(value) if value is not None and math.isfinite(value) else "NULL"


def time_literal(time_us: int | None) -> str:
    """Return microseconds since 1970 as a DATETIME in UTC."""
    return "NULL" if time_us is None else _datetime_literal(_EPOCH + timedelta(microseconds=time_us))


def microseconds(time: datetime) -> int:
    """Return the microseconds since 1970. A time without a zone, as from a DATETIME column, is UTC."""
    return (time.replace(tzinfo=time.tzinfo or UTC) - _EPOCH) // timedelta(microseconds=1)


def parse_column(column_type: str) -> Column:
    """Convert a type in the catalogue. Only the types whose precision rounds a value keep it."""
    match = _TYPE.match(column_type)
    assert match is not None  # it also matches an empty text
    name = match[1]
    if name in {"enum", "set"}:
        members = [text.replace("''", "'").replace("\\\\", "\\") for text in _MEMBER.findall(column_type)]
        return Column(name, is_numeric=False, members=tuple(members))
    return Column(match[0] if name in {"decimal", "datetime", "timestamp"} else name, name in _NUMERIC_TYPES)


def holds_value(value: Any, name: str, column: Column) -> str:
    """Return the condition that a column holds what an INSERT of the value would store."""
    stored, sql_type, text = identifier(name), column.sql_type, column_literal(value, name, column)
    if text == "NULL":
        return f"{stored} IS NULL"
    if column.is_time or sql_type.startswith(("decimal", "float", "date")):
        return f"{stored} = CAST({text} AS {sql_type.replace('timestamp', 'datetime')})"
    if sql_type == "set" and isinstance(value, int) and str(value) not in column.members:  # a mask
        return f"{stored} + 0 = {value:d}"
    if sql_type == "json":
        return f"{stored} = JSON_EXTRACT({text}, '$')"
    if sql_type.endswith(("char", "text")):  # the first can use an index, but may ignore case and spaces
        return (
            f"{stored} = {text} AND CAST(CONVERT({stored} USING utf8mb4) AS BINARY) = CAST({text} AS BINARY)"
        )
    return f"{stored} = {text}"


def column_literal(value: Any, name: str, column: Column) -> str:
    """Return a JSON value for a column of the user. Raises `ServerError` if the server would alter it."""
    sql_type = column.sql_type
    if value is None or (isinstance(value, float) and not math.isfinite(value)):
        return "NULL"
    if isinstance(value, Misread):
        raise rejection(
            f"the column {name} has no member for the value, and its number would select the name of "
            "another value: give the tag's `enum` or `flags` and the column the same names"
        )
    if sql_type in _INTEGER_TYPES:
        is_integer = value % 1 == 0 if isinstance(value, int | float) else _INTEGER.fullmatch(str(value))
        if not is_integer:
            raise rejection(f"the column {name} has the type {sql_type}, but the value is not an integer")
        return literal(int(value))
    if column.is_numeric and isinstance(value, int | float):
        return literal(value)
    if sql_type == "enum":
        text = value if isinstance(value, str) else json_text(value)
        if _POSITION.fullmatch(text) and text not in column.members:  # the server would take it as a position
            raise rejection(
                f"the column {name} is an ENUM, but the value is a number that is not the name of a member: "
                "give the tag an `enum` with the members' names"
            )
        return literal(text)
    if sql_type == "json" or not isinstance(value, str):
        return literal(json_text(value))
    if column.is_time or sql_type == "date":
        with contextlib.suppress(ValueError, OverflowError):  # the server validates other formats
            return time_literal(microseconds(datetime.fromisoformat(value)))
    if sql_type.endswith(("binary", "blob")) and (match := _BYTES.fullmatch(value)):
        return literal(bytes.fromhex(match[1]))
    return literal(value)


def _datetime_literal(time: datetime) -> str:
    return f"'{time.replace(tzinfo=None).isoformat(' ')}'"
