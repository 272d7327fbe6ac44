"""Options of commands that call a running gateway: its state directory, the user's name and the output
format.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeVar

import click

Command = TypeVar("Command", bound=Callable[..., Any])
"""A command function that an option decorates."""

JSON_OPTION: Final = click.option("--json", "as_json", is_flag=True, help="Print JSON.")
BY_OPTION: Final = click.option(
    "--by", envvar="SUDO_USER", default="", help="Your name, in addition to the user name."
)


def state_option(
    parameter: str = "state",
    *,
    default: str = "$STATE_DIRECTORY, then ./state, then the service's state directory",
) -> Callable[[Command], Command]:
    """Return the `--state` option, which is passed to the command as `parameter`.

    `default` is the help's description of the default.
    """
    return click.option(
        "--state",
        parameter,
        type=click.Path(path_type=Path, file_okay=False),
        metavar="DIR",
        help=f"State directory. Default: {default}.",
    )
