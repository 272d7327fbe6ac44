"""Publishes the state of alarms after a crash or a failed disk, since a receiver may show them as active."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from msgspec.structs import replace

from gateway.core.alarms import AlarmState, Fault
from gateway.features.alarms.evaluation.alarm import Alarm, AlarmSpec, ClockReading
from gateway.features.alarms.evaluation.known_conditions import KnownConditions
from gateway.features.alarms.evaluation.no_data import NoDataWatch
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.publishing.events import AlarmEvents

PER_SECOND: Final = 50  # few enough not to delay a new alarm


class AbsentFault(NamedTuple):
    """A fault that a gateway has verified to be absent. It is transmitted within a pair."""

    source: str
    part: str
    fault: Fault


class Restatement:
    """The alarms whose state receivers may have wrong. Each is published once its condition is known."""

    def __init__(self, register: AlarmRegister, events: AlarmEvents) -> None:
        self.names: tuple[str, ...] = ()
        # by name: the absent faults of a pair's gateway, until the partner is known to lack them too
        self.absent: Final[dict[str, AbsentFault]] = {}
        self._register: Final = register
        self._events: Final = events
        self._last_before = register.last
        self._conditions: Final = KnownConditions()

    def repeat(self, names: Iterable[str]) -> None:
        """Publish these alarms again, because the other gateway of a pair may have published them last."""
        self.names = tuple(dict.fromkeys((*names, *self.names)))
        self._last_before = self._register.last

    def publish_ended(self, states: Iterable[AlarmState], now: ClockReading) -> None:
        """Queue `normal` for the alarms that ended just before a crash, and that this run does not have."""
        for state in {state.name: state for state in states}.values():
            if self._register.find(state.name) is None:
                final = self._register.final_state(state, now)
                final = replace(final, comment=state.comment, comment_by=state.comment_by)
                self._events.add(final, replace(state, is_active=True))

    def publish_absent(self, spec: AlarmSpec, now: ClockReading) -> None:
        """Queue `normal` for a fault, or its state if the register has it."""
        if self._register.find(spec.name) is None:
            alarm = Alarm(spec)
            self._events.add(self._register.propose_state(alarm, now), alarm.state)
        elif spec.name not in self.names:
            self.names += (spec.name,)

    def publish(self, watches: Iterable[NoDataWatch], now: ClockReading) -> None:
        """Queue the next states. Call it every second."""
        if not self.names:
            return
        self._conditions.update(watches, now.monotonic_ns)
        remaining, count = list[str](), 0
        for index, name in enumerate(self.names):
            if count == PER_SECOND:
                remaining += self.names[index:]
                break
            alarm = self._register.find(name)
            if alarm is None or alarm.state.sequence > self._last_before:
                continue  # it is removed, or this run has published it
            if not self._conditions.is_known(alarm):
                remaining.append(name)
                continue
            state = self._register.propose_state(alarm, now)
            self._events.add(state, alarm.state)
            count += 1
        self.names = tuple(remaining)
        if not remaining:
            self._conditions.clear()
