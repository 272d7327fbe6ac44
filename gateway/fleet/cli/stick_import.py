"""`gateway fleet import`: hands a stick to the agent, and tells each step until its updates have ended."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.fleet.agent.views import AgentView
from gateway.fleet.cli.agent import windows_waived
from gateway.fleet.errors import FleetError
from gateway.fleet.joining import read_identity
from gateway.fleet.local_socket import NotRunning, Question, ask
from gateway.fleet.locations import Locations
from gateway.fleet.report import FAILURES, UNDER_WAY, Phase, Report, Update
from gateway.fleet.stick.folder import find_sticks, update_folder
from gateway.fleet.stick.relay import readable_by_agent
from gateway.fleet.stick.reports import write_report
from gateway.terminal.access_audit import who
from gateway.terminal.text import echo

IMPORT_S: Final = 1800.0
LOOK_S: Final = 0.5
SETTLE_S: Final = 3.0  # the agent decides each second: what stays so long is no step between two others
MOVE_S: Final = 20.0  # a gateway that is to leave its group has no updates until the installer has moved it
PATIENCE_S: Final = 180.0  # for an agent that restarts with a new release, and for the installer to begin

_GOES_ON: Final[frozenset[Phase]] = UNDER_WAY | {"fetching", "ready"}
_WORDS: Final[dict[Phase, str]] = {
    "fetching": "is being checked",
    "waiting": "waits",
    "ready": "is ready",
    "installing": "is being installed",
    "watching": "runs on trial",
    "kept": "is kept",
    "retrying": "went back, and will be tried again",
    "refused": "is refused",
    "failed": "has failed, and the version of before runs again",
    "returned": "was sent back",
}


def import_and_follow(stick: Path | None, locations: Locations, *, is_now: bool) -> bool:
    """False where an update was refused or has failed. Raises `FleetError`."""
    if read_identity(locations) is None:
        raise FleetError("this gateway has joined no fleet: run `sudo gateway fleet join STICK` first")
    agent = _Agent(locations)
    before = agent.view()
    if before.stick_rule == "never":
        raise FleetError("this gateway takes no sticks: its configuration says `fleet: stick: never`")
    folder = update_folder(stick.absolute()) if stick else _plugged_in(locations)
    echo(f"Reading {folder} …")
    view = _install(agent, folder, before, is_now=is_now)
    if _report_of(view).group != _report_of(before).group:
        echo(f"This gateway has moved to the group {_report_of(view).group}.")
        view = _install(agent, folder, view, is_now=is_now)
    updates = _report_of(view).updates
    if not updates:
        echo(f"The stick has nothing for the group {_report_of(view).group}.")
    if not is_now and any(update.phase == "waiting" for update in updates):
        echo("What waits is installed later, without the stick. With --now it does not wait for its window.")
    return _leave_report(folder, view, locations) and not any(update.phase in FAILURES for update in updates)


class _Agent:
    def __init__(self, locations: Locations) -> None:
        self.locations: Final = locations

    def view(self, patience_s: float = 0.0) -> AgentView:
        give_up_s = time.monotonic() + patience_s
        while True:
            try:
                return asyncio.run(ask(self.locations.agent_socket, Question(action="status"), AgentView))
            except NotRunning as error:
                if time.monotonic() >= give_up_s:
                    raise FleetError(
                        f"the agent does not answer ({error}): see `systemctl status edge-gateway-agent`"
                    ) from None
            time.sleep(LOOK_S)

    def take(self, folder: Path) -> None:
        with readable_by_agent(folder, self.locations) as readable:
            try:
                self._tell("import", folder=str(readable))
            except FleetError as error:
                raise FleetError(str(error).replace(str(readable), str(folder))) from None

    def demand_all(self) -> None:
        view = self.view()
        ended = {
            one.rollout for one in _report_of(view).updates if one.phase in UNDER_WAY | {"kept", "returned"}
        }
        for offer in view.offers:
            if offer.rollout not in ended:
                # If the agent refuses, the phase that is printed next has the reason.
                with contextlib.suppress(FleetError), windows_waived(self.locations, offer.rollout):
                    self._tell("install", rollout=str(offer.rollout))

    def _tell(self, action: str, **arguments: str) -> None:
        question = Question(action=action, by=who(), arguments=arguments)
        asyncio.run(ask(self.locations.agent_socket, question, object, within_s=IMPORT_S))


def _plugged_in(locations: Locations) -> Path:
    found = find_sticks(locations)
    if len(found) > 1:
        raise FleetError(f"found updates in {found[0]} and in {found[1]}, expected one folder: name it")
    if not found:
        raise FleetError(
            f"found no stick with updates in {locations.sticks}. Plug in one with FAT or exFAT, or name its "
            "folder. `journalctl -u 'edge-gateway-stick@*'` says why a stick was left alone"
        )
    return found[0]


def _install(agent: _Agent, folder: Path, before: AgentView, *, is_now: bool) -> AgentView:
    try:
        agent.take(folder)
    except FleetError:  # the next stick is made from the report
        _leave_report(folder, before, agent.locations)
        raise
    if is_now:
        agent.demand_all()
    try:
        return _follow(agent, _report_of(before).group)
    except KeyboardInterrupt:
        echo("\nThe update goes on. Run this again later, so that the stick gets the report.", err=True)
        raise


def _follow(agent: _Agent, group: str) -> AgentView:
    """Until nothing goes on any more, or the gateway has left `group`."""
    told: dict[int, str] = {}
    changed_s = time.monotonic()
    while True:
        view = agent.view(PATIENCE_S)
        for line in _news(view, told):
            echo(line)
            changed_s = time.monotonic()
        report, still_s = _report_of(view), time.monotonic() - changed_s
        going_on = {update.phase for update in report.updates} & _GOES_ON
        if report.group != group or (not going_on and still_s >= (SETTLE_S if report.updates else MOVE_S)):
            return view
        if going_on == {"ready"} and still_s >= PATIENCE_S:
            why = report.trouble or "see `systemctl status edge-gateway-installer`"
            raise FleetError(f"the installer has not begun within {PATIENCE_S:g} s: {why}")
        time.sleep(LOOK_S)


def _news(view: AgentView, told: dict[int, str]) -> Iterator[str]:
    for update in _report_of(view).updates:
        line = _line_of(view, update)
        if told.get(update.rollout) != line:
            told[update.rollout] = line
            yield line


def _line_of(view: AgentView, update: Update) -> str:
    reason = f": {update.reason}".replace("\n", "\n  ") if update.reason else ""
    return f"{view.title_of(update.rollout)} {_WORDS[update.phase]}{reason}"


def _leave_report(folder: Path, view: AgentView, locations: Locations) -> bool:
    try:
        write_report(folder, _report_of(view), locations)
    except FleetError as error:
        echo(f"warning: {error}", err=True)
        return False
    echo("The stick has this gateway's report. You can pull it out.")
    return True


def _report_of(view: AgentView) -> Report:
    if view.report is None:
        raise FleetError("the agent has not noticed yet that this gateway has joined: try again in a minute")
    return view.report
