"""Writes the table of consumption as a CSV file that spreadsheets open without an import dialog."""

from __future__ import annotations

import csv
from collections.abc import Iterator
from decimal import Decimal
from io import StringIO
from typing import Final

from gateway.features.consumption.model import DecimalMark, Figure, Span, Table
from gateway.features.consumption.texts import row_steps
from gateway.pipeline.plan.tables.spreadsheet import text_cell

_BOM: Final = "\ufeff"  # without it, Excel decodes m³ incorrectly
_COLUMNS: Final = (
    "meter", "description", "kind", "from", "to", "first_reading", "first_time", "last_reading", "last_time",
    "consumption", "unit", "state", "reason", "time_zone",
)  # fmt: skip
_PREVIOUS_COLUMNS: Final = ("previous_consumption", "previous_state")


def csv_parts(table: Table, decimal: DecimalMark, *, has_tenants: bool = False) -> Iterator[str]:
    """Yield the header, and then the lines of each meter and total.

    A table with steps has a line for each step instead of one for the period, so that a column can be added.
    `has_tenants` adds the columns `tenant` and `entries`. Otherwise the entries follow the reason.
    """

    def number(value: float | None) -> str:
        text = "" if value is None else f"{Decimal(repr(value or 0)).normalize():f}"
        return text.replace(".", ",") if decimal == "comma" else text

    def cells(start: str, end: str, figure: Figure, unit: str) -> list[str]:
        reason = figure.reason if has_tenants else "; ".join(filter(None, [figure.reason, *figure.entries]))
        return [
            *map(_clock_time, (start, end)),
            *(number(figure.first), _clock_time(figure.first_time)),
            *(number(figure.last), _clock_time(figure.last_time)),
            *(number(figure.consumption), text_cell(unit), figure.state, text_cell(reason)),
            table.time_zone,
            *([text_cell("; ".join(figure.entries))] if has_tenants else ()),
        ]

    def lines(rows: list[list[str]]) -> str:
        out = StringIO()
        csv.writer(out, delimiter=";" if decimal == "comma" else ",").writerows(rows)
        return out.getvalue()

    columns = ("tenant", *_COLUMNS, "entries") if has_tenants else _COLUMNS
    yield _BOM + lines([[*columns, *(() if table.steps else _PREVIOUS_COLUMNS)]])
    titles = {kind.key: kind.title for kind in table.kinds}
    for row in (*table.meters, *table.totals):
        head = [text_cell(text) for text in (row.tag or "total", row.description, titles[row.kind])]
        head[:0] = [text_cell(row.tenant)] if has_tenants else []
        span = row.span or Span(table.span.from_, table.until)
        if table.steps:
            yield lines([[*head, *cells(*step, figure, row.unit)] for step, figure in row_steps(table, row)])
        else:
            previous = number(row.previous.consumption), row.previous.state
            yield lines([[*head, *cells(span.from_, span.to, row.current, row.unit), *previous]])


def _clock_time(time: str | None) -> str:
    """Return a local time without its offset, with which spreadsheets would take it for text."""
    return "" if time is None else time[:19].replace("T", " ")
