"""Faults that devices report by themselves: each is an alarm for as long as it is in the device's set."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final

import msgspec

from gateway.core.alarms import AlarmState, Fault
from gateway.core.quality import BAD, COMM_LOST
from gateway.features.alarms.alarm import Alarm, AlarmSpec, ClockReading, Reading
from gateway.features.alarms.register import AlarmRegister

FAULTS_MAX: Final = 10_000  # of all devices; a device that reports ever new codes must not fill the memory


class SavedFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """Which set of a device a fault was in, over a restart."""

    name: str
    part: str = ""


class ReportedFaults:
    """What each part of each device reported last."""

    def __init__(self, register: AlarmRegister) -> None:
        self._register: Final = register
        self._sets: dict[tuple[str, str], dict[str, Alarm]] = {}  # (device, part) → by code
        self.refused = 0  # faults for which there was no room
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def report(self, device: str, faults: Collection[Fault], part: str, now: ClockReading) -> None:
        """As `ReportedAlarms.report`."""
        known = self._sets.setdefault((device, part), {})
        codes = {fault.code: fault for fault in faults}
        for code, alarm in list(known.items()):
            if code not in codes:
                self._register.judge(alarm, Reading(), now, holds=False)
                self._forget_normal(known, code, now)
        for code, fault in codes.items():
            spec = _spec(device, part, fault)
            found = known.get(code)
            if found is None:
                if self._count >= FAULTS_MAX:
                    self.refused += 1
                    continue
                found = known[code] = self._register.add(spec)
                self._count += 1
            elif found.spec != spec:
                found.describe(spec)
            reading = Reading(value=fault.value, source_time_ns=fault.source_time_ns)
            self._register.judge(found, reading, now, holds=True)

    def active(self, device: str, part: str) -> list[Fault]:
        """As `ActiveFaults.active_faults`."""
        return [
            Fault(code=code, text=alarm.spec.text, priority=alarm.spec.priority)
            for code, alarm in self._sets.get((device, part), {}).items()
            if alarm.state.is_active
        ]

    def lost(self, device: str, now: ClockReading) -> None:
        """As `ReportedAlarms.lost`."""
        for (name, _part), known in self._sets.items():
            for alarm in known.values() if name == device else ():
                self._register.doubt(alarm, Reading(quality=BAD | COMM_LOST), now)

    def forget_normal(self, now: ClockReading) -> None:
        """Those that cleared and were acknowledged since."""
        for known in self._sets.values():
            for code in list(known):
                self._forget_normal(known, code, now)

    def _forget_normal(self, known: dict[str, Alarm], code: str, now: ClockReading) -> None:
        if not known[code].is_listed:
            self._register.remove(known.pop(code), now)
            self._count -= 1

    # Over a reload and a restart

    def specs(self, devices: Collection[str]) -> Iterator[AlarmSpec]:
        """Of all that devices of the new configuration have reported; the others are forgotten."""
        self._sets = {place: known for place, known in self._sets.items() if place[0] in devices}
        self._count = sum(map(len, self._sets.values()))
        for known in self._sets.values():
            yield from (alarm.spec for alarm in known.values())

    def saved(self) -> tuple[SavedFault, ...]:
        """What `restore` needs besides the states."""
        return tuple(
            [
                SavedFault(alarm.spec.name, part)
                for (_device, part), known in self._sets.items()
                for alarm in known.values()
                if alarm.is_listed
            ]
        )

    def restore(self, saved: Iterable[SavedFault], states: Iterable[AlarmState]) -> None:
        """What was there before a restart, until devices report anew. Call `specs` after it."""
        parts = {one.name: one.part for one in saved}
        for state in states:
            part = parts.get(state.name)
            if part is None:
                continue
            spec = AlarmSpec(
                source=state.source, condition=state.condition, priority=state.priority, text=state.text
            )
            code = state.condition.removeprefix(_prefix(part))
            self._sets.setdefault((state.source, part), {})[code] = self._register.add(spec, state)
            self._count += 1


def _prefix(part: str) -> str:
    return f"{part} " if part else ""


def _spec(device: str, part: str, fault: Fault) -> AlarmSpec:
    return AlarmSpec(
        source=device,
        condition=f"{_prefix(part)}{fault.code}",
        priority=fault.priority,
        text=fault.text,
    )
