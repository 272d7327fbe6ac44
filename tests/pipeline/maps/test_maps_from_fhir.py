"""The maps that read FHIR, DICOM and device values truncate nothing and never mix up patients."""

from __future__ import annotations

import json
from typing import Any

import pytest

from drivers.dicom.documents import KIND as DICOM
from drivers.fhir.validation import validate
from gateway.core.documents.document import Document
from tests.pipeline.maps.fhir_input import (
    MODIFIED,
    TIME,
    bundle,
    observation,
    report,
    segments,
    subject,
    translate_fhir,
    translator,
)


def order(**elements: Any) -> Any:
    defaults = {"status": "active", "intent": "order", "code": {"text": "X-ray"}, "subject": subject("1")}
    return {"resourceType": "ServiceRequest", **defaults, **elements}


def results(*contained: Any, **elements: Any) -> list[str]:
    return segments("bundle-to-oru", bundle(report(*contained, **elements)), "OBX", "NTE")


def test_contained_results_with_the_same_id_stay_with_their_patients() -> None:
    source = bundle(
        *(report(observation(valueInteger=number), subject=subject(f"P{number}")) for number in (4, 7))
    )
    assert segments("bundle-to-oru", source, "PID", "OBX") == [
        "PID|||P4^^^&1.2&ISO",
        "OBX|1|NM|^K||4||||||F",
        "PID|||P7^^^&1.2&ISO",
        "OBX|1|NM|^K||7||||||F",
    ]


def test_a_relative_reference_stays_on_its_server() -> None:
    entries = [
        {"fullUrl": f"https://{host}/fhir/{resource['resourceType']}/1", "resource": {**resource, "id": "1"}}
        for host in ("north", "south")
        for resource in (
            {"resourceType": "Patient", "identifier": [{"value": host}]},
            order(subject={"reference": "Patient/1"}),
        )
    ]
    source = {"resourceType": "Bundle", "entry": entries}
    assert segments("bundle-to-orm", source, "PID") == ["PID|||north", "PID|||south"]
    with pytest.raises(ValueError, match="subject: expected a patient"):  # without addresses it is ambiguous
        translate_fhir("bundle-to-orm", bundle(*(entry["resource"] for entry in entries)))


def test_a_result_is_accepted_if_it_names_the_same_patient_in_another_way() -> None:
    patient = {
        "resourceType": "Patient",
        "id": "p",
        "identifier": [{"value": "9"}, subject("1")["identifier"]],
    }
    assert results(observation(valueInteger=1, subject={"reference": "#p"}), patient)


def test_two_systems_of_one_assigner_are_two_authorities() -> None:
    numbers = [
        {"system": f"https://a.example/{name}", "value": "1", "assigner": {"display": "A"}} for name in "xy"
    ]
    source = bundle(*({"resourceType": "Patient", "identifier": [number]} for number in numbers))
    assert len(set(segments("bundle-to-adt", source, "PID"))) == 2


DEVICE = {"resourceType": "Device", "id": "d", "identifier": [{"value": "1"}]}
VISIT = {"resourceType": "Encounter", "id": "e", "class": {"code": "IMP"}, "subject": subject("2")}
TWO_UNITS = {"low": {"value": 900, "unit": "mg"}, "high": {"value": 2, "unit": "g"}}


@pytest.mark.parametrize(
    ("name", "given", "reason"),
    [
        ("bundle-to-oru", bundle(report(observation(subject=subject("2")))), "expected the same patient"),
        (
            "bundle-to-oru",
            bundle(report(observation(), VISIT, encounter={"reference": "#e"})),
            "the same patient",
        ),
        (
            "bundle-to-oru",
            bundle(report(observation(), DEVICE, subject={"reference": "#d"})),
            "expected a patient",
        ),
        ("bundle-to-oru", bundle(report(subject={"type": "Group", **subject("1")})), "expected a patient"),
        (
            "bundle-to-oru",
            bundle(report(observation(hasMember=[{"reference": "Observation/7"}]))),
            "hasMember",
        ),
        ("bundle-to-oru", bundle(report(observation(focus=[{"display": "Fetus"}]))), "focus"),
        ("bundle-to-oru", bundle(report(observation(valueRange=TWO_UNITS))), "the same unit"),
        ("bundle-to-oru", bundle(report(observation(**MODIFIED))), "modifierExtension"),
        ("bundle-to-oru", bundle(report(**MODIFIED)), "modifierExtension"),
        ("bundle-to-orm", bundle(order(doNotPerform=True)), "doNotPerform"),
        ("bundle-to-orm", bundle(order(status="draft")), "not a draft"),
        (
            "bundle-to-adt",
            bundle({"resourceType": "Patient", "identifier": [{"system": "urn:oid:1"}]}),
            "a number",
        ),
        ("observation-to-json", observation(valueRange=TWO_UNITS), "the same unit"),
        (
            "observation-to-json",
            observation(component=[{"code": {"text": "c"}, **MODIFIED}]),
            "modifierExtension",
        ),
        ("observation-to-oru-r01", observation(subject={"reference": "#newborn"}), "contained patient"),
        ("study-to-fhir", DICOM.example({"PatientID": "1"}), "StudyInstanceUID"),
        (
            "study-to-fhir",
            DICOM.example({"StudyInstanceUID": "1.2", "StudyDate": "20261301"}),
            "expected a date",
        ),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_input_that_would_change_its_meaning_is_rejected(name: str, given: Any, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        translate_fhir(name, given)


@pytest.mark.parametrize(("status", "code"), [("preliminary", "P"), ("entered-in-error", "W")])
def test_components_have_the_status_and_time_of_their_observation(status: str, code: str) -> None:
    part = {"code": {"text": "Pulse"}, "valueInteger": 2, "referenceRange": [{"low": {"value": 1}}]}
    assert results(observation(status=status, effectiveInstant=TIME, valueInteger=9, component=[part])) == [
        f"OBX|1|NM|^K||9||||||{code}|||20260131080500+0100",
        f"OBX|2|NM|^Pulse|1|2||>=1||||{code}|||20260131080500+0100",
    ]


def test_members_of_panels_and_the_conclusion_arrive_once() -> None:
    members = [observation(id=name, code={"text": name}, valueInteger=1) for name in "bc"]
    panel = observation(hasMember=[{"reference": "#b"}, {"reference": "#c"}])
    listed = [{"reference": "#a"}, {"reference": "#c"}]
    form = [{"contentType": "application/pdf", "data": "JVBE"}]
    assert results(panel, *members, result=listed, conclusion="Normal", presentedForm=form) == [
        "OBX|1||^K|1|||||||F",
        "OBX|2|NM|^b|1|1||||||F",
        "OBX|3|NM|^c|1|1||||||F",
        "OBX|4|TX|^Conclusion||Normal||||||F",
        "OBX|5|ED|^Report|1|^AP^pdf^Base64^JVBE||||||F",
    ]


RATIO = {
    "numerator": {"comparator": "<", "value": 5, "unit": "mg"},
    "denominator": {"value": 24, "unit": "h"},
}


def test_units_and_further_reference_ranges_arrive() -> None:
    ranges = [{"high": {"value": 2, "unit": "g"}}, {"text": "negative", "appliesTo": [{"text": "pregnant"}]}]
    assert results(observation(valueRatio=RATIO, referenceRange=ranges)) == [
        "OBX|1|SN|^K||<^5^:^24|mg/h|<= 2 g||||F",
        "NTE|1||Reference range: <= 2 g",
        "NTE|2||Reference range: negative (pregnant)",
    ]


def test_a_small_number_has_no_exponent() -> None:
    assert results(observation(valueQuantity={"value": 1.5e-7})) == ["OBX|1|NM|^K||0.00000015||||||F"]


def test_an_order_keeps_its_number_side_and_schedule() -> None:
    timing = {"repeat": {"frequency": 3, "period": 1, "periodUnit": "d", "when": ["AC"]}}
    source = order(
        identifier=[{"value": "77"}],
        bodySite=[{"text": "Left knee"}],
        occurrenceTiming=timing,
        asNeededCodeableConcept={"text": "Pain"},
    )
    assert segments("bundle-to-orm", bundle(source), "ORC", "TQ1", "OBR") == [
        "ORC|NW|77|||IP",
        "TQ1|||||||||PRN|Pain|3 times every 1 d AC",
        f"OBR|1|77||^X-ray{'|' * 42}^Left knee",
    ]


def test_all_given_names_and_address_lines_arrive() -> None:
    names = [{"family": "Doe", "given": ["A", "B", "C"]}, {"text": "Jane Roe"}]
    patient = {"identifier": [{"value": "1"}], "name": names, "address": [{"line": ["x", "y", "z"]}]}
    source = bundle({"resourceType": "Patient", **patient})
    assert segments("bundle-to-adt", source, "PID") == ["PID|||1||Doe^A^B C~Jane Roe||||||x^y z"]


def test_a_text_stands_in_for_missing_given_names_and_a_missing_city() -> None:
    def pid(name: str, address: str) -> list[str]:
        details = {"name": [{"family": "Doe", "text": name}], "address": [{"line": ["x"], "text": address}]}
        source = bundle({"resourceType": "Patient", "identifier": [{"value": "1"}], **details})
        return segments("bundle-to-adt", source, "PID")

    assert pid("Jane Doe", "x, Bern") == ["PID|||1||Doe~Jane Doe^^^^^^D||||||x^^^^^^^x, Bern"]
    assert pid("Doe", "x") == ["PID|||1||Doe||||||x"]


def test_a_result_that_a_report_lists_twice_arrives_once_with_each_report() -> None:
    url = "https://north/fhir/Observation/1"
    listing = report(result=[{"reference": "Observation/1"}, {"reference": url}])
    entries = [
        {"fullUrl": url, "resource": observation(id="1", valueInteger=4)},
        *({"fullUrl": f"https://north/fhir/DiagnosticReport/{id_}", "resource": listing} for id_ in "12"),
    ]
    source = {"resourceType": "Bundle", "entry": entries}
    assert segments("bundle-to-oru", source, "OBX") == ["OBX|1|NM|^K||4||||||F"] * 2


def test_json_keeps_units_flags_and_times() -> None:
    flags = [{"coding": [{"code": "H"}]}, {"coding": [{"code": "U"}]}]
    source = observation(valueRatio=RATIO, interpretation=flags, effectiveInstant=TIME)
    (written,) = translator("observation-to-json").forward(Document.of("fhir", json.dumps(source).encode()))
    assert written.topic == b"lab/site/uncoded"
    assert json.loads(written.document.data or b"") == {
        "name": "K", "comparator": "<", "u": "mg/h", "numerator": 5, "denominator": 24,
        "flag": "H", "flags": ["H", "U"], "status": "final", "t": TIME,
    }  # fmt: skip


def valid_resources(name: str, source: Any) -> list[Any]:
    (data,) = translate_fhir(name, source)
    assert [finding for finding in validate(data).findings if not finding.is_warning] == []
    return [entry["resource"] for entry in json.loads(data)["entry"]]


def test_a_study_keeps_every_form_of_a_name_and_the_side_and_time_of_a_series() -> None:
    attributes = {
        "PatientName": "Yamada^Tarou=山田^太郎", "PatientBirthDate": "00000000", "StudyInstanceUID": "1.2",
        "SeriesInstanceUID": "1.2.3", "SeriesDate": "20260131", "SeriesTime": "08:05:00",
        "TimezoneOffsetFromUTC": "+0100", "BodyPartExamined": "KNEE", "Laterality": "L",
    }  # fmt: skip
    patient, study = valid_resources("study-to-fhir", DICOM.example(attributes))
    assert [name["family"] for name in patient["name"]] == ["Yamada", "山田"]
    assert "birthDate" not in patient
    (series,) = study["series"]  # although it has no Modality
    assert (series["started"], series["bodySite"]) == (TIME, {"display": "KNEE"})
    assert series["laterality"]["display"] == "Unilateral left"


def test_device_values_keep_their_units_and_a_gap_is_not_final() -> None:
    source = {"device": "d", "tag": "t", "q": "good", "t": TIME, "u": "A"}
    assert valid_resources("value-to-fhir", {**source, "v": 1e-7})[-1]["valueQuantity"]["code"] == "A"
    assert valid_resources("value-to-fhir", {**source, "v": "<5"})[-1]["note"] == [{"text": "Unit: A"}]
    lines = segments("device-value-to-oru-r01", {**source, "v": [1, None]}, "OBX")
    assert [line.split("|")[11] for line in lines] == ["F", "X"]
