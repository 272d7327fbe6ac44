"""Commands that query and control the fleet agent on this gateway."""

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
from gateway.core.formatting import duration, size
from gateway.fleet.errors import FleetError
from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.json_output import emit, json_option
from gateway.terminal.text import echo, table, write_out

if TYPE_CHECKING:
    from gateway.fleet.agent.views import AgentView
    from gateway.fleet.locations import Locations
    from gateway.fleet.report import Update

_STATE: Final = state_option()
_DIGITS_MAX: Final = 19


@click.command(short_help="Show installed versions and pending updates.")
@JSON_OPTION
@_STATE
def local(state: Path | None, *, as_json: bool) -> None:
    """Show the fleet status of this gateway.

    The output lists its fleet membership, installed versions and pending updates. This also works when the
    gateway and the agent are not running. Exits with 1 if something needs attention.
    """
    if not print_status(local_view(state), as_json=as_json):
        raise SystemExit(1)


@click.command("ask-now", short_help="Check for updates now.")
@JSON_OPTION
@_STATE
def ask_now(state: Path | None, *, as_json: bool) -> None:
    """Poll the server for updates and show the result.

    Exits with 1 if the server is unreachable.
    """
    view = request_agent(state, "ask-now")
    print_status(view, as_json=as_json)
    if view.contact_trouble:
        raise SystemExit(1)


@click.command("update-now", short_help="Install a roll-out on this gateway now.")
@click.argument("number")
@_STATE
@json_option
def update_now(number: str, state: Path | None) -> None:
    """Download and install the roll-out NUMBER now.

    A failed roll-out is retried, and a file or board that no longer matches it is replaced. The gateway does
    not wait for its turn or for a cheaper hour, but it still waits for the roll-out's start time. When run as
    root, the command also skips the maintenance window.
    """
    view = install_now(state, number)
    emit(view, "\n".join(update_lines(view)), write=write_out)


@click.command("acknowledge-local", short_help="Acknowledge replaced changes on this gateway.")
@JSON_OPTION
@_STATE
def acknowledge_local(state: Path | None, *, as_json: bool) -> None:
    """Clear the warnings about changes on site that updates have replaced.

    The saved copies stay on disk.
    """
    print_status(request_agent(state, "acknowledge"), as_json=as_json)


@click.command(short_help="Run the fleet agent (normally started by systemd).")
@_STATE
def agent(state: Path | None) -> None:
    """Run the fleet agent until it is stopped.

    The agent polls for updates, downloads them and reports the gateway's state.
    """
    from gateway.aio.host.children import python_command

    command = python_command("-m", "gateway.fleet.agent", *([] if state is None else ["--state", str(state)]))
    # A new process needs half the memory of this one, which has loaded the whole CLI.
    os.execv(command[0], command)  # noqa: S606 - itself


COMMANDS: Final[tuple[click.Command, ...]] = (local, ask_now, update_now, acknowledge_local, agent)


def request_agent(state: Path | None, action: str, **arguments: str) -> AgentView:
    """Send a request to the agent's local socket and return the agent's status.

    Raises `FleetError`, or `NotRunningError` if the gateway has joined a fleet but the agent does not
    respond.
    """
    import asyncio

    from gateway.fleet.agent.reporting import NOT_JOINED
    from gateway.fleet.agent.views import AgentView
    from gateway.fleet.joining import read_identity
    from gateway.fleet.local_socket import LocalRequest, NotRunningError, send_request
    from gateway.fleet.locations import Locations
    from gateway.terminal.access_audit import audit_user
    from gateway.terminal.http_client import default_state_dir

    locations = Locations.from_state_dir(state or default_state_dir())
    request = LocalRequest(action=action, by=audit_user(), arguments=arguments)
    try:
        return asyncio.run(send_request(locations.agent_socket, request, AgentView))
    except NotRunningError as error:
        if read_identity(locations) is None:
            raise FleetError(NOT_JOINED) from None
        raise NotRunningError(
            f"the agent is not responding ({error}): see `systemctl status edge-gateway-agent`"
        ) from None


def install_now(state: Path | None, number: str) -> AgentView:
    """Waive the windows of a roll-out, and ask the agent to install it. Raises `FleetError`."""
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import default_state_dir

    locations, digits = Locations.from_state_dir(state or default_state_dir()), number.strip(" #")
    if not digits.isdecimal() or len(digits) > _DIGITS_MAX:  # the agent lists the valid numbers
        return request_agent(state, "install", rollout=number)
    with windows_waived(locations, int(digits)):
        return request_agent(state, "install", rollout=number)


@contextmanager
def windows_waived(locations: Locations, rollout: int) -> Iterator[None]:
    """Waive a roll-out's maintenance windows, and withdraw the waiver if the block raises `FleetError`.

    Print a warning if the waiver cannot be written, which requires root.
    """
    from gateway.fleet.updates import window_waiver

    try:
        window_waiver.grant(locations, rollout, time.time_ns() // 1_000_000)
    except (OSError, StorageError) as error:
        grant_error = str(error)
    else:
        grant_error = ""
    try:
        yield
    except FleetError:
        if not grant_error:
            window_waiver.withdraw(locations, rollout)
        raise
    if grant_error:
        echo(
            f"warning: only root can skip the maintenance window of roll-out {rollout}: use sudo "
            f"({grant_error})",
            err=True,
        )


def local_view(state: Path | None) -> AgentView:
    """Return the agent's status, read from its files if it is not running. Raises `FleetError`."""
    from gateway.fleet.agent.reporting import current_view
    from gateway.fleet.local_socket import NotRunningError
    from gateway.fleet.locations import Locations
    from gateway.terminal.http_client import default_state_dir

    try:
        return request_agent(state, "status")
    except NotRunningError:
        return current_view(Locations.from_state_dir(state or default_state_dir()))


def print_status(view: AgentView, *, as_json: bool = False) -> bool:
    """Print the agent's status and return True if there are no warnings.

    Raises `FleetError` if the gateway has not joined a fleet.
    """
    from gateway.fleet.agent.reporting import NOT_JOINED

    if view.identity is None:
        raise FleetError(NOT_JOINED)
    now_ms = time.time_ns() // 1_000_000
    warnings = view.warnings(now_ms)
    if not view.is_running:
        warnings.insert(0, "the agent is not running, so no updates are received")
    if as_json:
        write_out(msgspec.json.encode(view).decode())
    else:
        parts = [
            _summary_lines(view, now_ms),
            _version_lines(view, now_ms),
            update_lines(view),
            _original_file_lines(view),
            map(_warning, warnings),
        ]
        write_out("\n\n".join(filter(None, ("\n".join(part) for part in parts))))
    return not warnings


def _original_file_lines(view: AgentView) -> Iterator[str]:
    """Yield the saved copies that are not among the warnings."""
    for saved in view.report.saved_copies if view.report else ():
        if saved.is_original:
            yield saved.text


def update_lines(view: AgentView) -> Iterator[str]:
    """Yield a table of the roll-outs that the gateway does not run yet."""
    updates = (
        [update for update in view.report.updates if update.phase != "kept" or update.reason]
        if view.report
        else []
    )
    if updates:
        rows = [
            (str(update.rollout), view.title_of(update.rollout), _format_update_state(update))
            for update in updates
        ]
        yield from table([("ROLL-OUT", "UPDATE", "STATE"), *rows])
    elif view.publication:
        yield "no pending updates"


def _summary_lines(view: AgentView, now_ms: int) -> Iterator[str]:
    identity = view.identity
    assert identity is not None
    rows = [("gateway", f"{identity.gateway}, in the group {identity.group}")]
    if identity.url:
        rows.append(("fleet server" if identity.is_paired else "web server", identity.url))
        rows.append(("last contact", _format_last_contact(view, now_ms)))
    else:
        rows.append(("server", "none: updates arrive on a USB stick"))
    if view.publication:
        left_s = (view.repository_expires_ms - now_ms) / 1000
        valid = f"valid for {duration(left_s)}" if left_s > 0 else "expired"
        rows.append(("repository", f"publication {view.publication}, {valid}"))
    if view.line_bytes_total or view.neighbours:
        by = f" via {view.protocol}" if view.protocol else ""
        rows.append(("fetched", f"{size(view.line_bytes_total)} from the server{by}"))
    if view.neighbours:
        traffic = f"{size(view.neighbour_bytes_total)} received, {size(view.shared_bytes_total)} sent"
        rows.append(("neighbours", f"{len(view.neighbours)}: {traffic}"))
    for stick in view.sticks:
        state = "imported" if stick.is_imported else "not imported: see `gateway fleet import`"
        rows.append(("stick", f"{stick.folder}, {f'rejected: {stick.trouble}' if stick.trouble else state}"))
    yield from table(rows)


def _format_last_contact(view: AgentView, now_ms: int) -> str:
    parts = [_ago(view.contact_ms, now_ms) or "never"]
    if view.next_question_s is not None:
        parts.append(
            f"next poll in {duration(view.next_question_s)}" if view.next_question_s else "polling now"
        )
    if view.contact_trouble:
        parts.append(f"last attempt failed: {view.contact_trouble}")
    return "; ".join(parts)


def _version_lines(view: AgentView, now_ms: int) -> Iterator[str]:
    installed = view.report.installed if view.report else ()
    rows = [
        (f"{component.kind} {component.name}", component.version, _ago(component.since_ms, now_ms))
        for component in installed
    ]
    yield from table([("COMPONENT", "VERSION", "INSTALLED"), *rows])


def _format_update_state(update: Update) -> str:
    # more than just the recipe has been downloaded
    is_partial = update.total_bytes / 100 < update.fetched_bytes < update.total_bytes
    amount = f" ({size(update.fetched_bytes)} of {size(update.total_bytes)})" if is_partial else ""
    reason = " ".join(update.reason.split())
    return f"{update.phase}{amount}: {reason}" if reason else f"{update.phase}{amount}"


def _ago(time_ms: int, now_ms: int) -> str:
    return f"{duration((now_ms - time_ms) / 1000)} ago" if time_ms else ""


def _warning(text: str) -> str:
    return f"warning: {text}"
