"""The state machine of all alarms, according to ISA-18.2 §10.2. No I/O: the caller passes the time.

When a condition changes, the alarm is raised or cleared after its delay. For an operator action,
`propose_state` computes the new state without changing anything, so that it can be saved before `accept`
applies it.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import count
from typing import Any, Final

import msgspec

from gateway.core.alarms import REMOVED_COMMENT, AlarmPriority, AlarmState
from gateway.core.quality import BAD, BLOCKED, NOT_YET_READ, Quality, is_awaited
from gateway.features.alarms.evaluation.alarm import Alarm, AlarmSpec, ClockReading, Reading
from gateway.features.alarms.evaluation.flood import FloodCounter

UNSHELVED: Final[dict[str, Any]] = {"shelved_until_ns": None, "is_shelved_once": False}
ChangeCallback = Callable[[AlarmState, AlarmState], None]
"""A callback that receives an alarm's new state and its previous state."""


class AlarmRegister:
    """All alarms, keyed by name. `on_change` is called on every change."""

    def __init__(self, on_change: ChangeCallback, *, first: int = 1) -> None:
        """`first` is the sequence number of the next change."""
        self._on_change: Final = on_change
        self.last = first - 1  # sequence number of the last change
        self.sequence_floor: Callable[[], int] = lambda: 0  # in a pair, `SequenceClock.now`
        self._alarms: dict[str, Alarm] = {}
        self._listed: Final[dict[str, Alarm]] = {}
        self._groups: dict[str, list[Alarm]] = {}
        self._due: list[tuple[int, int, Alarm]] = []  # heap of running delays
        self._pushes: Final = count()
        self._shelved: Final[dict[str, int]] = {}  # monotonic end of shelving, by alarm name
        self.shelve_max_ns: int | None = None  # also limits shelving that is restored after a restart
        self.flood: Final = FloodCounter(0)
        self._flood_alarm: Alarm | None = None  # the alarm that indicates a flood

    # Lookup and configuration

    def find(self, name: str) -> Alarm | None:
        """Return the alarm with this name, or None."""
        return self._alarms.get(name)

    def all(self) -> Collection[Alarm]:
        """Return all alarms, including those in the normal state."""
        return self._alarms.values()

    def list_alarms(self) -> Collection[Alarm]:
        """Return the alarms that appear in the alarm list, unsorted."""
        return self._listed.values()

    def get(self, name: str) -> Alarm:
        """Return the alarm with this name, which must exist."""
        return self._alarms[name]

    def set(self, specs: Iterable[AlarmSpec], now: ClockReading, *, known: Iterable[AlarmState] = ()) -> None:
        """Replace the alarm definitions. Alarms that remain keep their state; the others are removed.

        `known` holds the states that were saved before a restart.
        """
        before, self._alarms = self._alarms, {}
        states = {state.name: state for state in known}
        for spec in specs:
            alarm = before.pop(spec.name, None)
            if alarm is None:
                alarm = Alarm(spec, states.get(spec.name))
                alarm.wait_for_value()
            alarm.set_spec(spec)
            self._alarms[spec.name] = alarm
            if alarm.is_listed:
                self._list(alarm, now)
        self._groups = {}
        for alarm in self._alarms.values():
            if alarm.spec.group:
                self._groups.setdefault(alarm.spec.group, []).append(alarm)
        for alarm in before.values():
            self.remove(alarm, now)

    def resume(self, states: Iterable[AlarmState]) -> None:
        """Note the restored states that are certain to be the last that the previous run has published."""
        for state in states:
            if (alarm := self._listed.get(state.name)) is not None and alarm.state.sequence == state.sequence:
                alarm.resumed = state

    def watch_flood(self, alarm: Alarm | None, limit: int) -> None:
        """Configure flood detection: `alarm` is active while more than `limit` alarms are raised in ten
        minutes.
        """
        self._flood_alarm, self.flood.limit = alarm, limit

    def add(self, spec: AlarmSpec, before: AlarmState | None = None) -> Alarm:
        """Add an alarm that is not in the configuration. `before` is its state from before a restart."""
        alarm = self._alarms[spec.name] = Alarm(spec, before)
        alarm.wait_for_value()
        return alarm

    def remove(self, alarm: Alarm, now: ClockReading) -> None:
        """Remove an alarm. If it was listed, subscribers receive a final state."""
        self._alarms.pop(alarm.spec.name, None)
        alarm.delay_started_ns = None
        if alarm.is_listed:
            self._set(alarm, self.final_state(alarm.state, now), now)

    def final_state(self, last: AlarmState, now: ClockReading) -> AlarmState:
        """Return the state that tells receivers that an alarm is removed."""
        return AlarmState(
            source=last.source,
            condition=last.condition,
            priority=last.priority,
            text=last.text,
            comment=REMOVED_COMMENT,
            changed_ns=now.wall_ns,
            sequence=self._next_sequence(),
        )

    def announce(self, alarm: Alarm, now: ClockReading) -> None:
        """Report a state that an alarm has received from another name or an earlier configuration."""
        state = self.propose_state(alarm, now)
        alarm.state = Alarm(alarm.spec).state
        self._set(alarm, state, now)

    # Process values

    def evaluate(self, alarm: Alarm, reading: Reading, now: ClockReading, *, holds: bool) -> None:
        """Update an alarm from a usable value. `holds` is whether its condition is met."""
        if reading.quality and alarm.spec.is_undecided(reading, holds=holds):
            self.mark_bad_value(alarm, msgspec.structs.replace(reading, is_undecided=True), now)
            return
        previous, alarm.reading = alarm.reading, reading
        is_active = alarm.state.is_active
        if holds is is_active:
            alarm.delay_started_ns = None
        else:
            delay_ns = alarm.spec.off_delay_ns if is_active else alarm.spec.on_delay_ns
            if alarm.delay_started_ns is None:
                alarm.delay_started_ns = now.monotonic_ns
            elif alarm.bad_since_ns is not None:
                # A short gap only pauses the delay. Otherwise an unreliable link could suppress the alarm.
                gap_ns = now.monotonic_ns - alarm.bad_since_ns
                alarm.delay_started_ns = (
                    now.monotonic_ns if gap_ns >= delay_ns else alarm.delay_started_ns + gap_ns
                )
            alarm.bad_since_ns = None
            if now.monotonic_ns - alarm.delay_started_ns >= delay_ns:
                self._toggle(alarm, now)
                return
            self._schedule(alarm, alarm.delay_started_ns + delay_ns)
        is_outdated = previous.is_undecided and alarm.state.quality != reading.quality
        is_first = previous.quality == BAD | NOT_YET_READ
        if (alarm.state.quality & BAD or is_outdated or is_first) and alarm.is_listed:
            self._set_quality(alarm, reading.quality, now)

    def raise_late(self, alarm: Alarm, reading: Reading, now: ClockReading) -> None:
        """Raise an inactive alarm for an older event. The caller then evaluates the current value."""
        if not alarm.state.is_active:
            current, alarm.reading = alarm.reading, reading
            self._toggle(alarm, now)
            alarm.reading = current

    def mark_bad_value(self, alarm: Alarm, reading: Reading, now: ClockReading) -> None:
        """Record a bad or undecided value, for which the condition is unknown.

        The alarm keeps its state but shows the quality.
        """
        alarm.reading = reading
        if alarm.delay_started_ns is not None and alarm.bad_since_ns is None:
            alarm.bad_since_ns = now.monotonic_ns
        # Other reasons of a bad value can alternate with each scan, so only the first is published.
        difference = alarm.state.quality ^ reading.quality
        is_shown = not (difference if reading.is_undecided else difference & (BAD | BLOCKED))
        if alarm.resumed is not None and alarm.state.is_active:  # receivers have the previous run's quality
            is_shown = is_shown and is_awaited(reading.quality)
        if alarm.is_listed and not is_shown:
            self._set_quality(alarm, reading.quality, now)

    def _set_quality(self, alarm: Alarm, quality: Quality, now: ClockReading) -> None:
        """Publish a quality. If the previous run has published the same, repeat its message."""
        published = alarm.published_state()
        if published is alarm.resumed and published.quality == quality:
            self._next_sequence()  # the list of active alarms changes, and takes its number from `last`
            self._set(alarm, published, now)
        else:
            self._update(alarm, now, quality=quality)

    def _toggle(self, alarm: Alarm, now: ClockReading) -> None:
        """Raise the alarm if it is inactive, or clear it if it is active."""
        alarm.delay_started_ns = None
        state = alarm.state
        if state.is_active:
            facts = _facts_of(alarm.reading)
            if state.is_shelved_once:
                facts |= UNSHELVED
            self._update(
                alarm, now, is_active=False, is_latched=alarm.spec.latch, onset_value=state.value, **facts
            )
        else:
            self.raise_alarm(alarm, now)

    def raise_alarm(self, alarm: Alarm, now: ClockReading) -> None:
        """Begin a new, unacknowledged occurrence of an alarm, even if it is active already."""
        state, facts = alarm.state, _facts_of(alarm.reading)
        if not state.is_silenced_by_operator and alarm is not self._flood_alarm:
            self.flood.add(now.monotonic_ns)
            facts |= {"comment": "", "comment_by": "", "changed_by": ""}
        state = self.propose_state(
            alarm,
            now,
            is_active=True,
            is_latched=False,
            is_acknowledged=False,
            is_confirmed=False,
            is_first_out=self._is_first_out(alarm, now),
            is_suppressed=self.flood.is_flood and alarm.spec.priority < AlarmPriority.URGENT,
            onset_ns=now.wall_ns,
            onset_value=None,
            **facts,
        )
        self._set(alarm, msgspec.structs.replace(state, onset_sequence=state.sequence), now)
        self._update_flood_alarm(now)

    def _is_first_out(self, alarm: Alarm, now: ClockReading) -> bool:
        """Return whether the alarm is first out: no earlier alarm of its group is still unacknowledged.

        Alarms that are raised by the same scan tie.
        """
        group = alarm.spec.group
        return bool(group) and not any(
            not other.state.is_acknowledged and other.state.onset_ns != now.wall_ns
            for other in self._groups.get(group, ())
            if other is not alarm and not other.state.is_silenced_by_operator
        )

    def _update_flood_alarm(self, now: ClockReading) -> None:
        alarm = self._flood_alarm
        if alarm is not None and self.flood.is_flood is not alarm.state.is_active:
            alarm.reading = Reading(value=self.flood.count)
            self._toggle(alarm, now)

    # Timers

    def deadline_ns(self) -> int | None:
        """Return the monotonic time at which `due` must next be called, or None."""
        return self._due[0][0] if self._due else None

    def _schedule(self, alarm: Alarm, due_ns: int) -> None:
        if alarm.due_ns is None or due_ns < alarm.due_ns:
            alarm.due_ns = due_ns
            heapq.heappush(self._due, (due_ns, next(self._pushes), alarm))

    def due(self, now: ClockReading) -> None:
        """Raise or clear the alarms whose delay has expired.

        An alarm with a bad value waits for the next good one.
        """
        while self._due and self._due[0][0] <= now.monotonic_ns:
            due_ns, _, alarm = heapq.heappop(self._due)
            if alarm.due_ns != due_ns:
                continue  # stale entry: the alarm was rescheduled to an earlier time
            alarm.due_ns = None
            if alarm.delay_started_ns is None or alarm.reading.quality & BAD or alarm.reading.is_undecided:
                continue
            delay_ns = alarm.spec.off_delay_ns if alarm.state.is_active else alarm.spec.on_delay_ns
            if now.monotonic_ns - alarm.delay_started_ns >= delay_ns:
                self._toggle(alarm, now)
            else:
                self._schedule(alarm, alarm.delay_started_ns + delay_ns)

    def each_second(self, now: ClockReading) -> None:
        """Expire shelving and floods.

        Shelving expires by either clock, so that a wrong clock cannot prolong it.
        """
        for name, until_ns in list(self._shelved.items()):
            if (alarm := self._alarms.get(name)) is None:
                continue
            if until_ns <= now.monotonic_ns or (alarm.state.shelved_until_ns or 0) <= now.wall_ns:
                self._update(alarm, now, **UNSHELVED)
        self.flood.update(now.monotonic_ns)
        self._update_flood_alarm(now)

    # Operator actions

    def accept(self, state: AlarmState, now: ClockReading) -> None:
        """Apply a state that `propose_state` computed."""
        alarm = self._alarms[state.name]
        self._set(alarm, state, now)

    def propose_state(self, alarm: Alarm, now: ClockReading, **changes: Any) -> AlarmState:
        """Return the alarm's next state with these changes, without applying it."""
        return msgspec.structs.replace(
            alarm.state, **changes, changed_ns=now.wall_ns, sequence=self._next_sequence()
        )

    # Internals

    def _next_sequence(self) -> int:
        self.last = max(self.last + 1, self.sequence_floor())
        return self.last

    def _update(self, alarm: Alarm, now: ClockReading, **changes: Any) -> None:
        self._set(alarm, self.propose_state(alarm, now, **changes), now)

    def _set(self, alarm: Alarm, state: AlarmState, now: ClockReading) -> None:
        before, alarm.state, alarm.resumed = alarm.state, state, None
        if before.is_silenced_by_operator and not state.is_silenced_by_operator:
            alarm.unsilenced_sequence = state.sequence
        if state.shelved_until_ns != before.shelved_until_ns:
            self._shelved.pop(alarm.spec.name, None)
        if alarm.is_listed:
            self._list(alarm, now)
        else:
            self._listed.pop(alarm.spec.name, None)
            self._shelved.pop(alarm.spec.name, None)
        self._on_change(state, before)

    def _list(self, alarm: Alarm, now: ClockReading) -> None:
        name, until_ns = alarm.spec.name, alarm.state.shelved_until_ns
        self._listed[name] = alarm
        if until_ns is None:
            self._shelved.pop(name, None)
        elif name not in self._shelved:
            # After a restart the wall clock may be behind, even before the alarm's last change.
            wait_ns = until_ns - max(now.wall_ns, alarm.state.changed_ns)
            self._shelved[name] = now.monotonic_ns + min(wait_ns, self.shelve_max_ns or wait_ns)

    def persistent_states(self, proposed: Iterable[AlarmState] = ()) -> Iterator[AlarmState]:
        """Yield the states that must survive a restart, with the `proposed` states replacing the current
        ones.
        """
        states = {name: alarm.published_state() for name, alarm in self._listed.items()}
        states |= {state.name: state for state in proposed}
        yield from states.values()


def _facts_of(reading: Reading) -> dict[str, Any]:
    """Return the fields of an alarm's state that come from its reading."""
    return {"value": reading.value, "quality": reading.quality, "source_time_ns": reading.source_time_ns}
