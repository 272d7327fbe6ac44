"""`gateway watch`: a live table of a running gateway."""

from __future__ import annotations

import click

from gateway.terminal.hooks import watch_pages
from gateway.terminal.url_option import url_option


def watch_command() -> click.Command:
    """Build the command with the pages of the installed features."""

    @click.command(short_help="Show a live table of links, tags and uplinks.")
    @click.argument(
        "page", type=click.Choice(list(dict.fromkeys(["tags", "links", *watch_pages()]))), default="tags"
    )
    @url_option
    def watch(page: str, url: str) -> None:
        """Show a live table of links, tags and uplinks.

        The gateway must be running. The other pages, such as `links`, show all details of one subject.
        """
        from gateway.terminal.watch import watch as watch_gateway

        raise SystemExit(watch_gateway(url, page=page))

    return watch
