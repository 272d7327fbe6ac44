"""Options of commands that ask a running gateway: where its state is, who asks, and for whom it answers."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, TypeVar

import click

Command = TypeVar("Command", bound=Callable[..., Any])
"""A command's function, which an option decorates."""

JSON_OPTION: Final = click.option("--json", "as_json", is_flag=True, help="For programs.")
BY_OPTION: Final = click.option(
    "--by", envvar="SUDO_USER", default="", help="Your name, in addition to the user name."
)


def state_option(parameter: str = "state") -> Callable[[Command], Command]:
    """`--state`; the command gets it as `parameter`."""
    return click.option(
        "--state",
        parameter,
        type=click.Path(path_type=Path, file_okay=False),
        metavar="DIR",
        help="State directory. Default: $STATE_DIRECTORY, else ./state, else that of the service.",
    )
