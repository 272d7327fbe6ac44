"""`gateway forecast` on the command line."""

from __future__ import annotations

import click

from gateway.terminal.url_option import url_option


@click.command("forecast", short_help="Show what a tag will probably be.")
@click.argument("tag", metavar="DEVICE/TAG")
@click.option(
    "--ahead", default="1h", show_default=True, metavar="TIME", help="When: 10m, 2h or 3d from now."
)
@url_option
def forecast(tag: str, ahead: str, url: str) -> None:
    """Show what a tag will probably be after some time, by its recorded history. Nothing is written."""
    from gateway.features.forecasts.cli_client import show_forecast

    show_forecast(tag, ahead, url=url)
