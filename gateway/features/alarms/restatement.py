"""Publishes the state of alarms after a crash, since a receiver may still show them as active."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from gateway.core.alarms import AlarmState
from gateway.core.quality import BAD
from gateway.features.alarms.alarm import ClockReading
from gateway.features.alarms.events import AlarmEvents
from gateway.features.alarms.no_data import NoDataWatch
from gateway.features.alarms.register import AlarmRegister

PER_SECOND: Final = 50  # few enough not to delay a new alarm


class Restatement:
    """The alarms whose state receivers may have wrong. Each is published once its condition is known."""

    def __init__(self, register: AlarmRegister, events: AlarmEvents) -> None:
        self.names: tuple[str, ...] = ()
        self._register: Final = register
        self._events: Final = events
        self._last_before = register.last

    def repeat(self, names: Iterable[str]) -> None:
        """Publish these alarms again, because the other gateway of a pair may have published them last."""
        self.names = tuple(dict.fromkeys((*names, *self.names)))
        self._last_before = self._register.last

    def publish_ended(self, states: Iterable[AlarmState], now: ClockReading) -> None:
        """Queue `normal` for the alarms that ended just before a crash, and that this run does not have."""
        for state in {state.name: state for state in states}.values():
            if self._register.find(state.name) is None:
                final = replace(self._register.final_state(state, now), comment=state.comment)
                self._events.add(final, replace(state, is_active=True))

    def publish(self, watches: Iterable[NoDataWatch], now: ClockReading) -> bool:
        """Queue the next states, and return whether there were any. Call it every second."""
        if not self.names:
            return False
        has_data = {watch.alarm for watch in watches if watch.has_data}
        remaining, count = list[str](), 0
        for index, name in enumerate(self.names):
            if count == PER_SECOND:
                remaining += self.names[index:]
                break
            alarm = self._register.find(name)
            if alarm is None or alarm.state.sequence > self._last_before:
                continue  # it is removed, or this run has published it
            has_value = not alarm.reading.quality & BAD
            is_known = has_value or alarm in has_data or alarm.spec.check is None
            if not is_known or alarm.delay_started_ns is not None:
                remaining.append(name)
                continue
            state = self._register.propose_state(alarm, now)
            self._events.add(state, alarm.state)
            count += 1
        self.names = tuple(remaining)
        return bool(count)
