"""`gateway plan`: estimates the load of a configuration on links, uplinks and disk."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import click
from click.core import ParameterSource

from gateway.core.formatting import first_few, size
from gateway.terminal.hooks import collect
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.parameters import config_argument, parse_duration_ns
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from rich.table import Table

    from gateway.pipeline.plan.compiled import CompiledSite
    from gateway.pipeline.plan.estimates.costs import ClassCost, LinkCost
    from gateway.pipeline.plan.estimates.data_volume import RuleDataRate


@click.command(short_help="Estimate link, network and disk load.")
@config_argument
@click.option(
    "--answer-time", default="10ms", show_default=True, help="Response time of one request on your links."
)
@click.option(
    "--share",
    default="10%",
    show_default=True,
    help="Percentage of values that typically change between two scans.",
)
@click.option("--card", default="32GB", show_default=True, help="Size of the disk that holds the journal.")
@click.option("--endurance", metavar="TBW", help="Write endurance of that disk: 100TBW.")
@json_option
def plan(config: Path, answer_time: str, share: str, card: str, endurance: str | None) -> None:
    """Estimate the load of the configuration in DIR.

    Shows the load on links, lines and disk, and how long the buffers last. For the change plan, which
    shows the effects of an edit, use `gateway check --against-running`.
    """
    from gateway.cli.planning.plan_lines import line_records
    from gateway.cli.planning.plan_record import plan_record
    from gateway.cli.planning.wear_report import StorageMedium, print_wear
    from gateway.config.load import load
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.estimates.costs import link_costs
    from gateway.pipeline.plan.kinds import kinds

    compiled, response_ns = (
        compile_site(load(config, kinds())),
        parse_duration_ns(answer_time, "--answer-time"),
    )
    endurance_bytes = (
        None if endurance is None else _parse_size(endurance.upper().removesuffix("W"), "--endurance")
    )
    costs = link_costs(compiled, answer_ns=response_ns)
    if is_json():
        medium = StorageMedium(_parse_size(card, "--card"), endurance_bytes)
        emit(
            {
                **plan_record(compiled, costs, card=medium, share=_parse_share(share)),
                "lines": line_records(compiled, response_ns),
                "notes": _notes(compiled),
            }
        )
        return
    print_plan(compiled, costs, answer_ns=response_ns)
    is_share_known = click.get_current_context().get_parameter_source("share") is not ParameterSource.DEFAULT
    print_data(compiled, costs, share=_parse_share(share), is_share_known=is_share_known)
    print_wear(
        compiled,
        costs,
        card=StorageMedium(_parse_size(card, "--card"), endurance_bytes),
        share=_parse_share(share),
    )


def _parse_size(text: str, option: str) -> int:
    from pydantic_core import PydanticCustomError

    from gateway.config.values import size_bytes

    try:
        return size_bytes(text)
    except PydanticCustomError as error:
        raise click.BadParameter(error.message(), param_hint=[option]) from None


def _parse_share(text: str) -> float:
    number = text.removesuffix("%")
    try:
        share = float(number) / 100
    except ValueError:
        share = -1.0
    if not (text.endswith("%") and 0 < share <= 1):
        raise click.BadParameter(f"found {text!r}, expected a percentage such as 10%", param_hint=["--share"])
    return share


def print_plan(compiled: CompiledSite, costs: list[LinkCost], *, answer_ns: int) -> None:
    """Print the table of the links, a line for each other part, and a warning for each overloaded link."""
    from rich.table import Table

    from gateway.cli.planning.plan_lines import print_lines
    from gateway.pipeline.plan.estimates.costs import WARN_ABOVE
    from gateway.terminal.console import Console

    console = Console()
    table = Table(box=None, pad_edge=False, header_style="bold")
    for title in ("link", "scan", "every"):
        table.add_column(title, no_wrap=title == "every")
    for title in ("devices", "req/\nscan", "registers/\nreq", "req/s", "kB/s", "busy"):
        table.add_column(title, justify="right", no_wrap=True)
    for link in costs:
        for index, scan in enumerate(link.classes):
            table.add_row(
                link.name if not index else "",
                scan.name,
                _period(scan.every_ns),
                str(scan.devices),
                str(scan.requests),
                _per_request(scan),
                f"{scan.requests_per_s:.1f}" if scan.every_ns else "maximum",
                f"{scan.bytes_per_s / 1000:.1f}" if scan.every_ns else "",
                _busy(link) if not index else "",
            )
    if costs:
        console.print_table(table)
        console.print(
            f"busy: share of the time with a request in flight, assuming {answer_ns / 1e6:g} ms per request "
            "(--answer-time), plus the frame times on serial lines",
            style="dim",
            highlight=False,
        )
    print_lines(compiled, answer_ns, console)
    for line in _notes(compiled):
        echo(line)
    for link in costs:
        if link.utilisation > WARN_ABOVE and not link.is_continuous:
            blocks = "read larger blocks (max_hole)"
            remedies = f"{blocks}, or {link.remedy}" if link.remedy else f"or {blocks}"
            echo(
                f"warning: {link.name} ({link.peer}) is {link.utilisation:.0%} busy, above {WARN_ABOVE:.0%}: "
                f"scans will be late; scan less often, {remedies}"
            )


def _notes(compiled: CompiledSite) -> tuple[str, ...]:
    from gateway.pipeline.plan.bridges import bridge_lines
    from gateway.pipeline.plan.estimates.costs import report_lines, server_lines, uplink_lines
    from gateway.pipeline.plan.history_plan import history_lines

    return (
        *report_lines(compiled),
        *server_lines(compiled),
        *uplink_lines(compiled),
        *bridge_lines(compiled.site, compiled.bridges),
        *history_lines(compiled),
        *_replaced_maps(compiled),
        *collect(lambda hooks: hooks.plan_lines(compiled)),
    )


def _replaced_maps(compiled: CompiledSite) -> Iterator[str]:
    site = compiled.site
    for name, habits in site.habits.items():
        devices = [
            item.name for item in site.devices.values() if habits.replaced_by and item.template == name
        ]
        if devices:
            yield f"map {name} of {first_few(devices, 3)}: {habits.replaced_by} corrects or extends it"


def _per_request(scan: ClassCost) -> str:
    if not scan.requests:
        return "0"
    parts = []
    if scan.registers:
        parts.append(f"{scan.registers / scan.requests:.1f}")
    if scan.bits:
        parts.append(f"{scan.bits / scan.requests:.1f} bits")
    return " + ".join(parts)


def _busy(link: LinkCost) -> str:
    return "100%" if link.is_continuous else f"{link.utilisation:.1%}"


def _period(duration_ns: int) -> str:
    """Format a scan period as the configuration does."""
    if not duration_ns:
        return "continuous"
    for unit, unit_ns in (("h", 3600 * 10**9), ("m", 60 * 10**9), ("s", 10**9), ("ms", 10**6)):
        if duration_ns % unit_ns == 0:
            return f"{duration_ns // unit_ns}{unit}"
    return f"{duration_ns / 1e6:g}ms"


def print_data(compiled: CompiledSite, costs: list[LinkCost], *, share: float, is_share_known: bool) -> None:
    """Print the uplinks' data volume and messages, and warn about each exceeded budget or limit."""
    from gateway.cli.planning.message_report import print_messages
    from gateway.pipeline.plan.estimates.data_volume import estimate_data_rates, monthly_bytes_by_uplink
    from gateway.terminal.console import Console

    console = Console()
    worst, usual = (
        estimate_data_rates(compiled, costs, share=1.0),
        estimate_data_rates(compiled, costs, share=share),
    )
    if not worst:
        return
    share_label = f"{share * 100:.3g}%"
    console.print()
    console.print_table(_table(worst, usual, share_label))
    console.print(
        "data: IP packets in both directions, as providers count them. all: every value changes in each "
        f"scan; {share_label}: this share of the values changes (--share).",
        style="dim",
        highlight=False,
    )
    for name, month_bytes in monthly_bytes_by_uplink(usual):
        budget = compiled.site.uplinks[name].model.data_budget
        if budget is None:
            continue
        needed = month_bytes if budget.month else month_bytes / 30
        if needed > budget.size_bytes:
            needs = f"{size(round(needed))} a {'month' if budget.month else 'day'}"
            echo(
                f"warning: uplink {name} needs {needs} if {share_label} of the values change, more than its "
                f"budget of {size(budget.size_bytes)}: report less (report: min; deadband), or set "
                "on_slow_line"
            )
    print_messages(compiled.site, worst, usual, share_label=share_label, is_share_known=is_share_known)


def _table(worst: list[RuleDataRate], usual: list[RuleDataRate], share_label: str) -> Table:
    from rich.table import Table

    from gateway.pipeline.plan.estimates.data_volume import monthly_bytes_by_uplink

    table = Table(box=None, pad_edge=False, header_style="bold")
    table.add_column("uplink")
    table.add_column("rule")
    for title in ("all: data per month", f"{share_label}: data per month"):
        table.add_column(title, justify="right", no_wrap=True)
    totals, typical_totals = dict(monthly_bytes_by_uplink(worst)), dict(monthly_bytes_by_uplink(usual))
    for name, total in totals.items():
        table.add_row(name, "", size(round(total)), size(round(typical_totals[name])), style="bold")
        for worst_rule, typical_rule in zip(worst, usual, strict=True):
            if worst_rule.uplink == name:
                about = (
                    worst_rule.about if worst_rule.index is None else f"{worst_rule.index} {worst_rule.about}"
                )
                table.add_row(
                    "",
                    about,
                    size(round(worst_rule.bytes_per_month)),
                    size(round(typical_rule.bytes_per_month)),
                )
    return table
