"""Patients, beds and devices of a running gateway: on disk before anybody is told that something holds."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.patients import PatientsSection
from gateway.core.clock import Clock
from gateway.core.patients import Admission, Event, Patient, TellsAdmissions
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import PATIENTS
from gateway.disk.whole import WholeFile
from gateway.features.documents.patients.assignments import (
    Assignment,
    Assignments,
    Beds,
    devices_at,
    may_be_one,
)


class SavedPatients(msgspec.Struct, frozen=True, omit_defaults=True):
    """What is on disk."""

    beds: dict[str, Patient] = {}
    assignments: tuple[Assignment, ...] = ()


class PatientRegister:
    """Implements `AssignedPatients`."""

    def __init__(
        self,
        section: PatientsSection,
        kind: TellsAdmissions,
        *,
        filesystem: FileSystem,
        state: Path,
        clock: Clock,
        run_in_thread: RunInThread,
    ) -> None:
        """`kind`: who reads messages about admissions. Blocks; raises `StorageError`."""
        self.section = section
        self._kind: Final = kind
        self._file: Final = WholeFile(filesystem, state / PATIENTS)
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        saved = self._file.read_json(SavedPatients, default=SavedPatients())
        self.beds: Final = Beds(dict(saved.beds))
        self.assignments: Final = Assignments(saved.assignments)

    def patient_of(self, device: str, time_ns: int) -> Patient | None:
        """As `AssignedPatients.patient_of`."""
        return self.assignments.patient_of(device, time_ns)

    def bed_of(self, device: str) -> str:
        """Where the device stands, as the configuration says it; empty where it says nothing."""
        return next((bed for bed, devices in self.section.beds.items() if device in devices), "")

    def patient_in(self, bed: str) -> Patient | None:
        """Who lies there, as admissions say it."""
        return next(
            (one for place, one in self.beds.patients.items() if place == bed or place.startswith(f"{bed}^")),
            None,
        )

    async def take(self, data: bytes) -> None:
        """An ADT message. On disk when this returns. Raises ValueError for people, and `StorageError`."""
        admissions = self._kind.admissions(data)
        if not admissions:
            return
        beds, assignments = dict(self.beds.patients), self.assignments.all()
        try:
            for admission in admissions:
                self._follow(admission)
            body = self._encoded()
        except Exception:  # the message will be set aside, so no part of it may take effect
            self.beds.patients = beds
            self.assignments.restore(assignments)
            raise
        await self._run_in_thread(lambda: self._file.write(body))

    async def save(self) -> None:
        """Raises `StorageError`."""
        body = self._encoded()
        await self._run_in_thread(lambda: self._file.write(body))

    def _encoded(self) -> bytes:
        return msgspec.json.encode(SavedPatients(self.beds.patients, self.assignments.all()))

    # What admissions say

    def _follow(self, admission: Admission) -> None:
        patient, now_ns = admission.patient, self._clock.wall_ns()
        at_ns = now_ns if admission.at_ns is None else min(admission.at_ns, now_ns)  # their clock may be fast
        if admission.event is Event.LEAVES:
            self.beds.leave(patient)
            self.assignments.end_patient(patient, at_ns)
        elif admission.event is Event.CHANGES or (
            admission.event is Event.IS_MERGED and admission.old is not None
        ):
            self._rename(admission.old or patient, patient)
        elif admission.place:
            self._arrive(admission, at_ns)

    def _arrive(self, admission: Admission, at_ns: int) -> None:
        patient, place = admission.patient, admission.place
        if (before := self.beds.leave(patient)) is not None and before != place:
            for device in devices_at(before, self.section.beds):
                self._free(device, patient, at_ns)
        if admission.event is Event.MOVES:
            self._leave_others(patient, place, at_ns)
        self.beds.patients[place] = patient
        for device in devices_at(place, self.section.beds):
            current = self.assignments.current(device)
            if current is not None and current.patient.is_same(patient):
                continue
            if current is not None:  # somebody else lies there now
                self.assignments.end(device, at_ns)
            if admission.event is Event.RETURNS:
                self.assignments.resume(device, patient)
            elif self.section.assign == "adt":
                self.assignments.begin(device, patient, at_ns, by=admission.name)

    def _free(self, device: str, patient: Patient, at_ns: int) -> None:
        current = self.assignments.current(device)
        if current is not None and current.patient.is_same(patient):
            self.assignments.end(device, at_ns)

    def _leave_others(self, patient: Patient, place: str, at_ns: int) -> None:
        """People may have confirmed a device at a bed where no message had put the patient."""
        for device in self.assignments.devices_of(patient):
            current = self.assignments.current(device)
            is_older = current is not None and current.from_ns < at_ns  # else they know better
            if is_older and not may_be_one(self.bed_of(device), place):
                self.assignments.end(device, at_ns)

    def _rename(self, old: Patient, new: Patient) -> None:
        self.assignments.rename(old, new)
        patients: Mapping[str, Patient] = self.beds.patients
        self.beds.patients = {place: new if one.is_same(old) else one for place, one in patients.items()}
