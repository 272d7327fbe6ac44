"""Interpret an address column: zero-based protocol addresses, one-based addresses, or Modicon numbers such as
40001.

A single number is ambiguous: 30775 is input register 774 for one vendor and register 30775 for another. The
whole column is therefore examined, together with the table and type of each row.
"""
# ruff: noqa: RUF001 - letters and signs as they stand in tables

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import Enum
from typing import Final

import msgspec

from drivers.modbus.address import Address, parse
from drivers.modbus.tools.importing.draft_builder import at
from drivers.modbus.wire.pdu import ADDRESS_COUNT, Table

_FOOTNOTES: Final = str.maketrans("", "", "⁰¹²³⁴⁵⁶⁷⁸⁹*†‡")
_FULL_WIDTH: Final = str.maketrans("０１２３４５６７８９：", "0123456789:")
_NATIVE_ADDRESS: Final = re.compile(r"(?:hr|ir|co|di):\s*(?:0x[0-9a-f]+|\d+)", re.IGNORECASE)
_PREFIXED: Final = re.compile(r"([134])(?:x(\d{1,5})|:(\d{4,5}))", re.IGNORECASE)
_HEX: Final = re.compile(r"(?:0x|x|&h|16#|\$|#)([0-9a-f]{1,5})|([0-9a-f]{1,5})h(?:ex)?", re.IGNORECASE)
_BARE_HEX: Final = re.compile(r"[0-9a-f]{1,4}", re.IGNORECASE)
_DIGITS: Final = re.compile(r"\d{1,6}", re.ASCII)
_GROUPED: Final = re.compile(r"(\d{1,3})[.,'\u00a0 ](\d{3})")
_BIT: Final = re.compile(r"(.*[\da-f])(?:\.b?|\s*/\s*bit\s*|\s+bit\s*)(\d{1,2})", re.IGNORECASE)
_RANGE: Final = re.compile(
    r"(.+?)\s*(?:-|–|—|~|…|\.{2,3}|&|\+|/|,|;|\s(?:to|bis|a|à|al|do|t/m|and|und|et|y|e)\s|至|到|\n|\s)\s*(.+)",
    re.DOTALL,
)
_SCIENTIFIC: Final = re.compile(r"\d(?:[.,]\d+)?e\+?\d+", re.IGNORECASE)


_TEXT_MAX: Final = 60  # characters


class AddressBase(Enum):
    """The numbering scheme of an address column."""

    AUTO = "auto"
    MODICON = "modicon"
    FROM_0 = "from-0"
    FROM_1 = "from-1"


class AddressCell(msgspec.Struct):
    """A parsed address cell: either a complete address, or a number whose meaning depends on the column."""

    text: str
    number: int = -1
    address: Address | None = None
    bit: int | None = None
    registers: int = 0  # length of a range; 0 if the cell gives no end
    is_hex: bool = False
    has_point_zero: bool = False  # 40001.0 may be a spreadsheet's number format or bit 0

    @property
    def modicon(self) -> Address | None:
        """The address if the number is read as a Modicon number, or None if it cannot be one."""
        if self.is_hex or len(self.text) not in {5, 6}:
            return None
        try:
            return parse(self.text)
        except ValueError:
            return None


def is_address(text: str) -> bool:
    """Return whether a cell can be parsed as an address."""
    try:
        return parse_address_cell(text, is_hex=True) is not None
    except ValueError:
        return False


def parse_address_cell(text: str, *, is_hex: bool) -> AddressCell | None:
    """Parse a cell, or return None if it is not an address.

    With `is_hex`, numbers without a prefix are hexadecimal.

    Raises ValueError with a user-facing message for a number that a spreadsheet has converted to scientific
    notation.
    """
    text = text.translate(_FOOTNOTES).translate(_FULL_WIDTH).strip()
    if len(text) > _TEXT_MAX:
        return None
    if (single := _single(text, is_hex=is_hex)) is not None:
        return single
    if _SCIENTIFIC.fullmatch(text):
        raise ValueError(
            f"found address {text}, which a spreadsheet has converted to scientific notation: format the "
            "column as text and re-enter it"
        )
    if (match := _BIT.fullmatch(text)) and (cell := _single(match[1].strip(), is_hex=is_hex)) is not None:
        cell.bit = int(match[2])
        cell.has_point_zero = re.search(r"\.0+$", text) is not None
        return cell
    if match := _GROUPED.fullmatch(text):
        return _single(match[1] + match[2], is_hex=False)
    if match := _RANGE.fullmatch(text):
        first, last = (_single(part.strip(" ()[]"), is_hex=is_hex) for part in match.groups())
        if first is None or last is None:
            return None
        return _range(first, last)
    return None


def _single(text: str, *, is_hex: bool) -> AddressCell | None:
    if _NATIVE_ADDRESS.fullmatch(text):
        return AddressCell(text, address=parse(text.lower().replace(" ", "")))
    if match := _PREFIXED.fullmatch(text):  # 4x0001 and 4:0001 are one-based
        digits = match[2] or match[3]
        number = match[1] + digits.rjust(4 if len(digits) < 5 else 5, "0")
        return AddressCell(number, address=parse(number))
    if match := _HEX.fullmatch(text):
        return AddressCell(text, int(match[1] or match[2], 16), is_hex=True)
    if is_hex and _BARE_HEX.fullmatch(text):
        return AddressCell(text, int(text, 16), is_hex=True)
    return AddressCell(text, int(text)) if _DIGITS.fullmatch(text) else None


def _range(first: AddressCell, last: AddressCell) -> AddressCell | None:
    """Combine two cells that are the ends of a range, or the same address in two notations, such as 40001
    (0x0000).
    """
    start, end = (cell.number if cell.address is None else cell.address.offset for cell in (first, last))
    if first.address is None and first.is_hex is not last.is_hex:
        return first if start == end or (first.modicon and first.modicon.offset == end) else None
    if not first.is_hex and len(last.text) < len(first.text):  # 40001-02
        end = int(first.text[: -len(last.text)] + last.text)
    if not 0 <= end - start < 125:
        return None
    first.registers = end - start + 1
    return first


def uses_hex(cells: Sequence[str], title: str) -> bool:
    """Return whether a column's unprefixed numbers are hexadecimal, judging by its title and cells."""
    if re.search(r"\bhex|\b0x\b|十六进制|16进制", title, re.IGNORECASE):
        return True
    if re.search(r"\b(?:dec|dez)", title, re.IGNORECASE):
        return False
    bare = [cell for cell in cells if _BARE_HEX.fullmatch(cell)]
    return any(re.search(r"[a-f]", cell, re.IGNORECASE) for cell in bare) and len(bare) * 2 > len(cells)


class Cell(msgspec.Struct):
    """An address cell with the table and type of its row."""

    found: AddressCell
    table: Table | None
    type: str  # the gateway's type name; empty if there is none


def detect_numbering(cells: Sequence[Cell]) -> tuple[AddressBase, str]:
    """Return a column's numbering and the evidence for it, or AUTO if nothing rules out Modicon numbers."""
    candidates = [
        (cell, cell.found.modicon) for cell in cells if cell.found.address is None and not cell.found.is_hex
    ]
    first = {modicon.table for _, modicon in candidates if modicon is not None and modicon.offset == 0}
    for cell, modicon in candidates:
        text = cell.found.text
        if len(text) < 5 or (modicon is None and cell.found.number >= ADDRESS_COUNT):
            continue
        if modicon is None:
            return AddressBase.FROM_0, f"{text} is not a Modicon number"
        if cell.table is not None and cell.table is not modicon.table:
            return (
                AddressBase.FROM_0,
                f"as a Modicon number, {text} would be in a different table than its row specifies",
            )
        if (
            modicon.table.has_bits
            and cell.found.bit is None
            and _rules_out_bits(cell.type, begins_at_1=modicon.table in first)
        ):
            return (
                AddressBase.FROM_0,
                f"as a Modicon number, {text} would be {modicon}, which cannot hold a {cell.type}",
            )
    return AddressBase.AUTO, ""


def _rules_out_bits(kind: str, *, begins_at_1: bool) -> bool:
    """Return whether a type rules out a bit table.

    A list that starts at 10001 holds bits, even if the type is UINT16.
    """
    if kind in {"", "bool", "bits"}:
        return False
    return not begins_at_1 or kind not in {"int16", "uint16"}


def resolve(cell: AddressCell, table: Table | None, counting: AddressBase) -> Address:
    """Return the address that a cell refers to.

    Raises ValueError with a user-facing message if it is invalid.
    """
    if cell.address is not None:
        return cell.address
    if counting in {AddressBase.AUTO, AddressBase.MODICON} and (modicon := cell.modicon) is not None:
        return modicon
    if cell.number >= ADDRESS_COUNT:
        return parse(cell.text)  # 400001 is a Modicon number regardless of the rest of the column
    offset = cell.number - (counting is AddressBase.FROM_1)
    return parse(at(table or Table.HOLDING_REGISTERS, offset))


class Choice(msgspec.Struct):
    """The selected address column and its numbering."""

    column: int
    counting: AddressBase
    remark: str = ""


def choose(titles: Sequence[str], cells: Sequence[Sequence[AddressCell | None]]) -> Choice:
    """Select the most informative address column, since vendors often print several."""
    chosen = Choice(0, numbering_from_title(titles[0]))
    for other in range(1, len(titles)):
        pairs = [
            (current, candidate)
            for current, candidate in zip(cells[chosen.column], cells[other], strict=True)
            if current is not None and candidate is not None
        ]
        if not pairs:
            continue
        current_title, candidate_title = titles[chosen.column], titles[other]
        if any(current.address is not None for current, _ in pairs):
            continue
        steps = {candidate.number - current.number for current, candidate in pairs}
        if steps in ({1}, {-1}):  # a register number is its protocol address plus one
            lower, upper = (
                (current_title, candidate_title) if steps == {1} else (candidate_title, current_title)
            )
            remark = (
                f"'{upper}' is one greater than '{lower}', which is used as the zero-based protocol address"
            )
            chosen = Choice(chosen.column if steps == {1} else other, AddressBase.FROM_0, remark)
        elif all(_is_modicon_of(candidate, current) for current, candidate in pairs):
            chosen = Choice(other, AddressBase.MODICON)
        elif all(_is_modicon_of(current, candidate) for current, candidate in pairs):
            chosen = Choice(chosen.column, AddressBase.MODICON)
        elif steps != {0}:
            chosen.remark = (
                f"columns '{current_title}' and '{candidate_title}' give different addresses: using "
                f"'{current_title}'; delete the incorrect column"
            )
    return chosen


def _is_modicon_of(cell: AddressCell, other: AddressCell) -> bool:
    modicon = cell.modicon
    return modicon is not None and other.number - modicon.offset in {0, 1}


def numbering_from_title(title: str) -> AddressBase:
    """Return the numbering that a column's title indicates."""
    text = title.lower()
    if re.search(r"1[- ]based|base[- ]1|(?:from|at|ab|with) 1\b", text):
        return AddressBase.FROM_1
    if re.search(r"0[- ]based|base[- ]0|(?:from|at|ab|with) 0\b|zero|protocol|physical|pdu|wire", text):
        return AddressBase.FROM_0
    return AddressBase.MODICON if re.search(r"modicon|\bplc", text) else AddressBase.AUTO
