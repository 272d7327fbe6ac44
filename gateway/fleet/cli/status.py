"""Commands that show and steer roll-outs, at the gateway that keeps the fleet."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

import click
import msgspec

from gateway.core.figures import counted, duration, local_minute
from gateway.fleet.cli.wait_option import WAIT_S
from gateway.fleet.errors import FleetError
from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.text import echo, table, write_out

if TYPE_CHECKING:
    from gateway.fleet.diagnostics import FileKind
    from gateway.fleet.server.views import FleetView, GatewayView, RolloutView

_STATE: Final = state_option()
_NUMBER: Final = click.argument("number")
_WHY: Final = click.option("--why", default="", metavar="TEXT", help="The reason, for the audit.")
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
_COLUMNS: Final = ("GATEWAY", "GROUP", "HEARD", "STATE", "GOOD TAGS", "BACKLOG", "FREE DISK", "DRIFT")

T = TypeVar("T")
POLL_S: Final = 0.5


@click.command(short_help="Show who runs what, and how far each roll-out is.")
@click.argument("words", nargs=-1)
@click.option("--all", "is_all", is_flag=True, help="List every gateway, and replaced roll-outs too.")
@JSON_OPTION
@_STATE
def status(words: tuple[str, ...], state: Path | None, *, is_all: bool, as_json: bool) -> None:
    """Show the roll-outs, the versions that run, and the gateways that need attention.

    WORDS list the gateways that have them in their name, group, site, versions or reasons. Exits with 1 where
    a roll-out is stopped.
    """
    view = fleet_view(state, words, is_all=is_all or as_json)
    write_out(status_json(view) if as_json else "\n".join(status_lines(view, is_all=is_all, words=words)))
    if any(rollout.state == "stopped" for rollout in view.rollouts):
        raise SystemExit(1)


@click.command(short_help="Let no more gateways begin a roll-out.")
@_NUMBER
@_WHY
@_STATE
def stop(number: str, why: str, state: Path | None) -> None:
    """Stop the roll-out NUMBER. Gateways that are under way end their update."""
    echo(steer(state, "stop", number, why=why))


@click.command(short_help="Let a stopped roll-out go on.")
@_NUMBER
@click.option("--retry", is_flag=True, help="Gateways that failed try again.")
@_WHY
@_STATE
def resume(number: str, why: str, state: Path | None, *, retry: bool) -> None:
    """Let the roll-out NUMBER go on. Its failures count from zero again."""
    echo(steer(state, "resume", number, why=why, retry="yes" if retry else "no"))


@click.command("return", short_help="Send the gateways of a roll-out back.")
@_NUMBER
@_WHY
@_STATE
def send_back(number: str, why: str, state: Path | None) -> None:
    """Send the gateways that run roll-out NUMBER back to what they ran before. This ends the roll-out."""
    echo(steer(state, "return", number, why=why))


@click.command("shut-out", short_help="Shut a lost gateway out of the fleet.")
@click.argument("name")
@_WHY
@_STATE
def shut_out(name: str, why: str, state: Path | None) -> None:
    """The gateway NAME gets nothing more from the server. It comes back only by pairing anew."""
    ask_server(state, "shut-out", type(None), gateway=name, why=why)
    echo(f"{name} is shut out. Change the passwords that it knew.")


@click.command(short_help="Show who did what to the fleet.")
@JSON_OPTION
@_STATE
def audit(state: Path | None, *, as_json: bool) -> None:
    """Show what people did to the fleet and what its server decided, oldest first."""
    write_out("\n".join(audit_lines(state, as_json=as_json)))


@click.command(short_help="Fetch the log of a gateway.")
@click.argument("name")
@_WAIT
@_STATE
def log(name: str, wait_s: float, state: Path | None) -> None:
    """Print the log of the gateway NAME. Its agent uploads it after its next report."""
    write_out(fetch_file(state, name, "log", wait_s).decode(errors="replace").rstrip("\n"))


@click.command(short_help="Fetch the support file of a gateway.")
@click.argument("name")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@_WAIT
@_STATE
def support(name: str, file: Path, wait_s: float, state: Path | None) -> None:
    """Write the support file of the gateway NAME to FILE (zip). It arrives after the next report."""
    save_support_file(state, name, file, wait_s)
    echo(f"wrote {file}")


COMMANDS: Final[tuple[click.Command, ...]] = (status, stop, resume, send_back, shut_out, audit, log, support)


def ask_server(state: Path | None, action: str, result: type[T], **arguments: str) -> T:
    """Raises `FleetError`."""
    import asyncio

    from gateway.fleet.local_socket import NotRunning, Question, ask
    from gateway.fleet.locations import Locations
    from gateway.terminal.access_audit import who
    from gateway.terminal.http_client import usual_state

    locations = Locations.of(state or usual_state())
    question = Question(action=action, by=who(), arguments=arguments)
    try:
        return asyncio.run(ask(locations.server_socket, question, result))
    except NotRunning as error:
        if locations.server_settings.exists():
            raise FleetError(f"the fleet server does not answer: {error}") from None
        raise FleetError(
            f"the gateway with the state {locations.state} keeps no fleet: its configuration has no "
            "`fleet: server:`. `gateway fleet local` shows its own updates"
        ) from None


def fleet_view(state: Path | None, words: Sequence[str], *, is_all: bool) -> FleetView:
    """Of a larger fleet only the gateways that need attention, unless asked. Raises `FleetError`."""
    from gateway.fleet.server.views import FleetView

    if is_all or words:
        return ask_server(state, "status", FleetView, find=" ".join(words))
    view = ask_server(state, "status", FleetView, limit=str(GATEWAYS_SHOWN))
    if view.members <= GATEWAYS_SHOWN:
        return view
    return msgspec.structs.replace(view, gateways=view.gateways[: view.need_attention])


def steer(state: Path | None, action: str, number: str, **arguments: str) -> str:
    """How the roll-out is afterwards. Raises `FleetError`."""
    from gateway.fleet.server.views import FleetView

    ask_server(state, action, type(None), rollout=number, **arguments)
    view = ask_server(state, "status", FleetView, limit="0")
    rollout = next(one for one in view.rollouts if str(one.number) == number.strip().lstrip("#"))
    return "\n".join(_rollout_lines(rollout))


def status_json(view: FleetView) -> str:
    """As `GET /api/v1/fleet` has it."""
    return msgspec.json.encode(view).decode()


def status_lines(view: FleetView, *, is_all: bool, words: Sequence[str]) -> Iterator[str]:
    """With words, only the gateways that have them."""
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
        yield "no gateway has joined yet: `sudo gateway fleet pair URL` at a new one shows a code"
    if view.matching > len(view.gateways):
        yield f"{view.matching - len(view.gateways)} gateways are not listed: name them, or add --all"


def _summary(view: FleetView, *, is_all: bool) -> Iterator[str]:
    from gateway.fleet.agent.views import EXPIRY_WARNING_S

    attention = f", {view.need_attention} need{'s' * (view.need_attention == 1)} attention"
    yield f"{counted(view.members, 'gateway')}{attention if view.need_attention else ''}"
    left_s = (view.expires_ms - view.now_ms) / 1000
    if view.expires_ms and left_s < EXPIRY_WARNING_S:
        when = f"expires in {duration(left_s)}" if left_s > 0 else "has expired"
        yield f"the repository {when}: gateway fleet renew"
    yield from view.troubles
    for one in view.awaiting:
        yield f"{one.title} for {one.group} waits for a second person: gateway fleet approve"
    for rollout in view.rollouts:
        if is_all or rollout.state != "replaced":
            yield ""
            yield from _rollout_lines(rollout)
    if view.versions:
        yield ""
        rows = [(f"{one.kind} {one.name}", one.version, str(one.gateways)) for one in view.versions]
        yield from table([("WHAT", "VERSION", "GATEWAYS"), *rows])
    yield ""


def _rollout_lines(one: RolloutView) -> Iterator[str]:
    yield f"roll-out {one.number}: {one.kind} {one.name} {one.version}, to {', '.join(one.groups)}"
    counts = {"under way": one.under_way, "returned": one.returned, "failed": one.failed}
    parts = [f"{one.kept} of {one.gateways} run it", *(f"{n} {what}" for what, n in counts.items() if n)]
    if len(one.stages) > 1 and one.state in {"running", "pausing", "stopped"}:
        parts.append(f"stage {one.stage} of {len(one.stages)} ({', then '.join(one.stages)})")
    yield f"  {', '.join(parts)}"
    joint = " " if one.reason.startswith("by ") else ": "
    yield f"  {one.state}{joint}{_one_line(one.reason)}" if one.reason else f"  {one.state}"
    for failure in one.failures[:FAILURES_SHOWN]:
        yield f"    {failure.gateway}: {_one_line(failure.reason)}"
    if one.failed > FAILURES_SHOWN and one.failures:
        yield f"    and {one.failed - FAILURES_SHOWN} more: gateway fleet status failed"


def _gateway_row(gateway: GatewayView, now_ms: int) -> tuple[str, ...]:
    from gateway.fleet.condition_text import format_condition

    last_contact = (
        "never" if gateway.heard_ms is None else f"{duration((now_ms - gateway.heard_ms) / 1000)} ago"
    )
    remark = (
        "shut out"
        if gateway.is_shut_out
        else "by stick"
        if gateway.by_stick
        else "silent" * gateway.is_silent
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
    """Yield why it needs attention, what it runs, and what it waits for."""
    reasons = gateway.attention or ((gateway.trouble,) if gateway.trouble else ())  # of an older server
    yield from (f"  ! {_one_line(reason)}" for reason in reasons)
    for part in gateway.installed:
        since = f", since {local_minute(part.since_ms)}" if part.since_ms else ""
        yield f"    {part.kind} {part.name} {part.version}{since}"
    for update in gateway.updates:
        if update.summary not in reasons:
            yield f"    {_one_line(update.summary)}"


def audit_lines(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """A line for each. Raises `FleetError`."""
    from gateway.fleet.server.views import AuditLine

    lines = ask_server(state, "audit", list[AuditLine])
    if as_json:
        return (msgspec.json.encode(line).decode() for line in lines)
    return table(
        [("TIME", "WHO", "DID"), *((local_minute(one.time_ms), one.by, _one_line(one.did)) for one in lines)]
    )


def _one_line(text: str) -> str:
    """Gateways write reasons: none of them adds a row to a table."""
    return " ".join(text.split())


def fetch_file(state: Path | None, gateway: str, kind: FileKind, wait_s: float) -> bytes:
    """Return the content of the file. Raises `FleetError`."""
    from gateway.fleet.diagnostics import FileContent, FileView

    view = ask_server(state, "request-file", FileView, gateway=gateway, kind=kind)
    echo(f"{gateway}: {view.reason}", err=True)
    deadline_s = time.monotonic() + wait_s
    while view.state == "waiting":
        if time.monotonic() >= deadline_s:
            raise FleetError(
                f"{gateway} has not uploaded the file within {wait_s:g} s. The request stays open: "
                "run the command again, or download the file on the console's fleet page"
            )
        time.sleep(POLL_S)
        current = [file for file in ask_server(state, "files", list[FileView]) if file.id == view.id]
        if not current:
            raise FleetError("the fleet server has restarted and lost the request: run the command again")
        view = current[0]
    if view.state == "failed":
        raise FleetError(f"{gateway}: {view.reason}")
    return ask_server(state, "download", FileContent, id=view.id).data


def save_support_file(state: Path | None, gateway: str, file: Path, wait_s: float) -> None:
    """Write the support file to a new file that only its owner can read. Raises `FleetError`."""
    if os.path.lexists(file):
        raise FleetError(f"{file}: exists already, expected a new file")
    if not os.access(file.parent, os.W_OK):
        raise FleetError(f"{file.parent}: found no folder that you can write to, expected one")
    data = fetch_file(state, gateway, "support", wait_s)
    try:
        with open(file, "xb", opener=lambda path, flags: os.open(path, flags, 0o600)) as output:
            output.write(data)
    except OSError as error:
        raise FleetError(f"{file}: {error.strerror}") from error
