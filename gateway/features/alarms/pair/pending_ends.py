"""Passes the ends of a standby's alarms to the active gateway, because receivers may show them as active.

Only the active gateway can tell whether the condition has ended for the pair: it may have the same alarm, or
the standby's may have cleared only because its link was closed.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from functools import cache
from itertools import islice
from typing import Final

from gateway.api.ports import Devices, Ports
from gateway.core.alarms import CONNECTION_PART, AlarmState, link_source, uplink_source
from gateway.core.health.components import ComponentKind, ComponentState
from gateway.core.pair.duty import Duty, OutputGate
from gateway.features.alarms.publishing.restatement import PER_SECOND
from gateway.features.alarms.saving.pair_state import End, Run
from gateway.features.alarms.service import AlarmService
from gateway.features.alarms.system.system_faults import HALTED
from gateway.pipeline.status.model import HealthReport
from gateway.pipeline.status.status import Status
from gateway.pipeline.status.verdicts import Verdict


class PendingEnds:
    """The ends that no active gateway has handled yet."""

    def __init__(self, ports: Ports) -> None:
        self.published_upto = 0  # the sequence number at the start or the last change of duty
        self._ports: Final = ports
        self._gate: Final = ports.host(OutputGate)
        self._ends: dict[str, End] = {}
        self._indexed_report: HealthReport | None = None
        self._verdicts: dict[str, Verdict] = {}  # from that report, by alarm source

    def attach(self, service: AlarmService) -> None:
        """Record the ends of a service's alarms, and continue with those that it has saved."""
        service.is_left_to_partner = self.record
        self._ends = service.pair_state.ends

    def describe_run(self, service: AlarmService) -> Run:
        """Return the argument for the partner's `meet`."""
        site = self._ports.site()
        alarms = {
            alarm.spec.name: alarm.state
            for alarm in service.actions.register.list_alarms()
            if alarm.state.is_active
            and alarm.spec.check is None
            # A device may report a fault only once, so its absence on the partner proves nothing.
            and (
                alarm.spec.source not in site.devices
                or alarm.spec.condition.startswith(f"{CONNECTION_PART} ")
            )
        }
        unpublished = {name: end.state for name, end in self._ends.items() if "/" not in end.state.source}
        return Run(site.pair.member if site.pair else 0, service.first_sequence, unpublished | alarms)

    def meet(self, service: AlarmService, partner: Run | None, active_there: Container[str] = ()) -> None:
        """Inherit the alarms that the partner has forgotten, as in a replacement."""
        if partner is None:  # its release does not describe it
            return
        before, service.pair_state.partner = service.pair_state.partner, partner
        if before != partner:
            service.save_later()
        if before is None or (before.member, before.first_sequence) == (
            partner.member,
            partner.first_sequence,
        ):
            return
        for name, state in before.system_alarms.items():
            if name not in partner.system_alarms:
                self._ends[name] = End(state, service.sequence_clock.now())
        if before.member != partner.member:  # it may have published any alarm just before it was lost
            names = [alarm.spec.name for alarm in service.actions.register.all() if alarm.spec.check]
            service.restatement.repeat(name for name in names if name not in active_there)

    def record(self, state: AlarmState, before: AlarmState) -> bool:
        """Record a change, and return whether this gateway must not publish it itself."""
        if state.is_active:
            self._ends.pop(state.name, None)
        if state.is_active or not before.is_active or self._gate.duty is Duty.ACTIVE:
            return False
        self._ends[state.name] = End(state, max(before.sequence, self.published_upto))
        is_of_tag = "/" in state.source
        return not is_of_tag and self._is_closed(state.source)

    def next_ends(self) -> list[End]:
        """Return some of the ends, in turn."""
        ends = list(islice(self._ends.values(), PER_SECOND))
        for end in ends:
            self._ends[end.state.name] = self._ends.pop(end.state.name)
        return ends

    def remove(self, service: AlarmService, handled: Iterable[tuple[str, int]]) -> None:
        """Forget ends, given by name and sequence number."""
        for name, sequence in handled:
            if name in self._ends and self._ends[name].state.sequence == sequence:
                del self._ends[name]
                service.save_later()

    def publish(self, service: AlarmService, ends: Iterable[End]) -> list[tuple[str, int]]:
        """On the active gateway, publish its own view of these alarms. Return those that are handled."""
        handled = []
        sample = cache(self._ports.host(Status).model.report)  # the last one may precede a takeover
        for state, active_upto in ends:
            if (alarm := service.actions.register.find(state.name)) is not None:
                if alarm.state.is_active or alarm.state.sequence <= max(active_upto, self.published_upto):
                    service.restatement.repeat([state.name])
            elif self._has_recovered(state, sample()):
                service.publish_ended(state)
            else:
                continue
            handled.append((state.name, state.sequence))
        return handled

    def _has_recovered(self, state: AlarmState, report: HealthReport) -> bool:
        connection = self._connection(state.source, report)
        if connection is ComponentState.DEGRADED:
            if state.condition == HALTED and (verdict := self._verdict(state.source, report)) is not None:
                return not verdict.facts.halted
            return not state.condition.endswith("degraded")
        return connection not in {ComponentState.DOWN, ComponentState.STARTING}

    def _is_closed(self, source: str) -> bool:
        """Return whether the link or uplink of a source is closed because this gateway is not active."""
        model = self._ports.host(Status).model
        verdict = self._verdict(source, model.last_report())
        if verdict is not None and verdict.state is not ComponentState.STANDBY:
            facts, devices = verdict.facts, self._ports.host(Devices)
            if facts.kind is ComponentKind.LINK and devices.driver_of_link(facts.name) is not None:
                return False
            verdict = self._verdict(source, model.report())  # it may have closed since the last sample
        return verdict is not None and verdict.state is ComponentState.STANDBY

    def _connection(self, source: str, report: HealthReport) -> ComponentState | None:
        """Return the state of the link, uplink or device that is the source of an alarm, if it is one."""
        if (verdict := self._verdict(source, report)) is None:
            return None
        is_lost = source in verdict.facts.outages and verdict.state is not ComponentState.STANDBY
        return ComponentState.DOWN if is_lost else verdict.state

    def _verdict(self, source: str, report: HealthReport) -> Verdict | None:
        """Return the verdict on the link or uplink to which the source of an alarm belongs."""
        if report is not self._indexed_report:
            self._indexed_report = report
            self._verdicts = {link_source(name): verdict for name, verdict in report.links.items()}
            for verdict in report.verdicts:
                if verdict.facts.kind is ComponentKind.UPLINK:
                    self._verdicts[uplink_source(verdict.facts.name)] = verdict
        device = self._ports.site().devices.get(source)
        return self._verdicts.get(source if device is None else link_source(device.link))
