"""The patients, beds and device assignments of a running gateway.

A change is on disk before it is acknowledged.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.keys.patients import PatientsSection
from gateway.core.clock import Clock
from gateway.core.documents.patients import Admission, AdmissionKind, Event, Patient
from gateway.core.errors import StorageError
from gateway.core.tasks import RunInThread
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import PATIENTS
from gateway.disk.state_file import StateFile, as_json
from gateway.features.documents.patients.assignments import (
    Assignment,
    Assignments,
    Beds,
    devices_at,
    may_match_bed,
)


class SavedPatients(msgspec.Struct, frozen=True, omit_defaults=True):
    """The content of the patients file."""

    beds: dict[str, Patient] = {}
    assignments: tuple[Assignment, ...] = ()


class PatientRegister:
    """Tracks bed occupancy and device assignments, and saves them. Implements `AssignedPatients`."""

    def __init__(
        self,
        section: PatientsSection,
        kind: AdmissionKind,
        *,
        filesystem: FileSystem,
        state: Path,
        clock: Clock,
        run_in_thread: RunInThread,
    ) -> None:
        """Load the saved state. `kind` parses admission messages. Blocks, and raises `StorageError`."""
        self.section = section
        self._kind: Final = kind
        self._file: Final = StateFile(
            AtomicFile(filesystem, state / PATIENTS),
            as_json(SavedPatients),
            consequence="a restart restores the earlier assignments of patients to devices",
        )
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        saved = self._file.load() or SavedPatients()
        self.beds: Final = Beds(dict(saved.beds))
        self.assignments: Final = Assignments(saved.assignments)

    def patient_of(self, device: str, time_ns: int) -> Patient | None:
        """Return the patient that a device was assigned to at a given time.

        See `AssignedPatients.patient_of`.
        """
        return self.assignments.patient_of(device, time_ns)

    def bed_of(self, device: str) -> str:
        """Return a device's configured bed, or an empty string if it has none."""
        return next((bed for bed, devices in self.section.beds.items() if device in devices), "")

    def patient_in(self, bed: str) -> Patient | None:
        """Return the patient in a bed according to ADT messages, or None."""
        return next(
            (
                patient
                for location, patient in self.beds.patients.items()
                if location == bed or location.startswith(f"{bed}^")
            ),
            None,
        )

    async def apply_message(self, data: bytes) -> None:
        """Apply an ADT message. The result is on disk when this returns.

        Raises `ValueError` with a user-facing message, or `StorageError`.
        """
        admissions = self._kind.admissions(data)
        if not admissions:
            return
        beds, assignments = dict(self.beds.patients), self.assignments.all()
        try:
            for admission in admissions:
                self._apply_admission(admission)
            self._stage()
        except Exception:  # the message will be dead-lettered, so no part of it may take effect
            self.beds.patients = beds
            self.assignments.restore(assignments)
            raise
        await self._run_in_thread(self._flush)

    async def save(self) -> None:
        """Write the beds and assignments to disk. Raises `StorageError`."""
        self._stage()
        await self._run_in_thread(self._flush)

    def _stage(self) -> None:
        self._file.stage(SavedPatients(self.beds.patients, self.assignments.all()))

    def _flush(self) -> None:
        # The change is not undone, because results would then go to the device's previous patient.
        if not self._file.flush() and (error := self._file.error):
            raise StorageError(f"{error}; the change is in effect, but a restart undoes it until it is saved")

    # Applying admission events

    def _apply_admission(self, admission: Admission) -> None:
        patient, now_ns = admission.patient, self._clock.wall_ns()
        # the sender's clock may be fast
        at_ns = now_ns if admission.at_ns is None else min(admission.at_ns, now_ns)
        if admission.event is Event.LEAVES:
            self.beds.leave(patient)
            self.assignments.release_patient(patient, at_ns)
        elif admission.event is Event.CHANGES or (
            admission.event is Event.IS_MERGED and admission.old is not None
        ):
            self._rename(admission.old or patient, patient)
        elif admission.place:
            self._arrive(admission, at_ns)

    def _arrive(self, admission: Admission, at_ns: int) -> None:
        patient, location = admission.patient, admission.place
        if (before := self.beds.leave(patient)) is not None and before != location:
            for device in devices_at(before, self.section.beds):
                self._free(device, patient, at_ns)
        if admission.event is Event.MOVES:
            self._release_other_beds(patient, location, at_ns)
        self.beds.patients[location] = patient
        for device in devices_at(location, self.section.beds):
            current = self.assignments.current(device)
            if current is not None and current.patient.is_same(patient):
                continue
            if current is not None:  # the bed has a different patient now
                self.assignments.end(device, at_ns)
            if admission.event is Event.RETURNS:
                self.assignments.resume(device, patient)
            elif self.section.assign == "adt":
                self.assignments.assign(device, patient, at_ns, by=admission.name)

    def _free(self, device: str, patient: Patient, at_ns: int) -> None:
        current = self.assignments.current(device)
        if current is not None and current.patient.is_same(patient):
            self.assignments.end(device, at_ns)

    def _release_other_beds(self, patient: Patient, location: str, at_ns: int) -> None:
        """End a moved patient's assignments at other beds.

        A user may have confirmed a device at a bed where no message had placed the patient.
        """
        for device in self.assignments.devices_of(patient):
            current = self.assignments.current(device)
            is_older = current is not None and current.from_ns < at_ns  # a newer assignment takes precedence
            if is_older and not may_match_bed(self.bed_of(device), location):
                self.assignments.end(device, at_ns)

    def _rename(self, old: Patient, new: Patient) -> None:
        self.assignments.rename(old, new)
        patients: Mapping[str, Patient] = self.beds.patients
        self.beds.patients = {
            location: new if patient.is_same(old) else patient for location, patient in patients.items()
        }
