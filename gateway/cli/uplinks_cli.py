"""`gateway uplinks` on the command line."""

from __future__ import annotations

import click

from gateway.terminal.control_options import JSON_OPTION
from gateway.terminal.url_option import url_option


@click.command(short_help="Show what the lines of uplinks carry, with a plot of the last day.")
@JSON_OPTION
@url_option
def uplinks(as_json: bool, url: str) -> None:  # noqa: FBT001 - as click hands it over
    """Show what the line of each uplink carries, what there is to send, and a plot of the last day."""
    from gateway.cli.uplinks_client import show_uplinks

    show_uplinks(url, as_json=as_json)
