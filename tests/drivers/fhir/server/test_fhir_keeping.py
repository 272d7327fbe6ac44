"""Resources that routes deliver to the built-in server are stored once, with resolved references."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from drivers.fhir.server.search_parameters import PARAMETERS
from tests.drivers.fhir.rest.fhir_servers import observation
from tests.drivers.fhir.server.stored_resources import search_resources, store_documents

MRN = [{"system": "urn:mrn", "value": "4711"}]
ORDER = [{"system": "urn:lab", "value": "O1"}]


def code(text: str) -> dict:
    return {"coding": [{"system": "http://loinc.org", "code": text}]}


def test_resent_document_is_the_same_resource(tmp_path: Path) -> None:
    _, store = store_documents(tmp_path, observation(1), observation(1), observation(1), numbers="121")
    assert len(search_resources(store, "Observation")) == 2
    store.close()


def test_patient_is_identified_by_number_and_authority(tmp_path: Path) -> None:
    patients = [
        {"resourceType": "Patient", "identifier": MRN, "gender": "unknown"},
        {"resourceType": "Patient", "identifier": MRN, "gender": "female"},
        {"resourceType": "Patient", "identifier": [{"system": "urn:other", "value": "4711"}]},
    ]
    _, store = store_documents(tmp_path, *patients)
    assert [patient.get("gender") for patient in search_resources(store, "Patient")] == ["female", None]
    store.close()


def test_results_of_one_order_do_not_replace_each_other_but_corrections_do(tmp_path: Path) -> None:
    results = [
        observation(number, identifier=ORDER, code=code(text), status=status)
        for number, (text, status) in enumerate((("1-1", "final"), ("2-2", "final"), ("1-1", "corrected")))
    ]
    _, store = store_documents(tmp_path, *results)
    assert [result["status"] for result in search_resources(store, "Observation")] == ["corrected", "final"]
    store.close()


def test_references_in_a_bundle_and_by_identifier_are_resolved(tmp_path: Path) -> None:
    bundle = {
        "resourceType": "Bundle",
        "type": "transaction",
        "entry": [
            {"fullUrl": "urn:uuid:1", "resource": {"resourceType": "Patient", "identifier": MRN}},
            {"resource": observation(1, subject={"reference": "urn:uuid:1"})},
        ],
    }
    later = observation(2, subject={"reference": "Patient?identifier=urn:mrn|4711"})
    unresolved = observation(3, subject={"reference": "Patient?identifier=urn:mrn|1"})
    rejections, store = store_documents(tmp_path, bundle, later, unresolved)
    assert rejections == [None, None, None]
    (patient,) = search_resources(store, "Patient")
    subjects = [result["subject"] for result in search_resources(store, "Observation")]
    assert subjects[:2] == [{"reference": f"Patient/{patient['id']}"}] * 2
    assert subjects[2] == {"type": "Patient", "identifier": {"system": "urn:mrn", "value": "1"}}
    store.close()


def test_bundle_conditions_select_the_resources(tmp_path: Path) -> None:
    """Reports of one order share its number, so conditions distinguish them.

    An existing patient is not changed.
    """

    def transaction(number: int) -> dict:
        report_id = {"system": "urn:ietf:rfc:3986", "value": f"urn:uuid:{number}"}
        report = {"resourceType": "DiagnosticReport", "status": "final", "identifier": [*ORDER, report_id]}
        patient = {"resourceType": "Patient", "identifier": MRN, "gender": "male" if number else "female"}
        return {
            "resourceType": "Bundle",
            "type": "transaction",
            "entry": [
                {"resource": patient, "request": {"method": "POST", "url": "Patient",
                                                  "ifNoneExist": "identifier=urn:mrn|4711"}},
                {"resource": report, "request": {
                    "method": "PUT",
                    "url": f"DiagnosticReport?identifier=urn:ietf:rfc:3986|urn:uuid:{number}"}},
            ],
        }  # fmt: skip

    rejections, store = store_documents(tmp_path, transaction(0), transaction(1), transaction(1))
    assert rejections == [None, None, None]
    assert len(search_resources(store, "DiagnosticReport")) == 2
    assert [patient["gender"] for patient in search_resources(store, "Patient")] == ["female"]
    store.close()


def test_every_type_that_our_maps_write_can_be_stored() -> None:
    """Results come with their specimens, for example."""
    maps = Path(__file__).parents[4] / "translation_maps" / "documents"
    texts = [
        path.read_text()
        for folder in ("hl7", "dicom", "devices")
        for path in maps.rglob(f"{folder}/**/*.yaml")
    ]
    written = {type_ for text in texts for type_ in re.findall(r"resourceType: ([A-Z]\w+)", text)}
    assert "Specimen" in written
    assert written - {"Bundle"} <= PARAMETERS.keys()


def test_unsupported_resources_are_rejected(tmp_path: Path) -> None:
    rejections, store = store_documents(
        tmp_path, {"resourceType": "Medication"}, {"resourceType": "Bundle"}, b"{"
    )
    assert "found Medication" in rejections[0]
    assert all(rejections)
    invalid = {"resource": observation(1), "request": {"method": "PUT", "url": "Observation?colour=red"}}
    (rejection,), other = store_documents(tmp_path, {"resourceType": "Bundle", "entry": [invalid]})
    assert "unsupported search condition" in rejection
    other.close()
    store.close()


def test_a_create_in_a_bundle_is_a_new_resource_whatever_its_id(tmp_path: Path) -> None:
    """FHIR R4, "create": the id in the resource is ignored. References are updated to the new id."""

    def made(status: str) -> dict:
        post = {"method": "POST", "url": "Patient"}
        patient = {"resourceType": "Patient", "id": "abc", "identifier": MRN}
        result = observation(1, id="o", status=status, subject={"reference": "Patient/abc"})
        return {
            "resourceType": "Bundle",
            "type": "transaction",
            "entry": [
                {"fullUrl": "https://lab.example/Patient/abc", "resource": patient, "request": post},
                {"resource": result, "request": {"method": "POST", "url": "Observation"}},
            ],
        }

    rejections, store = store_documents(
        tmp_path, made("preliminary"), made("final"), made("final"), numbers="122"
    )
    assert rejections == [None, None, None]
    patients = [patient["id"] for patient in search_resources(store, "Patient")]
    assert len(patients) == 2
    results = [
        (result["status"], result["subject"]["reference"])
        for result in search_resources(store, "Observation")
    ]
    assert results == [("preliminary", f"Patient/{patients[0]}"), ("final", f"Patient/{patients[1]}")]
    store.close()


@pytest.mark.parametrize(
    "wrong",
    [
        {"resourceType": ["Patient"]},
        {"resourceType": "Bundle", "entry": 5},
        {"resourceType": "Bundle", "entry": [{"resource": {"resourceType": {}}}]},
        b'{"resourceType": "Patient", "x": ' + b'{"a":' * 900 + b"1" + b"}" * 901,
    ],
)
def test_malformed_resource_is_rejected_and_the_next_is_stored(wrong: object, tmp_path: Path) -> None:
    rejections, store = store_documents(tmp_path, wrong, observation(1))
    assert "expected" in rejections[0]
    assert rejections[1] is None
    store.close()


def test_resource_with_malformed_values_is_stored(tmp_path: Path) -> None:
    malformed = observation(
        1, identifier=ORDER, code={"coding": ["x"]}, valueQuantity={"value": 1, "unit": ["x"]}
    )
    rejections, store = store_documents(tmp_path, malformed)
    assert rejections == [None]
    assert len(search_resources(store, "Observation")) == 1
    store.close()
