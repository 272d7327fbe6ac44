"""`gateway points`: exports the signal list of a configuration."""

from __future__ import annotations

import sys
from pathlib import Path

import click

from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.parameters import config_argument
from gateway.terminal.text import echo


@click.command(short_help="Export the signal list of a configuration.")
@config_argument
@click.option(
    "--format",
    "form",
    type=click.Choice(["csv", "xlsx"]),
    default="csv",
    show_default=True,
    help="Output format.",
)
@click.option(
    "--out",
    type=click.Path(path_type=Path, dir_okay=False),
    metavar="FILE",
    help="Output file. Default: standard output.",
)
@json_option
def points(config: Path, form: str, out: Path | None) -> None:
    """Export the signal list of the configuration in DIR.

    It lists each tag with its description, its source, and its address on each server.
    """
    from gateway.config.load import load
    from gateway.config.resolve.discovered_tags import describe_discovered
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds
    from gateway.pipeline.plan.tables.signal_list import signal_list
    from gateway.pipeline.plan.tables.spreadsheet import csv_table, workbook

    if is_json() and (form != "csv" or out is not None):
        raise click.UsageError("--json prints to standard output: omit --format and --out")
    site = load(config, kinds())
    compiled = compile_site(site)
    signals = signal_list(site, {point.name: point for layout in compiled.shown for point in layout.points})
    if is_json():
        for row in signals.rows:
            emit({head: None if cell == "" else cell for head, cell in zip(signals.heads, row, strict=True)})
        for line in describe_discovered(site.devices.values()):
            echo(line, err=True)
        return
    if form == "csv":
        data = csv_table(signals.heads, signals.rows)
    elif out is None and sys.stdout.isatty():
        raise GatewayError("cannot write a workbook to a terminal: use --out points.xlsx")
    else:
        data = workbook("signals", signals.heads, signals.rows)
    for line in describe_discovered(site.devices.values()):
        echo(line, err=True)
    if out is None:
        sys.stdout.buffer.write(data)
        return
    try:
        out.write_bytes(data)
    except OSError as error:
        raise GatewayError(f"{out}: {error.strerror or error}") from error
    echo(f"wrote {out}: {format_count(len(signals.rows), 'row')}", err=True)
