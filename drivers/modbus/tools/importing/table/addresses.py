"""Addresses in a column: from 0 as they go over the wire, from 1, or Modicon numbers such as 40001.

One number does not tell: 30775 is register 774 of the input registers for one maker, and register 30775 for
another. So the whole column is looked at, together with the tables and types beside it.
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
_OURS: Final = re.compile(r"(?:hr|ir|co|di):\s*(?:0x[0-9a-f]+|\d+)", re.IGNORECASE)
_PREFIXED: Final = re.compile(r"([134])(?:x(\d{1,5})|:(\d{4,5}))", re.IGNORECASE)
_HEX: Final = re.compile(r"(?:0x|x|&h|16#|\$|#)([0-9a-f]{1,5})|([0-9a-f]{1,5})h(?:ex)?", re.IGNORECASE)
_BARE_HEX: Final = re.compile(r"[0-9a-f]{1,4}", re.IGNORECASE)
_DIGITS: Final = re.compile(r"\d{1,6}", re.ASCII)
_GROUPED: Final = re.compile(r"(\d{1,3})[.,'\u00a0 ](\d{3})")
_BIT: Final = re.compile(r"(.*[\da-f])(?:\.b?|\s*/\s*bit\s*|\s+bit\s*)(\d{1,2})", re.IGNORECASE)
_BEYOND: Final = re.compile(
    r"(.+?)\s*(?:-|–|—|~|…|\.{2,3}|&|\+|/|,|;|\s(?:to|bis|a|à|al|do|t/m|and|und|et|y|e)\s|至|到|\n|\s)\s*(.+)",
    re.DOTALL,
)
_POWER: Final = re.compile(r"\d(?:[.,]\d+)?e\+?\d+", re.IGNORECASE)


_TEXT_MAX: Final = 60  # characters


class AddressBase(Enum):
    """How the addresses of a column count."""

    AUTO = "auto"
    MODICON = "modicon"
    FROM_0 = "from-0"
    FROM_1 = "from-1"


class AddressCell(msgspec.Struct):
    """What one cell says: an address of ours, or a number that the column has to explain."""

    text: str
    number: int = -1
    address: Address | None = None
    bit: int | None = None
    registers: int = 0  # of a range; 0 where the cell names no end
    is_hex: bool = False
    has_point_zero: bool = False  # 40001.0, as spreadsheets save numbers, or bit 0

    @property
    def modicon(self) -> Address | None:
        """The number taken for a Modicon one; None where it cannot be one."""
        if self.is_hex or len(self.text) not in {5, 6}:
            return None
        try:
            return parse(self.text)
        except ValueError:
            return None


def is_address(text: str) -> bool:
    """Whether a cell can be an address."""
    try:
        return find(text, is_hex=True) is not None
    except ValueError:
        return False


def find(text: str, *, is_hex: bool) -> AddressCell | None:
    """What a cell says; None for no address. `is_hex`: numbers without a mark are hexadecimal.

    Raises ValueError, for people, for a number that a spreadsheet has shortened.
    """
    text = text.translate(_FOOTNOTES).translate(_FULL_WIDTH).strip()
    if len(text) > _TEXT_MAX:
        return None
    if (single := _single(text, is_hex=is_hex)) is not None:
        return single
    if _POWER.fullmatch(text):
        raise ValueError(
            f"found the address {text}, which a spreadsheet has shortened: "
            "format the column as text and enter it anew"
        )
    if (match := _BIT.fullmatch(text)) and (one := _single(match[1].strip(), is_hex=is_hex)) is not None:
        one.bit = int(match[2])
        one.has_point_zero = re.search(r"\.0+$", text) is not None
        return one
    if match := _GROUPED.fullmatch(text):
        return _single(match[1] + match[2], is_hex=False)
    if match := _BEYOND.fullmatch(text):
        first, last = (_single(one.strip(" ()[]"), is_hex=is_hex) for one in match.groups())
        if first is None or last is None:
            return None
        return _range(first, last)
    return None


def _single(text: str, *, is_hex: bool) -> AddressCell | None:
    if _OURS.fullmatch(text):
        return AddressCell(text, address=parse(text.lower().replace(" ", "")))
    if match := _PREFIXED.fullmatch(text):  # 4x0001 and 4:0001 count from 1
        digits = match[2] or match[3]
        number = match[1] + digits.rjust(4 if len(digits) < 5 else 5, "0")
        return AddressCell(number, address=parse(number))
    if match := _HEX.fullmatch(text):
        return AddressCell(text, int(match[1] or match[2], 16), is_hex=True)
    if is_hex and _BARE_HEX.fullmatch(text):
        return AddressCell(text, int(text, 16), is_hex=True)
    return AddressCell(text, int(text)) if _DIGITS.fullmatch(text) else None


def _range(first: AddressCell, last: AddressCell) -> AddressCell | None:
    """Both ends of a range, or the same address in two notations: 40001 (0x0000)."""
    begin, end = (one.number if one.address is None else one.address.offset for one in (first, last))
    if first.address is None and first.is_hex is not last.is_hex:
        return first if begin == end or (first.modicon and first.modicon.offset == end) else None
    if not first.is_hex and len(last.text) < len(first.text):  # 40001-02
        end = int(first.text[: -len(last.text)] + last.text)
    if not 0 <= end - begin < 125:
        return None
    first.registers = end - begin + 1
    return first


def uses_hex(cells: Sequence[str], title: str) -> bool:
    """Whether the numbers of a column are hexadecimal without saying so, each for itself."""
    if re.search(r"\bhex|\b0x\b|十六进制|16进制", title, re.IGNORECASE):
        return True
    if re.search(r"\b(?:dec|dez)", title, re.IGNORECASE):
        return False
    bare = [one for one in cells if _BARE_HEX.fullmatch(one)]
    return any(re.search(r"[a-f]", one, re.IGNORECASE) for one in bare) and len(bare) * 2 > len(cells)


class Cell(msgspec.Struct):
    """An address with what stands beside it."""

    found: AddressCell
    table: Table | None
    type: str  # ours; empty where there is none


def counting_of(cells: Sequence[Cell]) -> tuple[AddressBase, str]:
    """How a column counts, and what says so; AUTO where nothing speaks against Modicon numbers."""
    known = [
        (cell, cell.found.modicon) for cell in cells if cell.found.address is None and not cell.found.is_hex
    ]
    first = {modicon.table for _, modicon in known if modicon is not None and modicon.offset == 0}
    for cell, modicon in known:
        text = cell.found.text
        if len(text) < 5 or (modicon is None and cell.found.number >= ADDRESS_COUNT):
            continue
        if modicon is None:
            return AddressBase.FROM_0, f"{text} is no Modicon number"
        if cell.table is not None and cell.table is not modicon.table:
            return AddressBase.FROM_0, f"{text} is in another table than as a Modicon number"
        if (
            modicon.table.has_bits
            and cell.found.bit is None
            and _is_no_bit(cell.type, begins_at_1=modicon.table in first)
        ):
            return (
                AddressBase.FROM_0,
                f"no {cell.type} fits into {modicon}, which is {text} as a Modicon number",
            )
    return AddressBase.AUTO, ""


def _is_no_bit(kind: str, *, begins_at_1: bool) -> bool:
    """Whether a type speaks against a bit. A list that begins with 10001 means bits, even with UINT16."""
    if kind in {"", "bool", "bits"}:
        return False
    return not begins_at_1 or kind not in {"int16", "uint16"}


def resolve(found: AddressCell, table: Table | None, counting: AddressBase) -> Address:
    """The address that a cell means. Raises ValueError, for people, where there is none."""
    if found.address is not None:
        return found.address
    if counting in {AddressBase.AUTO, AddressBase.MODICON} and (modicon := found.modicon) is not None:
        return modicon
    if found.number >= ADDRESS_COUNT:
        return parse(found.text)  # 400001, whatever the rest of the column is
    offset = found.number - (counting is AddressBase.FROM_1)
    return parse(at(table or Table.HOLDING_REGISTERS, offset))


class Choice(msgspec.Struct):
    """Which of several columns with addresses is taken, and how it counts."""

    column: int
    counting: AddressBase
    remark: str = ""


def choose(titles: Sequence[str], cells: Sequence[Sequence[AddressCell | None]]) -> Choice:
    """Of columns that all give the address of a row, the one that says most: makers print several."""
    chosen = Choice(0, said_by(titles[0]))
    for other in range(1, len(titles)):
        pairs = [
            (one, two)
            for one, two in zip(cells[chosen.column], cells[other], strict=True)
            if one is not None and two is not None
        ]
        if not pairs:
            continue
        one_title, two_title = titles[chosen.column], titles[other]
        if any(one.address is not None for one, _ in pairs):
            continue
        steps = {two.number - one.number for one, two in pairs}
        if steps in ({1}, {-1}):  # a register's number is its address plus one
            lower, upper = (one_title, two_title) if steps == {1} else (two_title, one_title)
            remark = f"'{upper}' is one more than '{lower}', which is taken as it goes over the wire"
            chosen = Choice(chosen.column if steps == {1} else other, AddressBase.FROM_0, remark)
        elif all(_is_modicon_of(two, one) for one, two in pairs):
            chosen = Choice(other, AddressBase.MODICON)
        elif all(_is_modicon_of(one, two) for one, two in pairs):
            chosen = Choice(chosen.column, AddressBase.MODICON)
        elif steps != {0}:
            chosen.remark = (
                f"the columns '{one_title}' and '{two_title}' give different addresses: "
                f"'{one_title}' is taken; delete the wrong one"
            )
    return chosen


def _is_modicon_of(one: AddressCell, other: AddressCell) -> bool:
    modicon = one.modicon
    return modicon is not None and other.number - modicon.offset in {0, 1}


def said_by(title: str) -> AddressBase:
    """How a column counts by its title."""
    text = title.lower()
    if re.search(r"1[- ]based|base[- ]1|(?:from|at|ab|with) 1\b", text):
        return AddressBase.FROM_1
    if re.search(r"0[- ]based|base[- ]0|(?:from|at|ab|with) 0\b|zero|protocol|physical|pdu|wire", text):
        return AddressBase.FROM_0
    return AddressBase.MODICON if re.search(r"modicon|\bplc", text) else AddressBase.AUTO
