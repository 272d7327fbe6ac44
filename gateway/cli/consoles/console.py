"""`gateway console`: serves the web console in a separate process.

`code` prints the setup code for the first administrator, and `expose` opens the console to the network.
"""

from __future__ import annotations

import logging
from pathlib import Path

import click

from gateway.core.errors import GatewayError
from gateway.disk.state_directory import console_files, find_console_socket
from gateway.terminal.control_options import state_option
from gateway.terminal.parameters import config_option
from gateway.terminal.running_site import find_site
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
    from gateway.aio.host.children import python_command
    from gateway.aio.host.process import run_process
    from gateway.console.handover import HolderLink
    from gateway.console.server import ConsoleServer

    logging.getLogger("uvicorn").setLevel("WARNING")
    socket = find_console_socket(state)
    arguments = ("console", f"--state={socket.parent}", f"--listen={listen}")
    holder = HolderLink(python_command("-m", "gateway.cli.main", *arguments))
    run_process(lambda: ConsoleServer(socket, files=console_files(socket), listen=listen).run(holder))


@console.command(short_help="Print the setup code for the first administrator.")
@state_option()
@click.pass_context
def code(context: click.Context, state: Path | None) -> None:
    """Print the setup code for the first administrator.

    The code is valid for 15 minutes and can be used once.
    """
    from gateway.api.users.setup_code import VALID_MINUTES
    from gateway.cli.consoles.console_address import (
        administrators,
        new_setup_code,
        published_url,
        read_status,
        setup_address,
    )

    state_dir = _state_dir(context, state)
    if names := administrators(state_dir):
        raise GatewayError(
            f"this gateway already has administrators: {', '.join(names[:10])}. To reset a forgotten "
            "password: sudo gateway user password NAME"
        )
    setup_code = new_setup_code(state_dir)
    echo(f"{setup_code}")
    echo(f"Enter it on the console's start page within {VALID_MINUTES} minutes.")
    try:
        urls = read_status(state_dir).services.management
    except GatewayError:  # the code is also valid for a gateway that starts later
        return
    for url in urls[:1]:
        echo(f"Or open {setup_address(published_url(url), setup_code)}")


@console.command(short_help="Open the console to the network.")
@click.argument("listen", default="0.0.0.0:8443", metavar="[ADDRESS:PORT]")
@config_option
@state_option()
@click.pass_context
def expose(context: click.Context, listen: str, config: Path | None, state: Path | None) -> None:
    """Open the console to the network, with TLS, and print its address.

    This sets `console: listen` in the configuration, by default to 0.0.0.0:8443, and reloads the gateway.
    To close the console again, pass 127.0.0.1:8081.
    """
    from gateway.cli.consoles.console_address import invitation, parse_listen
    from gateway.cli.consoles.console_expose import expose_console

    address, state_dir = parse_listen(listen), _state_dir(context, state)
    config, _ = find_site(config, state_dir)
    url = expose_console(config, state_dir, address, echo)
    echo("\n".join(invitation(state_dir, url)).rstrip())


def _state_dir(context: click.Context, state: Path | None) -> Path:
    """Return the existing state directory that a subcommand or its group selects."""
    from gateway.terminal.http_client import default_state_dir

    parent_state: Path | None = context.parent.params["state"] if context.parent is not None else None
    state_dir = state or parent_state or default_state_dir()
    if not state_dir.is_dir():
        raise GatewayError(f"found no state directory at {state_dir}: no gateway has run here yet")
    return state_dir
