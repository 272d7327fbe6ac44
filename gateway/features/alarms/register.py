"""All alarms with their states, as ISA-18.2 §10.2 has them. Pure: time comes in as an argument.

A condition that turns waits for its delay, then the alarm becomes active or clears. What people do is worked
out by `proposed`, which changes nothing, so that it can be on disk before `accept` makes it true.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import count
from typing import Any, Final

import msgspec

from gateway.core.alarms import GONE, AlarmPriority, AlarmState
from gateway.core.quality import BAD
from gateway.features.alarms.alarm import Alarm, AlarmSpec, ClockReading, Reading
from gateway.features.alarms.flood import FloodCounter

UNSHELVED: Final[dict[str, Any]] = {"shelved_until_ns": None, "is_shelved_once": False}
Told = Callable[[AlarmState, AlarmState], None]
"""(state, the one before it)"""


class AlarmRegister:
    """By name. `told` is called at each change."""

    def __init__(self, told: Told, *, first: int = 1) -> None:
        """`first`: the sequence of the next change."""
        self._told: Final = told
        self.last = first - 1  # sequence of the last change
        self._alarms: dict[str, Alarm] = {}
        self._listed: Final[dict[str, Alarm]] = {}
        self._groups: dict[str, list[Alarm]] = {}
        self._due: list[tuple[int, int, Alarm]] = []  # delays under way
        self._pushes: Final = count()
        self._shelved: Final[dict[str, int]] = {}  # by name, until when by the monotonic clock
        self.shelve_max_ns: int | None = None  # also limits shelving that is restored
        self.flood: Final = FloodCounter(0)
        self._flood_alarm: Alarm | None = None  # what tells of a flood

    # What there is

    def find(self, name: str) -> Alarm | None:
        """One alarm."""
        return self._alarms.get(name)

    def all(self) -> Collection[Alarm]:
        """Every one, also those that are normal."""
        return self._alarms.values()

    def listed(self) -> Collection[Alarm]:
        """Those that people see in the list, in no order."""
        return self._listed.values()

    def get(self, name: str) -> Alarm:
        """One that is surely there."""
        return self._alarms[name]

    def set(self, specs: Iterable[AlarmSpec], now: ClockReading, *, known: Iterable[AlarmState] = ()) -> None:
        """These are the alarms from now on. Those that stay keep their state; those that are gone end.

        `known`: states from before a restart.
        """
        before, self._alarms = self._alarms, {}
        states = {one.name: one for one in known}
        for spec in specs:
            alarm = before.pop(spec.name, None)
            if alarm is None:
                alarm = Alarm(spec, states.get(spec.name))
                alarm.wait_for_value()
            alarm.describe(spec)
            self._alarms[spec.name] = alarm
            if alarm.is_listed:
                self._list(alarm, now)
        self._groups = {}
        for alarm in self._alarms.values():
            if alarm.spec.group:
                self._groups.setdefault(alarm.spec.group, []).append(alarm)
        for alarm in before.values():
            self.remove(alarm, now)

    def watch_flood(self, alarm: Alarm | None, limit: int) -> None:
        """`alarm` is active while there are more new alarms than `limit` in ten minutes."""
        self._flood_alarm, self.flood.limit = alarm, limit

    def add(self, spec: AlarmSpec, before: AlarmState | None = None) -> Alarm:
        """One that the configuration does not know of. `before`: how it was before a restart."""
        alarm = self._alarms[spec.name] = Alarm(spec, before)
        alarm.wait_for_value()
        return alarm

    def remove(self, alarm: Alarm, now: ClockReading) -> None:
        """It is there no longer. Who saw it in the list is told."""
        self._alarms.pop(alarm.spec.name, None)
        alarm.turned_ns = None
        if alarm.is_listed:
            state = AlarmState(
                source=alarm.spec.source,
                condition=alarm.spec.condition,
                priority=alarm.spec.priority,
                text=alarm.spec.text,
                comment=GONE,
                changed_ns=now.wall_ns,
                sequence=self._number(),
            )
            self._set(alarm, state, now)

    # What the plant does

    def judge(self, alarm: Alarm, reading: Reading, now: ClockReading, *, holds: bool) -> None:
        """A value that can be used says whether the condition holds."""
        alarm.reading = reading
        is_active = alarm.state.is_active
        if holds is is_active:
            alarm.turned_ns = None
        else:
            delay_ns = alarm.spec.off_delay_ns if is_active else alarm.spec.on_delay_ns
            if alarm.turned_ns is None:
                alarm.turned_ns = now.monotonic_ns
            elif alarm.bad_since_ns is not None:
                # A short gap only pauses the delay. Otherwise an unreliable link could suppress the alarm.
                gap_ns = now.monotonic_ns - alarm.bad_since_ns
                alarm.turned_ns = now.monotonic_ns if gap_ns >= delay_ns else alarm.turned_ns + gap_ns
            alarm.bad_since_ns = None
            if now.monotonic_ns - alarm.turned_ns >= delay_ns:
                self._turn(alarm, now)
                return
            self._look_again(alarm, alarm.turned_ns + delay_ns)
        if alarm.state.quality & BAD and alarm.is_listed:
            self._put(alarm, now, quality=reading.quality)

    def raise_late(self, alarm: Alarm, reading: Reading, now: ClockReading) -> None:
        """Raise an inactive alarm for an older event. The caller then judges the current value."""
        if not alarm.state.is_active:
            current, alarm.reading = alarm.reading, reading
            self._turn(alarm, now)
            alarm.reading = current

    def doubt(self, alarm: Alarm, reading: Reading, now: ClockReading) -> None:
        """Its value is bad, so nobody knows whether the condition holds. The alarm stays, and says so."""
        alarm.reading = reading
        if alarm.turned_ns is not None and alarm.bad_since_ns is None:
            alarm.bad_since_ns = now.monotonic_ns
        if alarm.is_listed and not alarm.state.quality & BAD:
            self._put(alarm, now, quality=reading.quality)

    def _turn(self, alarm: Alarm, now: ClockReading) -> None:
        """The alarm becomes active, or clears."""
        alarm.turned_ns = None
        state, reading = alarm.state, alarm.reading
        facts: dict[str, Any] = {
            "value": reading.value,
            "quality": reading.quality,
            "source_time_ns": reading.source_time_ns,
        }
        if state.is_active:
            if state.is_shelved_once:
                facts |= UNSHELVED
            self._put(
                alarm, now, is_active=False, is_latched=alarm.spec.latch, onset_value=state.value, **facts
            )
            return
        if not state.is_silenced_by_people and alarm is not self._flood_alarm:
            self.flood.add(now.monotonic_ns)
            facts |= {"comment": "", "changed_by": ""}
        state = self.proposed(
            alarm,
            now,
            is_active=True,
            is_latched=False,
            is_acknowledged=False,
            is_confirmed=False,
            is_first_out=self._is_first(alarm, now),
            is_suppressed=self.flood.is_flood and alarm.spec.priority < AlarmPriority.URGENT,
            onset_ns=now.wall_ns,
            onset_value=None,
            **facts,
        )
        self._set(alarm, msgspec.structs.replace(state, onset_sequence=state.sequence), now)
        self._look_at_flood(now)

    def _is_first(self, alarm: Alarm, now: ClockReading) -> bool:
        """Whether no other one of its group came before it and waits for somebody. Those of one scan tie."""
        group = alarm.spec.group
        return bool(group) and not any(
            not one.state.is_acknowledged and one.state.onset_ns != now.wall_ns
            for one in self._groups.get(group, ())
            if one is not alarm and not one.state.is_silenced_by_people
        )

    def _look_at_flood(self, now: ClockReading) -> None:
        alarm = self._flood_alarm
        if alarm is not None and self.flood.is_flood is not alarm.state.is_active:
            alarm.reading = Reading(value=self.flood.count)
            self._turn(alarm, now)

    # Time

    def deadline_ns(self) -> int | None:
        """When `due` has something to do; monotonic."""
        return self._due[0][0] if self._due else None

    def _look_again(self, alarm: Alarm, due_ns: int) -> None:
        if alarm.due_ns is None or due_ns < alarm.due_ns:
            alarm.due_ns = due_ns
            heapq.heappush(self._due, (due_ns, next(self._pushes), alarm))

    def due(self, now: ClockReading) -> None:
        """Delays that are over. With a bad value nobody knows: the next good one decides."""
        while self._due and self._due[0][0] <= now.monotonic_ns:
            due_ns, _, alarm = heapq.heappop(self._due)
            if alarm.due_ns != due_ns:
                continue  # it was looked at sooner
            alarm.due_ns = None
            if alarm.turned_ns is None or alarm.reading.quality & BAD:
                continue
            delay_ns = alarm.spec.off_delay_ns if alarm.state.is_active else alarm.spec.on_delay_ns
            if now.monotonic_ns - alarm.turned_ns >= delay_ns:
                self._turn(alarm, now)
            else:
                self._look_again(alarm, alarm.turned_ns + delay_ns)

    def each_second(self, now: ClockReading) -> None:
        """End shelving and floods. Shelving ends by either clock, so that a wrong one cannot prolong it."""
        for name, until_ns in list(self._shelved.items()):
            if (alarm := self._alarms.get(name)) is None:
                continue
            if until_ns <= now.monotonic_ns or (alarm.state.shelved_until_ns or 0) <= now.wall_ns:
                self._put(alarm, now, **UNSHELVED)
        self.flood.look(now.monotonic_ns)
        self._look_at_flood(now)

    # What people do

    def accept(self, state: AlarmState, now: ClockReading) -> None:
        """What `proposed` worked out is true from now on."""
        alarm = self._alarms[state.name]
        self._set(alarm, state, now)

    def proposed(self, alarm: Alarm, now: ClockReading, **changes: Any) -> AlarmState:
        """Its next state with these changes. Nothing is changed yet."""
        return msgspec.structs.replace(
            alarm.state, **changes, changed_ns=now.wall_ns, sequence=self._number()
        )

    # Inside

    def _number(self) -> int:
        self.last += 1
        return self.last

    def _put(self, alarm: Alarm, now: ClockReading, **changes: Any) -> None:
        self._set(alarm, self.proposed(alarm, now, **changes), now)

    def _set(self, alarm: Alarm, state: AlarmState, now: ClockReading) -> None:
        before, alarm.state = alarm.state, state
        if state.shelved_until_ns != before.shelved_until_ns:
            self._shelved.pop(alarm.spec.name, None)
        if alarm.is_listed:
            self._list(alarm, now)
        else:
            self._listed.pop(alarm.spec.name, None)
            self._shelved.pop(alarm.spec.name, None)
        self._told(state, before)

    def _list(self, alarm: Alarm, now: ClockReading) -> None:
        name, until_ns = alarm.spec.name, alarm.state.shelved_until_ns
        self._listed[name] = alarm
        if until_ns is None:
            self._shelved.pop(name, None)
        elif name not in self._shelved:
            # After a restart the wall clock may be behind, even before the alarm's last change.
            wait_ns = until_ns - max(now.wall_ns, alarm.state.changed_ns)
            self._shelved[name] = now.monotonic_ns + min(wait_ns, self.shelve_max_ns or wait_ns)

    def saved(self, proposed: Iterable[AlarmState] = ()) -> Iterator[AlarmState]:
        """What must outlive a restart, with what is proposed in its place."""
        states = {name: alarm.state for name, alarm in self._listed.items()}
        states |= {one.name: one for one in proposed}
        yield from states.values()
