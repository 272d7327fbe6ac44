"""Parse numbers, scale factors and units as users and spreadsheets write them in cells."""
# ruff: noqa: RUF001 - letters and signs as they stand in tables

from __future__ import annotations

import re
from enum import Enum
from typing import Final, NamedTuple

from drivers.modbus.tools.importing.fields import to_number
from drivers.modbus.tools.importing.table.column_titles import word_set

PLACEHOLDERS: Final = word_set("- -- --- – — − / \\ n/a n.a. na none nil null * ? … ... 无")
"""Placeholders that mean that a cell has no value."""
_GROUPS: Final = re.compile(r"[-+]?\d{1,3}(?:[.,'’\u00a0\u202f ]\d{3})+")
_TIMES: Final = r"[x×*·]"
_POWER: Final = re.compile(rf"(?:1\s*{_TIMES}\s*)?10\s*(?:\^|\*\*|e)?\s*([-−]?\d)")
_SUPERSCRIPTS: Final = str.maketrans("⁰¹²³⁴⁵⁶⁷⁸⁹⁻", "0123456789-")
_NUMBER: Final = r"\d+(?:[.,]\d+)?(?:e[-+]?\d+)?"
_FRACTION: Final = re.compile(rf"({_NUMBER})\s*[/÷:]\s*({_NUMBER})", re.IGNORECASE)
_MULTIPLIED: Final = re.compile(rf"{_TIMES}\s*({_NUMBER})|({_NUMBER})\s*{_TIMES}", re.IGNORECASE)
_DIVIDED: Final = re.compile(rf"[/÷:]\s*({_NUMBER})", re.IGNORECASE)
_LETTERS: Final = r"[^\W\d_]|[%‰°µΩ℃℉㎾㎐]"
_FACTOR_THEN_UNIT: Final = re.compile(
    rf"({_NUMBER}|{_NUMBER}\s*/\s*{_NUMBER})\s*((?:{_LETTERS})[^*×÷]*)", re.IGNORECASE
)
_UNIT_THEN_FACTOR: Final = re.compile(
    rf"((?:{_LETTERS}).*?)\s*(?:[(\[]\s*)?([x×*·/÷])\s*({_NUMBER})(?:\s*[)\]])?", re.IGNORECASE
)


_BRACKETED: Final = re.compile(r"[(\[]([^()\[\]]*)[)\]]")
_UNIT_MAX: Final = 40  # characters


class DecimalMark(Enum):
    """The decimal separator of a table's numbers."""

    POINT = "."
    COMMA = ","
    UNKNOWN = ""


class Scaled(NamedTuple):
    """A unit and the factor by which raw values are multiplied.

    `is_sure` is false if the notation is ambiguous.
    """

    factor: float | int | None
    unit: str
    is_sure: bool = True


def is_empty(text: str) -> bool:
    """Return whether a cell is empty or holds a placeholder."""
    return not text or text.lower() in PLACEHOLDERS


def parse_number(text: str, mark: DecimalMark = DecimalMark.UNKNOWN) -> float | int | None:
    """Parse a number with a decimal point or comma, or return None.

    Raises ValueError with a user-facing message if it is ambiguous, like 1,234.
    """
    text = text.strip().replace("−", "-")
    if not text.isascii() and not _GROUPS.fullmatch(text):
        return None
    if _GROUPS.fullmatch(text) and not text.lstrip("+-").startswith("0"):
        separators = re.findall(r"[^\d+-]", text)
        integer = int(re.sub(r"[^\d-]", "", text))
        if len(separators) > 1 or separators[0] not in ".,":
            return integer if len(set(separators)) == 1 else None
        if mark is DecimalMark.UNKNOWN:
            decimal = to_number(text.replace(",", "."))
            raise ValueError(
                f"found {text}, which could be {integer} or {decimal}; write it without a thousands separator"
            )
        if mark.value != separators[0]:
            return integer
    if "," in text and "." in text:  # 1.234,5 or 1,234.5: the last separator is the decimal mark
        thousands = "," if text.rfind(".") > text.rfind(",") else "."
        text = text.replace(thousands, "")
    return None if "_" in text or text.count(",") > 1 else to_number(text.replace(",", "."))


def parse_factor(text: str, mark: DecimalMark = DecimalMark.UNKNOWN) -> float | int | None:
    """Parse a scale factor such as 0.1, 0,1, 1/10, x0.1, /10 or 10^-1.

    Return None if the text is not a factor.
    """
    text = text.strip().strip("()[]").strip()
    raised = text.translate(_SUPERSCRIPTS)
    if match := _FRACTION.fullmatch(text):
        return _quotient(match[1], match[2], mark)
    if match := _DIVIDED.fullmatch(text):
        return _quotient("1", match[1], mark)
    if match := _MULTIPLIED.fullmatch(text):
        return parse_number(match[1] or match[2], mark)
    if (match := _POWER.fullmatch(raised)) and (
        "^" in text or "**" in text or "-" in raised or raised != text
    ):
        return power_of_ten(int(match[1].replace("−", "-")))
    return parse_number(text, mark)


def parse_unit(text: str, mark: DecimalMark = DecimalMark.UNKNOWN) -> Scaled:
    """Parse a unit with an optional factor before or after it: 0.1kW, 10 mA, 1/10 V, V*0.1, °C/10."""
    text = text.strip()
    if (match := _BRACKETED.fullmatch(text)) is not None:
        text = match[1].strip()
    text = re.sub(r"^[x×*]\s*(?=\d)", "", text)  # "x0.1 V"
    if len(text) > _UNIT_MAX:
        return Scaled(None, text)
    if match := _FACTOR_THEN_UNIT.fullmatch(text):
        return Scaled(parse_factor(match[1], mark), match[2].strip().rstrip(")]").strip())
    if (match := _UNIT_THEN_FACTOR.fullmatch(text)) and "^" not in text:
        number = parse_number(match[3], mark)
        if number:
            # "V*10": the register holds volts times ten. "V*0.1": volts are the register times 0.1.
            is_inverse = match[2] in "/÷" or number > 1
            return Scaled(
                inverse(number) if is_inverse else number, match[1].strip().rstrip("([").strip(), False
            )
    factor = parse_factor(text, mark) if text[:1].isdigit() or text[:1] in "x×*/÷" else None
    return Scaled(factor, "" if factor is not None else text)


def power_of_ten(exponent: int) -> float | int:
    """Return 10 ** exponent without rounding artefacts such as 0.09999."""
    return float(f"1e{exponent}") if exponent < 0 else 10**exponent


def inverse(number: float) -> float | int:
    """Return 1 / number without rounding artefacts."""
    return round_off(1 / number)


def round_off(value: float) -> float | int:
    """Remove binary rounding artefacts from a number: 0.1 instead of 0.10000000000000002."""
    value = float(f"{value:.12g}")
    return int(value) if value == int(value) else value


def _quotient(above: str, below: str, mark: DecimalMark) -> float | int | None:
    numerator, denominator = parse_number(above, mark), parse_number(below, mark)
    if numerator is None or not denominator:
        return None
    return round_off(numerator / denominator)
