"""Converts between the values of a tag's keys and the cells of a table."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from functools import cache, lru_cache
from typing import Any, Final

from pydantic import BaseModel

from gateway.config.editing.short_forms import Settings, with_value
from gateway.config.editing.style import format_inline, format_scalar
from gateway.config.model import Model
from gateway.config.models import Exposed
from gateway.config.parsing.reader import read_text
from gateway.config.parsing.scalars import ScalarError, clip, resolve
from gateway.config.parsing.table_dialect import CellError
from gateway.config.parsing.tree import to_python
from gateway.config.secrets.secret_fields import fields_of
from gateway.config.tag import Tag
from gateway.core.encoding.csv_reader import Row, clean_cell
from gateway.pipeline.plan.tables.marked_cells import NO_RESULT
from gateway.pipeline.plan.tables.spreadsheet import Cell, plain_cell

UNCALCULATED: Final = (
    "found a formula without a result, expected a value: recalculate and save the file in a spreadsheet"
)
_TEXT_KEYS: Final = frozenset({"description", "unit", "expr", "scan"})  # never numbers, lists or quoted
_EXACT_MAX: Final = 10**15  # spreadsheets keep 15 digits
_YAML_START: Final = ("{", "[", '"', "'")
_FAILED_FORMULA: Final = re.compile(r"#(N/A|NV|[A-Z/0]{3,8}[!?])")
_DATE: Final = re.compile(r"date (\d{4}-\d\d-\d\d|\d+:\d\d|\d+ days?).*")  # as the workbook reader marks it
_COMMA: Final = re.compile(r"[-+]?\d+,\d+(?:[eE][-+]?\d+)?(?: ?%)?")
_COMMA_IN_LIST: Final = re.compile(r"[\[ ]([-+]?\d{1,20}),(\d{1,20})(?= ?\]|, )")
_GROUPED: Final = re.compile(r"[-+]?[1-9]\d{0,2}[.,]\d{3}")  # 1,500 is 1.5 or 1500
_NUMBER: Final = re.compile(r"[-+]?[0-9][0-9.,]*")
_ASCII_DIGITS: Final = {0xFEE0 + ord(sign): sign for sign in "0123456789+-.,"} | {0x2212: "-", 0x2013: "-"}
# Spreadsheets save true and false in the user's language.
_BOOLS: Final = dict.fromkeys(("true", "wahr", "vrai", "verdadero", "vero", "waar"), True) | dict.fromkeys(
    ("false", "falsch", "faux", "falso", "onwaar"), False
)
ANSWERS: Final = _BOOLS | dict.fromkeys(("yes", "y", "ja", "oui", "si", "sí", "sì"), True)
ANSWERS.update(dict.fromkeys(("no", "n", "nein", "non", "nee"), False))
FLAGS: Final = ANSWERS | {"x": True, "1": True, "0": False}  # in the column of a key that is true or false
_INTEGER: Final = re.compile(r"([0-9]{1,15})(?:[.,]00?)?")  # 010 or 10,0, but not 1,000


def cell_of(key: str, value: Any) -> Cell:
    """Return the cell for a value. Lists and mappings are YAML, as is text that looks like something else."""
    if isinstance(value, str):
        if value and value == value.strip() and (key in _TEXT_KEYS or _reads_as_text(value)):
            return value
        return value if key in _TEXT_KEYS else format_scalar(value, '"')
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    return value if is_number and abs(value) < _EXACT_MAX else format_inline(value)


def is_unchanged(key: str, cell: str, value: Any) -> bool:
    """Return whether a clean cell is the export of `value`, perhaps as a spreadsheet has saved it again."""
    return is_exported(cell, cell_of(key, value))


def is_exported(cell: str, exported: Cell) -> bool:
    """Return whether a clean cell is an exported one, perhaps as a spreadsheet has saved it again."""
    if cell == plain_cell(clean_cell(str(exported))):
        return True
    if isinstance(exported, str):  # a spreadsheet drops leading zeros
        return exported.isascii() and exported.isdecimal() and cell == exported.lstrip("0")
    return cell.replace(",", ".") in {repr(exported), f"{exported:.15g}"}


def uses_commas(rows: Iterable[Row], columns: Collection[int]) -> bool:
    """Return whether these columns have a number that can only be read with a decimal comma."""
    cells = {row.cells[at].translate(_ASCII_DIGITS) for row in rows for at in columns if at < len(row.cells)}
    return any(_COMMA.fullmatch(cell) and not _GROUPED.fullmatch(cell) for cell in cells)


def is_text_key(key: str) -> bool:
    """Return whether the cells of a column are always text."""
    return key in _TEXT_KEYS


def check_cell(cell: str) -> None:
    """Raise `CellError` if a spreadsheet has replaced what was typed by an error or a date."""
    if cell == NO_RESULT:
        raise CellError(UNCALCULATED)
    if _FAILED_FORMULA.fullmatch(cell):
        raise CellError(f"found {cell}, expected a value: its formula failed")
    if _DATE.fullmatch(cell):
        raise CellError(f"found the {cell}, expected text or a number: format the cell as text and retype it")


def value_of_cell(key: str, cell: str, *, uses_commas: bool = False) -> Any:
    """Return the value of a clean cell that is not empty. Raises `CellError`.

    `uses_commas` says that other cells of the table have decimal commas.
    """
    check_cell(cell)
    if key in _TEXT_KEYS:
        return cell
    if key == "invalid" and (pair := _COMMA_IN_LIST.search(cell)):  # the only list of any number of floats
        raise CellError(pair.expand(r"found the ambiguous \1,\2, expected \1.\2, or \1, \2 for two values"))
    if cell.startswith(_YAML_START):
        node, errors = read_text(cell, "")
        if node is None or errors:
            detail = f": {errors[0].found}, expected {errors[0].expected}" if errors else ""
            raise CellError(f"found '{clip(cell)}', expected YAML such as [0, 100] or {{high: 90}}{detail}")
        return to_python(node)
    if _NUMBER.fullmatch(number := cell.translate(_ASCII_DIGITS)):
        cell = number  # it may have had full-width digits, or a typographic minus as copied from a data sheet
    if _GROUPED.fullmatch(cell) and ("," in cell) != uses_commas:
        whole, decimal = (
            re.sub("[.,]", "", cell),
            cell.replace(".", ",") if uses_commas else cell.replace(",", "."),
        )
        raise CellError(f"found the ambiguous number {cell}, expected {whole} or {decimal}")
    if _COMMA.fullmatch(cell):
        cell = cell.replace(",", ".").replace(" ", "")
    try:
        return _BOOLS[cell.lower()] if cell.lower() in _BOOLS else resolve(cell)
    except ScalarError:  # leading zeros, as in the coil 00005
        return cell


def value_for(model: type[Model], key: str, cell: str, *, uses_commas: bool = False) -> Any:
    """Like `value_of_cell`, but the types that a model accepts for the key decide. Raises `CellError`."""
    types, choices = _accepted(model, key)
    try:
        value = value_of_cell(key if issubclass(model, Tag | Exposed) else "", cell, uses_commas=uses_commas)
    except CellError as error:
        raise CellError(str(error), key) from None
    if types == {"boolean"}:
        return FLAGS.get(cell.lower(), value)
    if "integer" in types and "number" not in types and (match := _INTEGER.fullmatch(cell)):
        return match[1] if "string" in types and isinstance(value, str) else int(match[1])
    if isinstance(value, str):
        return choices.get(value.lower(), value)
    is_text = types == {"string"} or (
        isinstance(value, float) and "integer" in types and "number" not in types
    )
    return cell if is_text and value is not None else value


@lru_cache(maxsize=256)
def _accepted(model: type[BaseModel], key: str) -> tuple[set[str], dict[str, str]]:
    """Return the JSON Schema types of a key, other than null, and its choices by their lower case."""
    first, dot, rest = key.partition(".")
    if dot and first in fields_of(model) and (inner := fields_of(model)[first].models):
        return _accepted(inner[0], rest)
    schema = _properties(model).get(key, {})
    options = schema.get("anyOf", [schema])
    names = [name for option in options for name in option.get("enum", ()) if isinstance(name, str)]
    choices = {name.lower(): name for name in names}
    return {str(option.get("type")) for option in options} - {"null"}, choices if len(choices) == len(
        names
    ) else {}


@cache
def _properties(model: type[BaseModel]) -> dict[str, Any]:
    return dict(model.model_json_schema().get("properties", {}))


def key_in(settings: Any, key: str) -> Any:
    """Return the value of a key such as `write.mode`, or None."""
    for part in key.split("."):
        settings = settings.get(part) if isinstance(settings, dict) else None
    return settings


def with_key(settings: Settings, key: str, value: Any) -> Settings:
    """Return a copy in which a key such as `write.mode` is set, or removed by None. Raises `CellError`."""
    parent, _, last = key.rpartition(".")
    if value is None:
        mapping = key_in(settings, parent) if parent else settings
        rest = (
            {name: item for name, item in mapping.items() if name != last}
            if isinstance(mapping, dict)
            else mapping
        )
        return with_key(settings, parent, rest) if parent else rest
    if (result := with_value(settings, tuple(key.split(".")), value)) is None:
        raise CellError(f"found a part of {parent}, expected all of it in one column", key)
    return result


def _reads_as_text(text: str) -> bool:
    try:
        return plain_cell(clean_cell(text)) == text and bool(value_of_cell("", text) == text)
    except CellError:
        return False
