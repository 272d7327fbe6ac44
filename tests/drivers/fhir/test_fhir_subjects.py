"""Which FHIR documents are versions of each other, and which patients they mention."""

from __future__ import annotations

import json

import pytest

from drivers.fhir.documents import KIND
from gateway.core.documents.document_subjects import SubjectType

PATIENT = {
    "resourceType": "Patient", "id": "p1", "identifier": [{"system": "urn:oid:1.9", "value": "5020"}],
    "name": [{"family": "Miller", "given": ["Ann", None]}],
}  # fmt: skip
RESULT = {
    "resourceType": "Observation",
    "identifier": [{"system": "urn:lab", "value": "K1"}],
    "subject": {"reference": "Patient/p1"},
}
RESULT_KEY = "Observation?identifier=urn:lab|K1"


def subjects(resource):
    return KIND.subjects(json.dumps(resource).encode())


def transaction(resource=None, **request):
    return {
        "resourceType": "Bundle",
        "id": "b",
        "type": "transaction",
        "entry": [{"resource": resource, "request": request}],
    }


@pytest.mark.parametrize(
    ("document", "keys"),
    [
        (RESULT | {"id": "7"}, ["Observation/7", RESULT_KEY]),
        (RESULT | {"identifier": [{"value": "1"}]}, []),
        (transaction(RESULT | {"id": "7"}, method="POST", url="Observation"), [RESULT_KEY]),
        (transaction(RESULT, method="PUT", url="Observation?identifier=urn%3Alab%7CK1"), [RESULT_KEY]),
        (transaction(method="DELETE", url="https://example.org/fhir/Observation/7"), ["Observation/7"]),
        (transaction(RESULT, method="POST", ifNoneExist="identifier=K1"), []),
        (transaction(PATIENT, method="POST", url="Patient"), []),
        ({"resourceType": "Bundle", "entry": [1, {"resource": "x", "request": []}]}, []),
    ],
)
def test_versions_share_a_key(document, keys):
    assert [subject.item for subject in subjects(document) if subject.type is not SubjectType.MENTION] == keys


@pytest.mark.parametrize(
    ("document", "terms"),
    [
        (transaction(PATIENT), {"5020", "p1", "Miller Ann"}),
        (RESULT | {"subject": {"reference": "#p1"}, "contained": [PATIENT]}, {"5020", "p1", "Miller Ann"}),
        (RESULT | {"subject": {"reference": "https://example.org/Patient/p1/_history/2"}}, {"p1"}),
        (RESULT | {"subject": {"reference": "Patient?identifier=http://a/b|5020"}}, {"5020"}),
        (RESULT | {"subject": {"identifier": {"value": "5020"}, "display": "Ann"}}, {"5020", "Ann"}),
        (RESULT | {"subject": {"reference": "Device/p1", "display": "Pump"}}, set()),
        ({"resourceType": "Appointment", "participant": [{"actor": {"reference": "Patient/p1"}}]}, {"p1"}),
    ],
)
def test_patients_are_mentioned(document, terms):
    patients = [subject.patient for subject in subjects(document)]
    numbers = {number.value for patient in patients for number in patient.identifiers}
    assert numbers | {name for patient in patients for name in patient.names} == terms


def test_xml_has_the_same_subjects():
    xml = b'<Patient xmlns="http://hl7.org/fhir"><id value="p1"/></Patient>'
    assert KIND.subjects(xml) == subjects({"resourceType": "Patient", "id": "p1"})


@pytest.mark.parametrize("data", [b"[]", b"{}", b"{", b"<Patient"])
def test_other_content_is_unreadable(data):
    with pytest.raises(ValueError, match="expected"):
        KIND.subjects(data)
