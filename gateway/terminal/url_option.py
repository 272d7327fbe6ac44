"""The `--url` option for commands that query a running gateway.

It is separate from the client, which is slow to import.
"""

from __future__ import annotations

import click
from click.core import ParameterSource

from gateway.terminal.control_options import Command
from gateway.terminal.default_url import DEFAULT_URL


def _resolve_url(context: click.Context, parameter: click.Parameter, value: str) -> str:
    """Return the URL that the user gave, or else the address of the locally running gateway, or else the
    default.
    """
    from gateway.terminal.http_client import local_gateway_url

    if parameter.name and context.get_parameter_source(parameter.name) is not ParameterSource.DEFAULT:
        return value
    return local_gateway_url() or value


def url_option(command: Command) -> Command:
    """Add the `--url` option to a command."""
    return click.option(
        "--url",
        default=DEFAULT_URL,
        show_default=True,
        callback=_resolve_url,
        help="Address of the gateway. If omitted, a gateway running in this directory or as the service is "
        "preferred.",
    )(command)
