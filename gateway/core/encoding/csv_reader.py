"""Reads a CSV table as numbered rows, with one rule for separators, quotes and invisible characters."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Callable, Iterator
from itertools import count
from typing import Final, NamedTuple

import msgspec

from gateway.core.errors import FileContentError, FoundExpectedError

# Limit (Configuration): Columns of a CSV table, as in Excel.
# Beyond: The file is rejected.
COLUMNS_MAX: Final = 16_384
SPREADSHEET_ERROR: Final = re.compile(r"#(N/A|REF!|VALUE!|DIV/0!|NAME\?|NUM!|NULL!|NV|WERT!|BEZUG!)")
_SEPARATORS: Final = ",;\t|"
_SEPARATORS_MAX: Final = 16 * COLUMNS_MAX  # of a row that is not parsed yet, so including quoted ones
_SAMPLE_CHARACTERS: Final = 100_000
_SEPARATOR_LINE: Final = re.compile(r'"?sep=([^"\n])"?\n')  # tells Excel the separator
_INVISIBLE: Final = re.compile(
    r"[\0-\x08\x0e-\x1f\u200b\u200e\u200f\u2060\ufeff]"
    # Between letters of other scripts, and in emoji, the two joiners are part of the spelling.
    r"|[\u200c\u200d](?:(?<![^\0-\x7f].)|(?![^\0-\x7f]))"
)
_MARKED_AS_TEXT: Final = re.compile(r"""="(.*)"|'([\d.,]+)""", re.DOTALL)  # preserves leading zeros


class Row(msgspec.Struct, omit_defaults=True):
    """A non-empty row. `number` is one-based, as in a spreadsheet."""

    number: int
    cells: list[str]
    breaks_above: int = 0  # the line breaks within the cells of earlier rows

    @property
    def line(self) -> int:
        """The line on which the row starts in a text editor."""
        return self.number + self.breaks_above


class Table(NamedTuple):
    """A CSV table. Iterating over `rows` raises `FileContentError`."""

    separator: str
    rows: Iterator[Row]


def read_table(text: str, file: str, score: Callable[[Iterator[Row]], int | tuple[int, ...]]) -> Table:
    """Read a table with the separator that it declares, or else with the one that has the highest score.

    `score` gets the first rows as one separator divides them. Raises `FileContentError`.
    """
    text = _visible(text)
    if declared := _SEPARATOR_LINE.match(text):
        return Table(declared[1], _rows(text[declared.end() - 1 :], declared[1], file))
    sample = text[:_SAMPLE_CHARACTERS]
    first_line = sample.partition("\n")[0]

    def rank(separator: str) -> tuple[object, ...]:  # in a tie, commas are more likely to be text
        rows = _rows(sample, separator, file, is_sample=True)
        return score(rows), separator != "," and _width(first_line, separator) > 1

    separator = max(_SEPARATORS, key=rank)
    return Table(separator, _rows(text, separator, file))


def clean_cell(cell: str) -> str:
    """Clean a cell from another source, such as a workbook, as `read_table` cleans its cells."""
    return _unmarked(_visible(cell))


def _width(line: str, separator: str) -> int:
    """Return how many cells a line seems to have, without the punctuation in `a, b` and `0=off,1=on`."""
    return 1 + len(re.findall(rf"{re.escape(separator)}(?! |\d+ ?=)", line))


def _visible(text: str) -> str:
    return _INVISIBLE.sub("", text).replace("\r\n", "\n").replace("\r", "\n")


def _unmarked(cell: str) -> str:
    cell = cell.strip()
    if match := _MARKED_AS_TEXT.fullmatch(cell):
        return match[2] or match[1].replace('""', '"')
    return cell


class _Lines:
    """Feeds a text to the parser, and keeps the lines of the current row."""

    def __init__(self, text: str, separator: str, file: str) -> None:
        self._text: Final = text
        self._separator: Final = separator
        self._file: Final = file
        self.first = 1  # the number of the row's first line
        self.of_row: list[str] = []

    def __iter__(self) -> Iterator[str]:
        separators = 0
        for line in io.StringIO(self._text):
            separators = line.count(self._separator) + (separators if self.of_row else 0)
            if separators > _SEPARATORS_MAX:  # before the cells fill the memory
                raise self.too_wide()
            self.of_row.append(line)
            yield line

    def start_row(self) -> None:
        self.first, self.of_row = self.first + len(self.of_row), []

    def check_joined_rows(self, cells: list[str], width_above: int) -> None:
        """Reject the row if two stray quotes, as in `"Main` and `5"`, have made one cell of several rows.

        That is valid CSV, but its first line and a later one each look like a whole row.
        """
        separator = self._separator
        if any("\n" in cell and separator in cell for cell in cells):
            first, *later = (_width(line, separator) for line in self.of_row)
            if first > 1 and first in (len(cells), width_above) and first in later:
                raise self._error(
                    f"an unclosed quote, because line {self.first + 1 + later.index(first)} looks like a row",
                    f"a closing quote, or a space after each {separator!r} within a cell of several lines",
                )

    def too_wide(self) -> FileContentError:
        expected = "at most that many: check the file's line endings"
        return self._error(f"more than {COLUMNS_MAX} columns", expected)

    def invalid(self) -> FileContentError:
        limit = f"{csv.field_size_limit():,} characters"
        if '"' in self.of_row[0]:
            return self._error("an unclosed quote", f"a closing quote at the end of the cell, within {limit}")
        return self._error(f"a cell of more than {limit}", "at most that many")

    def _error(self, found: str, expected: str) -> FileContentError:
        return FileContentError(FoundExpectedError(found, expected, f"{self._file}:{self.first}:1"))


def _rows(text: str, separator: str, file: str, *, is_sample: bool = False) -> Iterator[Row]:
    """Yield the rows. A sample may be cut off or have the wrong separator, so its quotes may stay open."""
    lines = _Lines(_with_regular_quotes(text, separator), separator, file)
    parser = csv.reader(lines, delimiter=separator, skipinitialspace=True, strict=True)
    width = 0  # of the last row that is not empty
    for number in count(1):
        lines.start_row()
        try:
            records = [next(parser)]
        except StopIteration:
            return
        except csv.Error:
            if not is_sample:
                raise lines.invalid() from None
            records = [line.replace('"', "").split(separator) for line in lines.of_row]
        for cells in records:
            if len(cells) > COLUMNS_MAX:
                raise lines.too_wide()
            if len(lines.of_row) > 1 and not is_sample:
                lines.check_joined_rows(cells, width)
            if any(cleaned := list(map(_unmarked, cells))):
                width = len(cells)
                yield Row(number, cleaned, lines.first - number)


def _with_regular_quotes(text: str, separator: str) -> str:
    """Rewrite the cells that go on after their closing quote, which the strict parser would reject.

    Spaces there are padding. Other characters make the quotes text, as in `"Main" pump`, but only within one
    line: a quote on a later line, as in `5" pipe`, must not hide that an earlier one is unclosed.
    """
    other = f"[^{re.escape(separator)}\n]"
    padding = "" if separator == " " else " *"
    regular, copied = io.StringIO(), 0
    for cell in re.finditer(f'(?<!{other}){padding}("[^"]*(?:""[^"]*)*")(?!")({other}*)', text):
        quoted, rest = cell.groups()
        if rest.isspace():
            rewritten = quoted
        elif rest and "\n" not in quoted:
            rewritten = '"' + (quoted + rest).replace('"', '""') + '"'
        else:
            continue
        regular.write(text[copied : cell.start()] + rewritten)
        copied = cell.end()
    return regular.getvalue() + text[copied:]
