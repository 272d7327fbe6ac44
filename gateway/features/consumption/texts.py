"""Formats amounts and periods for people. `texts.js` has the same rules for the numbers on dashboards."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from datetime import date, datetime, timedelta
from typing import Final, TypeVar

from gateway.api.management.tags.number_text import number_text
from gateway.core.meter_entries import MeterEntry
from gateway.features.consumption.model import RANGE_MARK, EntryMeter, Figure, Row, Span, Table

_WithTenant = TypeVar("_WithTenant", Row, EntryMeter)

_UNKNOWN: Final = "\N{EN DASH}"
_GROUP_START: Final = re.compile(r"\B(?=(?:[0-9]{3})+$)")
_PREFIXED: Final = re.compile(r"([kM]?)(Wh?|varh?|VAh?)")
_NEXT_PREFIX: Final = {
    "": ("k", 1e4),
    "k": ("M", 1e6),
    "M": ("G", 1e6),
}  # with the value from which it is used
_MONTHS: Final = (
    "January", "February", "March", "April", "May", "June", "July", "August", "September", "October",
    "November", "December",
)  # fmt: skip


def group_digits(text: str) -> str:
    """Separate thousands with narrow spaces, which no reader takes for a decimal mark."""
    whole, point, fraction = text.partition(".")
    return _GROUP_START.sub("\u202f", whole) + point + fraction if re.fullmatch("-?[0-9]+", whole) else text


def prefixed_unit(largest: float, unit: str) -> tuple[str, float]:
    """Return the unit in which values up to `largest` are easy to read, and their divisor."""
    divisor = 1.0
    while (match := _PREFIXED.fullmatch(unit)) and abs(largest) / divisor >= _NEXT_PREFIX[match[1]][1]:
        unit, divisor = _NEXT_PREFIX[match[1]][0] + match[2], divisor * 1000
    return unit, divisor


def reading_text(value: float | None, unit: str) -> str:
    """Format a number of a table, with the decimals that are usual for its unit."""
    if value is None:
        return _UNKNOWN
    decimals = 3 if unit in {"m³", "GJ"} else 2 if unit or value % 1 else 0
    return group_digits(number_text(value, decimals))


def figure_text(figure: Figure, unit: str) -> str:
    """Format the consumption of a table, with a mark if it is an estimate."""
    return ("≈\u202f" if figure.state == "estimate" else "") + reading_text(figure.consumption, unit)


def rounded_amount(figure: Figure, unit: str) -> tuple[str, str]:
    """Return the rounded consumption of a headline, and its unit."""
    if figure.consumption is None:
        return _UNKNOWN, ""
    unit, divisor = prefixed_unit(figure.consumption, unit)
    mark = "≈\u202f" if figure.state == "estimate" else ""
    return mark + group_digits(number_text(figure.consumption / divisor)), unit


def entry_text(entry: MeterEntry) -> str:
    """Return what an entry says."""
    day = period_title(entry.day)
    old, new = (
        f"{reading_text(value, entry.unit)} {entry.unit}".strip()
        for value in (entry.old_reading, entry.reading)
    )
    match entry.kind:
        case "tenant":
            return f"From {day}: {entry.tenant or 'no tenant'}"
        case "description":
            return f"Before {day}, the description was {entry.former[1] or 'empty'}"
        case "replaced":
            meter = f"meter {entry.number}" if entry.number else "the new one"
            return f"Replaced on {day}: the old meter ended at {old}, and {meter} began at {new}"
        case "same":
            return f"Same meter before and after {day}"
        case "reading":
            return f"Read by hand on {day} at {entry.time or '00:00'}: {new}"
        case "leave-out":
            return f"Left out: {period_title(f'{entry.day}{RANGE_MARK}{entry.last_day or entry.day}')}"


def by_tenant(items: Iterable[_WithTenant]) -> list[tuple[str, list[_WithTenant]]]:
    """Group rows or meters by their tenant, in the order in which the tenants first appear."""
    groups: dict[str, list[_WithTenant]] = {}
    for item in items:
        groups.setdefault(item.tenant, []).append(item)
    return list(groups.items())


def row_steps(table: Table, row: Row) -> Iterator[tuple[tuple[str, str], Figure]]:
    """Yield the start, end and figure of each step within the span of a row."""
    span, key = row.span or Span(table.span.from_, table.until), datetime.fromisoformat
    for step, figure in zip(table.steps, row.steps, strict=False):
        start, end = max(step.from_, span.from_, key=key), min(step.to, span.to, key=key)
        if key(start) < key(end) or span.from_ == span.to:
            yield (start, end), figure


def span_title(span: Span) -> str:
    """Return the first and the last day of a span."""
    last = max(span.from_[:10], (datetime.fromisoformat(span.to) - timedelta(seconds=1)).date().isoformat())
    return period_title(f"{span.from_[:10]}{RANGE_MARK}{last}")


def period_title(name: str) -> str:
    """Return `2026`, `December 2026`, `24 December 2026` or two such days for the date of a table."""
    if RANGE_MARK in name:
        return " to ".join(map(period_title, dict.fromkeys(name.split(RANGE_MARK))))
    if len(name) == len("2026"):
        return name
    first = date.fromisoformat(f"{name}-01"[:10])
    title = f"{_MONTHS[first.month - 1]} {first.year}"
    return title if len(name) == len("2026-12") else f"{first.day} {title}"
