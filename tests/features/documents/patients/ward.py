"""A ward whose devices are assigned to patients."""

from __future__ import annotations

import asyncio
from pathlib import Path

from drivers.hl7.documents import KIND
from gateway.config.keys.patients import PatientsSection
from gateway.disk.filesystem import RealFileSystem
from gateway.features.documents.patients.register import PatientRegister
from tests.pipeline.journal.support import ManualClock

S = 1_000_000_000
NOON = 1_767_225_600 * S  # 2026-01-01T00:00:00Z
BEDS = {"ICU^3^A": ["monitor-3", "pump-3a"], "ICU^4": "monitor-4"}


class Ward:
    """A patient register with a virtual clock."""

    def __init__(self, folder: Path, assign: str = "adt") -> None:
        self.clock = ManualClock()
        self.clock.now_wall_ns = NOON
        self.folder, self.assign = folder, assign
        self.register = self.open_register()

    def open_register(self) -> PatientRegister:
        async def now(work) -> object:
            return work()

        section = PatientsSection.model_validate({"adt": "his", "beds": BEDS, "assign": self.assign})
        return PatientRegister(
            section, KIND, filesystem=RealFileSystem(), state=self.folder, clock=self.clock, run_in_thread=now
        )

    def adt(self, event: str, number: str, bed: str = "", *, at: int = 0, rest: str = "") -> None:
        time = f"202601010{at // 3600}{at // 60 % 60:02}{at % 60:02}+0000"
        message = (
            f"MSH|^~\\&|HIS|WARD|||{time}||ADT^{event}|C|P|2.5\rEVN||{time}\r"
            f"PID|||{number}^^^CLINIC||DOE^JANE\rPV1||I|{bed}\r{rest}"
        )
        self.clock.now_wall_ns = max(self.clock.now_wall_ns, NOON + at * S)
        asyncio.run(self.register.apply_message(message.encode()))

    def patient_number(self, device: str, at: float) -> str:
        patient = self.register.patient_of(device, NOON + int(at * S))
        return "" if patient is None else patient.number
