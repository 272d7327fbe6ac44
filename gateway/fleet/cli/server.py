"""Commands that run the fleet server, and that make a gateway join or leave a fleet."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.fleet.cli.tokens import token
from gateway.fleet.cli.wait_option import FOREVER, WAIT_S
from gateway.terminal.control_options import state_option

_STATE: Final = state_option()
_NAME: Final = click.option("--name", default="", help="Name in the fleet. Default: the gateway's name.")
_AGAIN: Final = click.option(
    "--again", is_flag=True, help="Proceed even if already in a fleet. The gateway keeps its keys."
)


@click.command(short_help="Serve the repository and schedule roll-outs.")
@_STATE
def serve(state: Path | None) -> None:
    """Run the fleet server.

    Its settings come from `fleet: server:` in the configuration of the gateway on this machine.
    """
    from gateway.fleet.server.main import serve_fleet
    from gateway.terminal.locate import machine_state_dir

    serve_fleet(state or machine_state_dir())


@click.command(short_help="Pair this gateway with a fleet server.")
@click.argument("url", required=False)
@click.option(
    "--token-file", metavar="FILE", help="Pair with the enrolment token in FILE; - is standard input."
)
@click.option(
    "--wait",
    "wait_s",
    type=WAIT_S,
    is_flag=False,
    flag_value=FOREVER,
    metavar="[DURATION]",
    help="With a token: retry until the server is reachable, at most for DURATION.",
)
@click.option("--remove-token", is_flag=True, help="Delete the token file once the gateway is paired.")
@_NAME
@_AGAIN
@_STATE
def pair(
    url: str | None,
    token_file: str | None,
    name: str,
    state: Path | None,
    *,
    again: bool,
    wait_s: float | None,
    remove_token: bool,
) -> None:
    """Pair this gateway with the fleet server at URL.

    Shows a code and waits until it is entered on the fleet server. The code can be used once, within ten
    minutes. Needs root.

    With --token-file no code is needed, and the token supplies the defaults for URL and --name. A gateway
    that is already in the token's fleet is left unchanged. --name may contain {hostname} and {machine-id}.
    """
    from gateway.fleet.cli.pairing import pair_gateway
    from gateway.fleet.cli.token_pairing import pair_with_token

    if remove_token and token_file in {None, "-"}:
        raise click.UsageError("--remove-token needs --token-file with the path of a file.")
    if token_file is not None:
        pair_with_token(
            state,
            token_file,
            url=url or "",
            name=name,
            again=again,
            wait_s=wait_s or 0,
            remove_token=remove_token,
        )
    elif wait_s is not None:
        raise click.UsageError("--wait needs --token-file.")
    elif not url:
        raise click.UsageError("Missing argument 'URL'.")
    else:
        pair_gateway(state, url, name, again=again)


@click.command(short_help="Admit a gateway by its pairing code.")
@click.argument("code", nargs=-1)
@click.option("--group", default="", help="The gateway's group. Updates are published to groups.")
@click.option(
    "--name", default="", help="The gateway's name in the fleet. Default: the name that it requests."
)
@click.option("--replace", is_flag=True, help="Accept keys that differ from those registered for this name.")
@_STATE
def admit(code: tuple[str, ...], group: str, name: str, state: Path | None, *, replace: bool) -> None:
    """Admit a gateway by its pairing code.

    Run this on the fleet server with the CODE that `gateway fleet pair` shows. Without a code, list the
    gateways that are waiting to pair.
    """
    from gateway.fleet.cli.pairing import admit_gateway, list_waiting

    if not code:
        list_waiting(state)
    elif not group:
        raise click.UsageError("Missing option '--group'.")
    else:
        admit_gateway(state, " ".join(code), group=group, name=name, replace=replace)


@click.command(short_help="Join a fleet from a USB stick or a web server.")
@click.argument("source", metavar="DIR-OR-URL")
@click.option("--group", required=True, help="The gateway's group. Updates are published to groups.")
@click.option(
    "--fingerprint",
    default="",
    help="Fingerprint of the repository's root. Default: show it and ask for confirmation.",
)
@click.option(
    "--ca",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="CA certificates that verify the web server (PEM). Default: the system's.",
)
@_NAME
@_AGAIN
@_STATE
def join(
    source: str, group: str, fingerprint: str, ca: Path | None, name: str, state: Path | None, *, again: bool
) -> None:
    """Join a fleet that has no fleet server.

    Updates arrive on a USB stick or from a plain web server. Needs root.
    """
    from gateway.fleet.cli.pairing import join_fleet

    join_fleet(state, source, group=group, name=name, fingerprint=fingerprint, ca=ca, again=again)


@click.command(short_help="Remove this gateway from its fleet.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@_STATE
def leave(state: Path | None, *, yes: bool) -> None:
    """Leave the fleet and delete this gateway's keys.

    Installed updates are kept. Needs root.
    """
    from gateway.fleet.cli.pairing import leave_fleet

    leave_fleet(state, is_sure=yes)


COMMANDS: Final[tuple[click.Command, ...]] = (serve, pair, admit, token, join, leave)
