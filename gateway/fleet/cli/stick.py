"""Commands for updates on a stick."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.core.figures import size
from gateway.fleet.errors import FleetError
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo, table, tell_done

if TYPE_CHECKING:
    from gateway.fleet.locations import Locations
    from gateway.fleet.report import Report
    from gateway.fleet.stick.exporting import RolloutExport
    from gateway.fleet.stick.reports import SignedReport

_STATE: Final = state_option()
_PATH: Final = click.Path(path_type=Path, readable=False)  # the commands say why they cannot read it
_ADMIT: Final = "add --admit with the fingerprint that it showed when it joined"
_NOT_TAKEN: Final = {
    "unknown": f"the server does not know this gateway. To admit it, {_ADMIT}",
    "other_key": f"the server knows a gateway of this name with another key. If it was replaced, {_ADMIT}",
}
_HELD: Final = {"stopped": "is stopped", "returning": "is being sent back", "returned": "was sent back"}
_TAKEN: Final = {
    "taken": "taken",
    "admitted": "admitted to the group {group}, and taken",
    "old": "the server has this report already, or a newer one",
}


@click.command("export", short_help="Put updates on a stick.")
@click.argument("repository", type=_PATH, metavar="REPO")
@click.argument("stick", type=_PATH)
@click.option("--group", "groups", multiple=True, metavar="GROUP", help="All that this group runs.")
@click.option(
    "--gateway", "gateways", multiple=True, metavar="NAME", help="Only what it lacks, by its last report."
)
@click.option("--force", is_flag=True, help="Also export a roll-out that was stopped or sent back.")
@_STATE
def export_command(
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


COMMANDS: Final[tuple[click.Command, ...]] = (export_command, import_, hand_in, mount)


def export_stick(
    repository: Path,
    stick: Path,
    *,
    groups: Sequence[str],
    gateways: Sequence[str],
    state: Path | None,
    force: bool = False,
) -> None:
    """Raises `FleetError`."""
    from gateway.fleet.stick.exporting import export
    from gateway.fleet.trust.layout import day

    reports = _last_reports(gateways, stick, state) if gateways else []
    held, unchecked = _held_rollouts(repository, state)
    now_ms = time.time_ns() // 1_000_000
    made = export(
        repository, stick, groups=groups, reports=reports, held={} if force else held, now_ms=now_ms
    )
    for line in table([("FOR", "UPDATE", "ON THE STICK"), *map(_cargo_row, made.cargo)]):
        echo(line)
    echo(f"{made.folder} has publication {made.publication}: {size(made.size_bytes)}, read back and sound.")
    echo(f"Gateways take it until {day(made.expires_ms)}.")
    for number, title in {item.number: item.title for item in made.cargo if item.number in held}.items():
        echo(f"warning: roll-out {number} ({title}) {held[number]}", err=True)
    if unchecked:
        echo(f"Not checked whether a roll-out was stopped or sent back: {unchecked}.", err=True)


def _held_rollouts(repository: Path, state: Path | None) -> tuple[dict[int, str], str]:
    """Return the roll-outs that the fleet server here holds back, and why it could not be asked."""
    from gateway.fleet.cli.status import ask_server
    from gateway.fleet.locations import Locations
    from gateway.fleet.repository.published import read_published
    from gateway.fleet.server.views import FleetView
    from gateway.terminal.http_client import usual_state

    try:
        view = ask_server(state, "status", FleetView, limit="0")
    except FleetError as error:
        has_server = Locations.of(state or usual_state()).server_settings.exists()
        return {}, str(error) if has_server else "no fleet server runs on this machine"
    plans = read_published(repository).plans.values()
    published = {(rollout.number, rollout.published_ms) for plan in plans for rollout in plan.rollouts}
    return {
        rollout.number: f"{_HELD[rollout.state]} ({rollout.reason})"
        for rollout in view.rollouts
        if rollout.state in _HELD and (rollout.number, rollout.published_ms) in published
    }, ""


def _cargo_row(cargo: RolloutExport) -> tuple[str, str, str]:
    carried = size(sum(piece.size_bytes for piece in set(cargo.pieces)))
    return cargo.recipient, cargo.title, f"nothing: {cargo.left_out}" if cargo.left_out else carried


def _last_reports(gateways: Sequence[str], stick: Path, state: Path | None) -> list[Report]:
    from gateway.fleet.cli.status import ask_server
    from gateway.fleet.report import Report
    from gateway.fleet.stick.folder import update_folders
    from gateway.fleet.stick.reports import read_reports

    found = [one.report for one in read_reports(stick).reports] if update_folders(stick) else []
    try:
        found += ask_server(state, "reports", list[Report])
        where = "on the stick or at the fleet server"
    except FleetError as error:
        where = f"on the stick, and got none from a fleet server ({error})"
    newest = {report.gateway: report for report in sorted(found, key=lambda report: report.serial)}
    for name in gateways:
        if name not in newest:
            alike = "".join(f" (there is {one})" for one in newest if one.lower() == name.strip().lower())
            raise FleetError(f"found no report of {name!r}{alike} {where}: use --group for a complete stick")
    return [newest[name] for name in dict.fromkeys(gateways)]


def hand_in_reports(stick: Path, fingerprints: Sequence[str], state: Path | None) -> None:
    """Exits with 1 where a report was not taken. Raises `FleetError`."""
    from gateway.fleet.cli.status import ask_server
    from gateway.fleet.report import Report
    from gateway.fleet.stick.reports import is_fingerprint_of, read_reports

    found = read_reports(stick)
    if not found.reports and not found.faults:
        raise FleetError(f"{stick}: found no reports, expected those that `gateway fleet import` writes")
    ask_server(state, "reports", list[Report])  # without a server there is one message, not one for each
    lines, refused = [], list(found.faults)
    for signed in found.reports:
        typed = [one for one in fingerprints if is_fingerprint_of(signed.member, one)]
        arguments = {"fingerprint": typed[0]} if typed else {}
        try:
            outcome = ask_server(state, "hand-in", str, report=signed.text, **arguments)
        except FleetError as error:
            refused.append(f"{signed.member.gateway}: {error}")
        else:
            if outcome in _NOT_TAKEN:
                refused.append(f"{signed.member.gateway}: {_NOT_TAKEN[outcome]}")
            else:
                lines.append(_taken_line(signed, outcome))
    refused += [
        f"found no report with the fingerprint {one!r}: it is mistyped, or the report is not of that gateway"
        for one in fingerprints
        if not any(is_fingerprint_of(signed.member, one) for signed in found.reports)
    ]
    tell_done(lines, refused)


def _taken_line(signed: SignedReport, outcome: str) -> str:
    runs = ", ".join(f"{one.kind} {one.name} {one.version}" for one in signed.report.installed)
    said = _TAKEN[outcome].format(group=signed.member.group)
    return f"{signed.member.gateway}: {said}" + (f"; it runs {runs}" if runs and outcome != "old" else "")
