"""`gateway support` on the command line."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.parameters import config_option
from gateway.terminal.url_option import url_option


@click.command(short_help="Pack everything that remote support needs, without secrets.")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@config_option
@url_option
def support(file: Path, config: Path | None, url: str) -> None:
    """Pack status, logs, versions and configuration into FILE (zip), without passwords and keys."""
    from gateway.cli.support import write_support

    write_support(file, config=config, url=url)
