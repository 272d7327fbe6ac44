"""Commands of a gateway's agent."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.core.errors import StorageError
from gateway.core.figures import duration, size
from gateway.fleet.errors import FleetError
from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.text import echo, table, write_out

if TYPE_CHECKING:
    from gateway.fleet.agent.views import AgentView
    from gateway.fleet.locations import Locations
    from gateway.fleet.report import Update

_STATE: Final = state_option()
_DIGITS_MAX: Final = 19


@click.command(short_help="Show what this gateway runs, and which updates it waits for.")
@JSON_OPTION
@_STATE
def local(state: Path | None, *, as_json: bool) -> None:
    """Show this gateway's place in its fleet, its versions and its updates.

    It works also where neither gateway nor agent runs. Exits with 1 where something needs attention.
    """
    if not show(local_view(state), as_json=as_json):
        raise SystemExit(1)


@click.command("ask-now", short_help="Make this gateway ask for updates now.")
@_STATE
def ask_now(state: Path | None) -> None:
    """Ask the server for updates, and show the result. Exits with 1 where the server is not reached."""
    view = ask_agent(state, "ask-now")
    show(view)
    if view.contact_trouble:
        raise SystemExit(1)


@click.command("update-now", short_help="Install a roll-out on this gateway without waiting.")
@click.argument("number")
@_STATE
def update_now(number: str, state: Path | None) -> None:
    """Fetch and install the roll-out NUMBER now, or try it again where it has failed.

    It waits for no turn or cheap hour, but for the roll-out's first moment. Run by root, it also waits for
    no window.
    """
    write_out("\n".join(update_lines(install_now(state, number))))


@click.command(short_help="Run this gateway's agent; its service does that.")
@_STATE
def agent(state: Path | None) -> None:
    """Ask for updates, fetch them, and report, until it is stopped."""
    from gateway.aio.children import python_command

    command = python_command("-m", "gateway.fleet.agent", *([] if state is None else ["--state", str(state)]))
    # A new process has half the memory of this one, which has loaded the command line.
    os.execv(command[0], command)  # noqa: S606 - itself


COMMANDS: Final[tuple[click.Command, ...]] = (local, ask_now, update_now, agent)


def ask_agent(state: Path | None, action: str, **arguments: str) -> AgentView:
    """Raises `FleetError`, and `NotRunning` where the gateway has joined a fleet."""
    import asyncio

    from gateway.fleet.agent.reporting import NOT_JOINED
    from gateway.fleet.agent.views import AgentView
    from gateway.fleet.joining import read_identity
    from gateway.fleet.local_socket import NotRunning, Question, ask
    from gateway.fleet.locations import Locations
    from gateway.terminal.access_audit import who
    from gateway.terminal.http_client import usual_state

    locations = Locations.of(state or usual_state())
    question = Question(action=action, by=who(), arguments=arguments)
    try:
        return asyncio.run(ask(locations.agent_socket, question, AgentView))
    except NotRunning as error:
        if read_identity(locations) is None:
            raise FleetError(NOT_JOINED) from None
        raise NotRunning(
            f"the agent does not answer ({error}): see `systemctl status edge-gateway-agent`"
        ) from None


def install_now(state: Path | None, number: str) -> AgentView:
    """Waive the windows of a roll-out, and ask the agent to install it. Raises `FleetError`."""
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import usual_state

    locations, digits = Locations.of(state or usual_state()), number.strip(" #")
    if not digits.isdecimal() or len(digits) > _DIGITS_MAX:  # the agent lists the valid numbers
        return ask_agent(state, "install", rollout=number)
    with windows_waived(locations, int(digits)):
        return ask_agent(state, "install", rollout=number)


@contextmanager
def windows_waived(locations: Locations, rollout: int) -> Iterator[None]:
    """Waive the windows of a roll-out, unless the block raises `FleetError`. Warn if the caller may not."""
    from gateway.fleet import window_waiver

    try:
        window_waiver.grant(locations, rollout, time.time_ns() // 1_000_000)
    except (OSError, StorageError) as error:
        refusal = str(error)
    else:
        refusal = ""
    try:
        yield
    except FleetError:
        if not refusal:
            window_waiver.withdraw(locations, rollout)
        raise
    if refusal:
        echo(f"warning: only root can skip a window of roll-out {rollout}: use sudo ({refusal})", err=True)


def local_view(state: Path | None) -> AgentView:
    """From its files where the agent does not run. Raises `FleetError`."""
    from gateway.fleet.agent.reporting import current_view
    from gateway.fleet.local_socket import NotRunning
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import usual_state

    try:
        return ask_agent(state, "status")
    except NotRunning:
        return current_view(Locations.of(state or usual_state()))


def show(view: AgentView, *, as_json: bool = False) -> bool:
    """Returns whether all is well. Raises `FleetError` for a gateway that has joined no fleet."""
    from gateway.fleet.agent.reporting import NOT_JOINED

    if view.identity is None:
        raise FleetError(NOT_JOINED)
    now_ms = time.time_ns() // 1_000_000
    warnings = view.warnings(now_ms)
    if not view.is_running:
        warnings.insert(0, "the agent does not run, so no update comes")
    if as_json:
        write_out(msgspec.json.encode(view).decode())
    else:
        parts = [_facts(view, now_ms), _versions(view, now_ms), update_lines(view), map(_warning, warnings)]
        write_out("\n\n".join(filter(None, ("\n".join(part) for part in parts))))
    return not warnings


def update_lines(view: AgentView) -> Iterator[str]:
    """The roll-outs that the gateway does not run yet."""
    updates = [one for one in view.report.updates if one.phase != "kept" or one.reason] if view.report else []
    if updates:
        rows = [(str(one.rollout), view.title_of(one.rollout), _state_of(one)) for one in updates]
        yield from table([("ROLL-OUT", "WHAT", "STATE"), *rows])
    elif view.publication:
        yield "no update waits"


def _facts(view: AgentView, now_ms: int) -> Iterator[str]:
    identity = view.identity
    assert identity is not None
    rows = [("gateway", f"{identity.gateway}, in the group {identity.group}")]
    if identity.url:
        rows.append(("fleet server" if identity.is_paired else "web server", identity.url))
        rows.append(("last contact", _contact(view, now_ms)))
    else:
        rows.append(("server", "none: updates come by stick"))
    if view.publication:
        left_s = (view.repository_expires_ms - now_ms) / 1000
        valid = f"valid for {duration(left_s)}" if left_s > 0 else "expired"
        rows.append(("repository", f"publication {view.publication}, {valid}"))
    if view.line_bytes_total or view.neighbours:
        by = f" by {view.protocol}" if view.protocol else ""
        rows.append(("fetched", f"{size(view.line_bytes_total)} over the line{by}"))
    if view.neighbours:
        both = f"{size(view.neighbour_bytes_total)} from them, {size(view.shared_bytes_total)} to them"
        rows.append(("neighbours", f"{len(view.neighbours)}: {both}"))
    for stick in view.sticks:
        state = "imported" if stick.is_imported else "not imported: see `gateway fleet import`"
        rows.append(("stick", f"{stick.folder}, {f'refused: {stick.trouble}' if stick.trouble else state}"))
    yield from table(rows)


def _contact(view: AgentView, now_ms: int) -> str:
    parts = [_ago(view.contact_ms, now_ms) or "never"]
    if view.next_question_s is not None:
        parts.append(
            f"asks again in {duration(view.next_question_s)}" if view.next_question_s else "asks now"
        )
    if view.contact_trouble:
        parts.append(f"the last try failed: {view.contact_trouble}")
    return "; ".join(parts)


def _versions(view: AgentView, now_ms: int) -> Iterator[str]:
    installed = view.report.installed if view.report else ()
    rows = [(f"{one.kind} {one.name}", one.version, _ago(one.since_ms, now_ms)) for one in installed]
    yield from table([("RUNS", "VERSION", "INSTALLED"), *rows])


def _state_of(update: Update) -> str:
    is_partial = update.total_bytes / 100 < update.fetched_bytes < update.total_bytes  # more than its recipe
    amount = f" ({size(update.fetched_bytes)} of {size(update.total_bytes)})" if is_partial else ""
    reason = " ".join(update.reason.split())
    return f"{update.phase}{amount}: {reason}" if reason else f"{update.phase}{amount}"


def _ago(time_ms: int, now_ms: int) -> str:
    return f"{duration((now_ms - time_ms) / 1000)} ago" if time_ms else ""


def _warning(text: str) -> str:
    return f"warning: {text}"
