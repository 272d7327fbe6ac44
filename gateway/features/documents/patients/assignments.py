"""Who had which device when. Pure: times come in as arguments."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

from gateway.core.patients import Patient

KEEP_NS: Final = (
    30 * 86_400 * 1_000_000_000
)  # for values that come late, and for messages that are sent again
PER_DEVICE_MAX: Final = 1000


class Assignment(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One patient at one device, in [from_ns, to_ns)."""

    device: str
    patient: Patient
    from_ns: int
    to_ns: int | None = None  # None: still
    by: str  # who said so: a person, or the type of a message


class Assignments:
    """Of all devices. Lists are replaced, never changed: other threads read them."""

    def __init__(self, known: Iterable[Assignment] = ()) -> None:
        self._by_device: dict[str, tuple[Assignment, ...]] = {}
        for one in known:
            self._by_device[one.device] = (*self._by_device.get(one.device, ()), one)

    def all(self) -> tuple[Assignment, ...]:
        """To be kept."""
        return tuple(one for several in self._by_device.values() for one in several)

    def restore(self, earlier: Iterable[Assignment]) -> None:
        """Roll back to an earlier result of `all`."""
        self._by_device = Assignments(earlier)._by_device  # noqa: SLF001 - of the same class

    def current(self, device: str) -> Assignment | None:
        """The one that has not ended."""
        last = next(reversed(self._by_device.get(device, ())), None)
        return last if last is not None and last.to_ns is None else None

    def patient_of(self, device: str, time_ns: int) -> Patient | None:
        """As `AssignedPatients.patient_of`."""
        for one in reversed(self._by_device.get(device, ())):
            if one.from_ns <= time_ns and (one.to_ns is None or time_ns < one.to_ns):
                return one.patient
        return None

    def begin(self, device: str, patient: Patient, from_ns: int, *, by: str) -> None:
        """From then on it measures this patient. What was said for later times holds no more."""
        self.end(device, from_ns)
        before = self._by_device.get(device, ())
        made = Assignment(device=device, patient=patient, from_ns=from_ns, by=by)
        kept = [one for one in before if one.to_ns is None or one.to_ns > from_ns - KEEP_NS]
        self._by_device[device] = (*kept[-PER_DEVICE_MAX + 1 :], made)

    def end(self, device: str, at_ns: int) -> bool:
        """From then on it measures nobody; whether it measured somebody."""
        before = self._by_device.get(device, ())
        cut = [
            one if one.to_ns is not None and one.to_ns <= at_ns else msgspec.structs.replace(one, to_ns=at_ns)
            for one in before
            if one.from_ns < at_ns
        ]
        self._by_device[device] = tuple(cut)
        return tuple(cut) != before

    def devices_of(self, patient: Patient) -> list[str]:
        """Which measure the patient now.

        Somebody at the bed may have named the number alone: whoever has it may be meant then.
        """

        def is_meant(one: Patient) -> bool:
            return one.is_same(patient) or (one.number == patient.number and not one.authority)

        return [
            device
            for device in self._by_device
            if (one := self.current(device)) is not None and is_meant(one.patient)
        ]

    def end_patient(self, patient: Patient, at_ns: int) -> list[str]:
        """The patient has left: the devices that are free now."""
        devices = self.devices_of(patient)
        for device in devices:
            self.end(device, at_ns)
        return devices

    def resume(self, device: str, patient: Patient) -> None:
        """That it was taken from this patient was a mistake: as if it had never happened."""
        several = self._by_device.get(device, ())
        if several and several[-1].patient.is_same(patient):
            self._by_device[device] = (*several[:-1], msgspec.structs.replace(several[-1], to_ns=None))

    def rename(self, old: Patient, new: Patient) -> None:
        """Two numbers are one patient, or its data are other ones now."""
        self._by_device = {
            device: tuple(
                msgspec.structs.replace(one, patient=new) if one.patient.is_same(old) else one
                for one in several
            )
            for device, several in self._by_device.items()
        }


class Beds(msgspec.Struct):
    """Who lies where, as admissions say it: location → patient."""

    patients: dict[str, Patient] = {}

    def where(self, patient: Patient) -> str | None:
        """The location of a patient."""
        return next((place for place, one in self.patients.items() if one.is_same(patient)), None)

    def leave(self, patient: Patient) -> str | None:
        """The patient is there no more; where it was."""
        place = self.where(patient)
        if place is not None:
            del self.patients[place]
        return place


def devices_at(place: str, beds: Mapping[str, tuple[str, ...]]) -> tuple[str, ...]:
    """The devices of a bed. `ICU^3^A` also stands for `ICU^3^A^CLINIC`, which says more."""
    parts = place.split("^")
    while parts:
        found = beds.get("^".join(parts))
        if found is not None:
            return found
        parts.pop()
    return ()


def may_be_one(bed: str, place: str) -> bool:
    """Whether a message can mean this bed: it may say more of it, or only the room."""
    return f"{place}^".startswith(f"{bed}^") or f"{bed}^".startswith(f"{place}^")
