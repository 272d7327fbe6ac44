"""`gateway console`: serves the web console in a separate process.

`code` prints the setup code for the first administrator.
"""

from __future__ import annotations

import logging
from pathlib import Path

import click

from gateway.core.errors import GatewayError
from gateway.disk.state_directory import console_files, find_console_socket
from gateway.terminal.access_audit import audited
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo


@click.group(invoke_without_command=True, short_help="Serve the web console of a gateway.")
@click.option(
    "--listen", default="", metavar="ADDRESS:PORT", help="Listen address. Default: from the configuration."
)
@state_option(default="./state, then the installed service")
@click.pass_context
def console(context: click.Context, listen: str, state: Path | None) -> None:
    """Serve the web console of the local gateway.

    The listen address is `console: {listen: …}` in the gateway's configuration.
    """
    if context.invoked_subcommand is not None:
        return
    from gateway.aio.process import run_process
    from gateway.console.server import ConsoleServer

    logging.getLogger("uvicorn").setLevel("WARNING")
    socket = find_console_socket(state)
    run_process(lambda: ConsoleServer(socket, files=console_files(socket), listen=listen).run())


@console.command(short_help="Print the setup code for the first administrator.")
@state_option()
@click.pass_context
def code(context: click.Context, state: Path | None) -> None:
    """Print the setup code for the first administrator.

    The code is valid for 15 minutes and can be used once.
    """
    from gateway.api.users.setup_code import VALID_MINUTES, SetupCode
    from gateway.api.users.store import UserStore, is_administrator
    from gateway.terminal.http_client import default_state_dir

    parent_state = context.parent.params["state"] if context.parent is not None else None
    state_dir = state or parent_state or default_state_dir()
    if not state_dir.is_dir():
        raise GatewayError(f"found no state directory at {state_dir}: no gateway has run here yet")
    names = [name for name, user in UserStore(state_dir).read().items() if is_administrator(user)]
    if names:
        raise GatewayError(
            f"this gateway already has administrators: {', '.join(sorted(names)[:10])}. To reset a forgotten "
            "password: sudo gateway user password NAME"
        )
    with audited(state_dir, "make-code", "first administrator"):
        setup_code = SetupCode(state_dir).generate()
    echo(f"{setup_code}")
    echo(f"Enter it on the console's start page within {VALID_MINUTES} minutes.")
