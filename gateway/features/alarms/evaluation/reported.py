"""Faults that devices report themselves. Each is an active alarm for as long as the device reports it."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final

import msgspec

from gateway.core.alarms import AlarmState, Fault
from gateway.core.quality import BAD, COMM_LOST, DISABLED
from gateway.features.alarms.evaluation.alarm import Alarm, AlarmSpec, ClockReading, Reading
from gateway.features.alarms.evaluation.register import AlarmRegister

# across all devices; a device that keeps reporting new codes must not exhaust memory
FAULTS_MAX: Final = 10_000


class SavedFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """Records which part of a device reported a fault, so that it can be restored after a restart."""

    name: str
    part: str = ""


class ReportedFaults:
    """Tracks the faults that each part of each device last reported, and their alarms."""

    def __init__(self, register: AlarmRegister) -> None:
        self._register: Final = register
        self._sets: dict[str, dict[str, dict[str, Alarm]]] = {}  # by device, part and fault code
        self.dropped = 0  # faults dropped because the limit was reached
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def report(self, device: str, faults: Collection[Fault], part: str, now: ClockReading) -> None:
        """Replace the active faults of one part of a device. See `ReportedAlarms.report`."""
        by_code = self._sets.setdefault(device, {}).setdefault(part, {})
        codes = {fault.code: fault for fault in faults}
        for code, alarm in list(by_code.items()):
            if code not in codes:
                self._register.evaluate(alarm, Reading(), now, holds=False)
                self._remove_if_normal(by_code, code, now)
        for code, fault in codes.items():
            spec = fault_spec(device, part, fault)
            fault_alarm = by_code.get(code)
            if fault_alarm is None:
                if self._count >= FAULTS_MAX:
                    self.dropped += 1
                    continue
                fault_alarm = by_code[code] = self._register.add(spec)
                self._count += 1
            elif fault_alarm.spec != spec:
                fault_alarm.set_spec(spec)
            reading = Reading(value=fault.value, source_time_ns=fault.source_time_ns)
            self._register.evaluate(fault_alarm, reading, now, holds=True)

    def raise_again(self, device: str, code: str, part: str, now: ClockReading) -> None:
        """Begin a new occurrence of an active fault. See `RepeatedFaults.raise_again`."""
        alarm = self._sets.get(device, {}).get(part, {}).get(code)
        if alarm is not None and alarm.state.is_active:
            self._register.raise_alarm(alarm, now)

    def active(self, device: str, part: str) -> list[Fault]:
        """Return the active faults of one part of a device. See `ActiveFaults.active_faults`."""
        return [
            Fault(code=code, text=alarm.spec.text, priority=alarm.spec.priority)
            for code, alarm in self._sets.get(device, {}).get(part, {}).items()
            if alarm.state.is_active
        ]

    def faulty_devices(self, part: str) -> set[str]:
        """Return the devices with an active fault of this part. See `FaultyDevices`."""
        return {device for device in self._sets if self.active(device, part)}

    def lost(self, device: str, now: ClockReading) -> None:
        """Mark a device's alarms as bad because communication is lost. See `ReportedAlarms.lost`."""
        for by_code in self._sets.get(device, {}).values():
            for alarm in by_code.values():
                self._register.mark_bad_value(alarm, Reading(quality=BAD | COMM_LOST), now)

    def set_disabled(self, devices: Collection[str], now: ClockReading) -> None:
        """Show which active faults are of disabled devices. After enabling, they are bad until a report."""
        for _part, by_code in self._parts():
            for alarm in by_code.values():
                if alarm.spec.source in devices and alarm.state.is_active:
                    self._register.mark_bad_value(alarm, Reading(quality=DISABLED), now)
                elif alarm.reading.quality == DISABLED:
                    self._register.mark_bad_value(alarm, Reading(quality=BAD | COMM_LOST), now)

    def remove_normal(self, now: ClockReading) -> None:
        """Remove the alarms that have cleared and been acknowledged."""
        for _part, by_code in self._parts():
            for code in list(by_code):
                self._remove_if_normal(by_code, code, now)

    def _parts(self) -> list[tuple[str, dict[str, Alarm]]]:
        """Return each part of each device with its alarms."""
        return [item for by_part in self._sets.values() for item in by_part.items()]

    def _remove_if_normal(self, by_code: dict[str, Alarm], code: str, now: ClockReading) -> None:
        if not by_code[code].is_listed:
            self._register.remove(by_code.pop(code), now)
            self._count -= 1

    # Reload and restart

    def specs(self, devices: Collection[str]) -> Iterator[AlarmSpec]:
        """Yield the definitions of the alarms that `devices` have reported, and discard those of other
        devices.
        """
        self._sets = {device: by_part for device, by_part in self._sets.items() if device in devices}
        self._count = sum(len(by_code) for _part, by_code in self._parts())
        for _part, by_code in self._parts():
            yield from (alarm.spec for alarm in by_code.values())

    def discard_removed(self) -> None:
        """Discard the faults whose alarms have been removed from the register."""
        for _part, by_code in self._parts():
            for code, alarm in list(by_code.items()):
                if self._register.find(alarm.spec.name) is not alarm:
                    del by_code[code]
                    self._count -= 1

    def to_saved(self) -> tuple[SavedFault, ...]:
        """Return the data that `restore` needs in addition to the alarm states."""
        return tuple(
            [
                SavedFault(alarm.spec.name, part)
                for part, by_code in self._parts()
                for alarm in by_code.values()
                if alarm.is_listed
            ]
        )

    def restore(self, saved: Iterable[SavedFault], states: Iterable[AlarmState]) -> None:
        """Restore the faults from before a restart, until the devices report again.

        Call `specs` afterwards.
        """
        parts = {fault.name: fault.part for fault in saved}
        for state in states:
            part = parts.get(state.name)
            if part is None:
                continue
            spec = AlarmSpec(
                source=state.source, condition=state.condition, priority=state.priority, text=state.text
            )
            code = state.condition.removeprefix(_prefix(part))
            by_code = self._sets.setdefault(state.source, {}).setdefault(part, {})
            by_code[code] = self._register.add(spec, state)
            self._count += 1


def _prefix(part: str) -> str:
    return f"{part} " if part else ""


def fault_spec(device: str, part: str, fault: Fault) -> AlarmSpec:
    """Return the definition of a fault's alarm."""
    return AlarmSpec(
        source=device,
        condition=f"{_prefix(part)}{fault.code}",
        priority=fault.priority,
        text=fault.text,
    )
