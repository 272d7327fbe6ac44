"""Build a gateway's report and the agent's view from files alone, so that this also works without a running
agent.
"""

from __future__ import annotations

import logging
import platform
import sys
import time
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.aio.host.software_version import software_version
from gateway.fleet.agent.memory import Memory, read_memory, read_record
from gateway.fleet.agent.views import AgentView, OfferView
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Identity
from gateway.fleet.joining import read_identity
from gateway.fleet.locations import Locations
from gateway.fleet.report import FAILURES, Installed, Report, SavedCopy, Update, Wait
from gateway.fleet.settings import FleetSettings, read_settings
from gateway.fleet.updates.install_request import InstallerStatus

_log = logging.getLogger("gateway.fleet")

MACHINE: Final = platform.machine()
PYTHON: Final = f"{sys.version_info.major}.{sys.version_info.minor}"
RELEASE: Final = Installed(kind="release", name="edge-gateway", version=software_version())
NOT_JOINED: Final = "this gateway has not joined a fleet: see `gateway fleet pair` and `gateway fleet join`"


def read_installer_status(locations: Locations) -> InstallerStatus:
    """Read the installer's status, which is empty before the first update. Raises `FleetError`."""
    try:
        return read_record(locations.installer_status, InstallerStatus) or InstallerStatus()
    except msgspec.DecodeError as error:
        raise FleetError(f"{locations.installer_status} is damaged: {error}") from error


def report_without_updates(identity: Identity, settings: FleetSettings, installer: InstallerStatus) -> Report:
    """Return the base report.

    Until a roll-out installs a release, it lists the release of the running code.
    """
    has_release = any(item.kind == "release" for item in installer.installed)
    return Report(
        gateway=identity.gateway,
        group=identity.group,
        site=settings.site,
        machine=MACHINE,
        python=PYTHON,
        installed=installer.installed if has_release else (RELEASE, *installer.installed),
    )


def unacknowledged(installer: InstallerStatus, memory: Memory) -> tuple[SavedCopy, ...]:
    """Return the replaced changes on site that no operator has acknowledged."""
    return tuple(saved for saved in installer.saved_copies if saved.id not in memory.acknowledged)


def stamp_report(last: Report | None, report: Report, now_ms: int) -> Report:
    """Return the report with its date and serial number, and with the time at which each phase started."""
    before = {} if last is None else {entry.rollout: entry for entry in last.updates}

    def dated(update: Update) -> Update:
        previous = before.get(update.rollout)
        since_ms = previous.since_ms if previous is not None and previous.phase == update.phase else now_ms
        waiting_ms = 0 if previous is None else min(previous.waiting_since_ms, now_ms)
        if update.phase in FAILURES or update.phase in {"kept", "returned"}:
            waiting_ms = 0
        elif update.cause not in {"", Wait.SCHEDULE, Wait.RECALLED}:
            waiting_ms = waiting_ms or now_ms
        elif update.phase == "ready" and not update.is_tried:
            waiting_ms = 0
        return replace(update, since_ms=update.since_ms or since_ms, waiting_since_ms=waiting_ms)

    # Using the clock keeps the serial number increasing even if the agent's state was lost.
    serial = max(0 if last is None else last.serial + 1, now_ms)
    return replace(report, updates=tuple(map(dated, report.updates)), written_ms=now_ms, serial=serial)


def log_phases(last: Report | None, report: Report) -> None:
    """Log each update whose phase has changed since the last report."""
    before = set() if last is None else {(entry.rollout, entry.phase) for entry in last.updates}
    for entry in report.updates:
        if (entry.rollout, entry.phase) not in before:
            facts = {"rollout": entry.rollout, "phase": entry.phase}
            _log.info(
                "update phase changed", extra=facts | ({"reason": entry.reason} if entry.reason else {})
            )


def current_view(locations: Locations) -> AgentView:
    """Return the view of an agent that is not running, from its files. Raises `FleetError`."""
    identity = read_identity(locations)
    if identity is None:
        return AgentView(is_running=False)
    memory, settings = read_memory(locations), read_settings(locations.settings, FleetSettings)
    view = view_of(identity, settings or FleetSettings(), memory)
    return replace(view, is_running=False, report=_report_of(locations, identity, memory), unreached_s=0.0)


def view_of(identity: Identity, settings: FleetSettings, memory: Memory) -> AgentView:
    """Return the part of the view that comes from the agent's persistent state."""
    verified = memory.verified
    return AgentView(
        identity=identity,
        report=memory.report,
        offers=tuple(
            OfferView(
                rollout=offer.rollout.number,
                kind=offer.rollout.kind,
                name=offer.rollout.name,
                version=offer.rollout.version,
                notes="" if offer.manifest is None else offer.manifest.notes,
                stop=memory.stops.get(offer.rollout.number),
            )
            for offer in (() if verified is None else (*verified.offers, *verified.fallbacks))
            if offer.rollout.number in memory.fallbacks or (verified is not None and offer in verified.offers)
        ),
        publication=0 if verified is None else verified.publication,
        repository_expires_ms=0 if verified is None else verified.expires_ms,
        contact_ms=memory.contact_ms,
        unreached_s=round(memory.unreached_s, 1),
        ask_s=settings.ask_s,
        stick_rule=settings.stick,
    )


def _report_of(locations: Locations, identity: Identity, memory: Memory) -> Report:
    installer, settings = read_installer_status(locations), read_settings(locations.settings, FleetSettings)
    report = report_without_updates(identity, settings or FleetSettings(), installer)
    last = memory.report or report
    updates = {entry.rollout: entry for entry in (*last.updates, *installer.updates)}
    report = replace(report, updates=tuple(updates.values()), cluster=last.cluster, trouble=last.trouble)
    report = replace(report, saved_copies=unacknowledged(installer, memory))
    return stamp_report(memory.report, report, max(0, time.time_ns() // 1_000_000))
