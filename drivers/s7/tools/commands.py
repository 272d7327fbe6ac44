"""`gateway simulate s7`."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.options import DURATION


@click.command(short_help="Simulate Siemens S7 controllers.")
@click.argument("source", metavar="DIR", type=click.Path(path_type=Path, exists=True))
@click.option("--for", "for_ns", type=DURATION, help="End after this time, such as 20s.")
def simulate(source: Path, for_ns: int | None) -> None:
    """Simulate the controllers of the configuration in DIR, each at the `host` of its link.

    They have the variables that its tags name. Values move as their units and names suggest; those that can
    be written stay until they are written.
    """
    from drivers.s7.tools.simulate import run_controllers

    run_controllers(source, for_s=None if for_ns is None else for_ns / 1e9)
