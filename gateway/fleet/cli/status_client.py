"""Asks the fleet server on this machine, and words its answers."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from datetime import datetime
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from gateway.core.figures import counted, duration
from gateway.fleet.agent.views import EXPIRY_WARNING_S
from gateway.fleet.condition_text import format_condition
from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import NotRunning, Question, ask
from gateway.fleet.locations import Locations
from gateway.fleet.server.views import AuditLine, FleetView, GatewayView, RolloutView
from gateway.terminal.access_audit import who
from gateway.terminal.http_client import usual_state
from gateway.terminal.text import table

GATEWAYS_SHOWN: Final = 10
FAILURES_SHOWN: Final = 5
_COLUMNS: Final = ("GATEWAY", "GROUP", "HEARD", "STATE", "GOOD TAGS", "BACKLOG", "FREE DISK", "DRIFT")

T = TypeVar("T")


def ask_server(state: Path | None, action: str, result: type[T], **arguments: str) -> T:
    """Raises `FleetError`."""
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
    if is_all or words:
        return ask_server(state, "status", FleetView, find=" ".join(words))
    view = ask_server(state, "status", FleetView, limit=str(GATEWAYS_SHOWN))
    if view.members <= GATEWAYS_SHOWN:
        return view
    return msgspec.structs.replace(view, gateways=view.gateways[: view.need_attention])


def steer(state: Path | None, action: str, number: str, **arguments: str) -> str:
    """How the roll-out is afterwards. Raises `FleetError`."""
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
        since = f", since {_time(part.since_ms)}" if part.since_ms else ""
        yield f"    {part.kind} {part.name} {part.version}{since}"
    for update in gateway.updates:
        if update.summary not in reasons:
            yield f"    {_one_line(update.summary)}"


def audit_lines(state: Path | None, *, as_json: bool) -> Iterator[str]:
    """A line for each. Raises `FleetError`."""
    lines = ask_server(state, "audit", list[AuditLine])
    if as_json:
        return (msgspec.json.encode(line).decode() for line in lines)
    return table(
        [("TIME", "WHO", "DID"), *((_time(one.time_ms), one.by, _one_line(one.did)) for one in lines)]
    )


def _one_line(text: str) -> str:
    """Gateways write reasons: none of them adds a row to a table."""
    return " ".join(text.split())


def _time(moment_ms: int) -> str:
    """In this machine's zone."""
    return f"{datetime.fromtimestamp(moment_ms / 1000).astimezone():%Y-%m-%d %H:%M}"
