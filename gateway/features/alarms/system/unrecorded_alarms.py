"""Ends the system alarms that a run on a failed disk may have published without leaving a record."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from typing import Final

from gateway.config.site import Site
from gateway.core.alarms import (
    CONNECTION_PART,
    AlarmPriority,
    ConnectedSites,
    Fault,
    ReportedAlarms,
    link_source,
    site_source,
    uplink_source,
)
from gateway.core.health.components import JOURNAL_NAME, ComponentKind
from gateway.features.alarms.evaluation.system_delays import HOLD_NS
from gateway.features.alarms.publishing.restatement import PER_SECOND
from gateway.features.alarms.service import AlarmService
from gateway.features.alarms.system.loss_alarm import LossAlarm
from gateway.features.alarms.system.restored_alarms import Group, Key, RestoredAlarms
from gateway.features.alarms.system.system_faults import (
    HALTED,
    UPLINK_PART,
    SystemFault,
    component_code,
)
from gateway.pipeline.status.model import HealthReport

_TEXT: Final = "checked after the start"
_LISTED_ONLY_IF_FAILING: Final = ("calculated tags", "state files")
_WITH_OWN_SOURCE: Final = frozenset(
    {ComponentKind.LINK, ComponentKind.SERVER, ComponentKind.UPLINK, ComponentKind.RECIPIENT}
)


class UnrecordedAlarms:
    """Publishes each possible alarm as inactive, at the time when it would clear if it had been saved."""

    def __init__(self, site: Site, report: HealthReport, now_ns: int) -> None:
        self._possible: Final[dict[Group, list[Fault]]] = {}
        for group, code, priority in _possible_alarms(site, report):
            self._possible.setdefault(group, []).append(Fault(code=code, text=_TEXT, priority=priority))
        self._unverified: Final = RestoredAlarms()
        self._unverified.adopt(self, site, now_ns, raised=())
        # when each device whose connection is still to be published was last not known to respond
        self._doubted_ns: Final = {
            name: now_ns for name, device in site.devices.items() if device.link in site.links
        }

    def active_faults(self, device: str, *, part: str = "") -> list[Fault]:
        """Return the faults that a receiver may show as active. Implements `ActiveFaults`."""
        return self._possible.get((device, part), [])

    def update(
        self,
        alarms: ReportedAlarms,
        report: HealthReport,
        now_ns: int,
        *,
        faults: dict[Key, SystemFault],
        raised: Container[Key],
    ) -> None:
        """Publish the alarms that are now verified. The other arguments are as in `RestoredAlarms.update`."""
        if not isinstance(alarms, AlarmService):
            return
        before = list(self._unverified.faults())
        self._unverified.update(report, now_ns, faults=faults, raised=raised)
        remaining = {(group, fault.code) for group, fault in self._unverified.faults()}
        for group, fault in before:
            if (group, fault.code) not in remaining and (group, fault.code) not in raised:
                alarms.restate_absent(group[0], fault, part=group[1])

    def update_connections(
        self, alarms: ReportedAlarms, code: str, is_responding: Callable[[str], bool], now_ns: int
    ) -> None:
        """Publish the connection alarms of the next devices that have responded for `HOLD_NS`."""
        if not isinstance(alarms, AlarmService):
            return
        self._doubted_ns.update({name: now_ns for name in self._doubted_ns if not is_responding(name)})
        verified = [name for name, at_ns in self._doubted_ns.items() if now_ns - at_ns > HOLD_NS]
        fault = Fault(code=code, text=_TEXT, priority=AlarmPriority.HIGH)
        for name in verified[:PER_SECOND]:
            del self._doubted_ns[name]
            alarms.restate_absent(name, fault, part=CONNECTION_PART)

    def update_loss(self, alarms: ReportedAlarms, losses: LossAlarm, gateway: str) -> None:
        """Publish `data lost` as inactive once an operator has acknowledged all losses."""
        if isinstance(alarms, AlarmService):
            losses.end_unrecorded(lambda fault, part: alarms.restate_absent(gateway, fault, part=part))


def _possible_alarms(site: Site, report: HealthReport) -> Iterator[tuple[Group, str, AlarmPriority]]:
    yield (site.name, ""), "disk", AlarmPriority.URGENT
    for code in ("clock", "certificate"):
        yield (site.name, ""), code, AlarmPriority.MEDIUM
    for name in site.links:
        yield (link_source(name), ""), "down", AlarmPriority.HIGH
        yield (link_source(name), ""), HALTED, AlarmPriority.HIGH
        yield (link_source(name), ""), "degraded", AlarmPriority.MEDIUM
    for name in site.uplinks:
        for code in ("down", "degraded", "backlog"):
            yield (uplink_source(name), UPLINK_PART), code, AlarmPriority.MEDIUM
    if (sites := site.section(ConnectedSites)) is not None:
        for name in sites.other_sites:
            yield (site_source(name), ""), "not reached", AlarmPriority.MEDIUM
    components = [(item.facts.kind, item.facts.name) for item in report.verdicts]
    components += [(ComponentKind.SERVICE, name) for name in _LISTED_ONLY_IF_FAILING]
    for kind, name in components:
        if kind not in _WITH_OWN_SOURCE and (kind, name) != (ComponentKind.JOURNAL, JOURNAL_NAME):
            yield (site.name, kind.value), component_code(name), AlarmPriority.MEDIUM
