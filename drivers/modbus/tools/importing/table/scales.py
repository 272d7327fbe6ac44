"""Determine the scale of raw values from factors, gains, divisors, decimals, and units that
contain a factor.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Literal

from drivers.modbus.tools.importing.draft_builder import scale_setting
from drivers.modbus.tools.importing.table.column_titles import MEANINGS, tokenize_title, word_set
from drivers.modbus.tools.importing.table.numbers import (
    DecimalMark,
    inverse,
    is_empty,
    parse_factor,
    parse_number,
    parse_unit,
    power_of_ten,
    round_off,
)

_UNIT_MAX: Final = 8  # maximum length of a unit; longer text is a note
_FIXED: Final = re.compile(r"fix\s?(\d)", re.IGNORECASE)
Scale = float | int | dict[str, Any] | None
AddRemark = Callable[[str], None]
"""Reports that the scale of the current row is a guess."""
_PRECISION: Final = word_set(
    "resolution res accuracy auflosung resolucion risoluzione rozdzielczosc 分辨率 精度 分解能"
)
"""Titles that give the step of an integer, but only the precision of a float."""


class Scales:
    """Interprets the scale columns of one table."""

    def __init__(
        self,
        cells: Mapping[str, Sequence[str]],
        titles: Mapping[str, str],
        mark: DecimalMark,
        action: Literal["multiply", "divide"] | None,
    ) -> None:
        self._titles = titles
        self._mark = mark
        self._action = action
        numbers = _unambiguous_numbers(cells.get("scale", ()), mark)
        small = all(number == int(number) and -9 <= number <= 9 for number in numbers)
        units, factors = cells.get("unit", ()), cells.get("scale") or cells.get("gain") or ()
        self._scaled_units = {
            unit
            for unit, factor in zip(units, factors, strict=False)
            if unit and factor not in {"", "1", "1.0"}
        }
        self._is_exponent = small and any(number < -1 for number in numbers)

    def read(
        self, row: Mapping[str, str], report_guess: AddRemark, *, is_whole: bool
    ) -> tuple[Scale, str | None]:
        """Return a row's scale and unit.

        A unit such as "0.1kW" contains a factor, and a scale such as "0.1 V" a unit.

        Raises ValueError with a user-facing message for an invalid factor or contradictory factors.
        """
        unit_factor, unit = self.unit(row, report_guess)
        factor, unit_of_scale = self._factor(row, report_guess, is_whole=is_whole)
        if unit_factor not in {None, 1}:
            if factor not in {None, 1, unit_factor}:
                raise ValueError(
                    f"found factor {factor} in the scale column and {unit_factor} in the unit "
                    f"'{row['unit']}': delete one of them"
                )
            factor = unit_factor
            if not is_whole:
                report_guess(
                    f"the float is multiplied by {factor}, based on its unit '{row['unit']}': verify "
                    "the values"
                )
        factor = self._with_decimals(row, factor, report_guess, is_whole=is_whole)
        if factor is None and is_whole and row.get("unit") in self._scaled_units:
            message = (
                f"this row has no factor, although other rows in {row['unit']} have one: using the raw value"
            )
            report_guess(message)
        return scale_setting(factor or 1, self._number(row, "offset") or 0), unit or unit_of_scale

    def unit(self, row: Mapping[str, str], report_guess: AddRemark) -> tuple[float | int | None, str | None]:
        """Return the factor within a row's unit, and the unit without it. Raises ValueError."""
        text = row.get("unit", "")
        if is_empty(text):
            return None, None
        scaled = parse_unit(text, self._mark)
        if re.search(r"\d[.,]\d", scaled.unit):
            raise ValueError(f"found unit '{text}', expected a unit such as V or 0.1 V")
        if not scaled.is_sure:
            report_guess(f"unit '{text}' is read as: raw value times {scaled.factor} in {scaled.unit}")
        return scaled.factor, scaled.unit or None

    def _factor(
        self, row: Mapping[str, str], report_guess: AddRemark, *, is_whole: bool
    ) -> tuple[float | int | None, str | None]:
        factor, unit = self._scale_column(row, report_guess)
        title = self._titles.get("scale", "")
        if not is_whole and factor not in {None, 1} and not _PRECISION.isdisjoint(tokenize_title(title)):
            report_guess(
                f"'{title}' ({row['scale']}) is assumed to be the precision of the float, which is not scaled"
            )
            factor = None
        factor = self._gain(row, factor, report_guess)
        if (divider := self._number(row, "divider")) is not None and divider:
            factor = round_off((factor or 1) / divider)
        if (exponent := self._number(row, "exponent")) is not None:
            factor = round_off((factor or 1) * power_of_ten(int(exponent)))
        if is_whole and (match := _FIXED.fullmatch(row.get("format", ""))):
            factor = round_off((factor or 1) * power_of_ten(-int(match[1])))
        return factor, unit

    def _with_decimals(
        self, row: Mapping[str, str], factor: float | None, report_guess: AddRemark, *, is_whole: bool
    ) -> float | int | None:
        """Apply the number of decimals. It scales only integers that have no other factor."""
        decimals = self._number(row, "decimals")
        if decimals is None:
            return factor
        implied = power_of_ten(-abs(int(decimals)))
        if implied in {1, factor}:
            return factor or 1
        cell = f"'{self._titles['decimals']}' ({row['decimals']})"
        if not is_whole:
            report_guess(
                f"{cell} is assumed to be the number of decimals to display: it does not scale a float"
            )
        elif factor not in {None, 1}:
            report_guess(
                f"{cell} is assumed to be the number of decimals to display: only the factor {factor} scales "
                "the value"
            )
        else:
            report_guess(
                f"{cell} is assumed to mean a fixed-point number: raw values are multiplied by {implied}"
            )
            return implied
        return factor or 1

    def _scale_column(
        self, row: Mapping[str, str], report_guess: AddRemark
    ) -> tuple[float | int | None, str | None]:
        text = row.get("scale", "")
        if is_empty(text):
            return None, None
        title = self._titles["scale"]
        factor, unit = _number(text, self._mark), None
        if factor is None:
            factor, unit, is_sure = parse_unit(text, self._mark)
            has_units = any(MEANINGS.get(word) == "unit" for word in tokenize_title(title))
            if factor is None and has_units and not re.search(r"\d", unit) and len(unit) <= _UNIT_MAX:
                return None, unit  # a "Scale and unit" column that holds only a unit, such as V
            if factor is None or not is_sure or ("%" in text and not has_units):
                raise ValueError(f"found '{text}' in column '{title}', expected a factor such as 0.1 or 1/10")
        if self._is_exponent:
            report_guess(f"column '{title}' is read as powers of ten: {text} means 10^{text}")
            return power_of_ten(int(factor)), unit
        if self._action == "divide" and factor:
            return inverse(factor), unit
        if self._action is None and (factor < 0 or (factor > 1 and factor == int(factor))):
            message = f"raw values are multiplied by column '{title}' ({text} here)"
            report_guess(f"{message}. If the vendor means raw / {text}, import with --scale divide")
        return factor, unit or None

    def _gain(
        self, row: Mapping[str, str], factor: float | None, report_guess: AddRemark
    ) -> float | int | None:
        text = row.get("gain", "")
        if is_empty(text):
            return factor
        gain = _number(text, self._mark)
        title = self._titles["gain"]
        if gain is None:
            raise ValueError(f"found '{text}' in column '{title}', expected a number such as 10")
        if gain in {0, 1}:
            return factor
        divides = self._action == "divide" or (self._action is None and gain > 1)
        if divides and self._action is None:
            message = f"raw values are divided by column '{title}' ({text} here), as is usual for inverters"
            report_guess(f"{message}. To multiply instead, import with --scale multiply")
        return round_off((factor or 1) * (inverse(gain) if divides else gain))

    def _number(self, row: Mapping[str, str], meaning: str) -> float | int | None:
        text = row.get(meaning, "")
        if is_empty(text):
            return None
        number = parse_number(text, self._mark)
        if number is None:
            raise ValueError(f"found {meaning} {text!r}, expected a number")
        return number


def _number(text: str, mark: DecimalMark) -> float | int | None:
    return None if is_empty(text) else parse_factor(text, mark)


def _unambiguous_numbers(cells: Sequence[str], mark: DecimalMark) -> list[float | int]:
    numbers = []
    for cell in cells:
        try:
            number = _number(cell, mark)
        except ValueError:  # reported when the row is converted
            continue
        if number is not None:
            numbers.append(number)
    return numbers
