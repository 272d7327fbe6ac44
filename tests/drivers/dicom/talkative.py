"""DICOM peers that put the patient's identity into every possible field.

`python -m tests.drivers.dicom.talkative archive NAME NUMBER` runs an archive and prints its port. It serves
images and rejects store, move and procedure step requests.

`python -m tests.drivers.dicom.talkative modality NAME NUMBER PORT` reports procedure steps to a gateway, then
starts a retrieval and cancels it after the first image. It prints the statuses that it receives.
"""

from __future__ import annotations

import io
import sys
import threading
from collections.abc import Iterator
from typing import Any

from pydicom.dataset import Dataset, FileMetaDataset
from pydicom.filereader import dcmread
from pydicom.uid import ExplicitVRLittleEndian
from pynetdicom import AE, build_role, evt
from pynetdicom.sop_class import (
    ModalityPerformedProcedureStep as Step,
)
from pynetdicom.sop_class import (
    PatientRootQueryRetrieveInformationModelGet as PatientGet,
)
from pynetdicom.sop_class import (
    SecondaryCaptureImageStorage as Image,
)
from pynetdicom.sop_class import (
    StudyRootQueryRetrieveInformationModelFind as Find,
)
from pynetdicom.sop_class import (
    StudyRootQueryRetrieveInformationModelGet as Get,
)
from pynetdicom.sop_class import (
    StudyRootQueryRetrieveInformationModelMove as Move,
)

IMAGES = 20  # enough for a caller to cancel before the end


def image(name: str, number: str, instance: str) -> Dataset:
    """Return an image object without pixel data."""
    dataset = Dataset()
    dataset.SOPClassUID, dataset.SOPInstanceUID, dataset.Modality = Image, instance, "OT"
    dataset.StudyInstanceUID, dataset.SeriesInstanceUID = "1.2.3", "1.2.3.1"
    dataset.PatientName, dataset.PatientID, dataset.PatientSex = name, number, "F"
    dataset.file_meta = FileMetaDataset()
    dataset.file_meta.TransferSyntaxUID = ExplicitVRLittleEndian
    file = io.BytesIO()
    dataset.save_as(file, enforce_file_format=True)
    file.seek(0)
    return dcmread(file)


def failure_status(status: int, comment: str) -> Dataset:
    dataset = Dataset()
    dataset.Status, dataset.ErrorComment = status, comment
    return dataset


def archive(name: str, number: str) -> None:
    patient = f"{name} {number}"

    def find(event: evt.Event) -> Iterator[tuple[int, Dataset | None]]:
        study = image(name, number, "1.2.3.1.1")
        study.QueryRetrieveLevel = event.identifier.QueryRetrieveLevel
        study.StudyDescription = patient
        yield 0xFF00, study

    def get(_event: evt.Event) -> Iterator[Any]:
        yield IMAGES
        for instance in range(IMAGES):
            yield 0xFF00, image(name, number, f"1.2.3.1.{instance}")

    def move(_event: evt.Event) -> Iterator[Any]:
        yield None, None  # unknown move destination

    ae = AE(ae_title="ARCHIVE")
    for sop_class in (Find, Get, Move, Step):
        ae.add_supported_context(sop_class)
    ae.add_supported_context(Image, scu_role=True, scp_role=True)
    server = ae.start_server(
        ("127.0.0.1", 0),
        block=False,
        evt_handlers=[
            (evt.EVT_C_FIND, find),
            (evt.EVT_C_GET, get),
            (evt.EVT_C_MOVE, move),
            (evt.EVT_C_STORE, lambda _event: failure_status(0xC000, patient)),
            (evt.EVT_N_CREATE, lambda _event: (failure_status(0x0110, patient), None)),
            (evt.EVT_N_SET, lambda _event: (failure_status(0x0110, patient), None)),
        ],
    )
    assert server is not None
    print(server.socket.getsockname()[1], flush=True)
    threading.Event().wait()


def modality(name: str, number: str, port: int) -> None:
    ae = AE(ae_title="CT1")
    ae.add_requested_context(Step)
    ae.add_requested_context(PatientGet)
    ae.add_requested_context(Image)

    def store(event: evt.Event) -> int:
        event.assoc.send_c_cancel(3, query_model=PatientGet)
        return 0

    gateway = ae.associate(
        "127.0.0.1",
        port,
        ae_title="GATEWAY",
        ext_neg=[build_role(Image, scp_role=True)],
        evt_handlers=[(evt.EVT_C_STORE, store)],
    )
    assert gateway.is_established
    step = Dataset()
    step.PatientName, step.PatientID, step.PerformedProcedureStepDescription = name, number, name
    step.PerformedProcedureStepStatus = "IN PROGRESS"
    for instance in ("1.9.1", "1.9.1"):  # the second request is a duplicate
        print(f"create {gateway.send_n_create(step, Step, instance)[0].Status:04X}")
    for status in ("COMPLETED", name[:16].upper()):
        step.PerformedProcedureStepStatus = status
        print(f"set {gateway.send_n_set(step, Step, '1.9.1')[0].Status:04X}")
    query = Dataset()
    query.QueryRetrieveLevel, query.PatientID = "PATIENT", number
    last = [status.Status for status, _ in gateway.send_c_get(query, PatientGet, msg_id=3)][-1]
    print(f"get {last:04X}", flush=True)
    gateway.release()


if __name__ == "__main__":
    if sys.argv[1] == "archive":
        archive(*sys.argv[2:4])
    else:
        modality(sys.argv[2], sys.argv[3], int(sys.argv[4]))
