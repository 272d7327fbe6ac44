"""From a request to a job: verify, check, and do all slow work. The gateway notices nothing of it."""

from __future__ import annotations

import contextlib
import platform
import sys
from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.change.baseline import Baseline
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.config.zones import zone_of
from gateway.disk.whole import replace_file
from gateway.fleet import window_waiver
from gateway.fleet.errors import FleetError, UpdateRefused
from gateway.fleet.identity import Identity
from gateway.fleet.install_request import InstallRequest
from gateway.fleet.installer.check import CheckResult
from gateway.fleet.installer.kind import BeforeSwitch, KindOfUpdate
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.record import Job, Record, Version, slot_of
from gateway.fleet.installer.rules import UpdatePostponed, check_is_newer, check_needs, check_time
from gateway.fleet.installer.running_gateway import NoAnswer
from gateway.fleet.joining import read_identity
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Installed
from gateway.fleet.settings import FleetSettings, read_settings
from gateway.fleet.trust.verified import Offer, Verified
from gateway.fleet.wrong_clock import CLOCK_IS_BEHIND, is_clock_behind
from gateway.pipeline.status.own_version import own_version

MOVES_MAX: Final = 8  # from group to group in one go: plans may send a gateway in a circle


class Preparation:
    """Methods raise `OSError` or a `GatewayError`, such as `UpdateRefused` and `UpdatePostponed`."""

    def __init__(self, machine: Machine, kinds: Mapping[Kind, KindOfUpdate]) -> None:
        self._machine: Final = machine
        self._kinds: Final = kinds

    def verify(self) -> Verified:
        """The inbox, with the installer's own trust. Takes over new keys, and moves to other groups."""
        from gateway.fleet.trust.verify import verify  # TUF: going back needs none of it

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
        raise UpdateRefused(f"the plans move {identity.gateway} from group to group without an end")

    def job_for(self, offer: Offer, verified: Verified, request: InstallRequest, record: Record) -> Job:
        """Ready to switch."""
        rollout, manifest, group = offer.rollout, offer.manifest, verified.plan.group
        if manifest is None:
            raise UpdateRefused(offer.unfit)
        check_is_newer(record, rollout, group)
        kept = record.kept.get(slot_of(rollout.kind, rollout.name))
        present = self._present(kept)
        check_needs(manifest.needs, present.checked.release)
        switch = self._kinds[rollout.kind].prepare(manifest, present)
        is_waived = window_waiver.is_granted(self._machine.locations, rollout.number, self._machine.now_ms())
        has_window = rollout.policy.windows and not is_waived
        if has_window and is_clock_behind(self._machine.now_ms(), verified.published_ms):
            raise UpdatePostponed(CLOCK_IS_BEHIND)
        now_ms = max(self._machine.now_ms(), verified.published_ms)  # a clock may not be set
        zone = zone_of(self._time_zone(present.checked))
        check_time(rollout.policy, request, now_ms, zone, is_waived=is_waived)
        installed = Installed(
            kind=rollout.kind,
            name=rollout.name,
            version=rollout.version,
            rollout=rollout.number,
            tree=None if manifest.content is None else manifest.content.tree,
        )
        previous = None if kept is None else kept.without_way_back()
        version = Version(
            installed=installed, group=group, policy=rollout.policy, switch=switch, previous=previous
        )
        if self._runs_already(version, present.look):
            return Job(version=version, switch=switch, attempt=request.attempt, step="keep")
        look = self._look(Probing.ALL)
        if look is not None and look.cluster_trouble:
            raise UpdatePostponed(look.cluster_trouble)
        return Job(version=version, switch=switch, attempt=request.attempt, baseline=Baseline.of(look))

    def job_for_undoing(self, kept: Version, *, attempt: int, by: str) -> Job:
        """Needs neither the inbox nor a window: somebody wants it now."""
        if not kept.has_way_back:
            raise UpdateRefused("only one step back is kept: publish the older version anew")
        switch = self._kinds[kept.installed.kind].prepare_undoing(kept, self._present(kept))
        baseline = Baseline.of(self._look(Probing.ALL))
        return Job(
            version=kept,
            switch=switch,
            is_undoing=True,
            attempt=attempt,
            baseline=baseline,
            reason=f"{by} said so",
        )

    def _runs_already(self, version: Version, look: GatewaySnapshot | None) -> bool:
        """Return whether the update changes nothing, and so needs no trial."""
        switch = version.switch
        if look is None or switch.before != switch.after or switch.needs_restart:
            return False
        return not self._kinds[version.installed.kind].absence(switch, look)

    def _present(self, kept: Version | None) -> BeforeSwitch:
        try:
            checked = self._machine.checker.check(self._machine.python())
        except UpdateRefused as error:  # the update may be what mends it
            checked = CheckResult(release=own_version(), errors=(str(error),))
        return BeforeSwitch(identity=self._identity(), checked=checked, look=self._look(), kept=kept)

    def _time_zone(self, checked: CheckResult) -> str | None:
        """Of a configuration with faults: as it was when the gateway last ran."""
        if checked.errors:
            with self._machine.user.acting(), contextlib.suppress(FleetError):
                settings = read_settings(self._machine.locations.settings, FleetSettings)
                return None if settings is None else settings.time_zone
        return checked.time_zone

    def _identity(self) -> Identity:
        identity = read_identity(self._machine.locations)
        if identity is None:
            raise FleetError(
                "this gateway has joined no fleet: see `gateway fleet pair` and `gateway fleet join`"
            )
        return identity

    def _look(self, probing: Probing = Probing.NONE) -> GatewaySnapshot | None:
        try:
            return self._machine.gateway.look(probing)
        except NoAnswer:
            return None
