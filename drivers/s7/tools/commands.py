"""The command `gateway simulate s7`."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.options import DURATION


@click.command(short_help="Simulate Siemens S7 controllers.")
@click.argument("source", metavar="DIR", type=click.Path(path_type=Path, exists=True))
@click.option("--for", "for_ns", type=DURATION, help="Stop after this time, such as 20s.")
def simulate(source: Path, for_ns: int | None) -> None:
    """Simulate the S7 controllers configured in DIR.

    Each listens at the `host` of its link and has the variables that the tags refer to. Values change
    plausibly for their units and names; writable values change only when written.
    """
    from drivers.s7.tools.simulate import run_controllers

    run_controllers(source, for_s=None if for_ns is None else for_ns / 1e9)
