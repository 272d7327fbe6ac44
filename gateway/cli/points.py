"""`gateway points`."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.parameters import config_argument


@click.command(short_help="Write the signal list of a configuration.")
@config_argument
@click.option(
    "--format",
    "form",
    type=click.Choice(["csv", "xlsx"]),
    default="csv",
    show_default=True,
    help="For a program, or for Excel.",
)
@click.option(
    "--out", type=click.Path(path_type=Path, dir_okay=False), metavar="FILE", help="Default: standard output."
)
def points(config: Path, form: str, out: Path | None) -> None:
    """Write the signal list of the configuration in DIR: each tag with its description, its source, and its
    address on each server."""
    from gateway.pipeline.plan.signal_list import write_signal_list

    write_signal_list(config, form=form, out=out)
