"""The arguments, options and exit code that several commands share."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

EXIT_CONFIG: Final = 78  # EX_CONFIG of sysexits.h; the unit file tells systemd not to restart on it
config_argument: Final = click.argument("config", type=click.Path(path_type=Path), metavar="DIR")
config_option: Final = click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="The configuration. Default: this directory if it has a gateway.yaml, else /etc/edge-gateway.",
)


def configuration(given: Path | None) -> Path:
    """Return the value of `--config`, or its default: this directory, else that of the installed service."""
    from gateway.config.files import MAIN_FILE
    from gateway.disk.state_directory import INSTALLED_CONFIG

    if given is not None:
        return given
    return Path() if Path(MAIN_FILE).exists() else INSTALLED_CONFIG


def parse_duration_ns(text: str) -> int:
    """A duration such as 10ms. Raises `click.BadParameter`."""
    from pydantic_core import PydanticCustomError

    from gateway.config.values import duration_ns

    try:
        return duration_ns(text)
    except PydanticCustomError as error:
        raise click.BadParameter(error.message()) from None
