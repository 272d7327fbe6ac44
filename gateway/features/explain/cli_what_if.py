"""`gateway what-if` on the command line."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.parameters import config_option
from gateway.terminal.url_option import url_option


@click.command("what-if", short_help="Show what calculated tags would be with other values.")
@click.argument("words", metavar="DEVICE/TAG=VALUE...", nargs=-1, required=True)
@config_option
@url_option
def what_if(words: tuple[str, ...], config: Path | None, url: str) -> None:
    """Show what calculated tags of a running gateway would be if other tags had these values.

    Nothing is written.
    """
    from gateway.features.explain.cli_what_if_output import show_what_if

    show_what_if(words, config=config, url=url)
