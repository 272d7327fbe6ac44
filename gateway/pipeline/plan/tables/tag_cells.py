"""Converts between the values of a tag's keys and the cells of a table."""

from __future__ import annotations

import re
from typing import Any, Final

from gateway.config.editing.style import format_inline, format_scalar
from gateway.config.parsing.reader import read_text
from gateway.config.parsing.scalars import ScalarError, clip, resolve
from gateway.config.parsing.tree import to_python
from gateway.core.encoding.csv_reader import clean_cell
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


class CellError(ValueError):
    """A cell has no unambiguous value."""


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
    exported = cell_of(key, value)
    if cell == plain_cell(clean_cell(str(exported))):
        return True
    if isinstance(exported, str):  # a spreadsheet drops leading zeros
        return exported.isascii() and exported.isdecimal() and cell == exported.lstrip("0")
    return cell.replace(",", ".") in {repr(exported), f"{exported:.15g}"}


def has_decimal_comma(cell: str) -> bool:
    """Return whether a cell is a number that can only be read with a decimal comma."""
    cell = cell.translate(_ASCII_DIGITS)
    return _COMMA.fullmatch(cell) is not None and _GROUPED.fullmatch(cell) is None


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


def _reads_as_text(text: str) -> bool:
    try:
        return plain_cell(clean_cell(text)) == text and bool(value_of_cell("", text) == text)
    except CellError:
        return False
