"""`gateway forecast`: what a tag will probably be."""

from __future__ import annotations

from typing import Final

import click

from gateway.terminal.text import echo
from gateway.terminal.url_option import url_option

ANSWER_S: Final = 660.0  # longer than the longest `within`, and the work of this machine behind it


@click.command("forecast", short_help="Show what a tag will probably be.")
@click.argument("tag", metavar="DEVICE/TAG")
@click.option(
    "--ahead", default="1h", show_default=True, metavar="TIME", help="When: 10m, 2h or 3d from now."
)
@url_option
def forecast(tag: str, ahead: str, url: str) -> None:
    """Show what a tag will probably be after some time, by its recorded history. Nothing is written."""

    show_forecast(tag, ahead, url=url)


def show_forecast(tag: str, ahead: str, *, url: str) -> None:
    """Raises `GatewayError` where nobody can say."""
    from gateway.terminal.watch import GatewayClient

    client = GatewayClient(url, timeout_s=ANSWER_S)
    try:
        found = client.advice(tag, ahead)
    finally:
        client.close()
    unit = f" {found.unit}" if found.unit else ""
    echo(f"{found.tag} at {found.time}: {found.value:.4g}{unit}")
    echo(f"  with {found.confidence:.0%} probability between {found.low:.4g} and {found.high:.4g}{unit}")
    echo(f"  by {found.by}{'; the range of the tag limits it' if found.clamped else ''}")
