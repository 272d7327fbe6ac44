"""Turns a request into a job: verifies, checks and does all slow work without affecting the gateway."""

from __future__ import annotations

import contextlib
import platform
import sys
from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.change.baseline import Baseline
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.config.zones import load_zone
from gateway.disk.atomic_file import replace_file
from gateway.fleet import window_waiver
from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.identity import Identity
from gateway.fleet.install_request import InstallRequest
from gateway.fleet.installer.check import CheckResult
from gateway.fleet.installer.kind import BeforeSwitch, UpdateHandler
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.record import Job, Record, Version, slot_of
from gateway.fleet.installer.rules import UpdatePostponedError, check_is_newer, check_needs, check_time
from gateway.fleet.installer.running_gateway import GatewayRequestError
from gateway.fleet.joining import read_identity
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Installed
from gateway.fleet.settings import FleetSettings, read_settings
from gateway.fleet.trust.verified import Offer, Verified
from gateway.fleet.wrong_clock import CLOCK_IS_BEHIND, is_clock_behind
from gateway.pipeline.status.software_version import software_version

MOVES_MAX: Final = 8  # consecutive group moves; plans could move a gateway in a cycle


class Preparation:
    """Prepares jobs.

    Methods raise `OSError` or a `GatewayError`, such as `UpdateRejectedError` and `UpdatePostponedError`.
    """

    def __init__(self, machine: Machine, kinds: Mapping[Kind, UpdateHandler]) -> None:
        self._machine: Final = machine
        self._kinds: Final = kinds

    def verify(self) -> Verified:
        """Verify the inbox against the installer's own trusted metadata.

        This also adopts rotated keys, and moves the gateway to another group if the plan says so.
        """
        from gateway.fleet.trust.verify import verify  # imported late: a rollback does not need TUF

        machine, locations = self._machine, self._machine.locations
        for _ in range(MOVES_MAX):
            identity = self._identity()
            verified = verify(
                machine.inbox,
                locations.trust,
                group=identity.group,
                machine=platform.machine(),
                python=f"{sys.version_info[0]}.{sys.version_info[1]}",
                now_ms=machine.now_ms(),
            )
            group = verified.plan.moves.get(identity.gateway, identity.group)
            if group == identity.group:
                return verified
            data = msgspec.json.encode(msgspec.structs.replace(identity, group=group))
            replace_file(machine.filesystem, locations.identity, data, mode=0o644)
        raise UpdateRejectedError(f"the plans move {identity.gateway} between groups in an endless loop")

    def job_for(self, offer: Offer, verified: Verified, request: InstallRequest, record: Record) -> Job:
        """Check an offered roll-out and return a job that is ready to apply."""
        rollout, manifest, group = offer.rollout, offer.manifest, verified.plan.group
        if manifest is None:
            raise UpdateRejectedError(offer.unfit)
        check_is_newer(record, rollout, group)
        current = record.kept.get(slot_of(rollout.kind, rollout.name))
        present = self._current_state(current)
        check_needs(manifest.needs, present.checked.release)
        switch = self._kinds[rollout.kind].prepare(manifest, present)
        is_waived = window_waiver.is_granted(self._machine.locations, rollout.number, self._machine.now_ms())
        has_window = rollout.policy.windows and not is_waived
        if has_window and is_clock_behind(self._machine.now_ms(), verified.published_ms):
            raise UpdatePostponedError(CLOCK_IS_BEHIND)
        now_ms = max(self._machine.now_ms(), verified.published_ms)  # the clock may not be set
        zone = load_zone(self._time_zone(present.checked))
        check_time(rollout.policy, request, now_ms, zone, is_waived=is_waived)
        installed = Installed(
            kind=rollout.kind,
            name=rollout.name,
            version=rollout.version,
            rollout=rollout.number,
            tree=None if manifest.content is None else manifest.content.tree,
        )
        previous = None if current is None else current.without_rollback()
        version = Version(
            installed=installed, group=group, policy=rollout.policy, switch=switch, previous=previous
        )
        if self._is_already_running(version, present.look):
            return Job(version=version, switch=switch, attempt=request.attempt, step="keep")
        snapshot = self._snapshot(Probing.ALL)
        if snapshot is not None and snapshot.cluster_trouble:
            raise UpdatePostponedError(snapshot.cluster_trouble)
        return Job(
            version=version, switch=switch, attempt=request.attempt, baseline=Baseline.from_snapshot(snapshot)
        )

    def job_for_rollback(self, version: Version, *, attempt: int, by: str) -> Job:
        """Return a job that rolls back a kept version.

        It needs neither the inbox nor a maintenance window.
        """
        if not version.has_way_back:
            raise UpdateRejectedError("only one previous version is kept: publish the older version again")
        switch = self._kinds[version.installed.kind].prepare_rollback(version, self._current_state(version))
        baseline = Baseline.from_snapshot(self._snapshot(Probing.ALL))
        return Job(
            version=version,
            switch=switch,
            is_undoing=True,
            attempt=attempt,
            baseline=baseline,
            reason=f"requested by {by}",
        )

    def _is_already_running(self, version: Version, snapshot: GatewaySnapshot | None) -> bool:
        """Return whether the update changes nothing, and so needs no probation."""
        switch = version.switch
        if snapshot is None or switch.before != switch.after or switch.needs_restart:
            return False
        return not self._kinds[version.installed.kind].not_running_reason(switch, snapshot)

    def _current_state(self, current: Version | None) -> BeforeSwitch:
        try:
            checked = self._machine.checker.check(self._machine.python())
        except UpdateRejectedError as error:  # the update may fix this error
            checked = CheckResult(release=software_version(), errors=(str(error),))
        return BeforeSwitch(identity=self._identity(), checked=checked, look=self._snapshot(), kept=current)

    def _time_zone(self, checked: CheckResult) -> str | None:
        """Return the configured time zone or, if the configuration has errors, the one that the gateway last
        used.
        """
        if checked.errors:
            with self._machine.user.acting(), contextlib.suppress(FleetError):
                settings = read_settings(self._machine.locations.settings, FleetSettings)
                return None if settings is None else settings.time_zone
        return checked.time_zone

    def _identity(self) -> Identity:
        identity = read_identity(self._machine.locations)
        if identity is None:
            raise FleetError(
                "this gateway has not joined a fleet: see `gateway fleet pair` and `gateway fleet join`"
            )
        return identity

    def _snapshot(self, probing: Probing = Probing.NONE) -> GatewaySnapshot | None:
        try:
            return self._machine.gateway.snapshot(probing)
        except GatewayRequestError:
            return None
