"""Commands that show and control roll-outs. They run on the fleet server."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

import click
import msgspec

from gateway.core.formatting import duration, format_count, local_minute
from gateway.fleet.cli.wait_option import WAIT_S
from gateway.fleet.errors import FleetError
from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.text import echo, table, write_lines, write_out

if TYPE_CHECKING:
    from gateway.fleet.diagnostics import FileKind
    from gateway.fleet.server.views import FleetView, GatewayView, RolloutView

_STATE: Final = state_option()
_NUMBER: Final = click.argument("number")
_WHY: Final = click.option("--why", default="", metavar="TEXT", help="The reason, for the audit log.")
_WAIT: Final = click.option(
    "--wait",
    "wait_s",
    type=WAIT_S,
    default="25m",
    show_default=True,
    help="How long to wait for the gateway.",
)
GATEWAYS_SHOWN: Final = 10
FAILURES_SHOWN: Final = 5
_COLUMNS: Final = ("GATEWAY", "GROUP", "LAST REPORT", "STATE", "GOOD TAGS", "BACKLOG", "FREE DISK", "DRIFT")

T = TypeVar("T")
POLL_S: Final = 0.5


@click.command(short_help="Show gateway versions and roll-out progress.")
@click.argument("words", nargs=-1)
@click.option("--all", "is_all", is_flag=True, help="List every gateway, and replaced roll-outs too.")
@JSON_OPTION
@_STATE
def status(words: tuple[str, ...], state: Path | None, *, is_all: bool, as_json: bool) -> None:
    """Show the status of the fleet.

    Lists the roll-outs, the installed versions, and the gateways that need attention. With WORDS, lists the
    gateways that have those words in their name, group, site, versions or reasons. Exits with 1 if a roll-out
    is stopped.
    """
    view = fleet_view(state, words, is_all=is_all or as_json)
    write_out(status_json(view) if as_json else "\n".join(status_lines(view, is_all=is_all, words=words)))
    if any(rollout.state == "stopped" for rollout in view.rollouts):
        raise SystemExit(1)


@click.command(short_help="Stop a roll-out.")
@_NUMBER
@_WHY
@_STATE
def stop(number: str, why: str, state: Path | None) -> None:
    """Stop the roll-out NUMBER.

    No more gateways start it. Updates in progress are completed.
    """
    echo(control_rollout(state, "stop", number, why=why))


@click.command(short_help="Resume a stopped roll-out.")
@_NUMBER
@click.option(
    "--retry", is_flag=True, help="Retry on the gateways that failed, drifted, or wait at a change on site."
)
@_WHY
@_STATE
def resume(number: str, why: str, state: Path | None, *, retry: bool) -> None:
    """Resume the roll-out NUMBER and reset its failures."""
    echo(control_rollout(state, "resume", number, why=why, retry="yes" if retry else "no"))


@click.command("return", short_help="Roll back the gateways of a roll-out.")
@_NUMBER
@_WHY
@_STATE
def roll_back(number: str, why: str, state: Path | None) -> None:
    """Roll back the roll-out NUMBER.

    The gateways that run it return to their previous version. This ends the roll-out. The rollback stays in
    force if the roll-out is withdrawn.
    """
    echo(control_rollout(state, "return", number, why=why))


@click.command(short_help="Acknowledge replaced changes on site.")
@click.argument("name")
@_WHY
@_STATE
def acknowledge(name: str, why: str, state: Path | None) -> None:
    """Acknowledge the replaced changes of gateway NAME.

    This clears the warning that an update replaced a change on site. The saved copies stay on the gateway.
    """
    from gateway.fleet.report import SavedCopy

    for copy in request_server(state, "acknowledge", list[SavedCopy], gateway=name, why=why):
        echo(f"acknowledged: {_one_line(copy.text)}")


@click.command("shut-out", short_help="Block a lost gateway from the fleet.")
@click.argument("name")
@_WHY
@_STATE
def shut_out(name: str, why: str, state: Path | None) -> None:
    """Block the gateway NAME from the fleet.

    It receives nothing more from the server, and can rejoin only by pairing again.
    """
    request_server(state, "shut-out", type(None), gateway=name, why=why)
    echo(f"{name} is shut out. Change the passwords that were stored on it.")


@click.command(short_help="Show the fleet's audit log.")
@JSON_OPTION
@_STATE
def audit(state: Path | None, *, as_json: bool) -> None:
    """Show the fleet's audit log, oldest first.

    It records users' actions and the server's decisions.
    """
    write_lines(audit_lines(state, as_json=as_json))


@click.command(short_help="Fetch the log of a gateway.")
@click.argument("name")
@_WAIT
@_STATE
def log(name: str, wait_s: float, state: Path | None) -> None:
    """Print the log of the gateway NAME.

    Its agent uploads the log after its next report.
    """
    write_out(fetch_file(state, name, "log", wait_s).decode(errors="replace").rstrip("\n"))


@click.command(short_help="Fetch the support file of a gateway.")
@click.argument("name")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@_WAIT
@_STATE
def support(name: str, file: Path, wait_s: float, state: Path | None) -> None:
    """Save the support file of gateway NAME to FILE (zip).

    Its agent uploads the file after its next report.
    """
    save_support_file(state, name, file, wait_s)
    echo(f"wrote {file}")


COMMANDS: Final[tuple[click.Command, ...]] = (
    status,
    stop,
    resume,
    roll_back,
    acknowledge,
    shut_out,
    audit,
    log,
    support,
)


def request_server(state: Path | None, action: str, result: type[T], **arguments: str) -> T:
    """Send a request to the fleet server's local socket and return the response. Raises `FleetError`."""
    import asyncio

    from gateway.fleet.local_socket import LocalRequest, NotRunningError, send_request
    from gateway.fleet.locations import Locations
    from gateway.terminal.access_audit import audit_user
    from gateway.terminal.http_client import default_state_dir

    locations = Locations.from_state_dir(state or default_state_dir())
    request = LocalRequest(action=action, by=audit_user(), arguments=arguments)
    try:
        return asyncio.run(send_request(locations.server_socket, request, result))
    except NotRunningError as error:
        if locations.server_settings.exists():
            raise FleetError(f"the fleet server is not responding: {error}") from None
        raise FleetError(
            f"the gateway with the state directory {locations.state} is not a fleet server: its "
            "configuration has no `fleet: server:`. `gateway fleet local` shows its own updates"
        ) from None


def fleet_view(state: Path | None, words: Sequence[str], *, is_all: bool) -> FleetView:
    """Return the fleet's status. Raises `FleetError`.

    A large fleet lists only the gateways that need attention, unless `is_all` or `words` is given.
    """
    from gateway.fleet.server.views import FleetView

    if is_all or words:
        return request_server(state, "status", FleetView, find=" ".join(words))
    view = request_server(state, "status", FleetView, limit=str(GATEWAYS_SHOWN))
    if view.members <= GATEWAYS_SHOWN:
        return view
    return msgspec.structs.replace(view, gateways=view.gateways[: view.need_attention])


def control_rollout(state: Path | None, action: str, number: str, **arguments: str) -> str:
    """Apply `action` to a roll-out and return its resulting status as text. Raises `FleetError`."""
    from gateway.fleet.server.views import FleetView

    request_server(state, action, type(None), rollout=number, **arguments)
    view = request_server(state, "status", FleetView, limit="0")
    rollout = next(rollout for rollout in view.rollouts if str(rollout.number) == number.strip().lstrip("#"))
    return "\n".join(_rollout_lines(rollout))


def status_json(view: FleetView) -> str:
    """Return the status as JSON, in the format of `GET /api/v1/fleet`."""
    return msgspec.json.encode(view).decode()


def status_lines(view: FleetView, *, is_all: bool, words: Sequence[str]) -> Iterator[str]:
    """Yield the lines of the fleet's status.

    With `words`, omit the summary and list only the matching gateways.
    """
    if not words:
        yield from _summary(view, is_all=is_all)
    if view.gateways:
        header, *rows = table([_COLUMNS, *(_gateway_row(gateway, view.now_ms) for gateway in view.gateways)])
        yield header
        for gateway, row in zip(view.gateways, rows, strict=True):
            yield row
            yield from _gateway_details(gateway)
    elif words:
        yield f"no gateway has {' and '.join(words)} in its name, group, site, versions or reasons"
    elif not view.matching:
        yield "no gateway has joined yet: run `sudo gateway fleet pair URL` on a new gateway to get a code"
    if view.matching > len(view.gateways):
        yield (
            f"{view.matching - len(view.gateways)} gateways are not listed: specify their names, or add --all"
        )


def _summary(view: FleetView, *, is_all: bool) -> Iterator[str]:
    from gateway.fleet.agent.views import EXPIRY_WARNING_S

    attention = f", {view.need_attention} need{'s' * (view.need_attention == 1)} attention"
    yield f"{format_count(view.members, 'gateway')}{attention if view.need_attention else ''}"
    left_s = (view.expires_ms - view.now_ms) / 1000
    if view.expires_ms and left_s < EXPIRY_WARNING_S:
        expiry = f"expires in {duration(left_s)}" if left_s > 0 else "has expired"
        yield f"the repository {expiry}: gateway fleet renew"
    yield from view.troubles
    for pending in view.awaiting:
        yield f"{pending.title} for {pending.group} is awaiting approval: gateway fleet approve"
    for rollout in view.rollouts:
        if is_all or rollout.state != "replaced":
            yield ""
            yield from _rollout_lines(rollout)
    if view.versions:
        yield ""
        rows = [
            (f"{version.kind} {version.name}", version.version, str(version.gateways))
            for version in view.versions
        ]
        yield from table([("COMPONENT", "VERSION", "GATEWAYS"), *rows])
    yield ""


def _rollout_lines(rollout: RolloutView) -> Iterator[str]:
    from gateway.fleet.server.views import is_by_operator

    yield (
        f"roll-out {rollout.number}: {rollout.kind} {rollout.name} {rollout.version}, "
        f"to {', '.join(rollout.groups)}"
    )
    counts = {
        "in progress": rollout.under_way,
        "started and waiting": rollout.tried,
        "drifted": rollout.drifted,
        "rolled back": rollout.returned,
        "failed": rollout.failed,
    }
    parts = [
        f"{rollout.kept} of {rollout.gateways} run it",
        *(f"{n} {label}" for label, n in counts.items() if n),
    ]
    if len(rollout.stages) > 1 and rollout.state in {"running", "pausing", "stopped"}:
        parts.append(f"stage {rollout.stage} of {len(rollout.stages)} ({', then '.join(rollout.stages)})")
    yield f"  {', '.join(parts)}"
    separator = " " if is_by_operator(rollout.reason) else ": "
    yield (
        f"  {rollout.state}{separator}{_one_line(rollout.reason)}" if rollout.reason else f"  {rollout.state}"
    )
    for failure in rollout.failures[:FAILURES_SHOWN]:
        yield f"    {failure.gateway}: {_one_line(failure.reason)}"
    if rollout.failed > FAILURES_SHOWN and rollout.failures:
        yield f"    and {rollout.failed - FAILURES_SHOWN} more: gateway fleet status failed"


def _gateway_row(gateway: GatewayView, now_ms: int) -> tuple[str, ...]:
    from gateway.fleet.condition_text import format_condition

    last_contact = (
        "never" if gateway.heard_ms is None else f"{duration((now_ms - gateway.heard_ms) / 1000)} ago"
    )
    remark = (
        "shut out" if gateway.is_revoked else "by stick" if gateway.by_stick else "silent" * gateway.is_silent
    )
    text = format_condition(gateway.condition)
    state = f"was {text.state}" if gateway.is_outdated and gateway.condition is not None else text.state
    last_contact = f"{last_contact}, {remark}" if remark else last_contact
    return (
        gateway.gateway,
        gateway.group,
        last_contact,
        state,
        text.tags,
        text.backlog,
        text.free_disk,
        text.drift,
    )


def _gateway_details(gateway: GatewayView) -> Iterator[str]:
    """Yield the reasons why a gateway needs attention, its installed versions and its pending updates."""
    yield from (f"  ! {_one_line(reason)}" for reason in gateway.attention)
    for part in gateway.installed:
        since = f", since {local_minute(part.since_ms)}" if part.since_ms else ""
        yield f"    {part.kind} {part.name} {part.version}{since}" + ", drifted" * part.is_drifted
    for board in gateway.boards:
        image = f", image {board.image[:12]}" if board.image else ""
        yield "    " + _one_line(f"board {board.device} runs {board.version or 'an unknown version'}{image}")
    yield from (
        f"    {_one_line(copy.text)}" for copy in gateway.saved_copies if copy.text not in gateway.attention
    )
    for update in gateway.updates:
        if update.summary not in gateway.attention:
            yield f"    {_one_line(update.summary)}"


def audit_lines(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """Return the lines of the audit log, one per record. Raises `FleetError`."""
    from gateway.fleet.server.views import AuditLine

    lines = request_server(state, "audit", list[AuditLine])
    if as_json:
        return (msgspec.json.encode(line).decode() for line in lines)
    return table(
        [
            ("TIME", "USER", "ACTION"),
            *((local_minute(record.time_ms), record.by, _one_line(record.did)) for record in lines),
        ]
    )


def _one_line(text: str) -> str:
    """Collapse whitespace, so that a reason sent by a gateway cannot add rows to a table."""
    return " ".join(text.split())


def fetch_file(state: Path | None, gateway: str, kind: FileKind, wait_s: float) -> bytes:
    """Request a log or support file from a gateway, wait for it and return its content.

    Raises `FleetError`.
    """
    from gateway.fleet.diagnostics import FileContent, FileView

    view = request_server(state, "request-file", FileView, gateway=gateway, kind=kind)
    echo(f"{gateway}: {view.reason}", err=True)
    deadline_s = time.monotonic() + wait_s
    while view.state == "waiting":
        if time.monotonic() >= deadline_s:
            raise FleetError(
                f"{gateway} has not uploaded the file within {wait_s:g} s. The request stays open: "
                "run the command again, or download the file on the console's fleet page"
            )
        time.sleep(POLL_S)
        current = [file for file in request_server(state, "files", list[FileView]) if file.id == view.id]
        if not current:
            raise FleetError("the fleet server has restarted and lost the request: run the command again")
        view = current[0]
    if view.state == "failed":
        raise FleetError(f"{gateway}: {view.reason}")
    return request_server(state, "download", FileContent, id=view.id).data


def save_support_file(state: Path | None, gateway: str, file: Path, wait_s: float) -> None:
    """Write the support file to a new file that only its owner can read. Raises `FleetError`."""
    if os.path.lexists(file):
        raise FleetError(f"{file}: already exists, expected a new file")
    if not os.access(file.parent, os.W_OK):
        raise FleetError(f"{file.parent}: found no writable directory, expected one")
    data = fetch_file(state, gateway, "support", wait_s)
    try:
        with open(file, "xb", opener=lambda path, flags: os.open(path, flags, 0o600)) as output:
            output.write(data)
    except OSError as error:
        raise FleetError(f"{file}: {error.strerror}") from error
