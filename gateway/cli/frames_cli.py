"""`gateway frames` on the command line."""

from __future__ import annotations

import click

from gateway.terminal.parameters import parse_duration_ns
from gateway.terminal.url_option import url_option


@click.command(short_help="Print the traffic of a link.")
@click.argument("link")
@click.option("--for", "duration", default="60s", show_default=True, help="How long, at most 10m.")
@click.option("--hex", "with_hex", is_flag=True, help="Add the bytes of each frame.")
@url_option
def frames(link: str, duration: str, with_hex: bool, url: str) -> None:  # noqa: FBT001 - as click hands it over
    """Print the traffic of LINK of a running gateway in words, until Ctrl-C."""
    from gateway.cli.frames import show_frames

    raise SystemExit(show_frames(link, for_s=parse_duration_ns(duration) / 1e9, with_hex=with_hex, url=url))
