"""The arguments, options and exit code that several commands share."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import click

EXIT_CONFIG: Final = 78  # EX_CONFIG in sysexits.h; the unit file tells systemd not to restart on this code
config_argument: Final = click.argument("config", type=click.Path(path_type=Path), metavar="DIR")
config_option: Final = click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="Configuration directory. Default: the current directory if it has a gateway.yaml, otherwise "
    "/etc/edge-gateway.",
)


def _use_plugins(_context: click.Context, _option: click.Parameter, directory: Path | None) -> None:
    if directory is not None:
        os.environ["GATEWAY_PLUGINS"] = str(directory.absolute())  # child processes need it too


plugins_option: Final = click.option(
    "--plugins",
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    metavar="DIR",
    expose_value=False,
    callback=_use_plugins,
    help="Directory of plug-in files. Default: $GATEWAY_PLUGINS, otherwise "
    "/usr/local/lib/edge-gateway/plugins.",
)


def configuration(path: Path | None) -> Path:
    """Return the value of `--config`, or its default: this directory, else that of the installed service."""
    from gateway.config.files import MAIN_FILE
    from gateway.disk.state_directory import INSTALLED_CONFIG

    if path is not None:
        return path
    return Path() if Path(MAIN_FILE).exists() else INSTALLED_CONFIG


def parse_duration_ns(text: str, option: str) -> int:
    """Parse the value of `option`, such as `10ms`, into nanoseconds. Raises `click.BadParameter`."""
    from pydantic_core import PydanticCustomError

    from gateway.config.values import duration_ns

    try:
        return duration_ns(text)
    except PydanticCustomError as error:
        raise click.BadParameter(error.message(), param_hint=[option]) from None
