"""Repeats the state of alarms for the receiver of one rule, if it is new or may have lost them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from gateway.features.alarms.evaluation.alarm import Alarm, ClockReading
from gateway.features.alarms.evaluation.known_conditions import KnownConditions
from gateway.features.alarms.evaluation.no_data import NoDataWatch
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.publishing.events import AlarmEvents
from gateway.features.alarms.publishing.restatement import PER_SECOND


class Repetition:
    """The alarms that one receiver still has to get. Other receivers do not get these messages."""

    def __init__(self, receiver: str, register: AlarmRegister, events: AlarmEvents) -> None:
        # by name: the sequence number above which the receiver gets the alarm's changes anyway
        self.pending: Final[dict[str, int]] = {}
        self._receiver: Final = receiver
        self._register: Final = register
        self._events: Final = events
        self._conditions: Final = KnownConditions()

    def request(self, names: Iterable[str], *, upto: int) -> None:
        """Repeat these alarms, unless they have a published change with a sequence number above `upto`."""
        for name in names:
            self.pending[name] = max(upto, self.pending.get(name, 0))

    def owed(self) -> Iterator[str]:
        """Yield the pending alarms that the receiver does not get as a change anyway."""
        for name, upto in self.pending.items():
            if (alarm := self._register.find(name)) is not None and _is_owed(alarm, upto):
                yield name

    def publish(self, watches: Iterable[NoDataWatch], now: ClockReading) -> None:
        """Queue the next states. Call it every second."""
        if not self.pending:
            return
        self._conditions.update(watches, now.monotonic_ns)
        done, count = list[str](), 0
        for name, upto in self.pending.items():
            if count == PER_SECOND:
                break
            alarm = self._register.find(name)
            if alarm is not None and _is_owed(alarm, upto):
                if not alarm.state.is_active and not self._conditions.is_known(alarm):
                    continue
                # The number of a normal alarm is not saved, and 0 would lose against an outdated message.
                state = alarm.published_state()
                if not state.sequence:
                    state = self._register.propose_state(alarm, now)
                self._events.repeat(state, only_to=self._receiver)
                count += 1
            done.append(name)
        for name in done:
            del self.pending[name]
        if not self.pending:
            self._conditions.clear()


def _is_owed(alarm: Alarm, upto: int) -> bool:
    return alarm.state.sequence <= upto or alarm.state.is_silenced_by_operator
