"""`gateway plan`: how much data each uplink takes in a month, for people."""

from __future__ import annotations

from rich.table import Table

from gateway.core.figures import size
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.costs import LinkCost
from gateway.pipeline.plan.data import RuleData, by_uplink, data_of
from gateway.terminal.console import Console
from gateway.terminal.text import echo


def print_data(
    compiled: Compiled, costs: list[LinkCost], *, share: float, console: Console | None = None
) -> None:
    """A table of the rules, then a warning for each budget that will not last."""
    console = console or Console()
    worst, usual = data_of(compiled, costs, share=1.0), data_of(compiled, costs, share=share)
    if not worst:
        return
    some = f"{share * 100:.3g}%"
    console.print()
    console.print(_table(worst, usual, some))
    console.print(
        "data: IP packets in both directions, as providers count them. all: every value changes in each "
        f"scan; {some}: this share does (--share).",
        style="dim",
        highlight=False,
    )
    for name, month_bytes in by_uplink(usual):
        budget = compiled.site.uplinks[name].model.data_budget
        if budget is None:
            continue
        needed = month_bytes if budget.month else month_bytes / 30
        if needed > budget.size_bytes:
            needs = f"{size(round(needed))} a {'month' if budget.month else 'day'}"
            echo(
                f"warning: uplink {name} takes {needs} if {some} of the values change, more than its budget "
                f"of {size(budget.size_bytes)}: report less (report: min; deadband), or set on_slow_line"
            )


def _table(worst: list[RuleData], usual: list[RuleData], some: str) -> Table:
    table = Table(box=None, pad_edge=False, header_style="bold")
    table.add_column("uplink", no_wrap=True)
    table.add_column("rule", no_wrap=True, overflow="ellipsis", max_width=32)
    for title in ("all: data a month", f"{some}: data a month"):
        table.add_column(title, justify="right", no_wrap=True)
    totals, few_totals = dict(by_uplink(worst)), dict(by_uplink(usual))
    for name, total in totals.items():
        table.add_row(name, "", size(round(total)), size(round(few_totals[name])), style="bold")
        for one, few in zip(worst, usual, strict=True):
            if one.uplink == name:
                about = one.about if one.index is None else f"{one.index} {one.about}"
                table.add_row("", about, size(round(one.bytes_per_month)), size(round(few.bytes_per_month)))
    return table
