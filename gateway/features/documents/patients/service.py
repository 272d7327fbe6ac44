"""Patient tracking in the `documents` service, driven by the configuration, ADT messages and
bedside staff.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.api.request import ApiError
from gateway.config.keys.patients import PatientsSection
from gateway.core.clock import Clock
from gateway.core.documents.document import DocumentKind
from gateway.core.documents.patients import AdmissionKind, Patient
from gateway.core.errors import StorageError
from gateway.core.formatting import rfc3339
from gateway.core.tasks import RunInThread
from gateway.disk.audit.series import Series
from gateway.disk.filesystem import FileSystem
from gateway.features.documents.patients.api import DeviceList, DeviceView, PatientRequest
from gateway.features.documents.patients.register import PatientRegister


class PatientAuditRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An audit record in `audit/patients-*`: a user listed the patients or changed a device assignment."""

    time: str
    by: str
    did: str
    device: str = ""
    since: str = ""


class AssignedDevices:
    """Manages the patient register and its audit log, on the event loop.

    `register` is None if there is no `patients` section.
    """

    def __init__(
        self,
        *,
        filesystem: FileSystem,
        state: Path,
        clock: Clock,
        run_in_thread: RunInThread,
        types: Mapping[str, DocumentKind],
    ) -> None:
        self.register: PatientRegister | None = None
        self._filesystem: Final = filesystem
        self._state: Final = state
        self._clock: Final = clock
        self._run_in_thread: Final = run_in_thread
        self._types: Final = types
        self._audit: Series | None = None

    async def use(self, section: PatientsSection | None) -> None:
        """Apply a `patients` section, opening the register if necessary. Raises `StorageError`."""
        if section is None:
            self.register = None
        elif self.register is not None:
            self.register.section = section
        else:
            await self._run_in_thread(lambda: self._open(section))

    def _open(self, section: PatientsSection) -> None:
        audit = Series(self._filesystem, self._state / "audit", "patients")
        audit.open()
        self._audit = audit
        kinds = (kind for kind in self._types.values() if isinstance(kind, AdmissionKind))
        self.register = PatientRegister(
            section,
            next(kinds),
            filesystem=self._filesystem,
            state=self._state,
            clock=self._clock,
            run_in_thread=self._run_in_thread,
        )

    def close(self) -> None:
        """Close the audit file and drop the register."""
        if self._audit is not None:
            self._audit.close()
            self._audit = None
        self.register = None

    async def apply_message(self, data: bytes) -> None:
        """Apply an ADT message. See `PatientRegister.apply_message`."""
        if self.register is None:
            raise StorageError("patient tracking is not active")
        await self.register.apply_message(data)

    # User requests

    async def list_assignments(self, *, by: str) -> DeviceList:
        """Audit the access and return the devices with their patients.

        See `PatientSource.list_assignments`.
        """
        try:
            await self._write(PatientAuditRecord(time=self._now(), by=by, did="look"))
        except StorageError as error:
            raise ApiError(503, f"access denied because the audit log cannot be written: {error}") from None
        return self._device_list()

    def _device_list(self) -> DeviceList:
        register = self.register
        if register is None:
            return DeviceList(())
        views = []
        for bed, devices in register.section.beds.items():
            occupant = register.patient_in(bed)
            for device in devices:
                current = register.assignments.current(device)
                views.append(
                    DeviceView(
                        device=device,
                        bed=bed,
                        patient="" if current is None else current.patient.number,
                        authority="" if current is None else current.patient.authority,
                        since="" if current is None else rfc3339(current.from_ns),
                        by="" if current is None else current.by,
                        in_bed="" if occupant is None else occupant.number,
                    )
                )
        return DeviceList(tuple(views))

    async def execute(self, request: PatientRequest) -> DeviceList:
        """Audit and apply a change of assignment. See `PatientSource.execute`."""
        register = self.register
        try:
            if register is None:
                raise ValueError("patients are not configured on this gateway")
            patient = self._patient(register, request)
            since = rfc3339(request.at_ns)
            line = PatientAuditRecord(
                time=self._now(), by=request.by, did=request.action, device=request.device, since=since
            )
            await self._write(line)
            if patient is None:
                register.assignments.end(request.device, request.at_ns)
            else:
                register.assignments.assign(request.device, patient, request.at_ns, by=request.by)
            await register.save()
        except ValueError as error:
            raise ApiError(409, str(error)) from None
        except StorageError as error:
            raise ApiError(503, str(error)) from None
        return await self.list_assignments(by=request.by)

    @staticmethod
    def _patient(register: PatientRegister, request: PatientRequest) -> Patient | None:
        """Return the patient that a request assigns, or None for a release.

        Raises `ValueError` with a user-facing message.
        """
        bed = register.bed_of(request.device)
        if not bed:
            raise ValueError(f"{request.device} is not assigned to a bed: see `beds` in the configuration")
        if request.action == "release":
            return None
        occupant = register.patient_in(bed)
        if not request.number:
            if occupant is None:
                raise ValueError(f"no patient is admitted to {bed}: specify the patient's number")
            return occupant
        if (
            occupant is not None
            and request.number == occupant.number
            and request.authority in {"", occupant.authority}
        ):
            return occupant
        candidates = [
            patient for patient in register.beds.patients.values() if patient.number == request.number
        ]
        if request.authority:
            candidates = [patient for patient in candidates if patient.authority == request.authority]
        if len(candidates) > 1:
            raise ValueError("several patients have this number: also specify the assigning authority")
        return candidates[0] if candidates else Patient(number=request.number, authority=request.authority)

    async def _write(self, line: PatientAuditRecord) -> None:
        audit = self._audit
        if audit is not None:
            await self._run_in_thread(lambda: audit.write(line, sync=True))

    def _now(self) -> str:
        return rfc3339(self._clock.wall_ns())
