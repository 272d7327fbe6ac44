"""The history of which patient each device was assigned to.

No I/O or clock: times are passed as arguments.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from gateway.core.documents.patients import Patient

KEEP_NS: Final = 30 * 86_400 * 1_000_000_000  # history kept for late values and resent messages
PER_DEVICE_MAX: Final = 1000


class Assignment(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The assignment of a device to a patient during [from_ns, to_ns)."""

    device: str
    patient: Patient
    from_ns: int
    to_ns: int | None = None  # None while it is current
    by: str  # the user or message type that made the assignment


class Assignments:
    """The assignments of all devices.

    Lists are replaced rather than mutated, because other threads read them.
    """

    def __init__(self, saved: Iterable[Assignment] = ()) -> None:
        self._by_device: dict[str, tuple[Assignment, ...]] = {}
        for assignment in saved:
            self._by_device[assignment.device] = (*self._by_device.get(assignment.device, ()), assignment)

    def all(self) -> tuple[Assignment, ...]:
        """Return all assignments, for saving."""
        return tuple(assignment for history in self._by_device.values() for assignment in history)

    def restore(self, earlier: Iterable[Assignment]) -> None:
        """Roll back to an earlier result of `all`."""
        self._by_device = Assignments(earlier)._by_device  # noqa: SLF001 - same class

    def current(self, device: str) -> Assignment | None:
        """Return a device's current assignment, or None."""
        last = next(reversed(self._by_device.get(device, ())), None)
        return last if last is not None and last.to_ns is None else None

    def patient_of(self, device: str, time_ns: int) -> Patient | None:
        """Return the patient that a device was assigned to at a given time.

        See `AssignedPatients.patient_of`.
        """
        for assignment in reversed(self._by_device.get(device, ())):
            if assignment.from_ns <= time_ns and (assignment.to_ns is None or time_ns < assignment.to_ns):
                return assignment.patient
        return None

    def assign(self, device: str, patient: Patient, from_ns: int, *, by: str) -> None:
        """Assign a device to a patient from `from_ns` on, replacing any later assignments."""
        self.end(device, from_ns)
        before = self._by_device.get(device, ())
        new = Assignment(device=device, patient=patient, from_ns=from_ns, by=by)
        retained = [
            assignment
            for assignment in before
            if assignment.to_ns is None or assignment.to_ns > from_ns - KEEP_NS
        ]
        self._by_device[device] = (*retained[-PER_DEVICE_MAX + 1 :], new)

    def end(self, device: str, at_ns: int) -> bool:
        """Unassign a device from `at_ns` on, and return whether that changed anything."""
        before = self._by_device.get(device, ())
        cut = [
            assignment
            if assignment.to_ns is not None and assignment.to_ns <= at_ns
            else msgspec.structs.replace(assignment, to_ns=at_ns)
            for assignment in before
            if assignment.from_ns < at_ns
        ]
        self._by_device[device] = tuple(cut)
        return tuple(cut) != before

    def devices_of(self, patient: Patient) -> list[str]:
        """Return the devices that are currently assigned to a patient.

        An assignment that was entered without an authority matches every patient with that ID.
        """

        def is_meant(assigned: Patient) -> bool:
            return assigned.is_same(patient) or (assigned.number == patient.number and not assigned.authority)

        return [
            device
            for device in self._by_device
            if (assignment := self.current(device)) is not None and is_meant(assignment.patient)
        ]

    def release_patient(self, patient: Patient, at_ns: int) -> list[str]:
        """End all assignments of a patient who has left, and return the released devices."""
        devices = self.devices_of(patient)
        for device in devices:
            self.end(device, at_ns)
        return devices

    def resume(self, device: str, patient: Patient) -> None:
        """Reopen a device's last assignment if it was to this patient, because it was ended by mistake."""
        history = self._by_device.get(device, ())
        if history and history[-1].patient.is_same(patient):
            self._by_device[device] = (*history[:-1], msgspec.structs.replace(history[-1], to_ns=None))

    def rename(self, old: Patient, new: Patient) -> None:
        """Replace a patient in all assignments, after a merge of two IDs or a change of the
        patient's data.
        """
        self._by_device = {
            device: tuple(
                msgspec.structs.replace(assignment, patient=new)
                if assignment.patient.is_same(old)
                else assignment
                for assignment in history
            )
            for device, history in self._by_device.items()
        }


class Beds(msgspec.Struct):
    """Bed occupancy according to ADT messages: location → patient."""

    patients: dict[str, Patient] = {}

    def where(self, patient: Patient) -> str | None:
        """Return a patient's location, or None."""
        return next(
            (location for location, occupant in self.patients.items() if occupant.is_same(patient)), None
        )

    def leave(self, patient: Patient) -> str | None:
        """Remove a patient from their bed, and return its location or None."""
        location = self.where(patient)
        if location is not None:
            del self.patients[location]
        return location


def devices_at(location: str, beds: Mapping[str, tuple[str, ...]]) -> tuple[str, ...]:
    """Return the devices at a location. The bed `ICU^3^A` also matches the more specific `ICU^3^A^CLINIC`."""
    parts = location.split("^")
    while parts:
        devices = beds.get("^".join(parts))
        if devices is not None:
            return devices
        parts.pop()
    return ()


def may_match_bed(bed: str, location: str) -> bool:
    """Return whether a location in a message can refer to this bed.

    It may be more specific, or name only the room.
    """
    return f"{location}^".startswith(f"{bed}^") or f"{bed}^".startswith(f"{location}^")
