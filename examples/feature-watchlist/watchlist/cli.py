"""`gateway watchlist`."""

from contextlib import closing

import click

from gateway.terminal.text import echo
from gateway.terminal.url_option import url_option
from watchlist.payloads import WatchedTag


@click.command()
@url_option
def watchlist(url: str) -> None:
    """Show the watched tags of a running gateway."""
    from gateway.terminal.gateway_client import GatewayClient  # `gateway --help` does not need it

    with closing(GatewayClient(url)) as client:
        for tag in client.query("/v1/watchlist", {}, list[WatchedTag]):
            echo(f"{tag.name}  {'-' if tag.value is None else tag.value}  {tag.quality}")
