"""Commands that run the update installer."""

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
    help="Configuration directory. Default: that of the installed gateway, else the current directory.",
)
_RESTART: Final = click.option(
    "--restart",
    default="",
    metavar="COMMAND",
    help="Command that restarts the gateway if systemd does not manage it.",
)


@click.command(short_help="Install the update that the agent has requested.")
@_CONFIG
@_STATE
@_RESTART
def install(config: Path | None, state: Path | None, restart: str) -> None:
    """Install the update that the agent has requested.

    The update is verified, checked and installed. The gateway is then monitored, and the update is kept or
    rolled back. An interrupted update is resumed. systemd runs this command automatically.

    The exit code is 0 even if an update is rejected or fails; see the log and the fleet status for the
    result.
    """
    _installer(config, state, restart).run()


@click.command("go-back", short_help="Roll this gateway back to the previous version.")
@click.argument("kind", type=click.Choice(["release", "driver", "maps", "configuration", "firmware"]))
@click.argument("name", default="")
@_CONFIG
@_STATE
@_RESTART
def go_back(kind: Kind, name: str, config: Path | None, state: Path | None, restart: str) -> None:
    """Roll back the last update of this kind.

    This works whether the update is on probation or already kept, regardless of its policy, and without a
    network. NAME is required if the gateway has several components of this kind.
    """
    update = _installer(config, state, restart).roll_back(kind, name)
    if update.phase != "returned":
        echo(f"roll-out {update.rollout} is {update.phase}: {update.reason}", err=True)
        raise SystemExit(1)
    echo(f"roll-out {update.rollout} was rolled back")


def _installer(config: Path | None, state: Path | None, restart: str) -> Installer:
    from gateway.aio.host.logs import set_up_logs
    from gateway.fleet.installer.installer import Installer
    from gateway.fleet.installer.machine import Machine
    from gateway.fleet.locations import Locations
    from gateway.terminal.locate import machine_state_dir

    try:
        command = shlex.split(restart)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--restart") from None
    set_up_logs()
    return Installer(
        Machine.from_locations(
            Locations.from_state_dir((state or machine_state_dir()).absolute(), config),
            restart_command=command,
        )
    )


COMMANDS: Final[tuple[click.Command, ...]] = (install, go_back)
