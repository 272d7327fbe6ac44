"""Access to patient data is audited before the data is returned."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace

from drivers.hl7.documents import KIND
from gateway.api.request import Response
from gateway.config.keys.patients import PatientsSection
from gateway.core.errors import StorageError
from gateway.disk.filesystem import RealFileSystem
from gateway.features.documents.patients.api import PATH, routes
from gateway.features.documents.patients.service import AssignedDevices
from tests.api.v1_rig import make_ports, make_router, send
from tests.pipeline.journal.support import ManualClock


async def request_patients(folder: Path) -> list[Response]:
    """Confirm an assignment, then list the patients twice: with a working audit log, and after a disk
    failure.
    """
    has_failed = False

    async def work_now(work) -> object:
        if has_failed:
            raise StorageError("audit: Input/output error")
        return work()

    devices = AssignedDevices(
        filesystem=RealFileSystem(), state=folder, clock=ManualClock(), run_in_thread=work_now,
        types={"hl7v2": KIND},
    )  # fmt: skip
    await devices.use(PatientsSection.model_validate({"adt": "his", "beds": {"ICU^3": "monitor-3"}}))
    confirm = "do=confirm&device=monitor-3&number=4711&by=anna"
    responses: list[Response] = []
    router = make_router(
        routes(make_ports(SimpleNamespace(patient_source=lambda: devices), clock=ManualClock()))
    )
    for method, query in (("PUT", confirm), ("GET", ""), ("GET", "")):
        has_failed = len(responses) == 2
        responses.append(await send(router, method, f"{PATH}?{query}", who="root"))
    devices.close()
    return responses


def test_patient_data_is_withheld_while_the_audit_log_cannot_be_written(tmp_path: Path) -> None:
    confirmed, seen, hidden = asyncio.run(request_patients(tmp_path))
    assert (confirmed.code, seen.code, hidden.code) == (200, 200, 503)
    assert b"4711" in seen.body
    assert b"4711" not in hidden.body
    assert b"the audit log cannot be written" in hidden.body
    (file,) = (tmp_path / "audit").glob("patients-*")
    assert [line.split(b'"did":"')[1].split(b'"')[0] for line in file.read_bytes().splitlines()] == [
        b"confirm",
        b"look",
        b"look",
    ]
