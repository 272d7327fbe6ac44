"""The `gateway fleet import` command: passes a stick to the agent and prints the progress of its updates."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.fleet.agent.views import AgentView
from gateway.fleet.cli.agent import windows_waived
from gateway.fleet.errors import FleetError
from gateway.fleet.joining import read_identity
from gateway.fleet.local_socket import LocalRequest, NotRunningError, send_request
from gateway.fleet.locations import Locations
from gateway.fleet.report import FAILURES, IN_PROGRESS, Phase, Report, Update, Wait
from gateway.fleet.stick.folder import describe_unreadable, find_sticks, update_folder
from gateway.fleet.stick.relay import readable_by_agent
from gateway.fleet.stick.reports import write_report
from gateway.terminal.access_audit import audit_user
from gateway.terminal.text import echo

IMPORT_TIMEOUT_S: Final = 1800.0
POLL_INTERVAL_S: Final = 0.5
SETTLE_S: Final = 3.0  # the agent runs once a second, so a phase that lasts this long is not transient
MOVE_S: Final = 20.0  # a gateway that is changing groups has no updates until the installer has moved it
TIMEOUT_S: Final = 180.0  # time for the agent to restart with a new release, and for the installer to start

_ACTIVE_PHASES: Final[frozenset[Phase]] = IN_PROGRESS | {"fetching", "ready"}
_NEEDS_OPERATOR: Final = frozenset({Wait.RECALLED, Wait.LOCAL_CHANGE})
_PHASE_DESCRIPTIONS: Final[dict[Phase, str]] = {
    "fetching": "is being checked",
    "waiting": "is waiting",
    "ready": "is ready",
    "installing": "is being installed",
    "watching": "is on probation",
    "kept": "was kept",
    "retrying": "will be retried",
    "refused": "was rejected",
    "failed": "failed",
    "returned": "was rolled back",
}


def import_and_watch(stick: Path | None, locations: Locations, *, is_now: bool) -> bool:
    """Import a stick, print the progress of its updates, and write the gateway's report to it.

    Return False if an update was rejected or failed, or if the report cannot be written. Raises `FleetError`.
    """
    if read_identity(locations) is None:
        raise FleetError("this gateway has not joined a fleet: run `sudo gateway fleet join STICK` first")
    agent = _Agent(locations)
    before = agent.view()
    if before.stick_rule == "never":
        raise FleetError("this gateway does not accept sticks: its configuration has `fleet: stick: never`")
    folder = update_folder(stick.absolute()) if stick else _find_plugged_in_stick(locations)
    echo(f"Reading {folder} …")
    view = _install(agent, folder, before, is_now=is_now)
    if _report_of(view).group != _report_of(before).group:
        echo(f"This gateway has moved to the group {_report_of(view).group}.")
        view = _install(agent, folder, view, is_now=is_now)
    updates = _report_of(view).updates
    if not updates:
        echo(f"The stick has nothing for the group {_report_of(view).group}.")
    if causes := {update.cause for update in updates if update.phase == "waiting"} - _NEEDS_OPERATOR:
        may_skip = not is_now and Wait.WINDOW in causes
        hint = " Use --now to skip the maintenance window." if may_skip else ""
        echo(f"Pending updates will be installed later, without the stick.{hint}")
    return _write_report_to_stick(folder, view, locations) and not any(
        update.phase in FAILURES for update in updates
    )


class _Agent:
    def __init__(self, locations: Locations) -> None:
        self.locations: Final = locations

    def view(self, timeout_s: float = 0.0) -> AgentView:
        deadline_s = time.monotonic() + timeout_s
        while True:
            try:
                return asyncio.run(
                    send_request(self.locations.agent_socket, LocalRequest(action="status"), AgentView)
                )
            except NotRunningError as error:
                if time.monotonic() >= deadline_s:
                    raise FleetError(
                        f"the agent is not responding ({error}): see `systemctl status edge-gateway-agent`"
                    ) from None
            time.sleep(POLL_INTERVAL_S)

    def import_folder(self, folder: Path) -> None:
        with readable_by_agent(folder, self.locations) as readable:
            try:
                self._send("import", folder=str(readable))
            except FleetError as error:
                raise FleetError(str(error).replace(str(readable), str(folder))) from None

    def install_all_now(self) -> None:
        view = self.view()
        ended = {
            update.rollout
            for update in _report_of(view).updates
            if update.phase in IN_PROGRESS | {"kept", "returned"}
        }
        for offer in view.offers:
            if offer.rollout not in ended:
                # If the agent rejects the request, the next phase that is printed includes the reason.
                with contextlib.suppress(FleetError), windows_waived(self.locations, offer.rollout):
                    self._send("install", rollout=str(offer.rollout))

    def _send(self, action: str, **arguments: str) -> None:
        request = LocalRequest(action=action, by=audit_user(), arguments=arguments)
        asyncio.run(send_request(self.locations.agent_socket, request, object, within_s=IMPORT_TIMEOUT_S))


def _find_plugged_in_stick(locations: Locations) -> Path:
    folders = find_sticks(locations)
    if len(folders) > 1:
        raise FleetError(
            f"found updates in {folders[0]} and in {folders[1]}, expected one directory: specify which"
        )
    if not folders:
        unreadable = describe_unreadable(locations.sticks) if os.path.lexists(locations.sticks) else ""
        raise FleetError(
            f"found no stick with updates in {locations.sticks}. Plug in a FAT or exFAT stick, or specify "
            f"its directory. `journalctl -u 'edge-gateway-stick@*'` shows why a stick was ignored{unreadable}"
        )
    return folders[0]


def _install(agent: _Agent, folder: Path, before: AgentView, *, is_now: bool) -> AgentView:
    try:
        agent.import_folder(folder)
    except FleetError:  # the next export is based on the report
        _write_report_to_stick(folder, before, agent.locations)
        raise
    if is_now:
        agent.install_all_now()
    try:
        return _watch_progress(agent, _report_of(before).group)
    except KeyboardInterrupt:
        echo(
            "\nThe update continues. Run this command again later to write the report to the stick.", err=True
        )
        raise


def _watch_progress(agent: _Agent, group: str) -> AgentView:
    """Print progress until no update is in progress or the gateway has left `group`, and
    return the status.
    """
    printed: dict[int, str] = {}
    changed_s = time.monotonic()
    while True:
        view = agent.view(TIMEOUT_S)
        for line in _changed_lines(view, printed):
            echo(line)
            changed_s = time.monotonic()
        report, unchanged_s = _report_of(view), time.monotonic() - changed_s
        active_phases = {update.phase for update in report.updates if _is_active(update)}
        if report.group != group or (
            not active_phases and unchanged_s >= (SETTLE_S if report.updates else MOVE_S)
        ):
            return view
        if active_phases == {"ready"} and unchanged_s >= TIMEOUT_S:
            reason = report.trouble or "see `systemctl status edge-gateway-installer`"
            raise FleetError(f"the installer did not start within {TIMEOUT_S:g} s: {reason}")
        time.sleep(POLL_INTERVAL_S)


def _is_active(update: Update) -> bool:
    """Return whether an update is progressing. Firmware waits during its upload, and then for its turn."""
    is_resuming = update.phase == "waiting" and update.attempt > 0 and update.cause == Wait.SCHEDULE
    return update.phase in _ACTIVE_PHASES or update.cause == Wait.TRANSFER or is_resuming


def _changed_lines(view: AgentView, printed: dict[int, str]) -> Iterator[str]:
    for update in _report_of(view).updates:
        line = _format_update(view, update)
        if printed.get(update.rollout) != line:
            printed[update.rollout] = line
            yield line


def _format_update(view: AgentView, update: Update) -> str:
    reason = f": {update.reason}".replace("\n", "\n  ") if update.reason else ""
    return f"{view.title_of(update.rollout)} {_PHASE_DESCRIPTIONS[update.phase]}{reason}"


def _write_report_to_stick(folder: Path, view: AgentView, locations: Locations) -> bool:
    try:
        write_report(folder, _report_of(view), locations)
    except FleetError as error:
        echo(f"warning: {error}", err=True)
        return False
    echo("This gateway's report was written to the stick. You can remove the stick now.")
    return True


def _report_of(view: AgentView) -> Report:
    if view.report is None:
        raise FleetError(
            "the agent has not yet detected that this gateway joined a fleet: try again in a minute"
        )
    return view.report
