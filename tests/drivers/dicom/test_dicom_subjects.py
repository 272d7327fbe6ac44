"""The patient and the numbers of a DICOM object."""

from __future__ import annotations

import pytest
from pydicom.dataset import Dataset

from drivers.dicom.documents import KIND
from drivers.dicom.wire.terms import PROCEDURE_STEP
from gateway.core.documents.clinical_identity import Identifier
from gateway.core.documents.document import Document
from gateway.core.documents.document_head import load_head
from gateway.core.documents.document_subjects import SubjectType
from gateway.features.documents.fields import FieldReader
from tests.drivers.dicom.unusual_objects import WRONG_LENGTH, blob, image_with


def from_fields(data):
    reader = FieldReader(KIND, (), optional=KIND.indexed_paths)
    return KIND.subjects_of_fields(reader.read(Document.of("dicom", data), lambda _: data)[1])


@pytest.mark.parametrize("private_bytes", [0, 2 << 20])
def test_an_image_names_its_patient(private_bytes):
    qualifier = Dataset()
    qualifier.UniversalEntityID = "1.9"
    data = image_with(
        blob(private_bytes), SOPInstanceUID="1.2.3", IssuerOfPatientID="HOSP", PatientName="Müller^Zoë^^",
        AccessionNumber="A1", IssuerOfPatientIDQualifiersSequence=[qualifier],
    )  # fmt: skip
    (whole,), (brief,) = KIND.subjects(load_head(KIND, len(data), lambda n: data[:n])), from_fields(data)
    assert whole.patient.identifiers == (
        Identifier("VIP7", "HOSP", "1.9"),
        Identifier("ABCD1234"),
        Identifier("1234ABCD"),
    )
    assert brief.patient.identifiers == (Identifier("VIP7", "HOSP"),)
    for subject in (whole, brief):
        assert (subject.type, subject.item, subject.patient.names) == (
            SubjectType.IMAGE,
            "1.2.3",
            ("Müller Zoë",),
        )
        assert "A1" in subject.other_numbers


def test_a_damaged_image_keeps_its_uid():
    data = image_with(WRONG_LENGTH, SOPInstanceUID="1.2.3")
    assert [(subject.item, subject.patient.identifiers) for subject in KIND.subjects(data)] == [("1.2.3", ())]
    assert from_fields(data) is None
    with pytest.raises(ValueError, match=r"cannot read \(0008,0018\)"):
        KIND.subjects(data[: data.index(b"\x08\0\x18\0") + 10])


def test_the_requests_of_a_procedure_step_are_not_versions():
    (subject,) = KIND.subjects(KIND.example({"SOPClassUID": PROCEDURE_STEP, "SOPInstanceUID": "1.2"}))
    assert subject.type is SubjectType.MENTION
