"""Commands for updates on a stick."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.locations import Locations

_STATE: Final = state_option()
_PATH: Final = click.Path(path_type=Path, readable=False)  # the commands say why they cannot read it


@click.command(short_help="Put updates on a stick.")
@click.argument("repository", type=_PATH, metavar="REPO")
@click.argument("stick", type=_PATH)
@click.option("--group", "groups", multiple=True, metavar="GROUP", help="All that this group runs.")
@click.option(
    "--gateway", "gateways", multiple=True, metavar="NAME", help="Only what it lacks, by its last report."
)
@click.option("--force", is_flag=True, help="Also export a roll-out that was stopped or sent back.")
@_STATE
def export(
    repository: Path,
    stick: Path,
    groups: tuple[str, ...],
    gateways: tuple[str, ...],
    state: Path | None,
    *,
    force: bool,
) -> None:
    """Make the folder edge-gateway-updates on STICK, or bring it up to date. It needs no key.

    Without options it has everything for all groups. Options may be repeated. Reports are taken from the
    stick, and from the fleet server on this machine.
    """
    from gateway.fleet.cli.stick_client import export_stick

    export_stick(repository, stick, groups=groups, gateways=gateways, state=state, force=force)


@click.command("import", short_help="Install the updates on a stick.")
@click.argument("stick", type=_PATH, required=False)
@click.option("--now", is_flag=True, help="Wait for no window, and try again what has failed.")
@_STATE
def import_(stick: Path | None, state: Path | None, *, now: bool) -> None:
    """Verify STICK, install its updates, and write this gateway's report on it. Needs root.

    Without STICK it takes the one that is plugged in. It shows each step until every update is kept or has
    gone back, and exits with 1 where one was refused or has failed.
    """
    from gateway.fleet.cli.stick_import import import_and_follow

    if not import_and_follow(stick, _locations(state), is_now=now):
        raise SystemExit(1)


@click.command("hand-in", short_help="Give the reports on a stick to the fleet server.")
@click.argument("stick", type=_PATH)
@click.option(
    "--admit", "fingerprints", multiple=True, metavar="FINGERPRINT", help="Admit the gateway that showed it."
)
@_STATE
def hand_in(stick: Path, fingerprints: tuple[str, ...], state: Path | None) -> None:
    """Give the reports on STICK to the fleet server on this machine.

    A gateway that the server does not know is admitted only with the fingerprint that it showed when it
    joined. Exits with 1 where a report was not taken.
    """
    from gateway.fleet.cli.stick_client import hand_in_reports

    hand_in_reports(stick, fingerprints, state)


@click.command("mount-stick", hidden=True)
@click.argument("device", type=_PATH)
@_STATE
def mount(device: Path, state: Path | None) -> None:
    """Mount DEVICE for the agent if it has updates. edge-gateway-stick@.service runs this."""
    from gateway.fleet.stick.mounting import mount_stick

    echo(mount_stick(device, _locations(state)))


def _locations(state: Path | None) -> Locations:
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import usual_state

    return Locations.of((state or usual_state()).absolute())


COMMANDS: Final[tuple[click.Command, ...]] = (export, import_, hand_in, mount)
