"""Formats a change plan for the terminal, for the log and for error messages."""

from __future__ import annotations

import logging
import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from gateway.core.changes.change_plan import Consequence, Impact
from gateway.core.changes.removal import name_list
from gateway.core.formatting import format_count

_log = logging.getLogger("gateway.config")

_ITEMS_SHOWN: Final = 20
_WIDTH: Final = 100
_MARKS: Final = {Impact.BLOCKED: "x", Impact.WARNING: "!", Impact.NOTE: "~"}


def one_line(entry: Consequence) -> str:
    """Return a consequence as running text, with its first items."""
    text = f"{entry.summary.rstrip('.:')}: {name_list(entry.items)}." if entry.items else entry.summary
    return f"{text} {entry.remedy}".rstrip()


def rejection_reasons(plan: Iterable[Consequence]) -> tuple[str, ...]:
    """Return an error message for each consequence that blocks the change."""
    return tuple([f"{entry.subject}: {one_line(entry)}" for entry in plan if entry.impact is Impact.BLOCKED])


def log_plan(plan: Iterable[Consequence]) -> None:
    """Log the consequences of a change that is being applied."""
    for entry in plan:
        level = logging.INFO if entry.impact is Impact.NOTE else logging.WARNING
        _log.log(level, "change plan", extra={"subject": entry.subject, "consequence": one_line(entry)})


def plan_lines(plan: Sequence[Consequence]) -> Iterator[str]:
    """Yield a paragraph for each consequence, and a line with the totals."""
    for entry in plan:
        yield f"{_MARKS[entry.impact]} {entry.subject} ({entry.impact})"
        yield from _wrap(entry.summary)
        yield from (f"      {item}" for item in entry.items[:_ITEMS_SHOWN])
        if len(entry.items) > _ITEMS_SHOWN:
            yield f"      and {len(entry.items) - _ITEMS_SHOWN:,} more"
        yield from _wrap(entry.remedy)
        yield ""
    counts = Counter(entry.impact for entry in plan)
    totals = (
        f"{counts[Impact.BLOCKED]} blocked, {format_count(counts[Impact.WARNING], 'warning')},"
        f" {format_count(counts[Impact.NOTE], 'note')}"
    )
    outcome = " A reload would be rejected." if counts[Impact.BLOCKED] else ""
    yield f"Plan: {totals if plan else 'no tag and no stored state is affected'}.{outcome}"


def _wrap(text: str) -> Iterator[str]:
    for line in textwrap.wrap(text, _WIDTH, break_long_words=False, break_on_hyphens=False):
        yield f"    {line}"
