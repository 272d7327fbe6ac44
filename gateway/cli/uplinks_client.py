"""`gateway uplinks`: what each line carries, and a plot of the last day."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from gateway.api.lines import LineInterval, LineView
from gateway.core.figures import size
from gateway.pipeline.views.source import BudgetStatus
from gateway.terminal.console import Console
from gateway.terminal.table import glyphs_for
from gateway.terminal.text import table, write_out
from gateway.terminal.watch import GatewayClient

_HEIGHTS: Final = " ▁▂▃▄▅▆▇█"
_PLAIN_HEIGHTS: Final = " ._-=+*#@"
_MARKS: Final = {"good": " ", "limited": "~", "bad": "!", "offline": "x"}


def lines_of(uplinks: Sequence[LineView], *, width: int, is_unicode: bool) -> Iterator[str]:
    """For people: a row for each, then the plots of those that have a past."""
    if not uplinks:
        yield "no uplinks"
        return
    head = ("UPLINK", "LINE", "CARRIES", "NEW VALUES", "BUDGET")
    columns = len(head) if any(one.budget for one in uplinks) else len(head) - 1
    yield from table([row[:columns] for row in (head, *map(_row, uplinks))])
    yield from (f"{one.name}: {one.sends_less}" for one in uplinks if one.sends_less)
    for one in uplinks:
        if one.past:
            yield ""
            yield from plot_of(one, width=width, is_unicode=is_unicode)


def _row(one: LineView) -> tuple[str, ...]:
    if one.carries is None:
        carries = "not known yet"
    else:
        carries = f"{'at least ' if one.at_least else ''}{size(round(one.carries))}/s"
    return (one.name, one.line, carries, f"{size(round(one.need))}/s", _budget(one.budget))


def _budget(budget: BudgetStatus | None) -> str:
    if budget is None:
        return ""
    share = budget.used_bytes / budget.limit_bytes
    return f"{share:.0%} of {size(budget.limit_bytes)} until {budget.ends[:10]}"


def plot_of(one: LineView, *, width: int, is_unicode: bool) -> Iterator[str]:
    """What was sent, one column for some minutes, with a mark below where the line was not good."""
    past = _fitted(one.past, width)
    most = max(moment.sent for moment in past)
    heights = _HEIGHTS if is_unicode else _PLAIN_HEIGHTS
    yield f"{one.name}: sent, at most {size(round(most))}/s"
    top = len(heights) - 1
    yield "".join([heights[0 if not most else -int(-moment.sent * top // most)] for moment in past])
    marks = "".join([_MARKS[moment.line] for moment in past]).rstrip()
    if marks:
        yield marks
        yield "~ limited  ! bad  x offline"
    yield f"{past[0].until[:16]} to {past[-1].until[:16]} UTC"


def _fitted(past: Sequence[LineInterval], width: int) -> list[LineInterval]:
    """At most `width` columns: of several moments the most that was sent, and the worst line."""
    step = -(-len(past) // max(1, width))
    groups = [past[at : at + step] for at in range(0, len(past), step)]
    order = tuple(_MARKS)
    return [
        LineInterval(
            until=group[-1].until,
            line=max((moment.line for moment in group), key=order.index),
            sent=max(moment.sent for moment in group),
        )
        for group in groups
    ]


def show_uplinks(url: str, *, as_json: bool) -> None:
    """Ask the gateway at `url` and print. Raises `GatewayError` where it does not answer."""
    console = Console()
    client = GatewayClient(url)
    try:
        uplinks = client.uplinks().uplinks
    finally:
        client.close()
    if as_json:
        lines = [msgspec.json.encode(one).decode() for one in uplinks]
    else:
        is_unicode = glyphs_for(console).is_unicode
        lines = list(lines_of(uplinks, width=min(console.width, 144), is_unicode=is_unicode))
    write_out("\n".join(lines))
