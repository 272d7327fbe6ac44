"""`gateway status` on the command line."""

from __future__ import annotations

from pathlib import Path

import click
from click.core import ParameterSource

from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.url_option import url_option


@click.command(short_help="Show whether every component works, and why not.")
@JSON_OPTION
@url_option
@state_option()
def status(url: str, state: Path | None, *, as_json: bool) -> None:
    """Show the state, pending work and last progress of every component of a running gateway.

    The exit code is 0 if all components work, 1 if one is degraded or down, and 3 if the gateway is
    unreachable.
    """
    from gateway.aio.control_socket import SOCKET
    from gateway.cli.status_client import show_status

    if state is not None:
        if click.get_current_context().get_parameter_source("url") is not ParameterSource.DEFAULT:
            raise click.UsageError("give either --url or --state")
        url = f"unix:{(state / SOCKET).absolute()}"
    raise SystemExit(show_status(url, as_json=as_json))
