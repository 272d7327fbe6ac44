"""`gateway watch`."""

from __future__ import annotations

from typing import get_args

import click

from gateway.terminal.options import PageName
from gateway.terminal.url_option import url_option


@click.command(short_help="Show a live table of links, tags and uplinks.")
@click.argument("page", type=click.Choice([*get_args(PageName)]), default="tags")
@url_option
def watch(page: PageName, url: str) -> None:
    """Show a live table of the links, tags and uplinks of a running gateway. Or, with `links`, `alarms` or
    `cluster`, all that there is to say about these."""
    from gateway.terminal.watch import watch as watch_gateway

    raise SystemExit(watch_gateway(url, page=page))
