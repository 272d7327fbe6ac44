"""Decides when the receivers of `alarms: publish` need the state of alarms."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Final

from gateway.api.ports import Ports, UplinkMessages
from gateway.core.pair.duty import Duty, OutputGate
from gateway.features.alarms.evaluation.alarm import ClockReading
from gateway.features.alarms.evaluation.no_data import NoDataWatch
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.plan import AlarmPlan
from gateway.features.alarms.publishing.events import AlarmEvents
from gateway.features.alarms.publishing.repetition import Repetition
from gateway.pipeline.delivery.resend_pause import ResendPause
from gateway.pipeline.status.status import Status

if TYPE_CHECKING:  # imported only for a site that publishes the list
    from gateway.features.alarms.evaluation.undecided import Undecided
    from gateway.features.alarms.publishing.active_list import ActiveList


class _Receiver:
    """The receiver of one rule."""

    def __init__(self, uplink: str, repetition: Repetition, last: int) -> None:
        self.uplink = uplink
        self.repetition: Final = repetition
        self.pause: Final = ResendPause()
        self.offline_after: int | None = last  # while it is not connected: later changes are in its backlog
        self.lost_upto: int | None = None  # set if it may have lost the changes up to this number


class AlarmReceivers:
    """Repeats alarms for new and emptied receivers, and publishes the lists of active alarms."""

    def __init__(self, register: AlarmRegister, events: AlarmEvents, ports: Ports) -> None:
        self.identities: tuple[str, ...] = ()  # as in `SavedAlarms.receivers`
        self._register: Final = register
        self._events: Final = events
        self._ports: Final = ports
        self._gate: Final = ports.host(OutputGate)
        self._receivers: dict[str, _Receiver] = {}  # by identity
        self._lists: list[ActiveList] = []
        self._sources: Collection[str] = ()
        self._undecided: Undecided | None = None
        self._duty = self._gate.duty, self._gate.term  # for which `_undecided` was made

    def configure(self, plan: AlarmPlan, *, upto: int) -> None:
        """Apply a plan whose alarms are in the register. Its rules get the changes above `upto`."""
        informed, self.identities = self.identities, tuple(plan.receivers)
        previous, self._receivers = self._receivers, {}
        for identity, uplink in plan.receivers.items():
            receiver = self._receivers[identity] = previous.get(identity) or _Receiver(
                uplink, Repetition(identity, self._register, self._events), upto
            )
            receiver.uplink = uplink
            if identity not in informed:
                listed_first = (*self._register.list_alarms(), *self._register.all())
                receiver.repetition.request([alarm.spec.name for alarm in listed_first], upto=upto)
        self._sources = plan.fault_devices | plan.linked_devices
        self._configure_lists(plan)

    def _configure_lists(self, plan: AlarmPlan) -> None:
        previous, self._lists = self._lists, []
        for spec in plan.active_lists:
            from gateway.features.alarms.publishing.active_list import ActiveList

            active_list = next((item for item in previous if item.spec == spec), None) or ActiveList(
                spec, self._register, self._ports.host(UplinkMessages), self._ports.supervisor.launch
            )
            active_list.invalidate()
            self._lists.append(active_list)
        if not self._lists:
            self._undecided = None

    def may_be_empty(self, uplink: str) -> None:
        """Request the listed alarms for the receivers of an uplink that has just connected."""
        for receiver in self._receivers.values():
            if receiver.uplink == uplink:
                receiver.lost_upto = receiver.offline_after or self._register.last
                receiver.offline_after = None

    def leave_to_partner(self) -> None:
        """Discard the requests of a standby, because the active gateway has made the same."""
        for receiver in self._receivers.values():
            receiver.repetition.pending.clear()

    def pending(self) -> Iterator[str]:
        """Yield the names of the alarms that a receiver has yet to get."""
        for receiver in self._receivers.values():
            yield from receiver.repetition.owed()

    def repeat(self, watches: Collection[NoDataWatch], now: ClockReading) -> None:
        """Queue the next repetitions. Call it every second."""
        for receiver in self._receivers.values():
            if not self._ports.host(UplinkMessages).connection(receiver.uplink):
                receiver.offline_after = receiver.offline_after or self._register.last
            else:
                receiver.offline_after = None
                self._request_lost(receiver, now.monotonic_ns)
            receiver.repetition.publish(watches, now)

    def _request_lost(self, receiver: _Receiver, now_ns: int) -> None:
        if (upto := receiver.lost_upto) is None or now_ns < receiver.pause.not_before_ns:
            return
        receiver.lost_upto = None
        names = [
            alarm.spec.name
            for alarm in self._register.list_alarms()
            if alarm.state.sequence <= upto or alarm.state.is_silenced_by_operator
        ]
        if names:
            receiver.repetition.request(names, upto=upto)
            receiver.pause.start(now_ns)

    def publish_lists(self, watches: Collection[NoDataWatch], now: ClockReading) -> None:
        """Publish the lists that have changed. Call it every second."""
        duty = self._gate.duty
        if not self._lists or duty is Duty.STANDBY:
            self._undecided = None
            return
        if self._undecided is None or self._duty != (duty, self._gate.term):
            from gateway.features.alarms.evaluation.undecided import Undecided

            ports, self._duty = self._ports, (duty, self._gate.term)
            report = ports.host(Status).model.last_report
            self._undecided = Undecided(
                self._register, self._sources, site=ports.site, report=report, clock=ports.site_clock
            )
            for active_list in self._lists:
                active_list.invalidate()
        self._undecided.update(watches, now.monotonic_ns)
        for active_list in self._lists:
            active_list.publish_if_due(self._undecided, now, is_paired=duty is not Duty.SINGLE)

    def warnings(self) -> list[str]:
        """Return the reasons why brokers reject the lists."""
        return [active_list.error for active_list in self._lists if active_list.error]
