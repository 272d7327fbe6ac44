"""`gateway forecast`: what a tag will probably be."""

from __future__ import annotations

from contextlib import closing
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
    from gateway.features.forecasts.api import PATH, Advice
    from gateway.terminal.gateway_client import GatewayClient

    with closing(GatewayClient(url, timeout_s=ANSWER_S)) as client:
        advice = client.query(PATH, {"tag": tag, "ahead": ahead}, Advice)
    unit = f" {advice.unit}" if advice.unit else ""
    echo(f"{advice.tag} at {advice.time}: {advice.value:.4g}{unit}")
    echo(f"  with {advice.confidence:.0%} probability between {advice.low:.4g} and {advice.high:.4g}{unit}")
    echo(f"  by {advice.by}{'; the range of the tag limits it' if advice.clamped else ''}")
