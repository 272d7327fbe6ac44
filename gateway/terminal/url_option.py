"""`--url`, for commands that ask a running gateway. Apart from the connection, which is slow to import."""

from __future__ import annotations

import click
from click.core import ParameterSource

from gateway.terminal.control_options import Command
from gateway.terminal.default_url import DEFAULT_URL


def _found(context: click.Context, parameter: click.Parameter, value: str) -> str:
    """What was typed; else the gateway that runs here, wherever it listens."""
    from gateway.terminal.http_client import running_here

    if parameter.name and context.get_parameter_source(parameter.name) is not ParameterSource.DEFAULT:
        return value
    return running_here() or value


def url_option(command: Command) -> Command:
    """Adds the option."""
    return click.option(
        "--url",
        default=DEFAULT_URL,
        show_default=True,
        callback=_found,
        help="Address of the gateway. Without it, the one of this directory or the service is found first.",
    )(command)
