"""Commands of the installer."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.installer.installer import Installer
    from gateway.fleet.manifest import Kind

_STATE: Final = state_option()
_CONFIG: Final = click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="The configuration. Default: that of the installed gateway, else this directory.",
)
_RESTART: Final = click.option(
    "--restart", default="", metavar="COMMAND", help="Starts the gateway anew, where systemd does not run it."
)


@click.command(short_help="Install the update that the agent has asked for.")
@_CONFIG
@_STATE
@_RESTART
def install(config: Path | None, state: Path | None, restart: str) -> None:
    """Verify, check and install the update that the agent has asked for, watch the gateway, and keep the
    update or go back. Goes on with an update that was interrupted. systemd runs this by itself.

    The exit code is 0 also where an update is refused or has failed: the log and the fleet's status say so.
    """
    _installer(config, state, restart).run()


@click.command("go-back", short_help="Take this gateway back to the version of before.")
@click.argument("kind", type=click.Choice(["release", "driver", "maps", "configuration", "firmware"]))
@click.argument("name", default="")
@_CONFIG
@_STATE
@_RESTART
def go_back(kind: Kind, name: str, config: Path | None, state: Path | None, restart: str) -> None:
    """Take back the last update of this kind, on trial or kept, whatever its policy says. Needs no network.

    NAME is needed where the gateway has several of the kind.
    """
    update = _installer(config, state, restart).go_back(kind, name)
    if update.phase != "returned":
        echo(f"roll-out {update.rollout} is {update.phase}: {update.reason}", err=True)
        raise SystemExit(1)
    echo(f"roll-out {update.rollout} is taken back")


def _installer(config: Path | None, state: Path | None, restart: str) -> Installer:
    from gateway.aio.logs import set_up_logs
    from gateway.fleet.installer.installer import Installer
    from gateway.fleet.installer.machine import Machine
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import usual_state

    try:
        command = shlex.split(restart)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--restart") from None
    set_up_logs()
    return Installer(
        Machine.of(Locations.of((state or usual_state()).absolute(), config), restart_command=command)
    )


COMMANDS: Final[tuple[click.Command, ...]] = (install, go_back)
