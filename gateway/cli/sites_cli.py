"""The part of `gateway cluster` that is about other sites."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.text import echo, write_out

_STATE: Final = state_option()


@click.command(short_help="Show other sites, and how their lines are.")
@_STATE
def sites(state: Path | None) -> None:
    """Show which other sites are reached, over which line, and how quick it is."""
    from gateway.cli.sites_client import show

    for line in show(state):
        echo(line)


@click.command(short_help="Show what the policies decided for a key, and why.")
@click.argument("key")
@JSON_OPTION
@_STATE
def explain(key: str, state: Path | None, *, as_json: bool) -> None:
    """Show what was decided for KEY, or for the keys PREFIX*, for each other site.

    With it come the measured figures, and what fixed choices would have cost in the last days.
    """
    from gateway.cli.policies_client import explain as ask

    write_out("\n".join(ask(key, state, as_json=as_json)))


@click.command(short_help="Prove from the stores of all sites that data lies as the rules say.")
@JSON_OPTION
@_STATE
def report(state: Path | None, *, as_json: bool) -> None:
    """Look through the stores of all sites: where data lies, and for how long, beside what the rules say.

    Exits 1 where something is against a rule, or where a site does not answer.
    """
    from gateway.cli.policies_client import report as ask

    lines, is_proven = ask(state, as_json=as_json)
    write_out("\n".join(lines))
    if not is_proven:
        raise SystemExit(1)


COMMANDS: Final = (
    sites,
    explain,
    report,
)
