"""`gateway consumption`: what the meters counted in a period."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.text import table as aligned
from gateway.terminal.text import write_out

if TYPE_CHECKING:
    from gateway.features.consumption.model import DecimalMark, Row, Table

RESPONSE_TIMEOUT_S: Final = 120.0


@click.command("consumption", short_help="Show what the meters counted in a period.")
@click.argument("tags", metavar="[DEVICE/TAG]...", nargs=-1)
@click.option(
    "--period",
    type=click.Choice(["day", "month", "year"]),
    help="The length of the period. Default: that of --date, or month.",
)
@click.option(
    "--date", default="", metavar="DATE", help="2026, 2026-12, 2026-12-24 or previous. Default: today."
)
@click.option("--from", "first_day", metavar="DAY", help="Instead of --date: the first day of a range.")
@click.option("--to", "last_day", metavar="DAY", help="The last day of the range. Default: today.")
@click.option("--tenants", is_flag=True, help="List by tenant, and split a row where its tenant changes.")
@click.option("--total", multiple=True, metavar="PATTERN", help="Add up these meters. Can be repeated.")
@click.option("--steps", is_flag=True, help="List the hours of a day, days of a month or months of a year.")
@click.option("--details", is_flag=True, help="Include phases and other secondary registers.")
@click.option("--csv", "as_csv", is_flag=True, help="Print a CSV file for a spreadsheet.")
@click.option(
    "--decimal-comma", is_flag=True, help="With --csv: decimal commas, and semicolons between columns."
)
@state_option()
@json_option
def consumption(
    *,
    tags: tuple[str, ...],
    period: str | None,
    date: str,
    first_day: str | None,
    last_day: str | None,
    tenants: bool,
    total: tuple[str, ...],
    steps: bool,
    details: bool,
    as_csv: bool,
    decimal_comma: bool,
    state: Path | None,
) -> None:
    """Show the first and last reading and the consumption of each meter, or of those that match.

    Last month's figures for a spreadsheet: gateway consumption --date previous --csv
    """
    import msgspec

    from gateway.features.consumption.csv_file import csv_parts
    from gateway.features.consumption.model import Table
    from gateway.terminal.control_client import call

    if (as_csv and is_json()) or (decimal_comma and not as_csv):
        raise click.UsageError("--csv excludes --json, and --decimal-comma requires --csv")
    fields = {"date": date, "period": period, "from": first_day, "to": last_day, "tag": tags, "total": total}
    flags = {"steps": steps, "details": details, "tenants": tenants}
    query = {name: value for name, value in fields.items() if value}
    query |= {name: "true" for name, is_set in flags.items() if is_set}
    response = call("GET", "/v1/consumption", state, query, timeout_s=RESPONSE_TIMEOUT_S)
    table = msgspec.json.decode(response, type=Table)
    if as_csv:
        decimal: DecimalMark = "comma" if decimal_comma else "point"
        write_out("".join(csv_parts(table, decimal, has_tenants=tenants)).removesuffix("\n"))
    else:
        emit(table, *_lines(table, has_tenants=tenants))


def _lines(table: Table, *, has_tenants: bool) -> Iterator[str]:
    from gateway.features.consumption.texts import by_tenant, period_title

    yield f"{period_title(table.date)}{'' if table.next_date else ', so far'} ({table.time_zone})"
    if not table.kinds:
        yield "This site has no meters. Set meter: {medium: energy} on a tag that is a lifetime total."
    for tenant, rows in by_tenant(table.meters) if has_tenants else ():
        yield from _section(table, tenant or "No tenant", "consumption", rows, has_tenants=True)
    for kind in table.kinds:
        rows = [
            row for row in (*(() if has_tenants else table.meters), *table.totals) if row.kind == kind.key
        ]
        yield from _section(table, kind.title, kind.unit or "count", rows, has_tenants=False)


def _section(table: Table, title: str, unit: str, rows: Sequence[Row], *, has_tenants: bool) -> Iterator[str]:
    from gateway.features.consumption.texts import figure_text, reading_text, row_steps, span_title

    lines: list[tuple[str, ...]] = []
    for row in rows:
        steps = [(start[:16].replace("T", " "), figure) for (start, _), figure in row_steps(table, row)]
        name = span_title(row.span) if has_tenants and row.span else row.description
        for label, figure in steps if table.steps else [(name, row.current)]:
            numbers = [reading_text(figure.first, row.unit), reading_text(figure.last, row.unit)]
            numbers.append(figure_text(figure, row.unit) + (f" {row.unit:3}" if has_tenants else ""))
            notes = "; ".join(filter(None, [figure.reason, *figure.entries]))
            texts = [row.tag or "total", label, *(text.rjust(14) for text in numbers), notes]
            lines.append(tuple([text.replace("\u202f", " ") for text in texts]))
    if lines:
        yield ""
        yield from aligned([(title, "", *(text.rjust(14) for text in ("first", "last", unit)), ""), *lines])
