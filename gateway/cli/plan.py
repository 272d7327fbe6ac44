"""`gateway plan`: the load of a configuration on links, uplinks and disk."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from gateway.core.figures import size
from gateway.terminal.parameters import config_argument, parse_duration_ns
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from rich.table import Table

    from gateway.pipeline.plan.compiled import Compiled
    from gateway.pipeline.plan.costs import LinkCost
    from gateway.pipeline.plan.data import RuleData
    from gateway.terminal.console import Console


@click.command(short_help="Show the load on links, lines and disk, and how long buffers last.")
@config_argument
@click.option(
    "--answer-time", default="10ms", show_default=True, help="Duration of one request on your links."
)
@click.option(
    "--share",
    default="10%",
    show_default=True,
    help="Share of the values that usually change between two scans.",
)
@click.option("--card", default="32GB", show_default=True, help="Size of the disk with the journal.")
@click.option("--endurance", metavar="TBW", help="How much can be written to it in its life: 100TBW.")
def plan(config: Path, answer_time: str, share: str, card: str, endurance: str | None) -> None:
    """Show what the configuration in DIR takes of links, lines and disk, and how long buffers last."""
    from gateway.cli.wear_report import StorageMedium, print_wear
    from gateway.config.load import load
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.costs import link_costs, print_plan
    from gateway.pipeline.plan.kinds import kinds

    compiled, answer_ns = compile_site(load(config, kinds())), parse_duration_ns(answer_time)
    life = None if endurance is None else _size(endurance.upper().removesuffix("W"))
    costs = link_costs(compiled, answer_ns=answer_ns)
    print_plan(compiled, answer_ns=answer_ns)
    print_data(compiled, costs, share=_share(share))
    print_wear(
        compiled,
        costs,
        card=StorageMedium(_size(card), life),
        share=_share(share),
    )


def _size(text: str) -> int:
    from pydantic_core import PydanticCustomError

    from gateway.config.values import size_bytes

    try:
        return size_bytes(text)
    except PydanticCustomError as error:
        raise click.BadParameter(error.message()) from None


def _share(text: str) -> float:
    number = text.removesuffix("%")
    try:
        share = float(number) / 100
    except ValueError:
        share = -1.0
    if not (text.endswith("%") and 0 < share <= 1):
        raise click.BadParameter(f"found {text!r}, expected a share such as 10%")
    return share


def print_data(
    compiled: Compiled, costs: list[LinkCost], *, share: float, console: Console | None = None
) -> None:
    """A table of the rules, then a warning for each budget that will not last."""
    from gateway.pipeline.plan.data import by_uplink, data_of
    from gateway.terminal.console import Console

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
    from rich.table import Table

    from gateway.pipeline.plan.data import by_uplink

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
