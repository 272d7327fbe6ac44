"""Splits a line of text into named fields, by columns or by the groups of a pattern."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final, NamedTuple

from gateway.core.matching.regular_expression import RegularExpression
from gateway.kit.messages.payloads import PayloadError, decode_payload, encode_payload
from gateway.kit.messages.values import PADDED_SIGN, TEXT_MAX, describe

TEXT: Final = "text"
"""The payload format of a device that has `columns` or `pattern`."""
compile_pattern: Final = lru_cache(maxsize=256)(RegularExpression)
_FRACTION: Final = re.compile(r"[+-]?[0-9]*+[.,][0-9]++(?:[eE][+-]?[0-9]++)?")
_SWAPPED_MARKS: Final = str.maketrans(".,", ",.")


class TextFields(NamedTuple):
    """The layout of a line. It has either `columns` or `pattern`."""

    columns: tuple[str, ...]
    separator: str
    pattern: str | None
    decimal_comma: bool = False

    def names(self) -> list[str]:
        """Return the names of the fields."""
        return list(self.columns if self.pattern is None else compile_pattern(self.pattern).group_numbers)

    def decode(self, payload: bytes) -> dict[str, str]:
        """Return the fields of a line, without their padding. Raises `PayloadError`."""
        if len(payload) > TEXT_MAX:
            raise PayloadError(f"found {len(payload):,} bytes, expected a line of at most {TEXT_MAX:,}")
        line = decode_payload(payload, "plain").strip("\r\n")
        fields = self._columns(line) if self.pattern is None else _groups(compile_pattern(self.pattern), line)
        return {name: self._swap_marks(PADDED_SIGN.sub(r"\1", text.strip())) for name, text in fields.items()}

    def _swap_marks(self, text: str) -> str:
        """Convert to or from a decimal comma. `1.250` may mean 1250, so it does not remain a number."""
        return text.translate(_SWAPPED_MARKS) if self.decimal_comma and _FRACTION.fullmatch(text) else text

    def _columns(self, line: str) -> dict[str, str]:
        if self.separator == " ":
            cells = re.findall(r"(?:[+-] ++(?=[0-9.]))?\S+", line)
        else:
            try:
                cells = next(csv.reader([line], delimiter=self.separator, skipinitialspace=True, strict=True))
            except csv.Error:
                raise PayloadError(f"found {describe(line)}, expected one line with paired quotes") from None
        if len(cells) != len(self.columns):
            raise PayloadError(
                f"found {describe(line)}, expected {len(self.columns)} `columns`, not {len(cells)}"
            )
        return dict(zip(self.columns, cells, strict=True))

    def encode(self, fields: Mapping[str, Any]) -> bytes:
        """Return a line with these fields, for simulators. Raises ValueError for a pattern."""
        if self.pattern is not None:
            raise ValueError("found `pattern`, from which no line can be generated, expected `columns`")
        line = io.StringIO()
        cells = [encode_payload(fields.get(name, 0), "plain").decode() for name in self.columns]
        csv.writer(line, delimiter=self.separator).writerow(map(self._swap_marks, cells))
        return line.getvalue().removesuffix("\r\n").encode()


def _groups(pattern: RegularExpression, line: str) -> dict[str, str]:
    groups = pattern.capture(line) or pattern.capture(line.strip())
    if groups is None:
        raise PayloadError(f"found {describe(line)}, expected a line that `pattern` matches as a whole")
    numbers = pattern.group_numbers
    return {name: text for name, number in numbers.items() if (text := groups[number]) is not None}
