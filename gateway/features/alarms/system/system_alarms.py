"""System alarms: reports persistent problems from the health model to the alarm engine.

A device that does not respond although its link works gets the alarm `DEVICE:connection lost`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.api.ports import Configuration, Ports, UplinkMessages
from gateway.change import restart_state
from gateway.config.site import Site
from gateway.core.alarms import (
    CONNECTION_PART,
    ActiveFaults,
    AlarmPriority,
    Alarms,
    Fault,
    FaultyDevices,
    RepeatedFaults,
    ReportedAlarms,
    SiteProblems,
)
from gateway.core.clock import NS_PER_S, Clock, undetermined_reason
from gateway.core.contracts.abilities import implements
from gateway.core.health.components import Component, ComponentKind, ComponentState, DeviceOutage
from gateway.core.service import Service
from gateway.features.alarms.enabled import has_loss_alarm, has_system_alarms
from gateway.features.alarms.evaluation.system_delays import CLOCK_ALARM_DELAY_NS, EVIDENCE_WAIT_NS, HOLD_NS
from gateway.features.alarms.system.fault_causes import FaultCauses
from gateway.features.alarms.system.loss_alarm import LossAlarm
from gateway.features.alarms.system.restored_alarms import Group, Key, RestoredAlarms
from gateway.features.alarms.system.system_faults import (
    SystemFault,
    backlog_faults,
    component_faults,
    site_faults,
    unhealthy_components,
)
from gateway.pipeline.delivery.losses import LossRegister
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.status.model import HealthReport
from gateway.pipeline.status.status import Status
from gateway.pipeline.views.source import UplinkStatus

if TYPE_CHECKING:
    from gateway.features.alarms.system.unrecorded_alarms import UnrecordedAlarms

CHECK_EVERY_NS: Final = 5 * NS_PER_S

CODE: Final = "lost"
IDLE_WAIT_NS: Final = 2 * HOLD_NS  # time for the other devices of a dead link to fail too


class _ObservedFault(msgspec.Struct):
    since_ns: int
    last_ns: int
    fault: SystemFault

    @property
    def is_alarm(self) -> bool:
        return self.last_ns - self.since_ns >= self.fault.after_ns


class SystemAlarms(Service[object]):
    """Raises system alarms by checking the health model every few seconds.

    Every site has this service. It is idle if the site has no alarms.
    """

    def __init__(
        self,
        *,
        site: Callable[[], Site],
        report: Callable[[], HealthReport],
        uplinks: Callable[[], Iterable[UplinkStatus]],
        sites: Callable[[], SiteProblems | None],
        start_failure: Callable[[], str | None],
        alarms: Callable[[], ReportedAlarms | None],
        clock: Clock,
        losses: LossAlarm | None = None,
    ) -> None:
        """`start_failure` behaves like `Configuration.start_failure`."""
        self._site: Final = site
        self._report: Final = report
        self._uplinks: Final = uplinks
        self._sites: Final = sites
        self._start_failure: Final = start_failure
        self._alarms: Final = alarms
        self._clock: Final = clock
        self._losses: Final = losses
        self._reported_start: object = None
        self._seen: dict[Key, _ObservedFault] = {}
        self._causes: dict[Key, FaultCauses] = {}  # of the raised faults
        self._check_ns = 0
        self._restored: Final = RestoredAlarms()
        self._unrecorded: UnrecordedAlarms | None = None
        self._connections: Final = ConnectionAlarms()

    async def start(self, section: object) -> None:
        """Do nothing: all the work is in `each_second`."""

    async def reload(self, section: object) -> bool:  # noqa: ARG002 - each check reads the active site
        """Accept any new configuration; there is nothing to reload."""
        return True

    async def stop(self) -> None:
        """Do nothing: the service holds no resources."""

    def each_second(self) -> None:
        """Report the current faults to the engine."""
        now_ns, alarms = self._clock.monotonic_ns(), self._alarms()
        if alarms is None or not has_loss_alarm(self._site()):
            return
        if has_system_alarms(self._site()):
            if now_ns >= self._check_ns:
                self._check(alarms, now_ns)
            self._report_start(alarms)
        elif isinstance(alarms, ActiveFaults):  # a reload or restart may have disabled the others
            gateway = self._site().name
            for part in ("", restart_state.NAME, *(kind.value for kind in ComponentKind)):
                if alarms.active_faults(gateway, part=part):
                    alarms.report(gateway, [], part=part)
            self._reported_start = None
        reported = alarms
        if self._losses is not None and implements(alarms, Alarms):
            self._losses.update(alarms, reported, self._site().name)
            if self._unrecorded is not None:
                self._unrecorded.update_loss(reported, self._losses, self._site().name)

    def _report_start(self, alarms: ReportedAlarms) -> None:
        """Raise or clear the alarm about a failed start. This also clears the alarm of an earlier run."""
        gateway, failure = self._site().name, self._start_failure()
        if failure is None or self._reported_start == (alarms, gateway, failure):
            return
        self._reported_start = alarms, gateway, failure
        fault = Fault(code="start failed", text=failure, priority=AlarmPriority.HIGH)
        alarms.report(gateway, [fault] if failure else [], part=restart_state.NAME)

    def _check(self, alarms: ReportedAlarms, now_ns: int) -> None:
        self._check_ns = now_ns + CHECK_EVERY_NS
        if isinstance(alarms, ActiveFaults):
            self._restored.adopt(alarms, self._site(), now_ns, raised=self._raised_faults())
        groups: dict[Group, list[Fault]] = {group: [] for group, _ in self._seen}
        groups |= {group: [] for group, _ in self._restored.faults()}
        report = self._report()
        self._update(report, now_ns)
        raised = self._raised_faults()
        current = {key: seen.fault for key, seen in self._seen.items() if seen.last_ns == now_ns}
        self._restored.update(report, now_ns, faults=current, raised=raised)
        for group, fault in self._restored.faults():
            groups[group].append(fault)
        for (group, code), system_fault in raised.items():
            groups.setdefault(group, []).append(
                Fault(code=code, text=system_fault.text, priority=system_fault.priority)
            )
        for (source, part), faults in groups.items():
            alarms.report(source, faults, part=part)
        self._raise_for_new_causes(alarms, raised, current, now_ns)
        if (unrecorded := self._unrecorded_alarms(report, now_ns)) is not None:
            unrecorded.update(alarms, report, now_ns, faults=current, raised=raised)
            is_responding = partial(_is_responding, site=self._site(), links=_links(report))
            unrecorded.update_connections(alarms, CODE, is_responding, now_ns)
        if isinstance(alarms, FaultyDevices):
            active = alarms.faulty_devices(CONNECTION_PART)
            for device, faults in self._connections.update(self._site(), report, active, now_ns).items():
                alarms.report(device, faults, part=CONNECTION_PART)

    def _raise_for_new_causes(
        self, alarms: ReportedAlarms, raised: Mapping[Key, SystemFault], current: Container[Key], now_ns: int
    ) -> None:
        """Raise alarms again, because an acknowledgement covers only the causes that the operator saw."""
        self._causes = {
            key: self._causes.get(key) or FaultCauses(fault.causes, now_ns) for key, fault in raised.items()
        }
        for key, fault in raised.items():
            causes = fault.causes if key in current else ()
            has_new_cause = self._causes[key].update(causes, now_ns, fault.again_after_ns)
            if has_new_cause and implements(alarms, RepeatedFaults):
                alarms.raise_again(fault.source, fault.code, part=fault.part)

    def _unrecorded_alarms(self, report: HealthReport, now_ns: int) -> UnrecordedAlarms | None:
        site = self._site()
        if self._unrecorded is None and site.journal.on_failure == "live_only":
            from gateway.features.alarms.system.unrecorded_alarms import UnrecordedAlarms

            self._unrecorded = UnrecordedAlarms(site, report, now_ns)
        return self._unrecorded

    def _raised_faults(self) -> dict[Key, SystemFault]:
        return {key: seen.fault for key, seen in self._seen.items() if seen.is_alarm}

    def _update(self, report: HealthReport, now_ns: int) -> None:
        for fault in self._faults(report):
            key = (fault.source, fault.part), fault.code
            previous = self._seen.get(key)
            self._seen[key] = _ObservedFault(now_ns if previous is None else previous.since_ns, now_ns, fault)
        # A component that alternates between failing states has not recovered. Its fault keeps its start
        # time, and its alarm stays active, until the component works or has another alarm.
        current = [seen for seen in self._seen.values() if seen.last_ns == now_ns]
        unreported = unhealthy_components(report) - {
            seen.fault.component for seen in current if seen.is_alarm
        }
        for key, seen in list(self._seen.items()):
            if seen.fault.component in unreported and not seen.fault.is_outage:
                continue
            if seen.last_ns < now_ns and (not seen.is_alarm or now_ns - seen.last_ns >= HOLD_NS):
                del self._seen[key]

    def _faults(self, report: HealthReport) -> Iterator[SystemFault]:
        site = self._site()
        yield from component_faults(report, site)
        yield from backlog_faults(self._uplinks())
        if (sites := self._sites()) is not None:
            yield from site_faults(*sites.site_problems())
        if not self._clock.is_synchronised() and site.journal.unsynchronised != "trust":
            text = (
                undetermined_reason(self._clock) or "the clock is not synchronised: timestamps may be wrong"
            )
            yield SystemFault(source=site.name, code="clock", text=text, after_ns=CLOCK_ALARM_DELAY_NS)


def create(ports: Ports) -> SystemAlarms:
    """Create the `own alarms` service, which raises system alarms."""
    return SystemAlarms(
        site=ports.site,
        report=ports.host(Status).model.report,
        uplinks=ports.host(UplinkMessages).status,
        sites=partial(ports.service, SiteProblems),
        start_failure=ports.host(Configuration).start_failure,
        alarms=partial(ports.service, ReportedAlarms),
        clock=ports.site_clock,
        losses=LossAlarm(ports.host(LossRegister), ports.supervisor.launch),
    )


def settings(_compiled: CompiledSite) -> object:
    """Return a constant, so that every site has the service."""
    return True


class _Suspect(msgspec.Struct):
    """An unresponsive device without an alarm.

    Devices fail one by one when their link dies, and return one by one when it recovers. A device is
    therefore blamed only if it has failed while the link was up, and the link has worked since. On an idle
    link it is enough that no other device has failed since the last response.
    """

    since_ns: int
    progress: int | None  # the link's counter at `since_ns`
    excused_failures: int | None  # the device's counter when the link was last down

    def is_to_blame(self, outage: DeviceOutage, link: Component, now_ns: int, *, is_alone: bool) -> bool:
        is_link_trusted = link.progress != self.progress or (
            is_alone and now_ns - self.since_ns >= IDLE_WAIT_NS
        )
        has_evidence = outage.failures != self.excused_failures and is_link_trusted
        return now_ns - self.since_ns >= (
            HOLD_NS if has_evidence or not outage.failures else EVIDENCE_WAIT_NS
        )


class ConnectionAlarms:
    """Decides when to raise and clear connection alarms. The engine keeps them over restarts and renames."""

    def __init__(self) -> None:
        self._suspects: dict[str, _Suspect] = {}
        self._responding_ns: dict[str, int] = {}  # since when each device with an alarm has been responding

    def update(
        self, site: Site, report: HealthReport, active: Collection[str], now_ns: int
    ) -> dict[str, list[Fault]]:
        """Return the faults to report, by device. `active` names the devices that have the alarm."""
        links = _links(report)
        changes: dict[str, list[Fault]] = {}
        previous, self._suspects = self._suspects, {}
        for link in links.values():
            failed_at = Counter(previous[name].progress for name in link.outages if name in previous)
            for name, outage in link.outages.items():
                if outage is None or name not in site.devices:
                    continue
                if link.state is not ComponentState.OK:
                    self._suspects[name] = _Suspect(now_ns, link.progress, outage.failures)
                    continue
                suspect = self._suspects[name] = previous.get(name) or _Suspect(now_ns, link.progress, None)
                is_alone = failed_at[suspect.progress] == 1
                if name in active or suspect.is_to_blame(outage, link, now_ns, is_alone=is_alone):
                    text = f"device {name} on link {link.name} is not responding"
                    text += f": {outage.reason}" if outage.reason else ""
                    changes[name] = [Fault(code=CODE, text=text, priority=AlarmPriority.HIGH)]
        self._responding_ns = {
            name: self._responding_ns.get(name, now_ns)
            for name in active
            if _is_responding(name, site, links) or _is_left_to_partner(name, site, links)
        }
        return changes | {
            name: [] for name, at_ns in self._responding_ns.items() if now_ns - at_ns >= HOLD_NS
        }


def _links(report: HealthReport) -> dict[str, Component]:
    return {item.facts.name: item.facts for item in report.verdicts if item.facts.kind is ComponentKind.LINK}


def _is_left_to_partner(name: str, site: Site, links: Mapping[str, Component]) -> bool:
    """Return whether a device's link is closed here. The active gateway then decides about its alarm."""
    link = links.get(site.devices[name].link or "")
    return site.pair is not None and link is not None and link.state is ComponentState.STANDBY


def _is_responding(name: str, site: Site, links: Mapping[str, Component]) -> bool:
    device = site.devices.get(name)
    if device is None or device.link not in site.links or not device.is_enabled:
        return True  # it has no connection any more
    link = links.get(device.link)
    return link is not None and link.state is ComponentState.OK and name not in link.outages
