"""Output formats of `gateway history`: a human-readable table, CSV and JSON lines."""

from __future__ import annotations

import csv
import datetime
import sys
from collections.abc import Iterator
from typing import Final, TextIO

import msgspec
from rich.console import Console
from rich.text import Text

from gateway.core.formatting import duration, rounded
from gateway.core.quality import REASON_NAMES, SPAN_START
from gateway.pipeline.plan.tables.spreadsheet import csv_cell
from gateway.pipeline.views.history import GapRow, HistoryAnswer, Row, SpanRow, ValueRow
from gateway.pipeline.views.source import PlainValue

_VALUE_COLUMNS: Final = (
    "kind", "name", "time", "time_origin", "time_quality", "value", "text", "unit", "quality", "received",
    "missing", "e", "n", "from", "to", "reason",
)  # fmt: skip
_SPAN_COLUMNS: Final = (
    "kind", "name", "from", "to", "unit", "count", "not_good", "min", "max", "mean", "first", "last", "good",
)  # fmt: skip
SPAN_START_NAME: Final = REASON_NAMES[SPAN_START]
_NAME_WIDTH_MAX: Final = 28
_SPAN_NAME_WIDTH_MAX: Final = 18
_NUMBER_WIDTH: Final = 10


def write_csv(pages: Iterator[HistoryAnswer], rows_max: int | None, out: TextIO) -> int:
    """Write a header line and one CSV line per row. Return the number of rows, excluding gaps."""
    writer = csv.writer(out, lineterminator="\n")
    count = 0
    has_head = False
    for page, row in _limit_rows(pages, rows_max):
        if not has_head:
            writer.writerow(_VALUE_COLUMNS if page.every_s is None else (*_SPAN_COLUMNS, *_extra(row)))
            has_head = True
        writer.writerow(_cells(row))
        count += not isinstance(row, GapRow)
    return count


def write_jsonl(pages: Iterator[HistoryAnswer], rows_max: int | None, out: TextIO) -> int:
    """Write one JSON object per row. Return the number of rows, excluding gaps."""
    count = 0
    for _page, row in _limit_rows(pages, rows_max):
        out.write(msgspec.json.encode(row).decode() + "\n")
        count += not isinstance(row, GapRow)
    return count


def write_table(pages: Iterator[HistoryAnswer], rows_max: int | None, console: Console) -> int:
    """Print the rows in local time as they arrive. Return the number of rows, excluding gaps."""
    table = _TablePrinter(console)
    count = 0
    for page, row in _limit_rows(pages, rows_max):
        table.show(page, row)
        count += not isinstance(row, GapRow)
    return count


class _TablePrinter:
    """Prints rows as table lines.

    The date is printed as a heading when it changes, rather than on every line.
    """

    def __init__(self, console: Console) -> None:
        self._console = console
        self._day = ""
        self._width = 0
        self._number_widths: dict[str, int] = {}  # by aggregate; fitted to the first page

    def show(self, page: HistoryAnswer, row: Row) -> None:
        if not self._width:
            names = {page_row.name for page_row in page.rows if not isinstance(page_row, GapRow)}
            is_spans = page.every_s is not None
            width_max = _SPAN_NAME_WIDTH_MAX if is_spans else _NAME_WIDTH_MAX
            self._width = min(max(map(len, names), default=8), width_max)
            if is_spans:
                self._number_widths = _number_widths(page)
                titles = ("mean", "min", "max", *_additional_aggregates(row))
                numbers = "".join(f" {title:>{self._number_width(title)}}" for title in titles)
                self._print(Text(f"{'time':<13}{'tag':<{self._width}}{numbers}  count  good", style="bold"))
        moment = _local(row.time if isinstance(row, ValueRow) else row.from_)
        day = f"{moment:%A, %Y-%m-%d %Z}"
        if day != self._day:
            self._day = day
            self._print(Text(day, style="dim"))
        if isinstance(row, GapRow):
            self._print(Text(f"{_format_time(moment)} ── {_describe_gap(row)} ──", style="yellow"))
        elif isinstance(row, SpanRow):
            self._print(self._span(moment, row))
        else:
            self._print(self._value(moment, row))

    def _value(self, moment: datetime.datetime, row: ValueRow) -> Text:
        text = Text.assemble((_format_time(moment), ""), " ", (_fit(row.name, self._width), "bold"), " ")
        value_text = row.text or _format_value(row.value)
        text.append(f"{value_text:>{_NUMBER_WIDTH}} {row.unit}".rstrip())
        if row.quality != "good":
            text.append(f"  {row.quality}", style="bold red" if row.quality.startswith("bad") else "yellow")
        is_of_span = SPAN_START_NAME in row.time_quality
        if not row.time_quality.startswith("good"):
            text.append(f"  time {row.time_quality}", style="yellow")
        if row.missing:
            text.append(f"  {row.missing} thinned out earlier", style="yellow")
        if row.time_origin == "device":
            text.append("  device timestamp", style="dim")
        elif is_of_span:
            text.append("  start of the period", style="dim")
        return text

    def _span(self, moment: datetime.datetime, row: SpanRow) -> Text:
        numbers = "".join(
            f" {_format_number(number):>{self._number_width(title)}}"
            for title, number in _aggregates(row).items()
        )
        share = f"{row.good:.0%}" if row.good in {0.0, 1.0} else f"{min(max(row.good, 0.001), 0.999):.1%}"
        style = "" if row.good == 1.0 else "yellow" if row.good else "dim"
        name = _fit(row.name, self._width)
        line = f"{_format_time(moment)} {name}{numbers}{row.count:>7}{share:>6} {row.unit}"
        if row.good == 1.0 and isinstance(row.quality, str) and row.quality != "good":
            line, style = f"{line.rstrip()}  {row.quality}", "yellow"
        return Text(line.rstrip(), style=style)

    def _number_width(self, title: str) -> int:
        return max(_NUMBER_WIDTH, len(title), self._number_widths.get(title, 0))

    def _print(self, text: Text) -> None:
        self._console.print(text, soft_wrap=True, highlight=False)


def _limit_rows(pages: Iterator[HistoryAnswer], rows_max: int | None) -> Iterator[tuple[HistoryAnswer, Row]]:
    count = 0
    for page in pages:
        for row in page.rows:
            if count == rows_max:
                print(f"showing the first {count} rows; use --limit for more", file=sys.stderr)
                return
            yield page, row
            count += 1


def _describe_gap(row: GapRow) -> str:
    start, end = _local(row.from_), _local(row.to)
    seconds = (end - start).total_seconds()
    if seconds < 0:
        return f"{row.reason}: moved back by {duration(-seconds)}, to {_format_time(end)}"
    lane_suffix = f" (lane {row.lane})" if row.lane else ""
    if not seconds:
        return f"{row.reason}{lane_suffix}, duration unknown: the clock was changed in the meantime"
    return f"{row.reason}{lane_suffix}: {duration(seconds)}, until {_format_time(end)}"


def _local(text: str) -> datetime.datetime:
    return datetime.datetime.fromisoformat(text).astimezone()


def _format_time(moment: datetime.datetime) -> str:
    return f"{moment:%H:%M:%S}.{moment.microsecond // 1000:03d}"


def _fit(name: str, width: int) -> str:
    return f"{name:<{width}}" if len(name) <= width else f"…{name[-width + 1 :]}"


def _aggregates(row: SpanRow) -> dict[str, float | None]:
    return {"mean": row.mean, "min": row.min, "max": row.max, **_additional_aggregates(row)}


def _number_widths(page: HistoryAnswer) -> dict[str, int]:
    """Return the length of the longest number of each aggregate."""
    widths: dict[str, int] = {}
    for row in page.rows:
        if isinstance(row, SpanRow):
            for title, number in _aggregates(row).items():
                widths[title] = max(widths.get(title, 0), len(_format_number(number)))
    return widths


def _format_number(number: float | None) -> str:
    return "-" if number is None else rounded(number)


def _format_value(value: PlainValue) -> str:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "on" if value else "off"
    if isinstance(value, list | dict):
        return msgspec.json.encode(value).decode()
    return _format_number(value) if isinstance(value, float) else str(value)


def _cells(row: Row) -> tuple[object, ...]:
    """Return a row's CSV cells in the order of `_VALUE_COLUMNS`, or of `_SPAN_COLUMNS` for aggregates."""
    if isinstance(row, ValueRow):
        value_cells = (
            csv_cell(row.value),
            csv_cell(row.text),
            csv_cell(row.unit),
            row.quality,
            row.received,
            row.missing,
        )
        position_cells = (row.e, row.n, None, None, None)
        return (
            "value",
            csv_cell(row.name),
            row.time,
            row.time_origin,
            row.time_quality,
            *value_cells,
            *position_cells,
        )
    if isinstance(row, GapRow):
        return "gap", *(None,) * 12, row.from_, row.to, row.reason
    numbers = (row.count, row.not_good, row.min, row.max, row.mean, csv_cell(row.first), csv_cell(row.last))
    return (
        "span",
        csv_cell(row.name),
        row.from_,
        row.to,
        csv_cell(row.unit),
        *numbers,
        row.good,
        *_extra(row).values(),
    )


def _extra(row: Row) -> dict[str, object]:
    """Return the CSV columns after the standard ones.

    `quality` is added only with `delta`; otherwise `good` implies it.
    """
    more: dict[str, object] = {**_additional_aggregates(row)}
    if "delta" in more and isinstance(row, SpanRow) and isinstance(row.quality, str):
        more["quality"] = row.quality
    return more


def _additional_aggregates(row: Row) -> dict[str, bool | float | None]:
    """Return the results of the additional functions requested with `--with`."""
    return row.more if isinstance(row, SpanRow) and isinstance(row.more, dict) else {}
