"""`gateway console`: the web pages of a gateway, in a process of its own; `code`: its first administrator."""

from __future__ import annotations

import logging
from pathlib import Path

import click

from gateway.core.errors import GatewayError
from gateway.disk.state_directory import console_files, find_console_socket
from gateway.terminal.access_audit import written_down
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo


@click.group(invoke_without_command=True, short_help="Serve the web console of a gateway.")
@click.option("--listen", default="", metavar="ADDRESS:PORT", help="Default: as the configuration says.")
@state_option()
@click.pass_context
def console(context: click.Context, listen: str, state: Path | None) -> None:
    """Serve the web console of the gateway that runs on this machine.

    `console: {listen: …}` in the gateway's configuration says where.
    """
    if context.invoked_subcommand is not None:
        return
    from gateway.aio.process import run_process
    from gateway.console.server import ConsoleServer

    logging.getLogger("uvicorn").setLevel("WARNING")
    socket = find_console_socket(state)
    run_process(lambda: ConsoleServer(socket, files=console_files(socket), listen=listen).run())


@console.command(short_help="Print the code for the first administrator.")
@state_option()
@click.pass_context
def code(context: click.Context, state: Path | None) -> None:
    """Print a code with which the first administrator comes in. It holds for a quarter of an hour, once."""
    from gateway.api.users.first_code import MINUTES, FirstCode
    from gateway.api.users.store import UserStore, is_administrator
    from gateway.terminal.http_client import usual_state

    above = context.parent.params["state"] if context.parent is not None else None
    found = state or above or usual_state()
    if not found.is_dir():
        raise GatewayError(f"found no state directory at {found}: no gateway has run here yet")
    names = [name for name, user in UserStore(found).read().items() if is_administrator(user)]
    if names:
        raise GatewayError(
            f"{', '.join(sorted(names)[:10])} can administer this gateway already. A forgotten password:"
            " sudo gateway user password NAME"
        )
    with written_down(found, "make-code", "first administrator"):
        made = FirstCode(found).make()
    echo(f"{made}")
    echo(f"Type it on the console's first page within {MINUTES} minutes.")
