"""The part of `gateway cluster` by which people decide what counts where several sites changed a key."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

_STATE: Final = state_option()


@click.command(short_help="List keys that several sites changed.")
@click.option("--json", "as_json", is_flag=True, help="For programs: a line with an object for each key.")
@_STATE
def conflicts(state: Path | None, *, as_json: bool) -> None:
    """List keys that several sites changed without knowing of each other, and what each site has.

    Each site keeps its own value until `gateway cluster resolve KEY SITE` decides. Also lists changes
    that cannot be sent or applied, and fields in which one of two changes has won.
    """
    from gateway.cluster.cli.conflicts_client import listed

    for line in listed(state, as_json=as_json):
        echo(line)


@click.command(short_help="Decide which site's value of a key counts.")
@click.argument("key")
@click.argument("site")
@_STATE
def resolve(key: str, site: str, state: Path | None) -> None:
    """Let what SITE has of KEY count for all sites. That site must be reached. The audit says who decided."""
    from gateway.cluster.cli.conflicts_client import resolve as ask

    echo(ask(key, site, state))


COMMANDS: Final = (conflicts, resolve)
