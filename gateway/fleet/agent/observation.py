"""Samples the gateway's status, its disk and its configuration for the agent's report. Blocks."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from datetime import datetime
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.agent.backlog import Backlog, Component, RejectedMessages, Server, Services, total
from gateway.fleet.agent.boards import Boards, read_boards
from gateway.fleet.agent.drift import DriftDetector
from gateway.fleet.agent.gateway_client import GET_ERRORS, get
from gateway.fleet.agent.observed import Observed, observe
from gateway.fleet.agent.reporting import read_installer_status
from gateway.fleet.condition import Condition, limit_lines
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.update_api import CONFIGURATION_PATH, LoadedConfiguration
from gateway.fleet.updates.install_request import InstallerStatus

_log = logging.getLogger("gateway.fleet")

REFUSED_PATH: Final = "/v1/uplinks/refused"  # importing it from the API would load pydantic


# A subset of `gateway.pipeline.views.source`: the gateway may run a different release from its agent.


class _Budget(msgspec.Struct, frozen=True):
    used_bytes: int
    limit_bytes: int


class Uplink(msgspec.Struct, frozen=True):
    """The fields of `UplinkStatus` that the agent uses."""

    name: str
    sent_bytes_total: int = 0
    received_bytes_total: int = 0
    line: str = "good"
    line_bytes_per_s: float | None = None
    line_at_least: bool = False
    budget: _Budget | None = None
    backlog: int = 0
    backlog_bytes: int = 0
    backlog_age_s: float | None = None


class _Member(msgspec.Struct, frozen=True):
    number: int
    role: str
    is_connected: bool


class _Cluster(msgspec.Struct, frozen=True):
    name: str
    member: int
    members: tuple[_Member, ...] = ()


class _Points(msgspec.Struct, frozen=True):
    good: int = 0
    uncertain: int = 0
    bad: int = 0


class _Health(msgspec.Struct, frozen=True):
    reasons: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


class _Journal(msgspec.Struct, frozen=True):
    free_bytes: int | None = None


class Status(msgspec.Struct, frozen=True):
    """The fields of `/v1/status` that the agent uses."""

    uptime_s: float = 0.0
    points: _Points = _Points()
    health: _Health | None = None
    warnings_by_source: dict[str, tuple[str, ...]] = {}
    journal: _Journal = _Journal()
    site: str = ""
    uplinks: tuple[Uplink, ...] = ()
    cluster: _Cluster | None = None
    time: datetime | None = None
    servers: tuple[Server, ...] = ()
    components: tuple[Component, ...] = ()
    services: Services = Services()


class Observation(msgspec.Struct, frozen=True, kw_only=True):
    """One sample of the gateway's status and condition."""

    status: Status | None  # None: the gateway did not respond
    condition: Condition
    main_file: str  # main file of the running configuration; empty if unknown
    observed: Observed = Observed()
    boards: Boards = Boards()


class Observer:
    """Takes samples of the gateway. Call `observe` from only one thread at a time."""

    def __init__(self, locations: Locations) -> None:
        self._locations: Final = locations
        self._drift: Final = DriftDetector(locations)

    def observe(self) -> Observation:
        """Take a sample. Fields that cannot be determined are None."""
        installer = self._installer()
        status: Status | None = None
        try:
            status = get(self._locations, "/v1/status", Status)
        except (FileNotFoundError, ConnectionRefusedError):
            condition = Condition(process="stopped")
        except GET_ERRORS as error:
            _log.debug("cannot read the gateway's status", extra={"reason": str(error)})
            condition = Condition(process="unresponsive")
        else:
            condition = _condition_of(status, self._rejected_messages(status))
        loaded = None if status is None else self._loaded_configuration()
        drift = None if installer is None else self._drift.differences(installer, loaded)
        boards = Boards() if status is None else self.read_boards()
        if installer is None or installer != self._installer():  # an update has run in the meantime
            installer, drift = InstallerStatus(), None
        observed = observe(installer, boards.states, self._drift.drifted_slots, boards.firmware_names)
        if observed.drift:
            drift = [*observed.drift, *(drift or ())]
        free = [amount for amount in (condition.free_bytes, self._free_bytes()) if amount is not None]
        return Observation(
            status=status,
            condition=replace(
                condition,
                free_bytes=min(free, default=None),
                drift=None if drift is None else limit_lines(drift),
            ),
            main_file="" if loaded is None else loaded.main_file,
            observed=observed,
            boards=boards,
        )

    def read_boards(self) -> Boards:
        """Take a sample of only the boards, which is much cheaper."""
        return read_boards(self._locations)

    def _installer(self) -> InstallerStatus | None:
        try:
            return read_installer_status(self._locations)
        except FleetError:  # the agent reports this error itself
            return None

    def _loaded_configuration(self) -> LoadedConfiguration | None:
        try:
            return get(self._locations, CONFIGURATION_PATH, LoadedConfiguration)
        except GET_ERRORS as error:
            _log.debug("cannot read the gateway's list of configuration files", extra={"reason": str(error)})
            return None

    def _rejected_messages(self, status: Status) -> RejectedMessages | None:
        if not any(component.may_have_rejected_messages for component in status.components):
            return RejectedMessages()
        try:
            return get(self._locations, REFUSED_PATH, RejectedMessages)
        except GET_ERRORS as error:
            _log.debug("cannot read the gateway's rejected messages", extra={"reason": str(error)})
            return None

    def _free_bytes(self) -> int | None:
        try:
            return RealFileSystem().free_bytes(self._locations.state)
        except OSError:
            return None


def _backlogs(status: Status, rejected: RejectedMessages | None) -> Iterator[Backlog]:
    for uplink in status.uplinks:
        yield Backlog(uplink.backlog, uplink.backlog_bytes, uplink.backlog_age_s)
    yield from (Backlog(server.backlog) for server in status.servers)
    yield from (component.backlog for component in status.components)
    yield from status.services.backlogs()
    if rejected is not None:
        yield from rejected.backlogs(status.time)


def _condition_of(status: Status, rejected: RejectedMessages | None) -> Condition:
    """Return the condition for a status.

    `rejected` is None if unknown; an otherwise empty backlog is then unknown too.
    """
    points, backlog = status.points, total(_backlogs(status, rejected))
    condition = Condition(
        process="running",
        uptime_s=max(0, int(status.uptime_s)),
        good_tags=points.good,
        bad_tags=points.bad,
        tags=points.good + points.uncertain + points.bad,
        backlog=None if rejected is None and not backlog.items else backlog.items,
        backlog_bytes=backlog.size_bytes,
        backlog_age_s=None if backlog.age_s is None else max(0, int(backlog.age_s)),
        free_bytes=status.journal.free_bytes,
    )
    if status.health is None:
        return condition
    reasons = status.health.reasons
    # The gateway repeats the agent's warnings, which are already in the report.
    repeated = status.warnings_by_source.get("fleet", ())
    warnings = [warning for warning in status.health.warnings if warning not in repeated]
    return replace(
        condition,
        health="down" if reasons else "degraded" if warnings else "ok",
        findings=limit_lines([*reasons, *warnings]),
    )
