"""The shipped maps keep what gives a value its meaning: its parent, subject, status, unit and period."""

from __future__ import annotations

import json
from typing import Any

import pytest

from drivers.dicom.documents import KIND as DICOM
from gateway.pipeline.translate.body_conditions import is_later
from tests.pipeline.maps.fhir_input import (
    MODIFIED,
    TIME,
    bundle,
    observation,
    report,
    segments,
    subject,
    translate_fhir,
)
from tests.pipeline.maps.hl7_input import PID, resource


def fields(name: str, source: Any, segment: str, *numbers: int) -> list[list[str]]:
    rows = [line.split("|") + [""] * 50 for line in segments(name, source, segment)]
    return [[row[number] for number in numbers] for row in rows]


def references(names: str) -> list[Any]:
    return [{"reference": f"#{name}"} for name in names]


def results(listed: str, **members: str) -> list[str]:
    parts = [
        observation(id=name, valueString=name, hasMember=references(children))
        for name, children in members.items()
    ]
    source = bundle(report(*parts, result=references(listed)))
    return [" ".join(row).strip() for row in fields("bundle-to-oru", source, "OBX", 5, 4)]


@pytest.mark.parametrize("listed", ["ab", "abcd"])
def test_members_follow_their_parent(listed: str) -> None:
    assert results(listed, a="c", b="d", c="", d="") == ["a 1", "c 1", "b 2", "d 2"]


def test_nested_members_and_cycles() -> None:
    assert results("pd", p="ab", a="c", b="d", c="", d="") == ["p 1", "a 1.1", "c 1.1", "b 1.2", "d 1.2"]
    assert results("ab", a="b", b="a") == ["a 1", "b 2"]


@pytest.mark.parametrize("address", ["Observation/b", "Observation/b/_history/1", "urn:uuid:b"])
@pytest.mark.parametrize(("members_of_b", "expected"), [("", ["a 1", "b 1"]), ("a", ["a 1", "b 2"])])
def test_a_member_is_written_once_whatever_its_address(
    address: str, members_of_b: str, expected: list[str]
) -> None:
    listed = [{"reference": f"Observation/{name}"} for name in "ab"]
    members = {"a": [address], "b": [f"urn:uuid:{name}" for name in members_of_b]}
    source = bundle(report(result=listed))
    for name, addresses in members.items():
        result = observation(id=name, valueString=name, hasMember=[{"reference": to} for to in addresses])
        source["entry"].append({"fullUrl": f"urn:uuid:{name}", "resource": result})
    assert [" ".join(row) for row in fields("bundle-to-oru", source, "OBX", 5, 4)] == expected


def test_a_retracted_report_retracts_its_results() -> None:
    source = bundle(report(observation(valueInteger=1), status="entered-in-error"))
    assert fields("bundle-to-oru", source, "OBX", 11) == [["W"]]


@pytest.mark.parametrize(
    "other",
    [
        {"type": "Location", **subject("1")},
        {"reference": "Device/7"},
        {"reference": "http://x/Group/7/_history/2"},
    ],
)
def test_only_a_patient_becomes_a_pid(other: Any) -> None:
    with pytest.raises(ValueError, match="expected a patient"):
        translate_fhir("observation-to-oru-r01", observation(valueInteger=1, subject=other))


def test_standard_flags_and_compound_units() -> None:
    standard = {"system": "http://terminology.hl7.org/CodeSystem/v2-0078", "code": "HH"}
    ratio = {"numerator": {"value": 5, "unit": "mg"}, "denominator": {"value": 2, "unit": "mL/min"}}
    source = observation(valueRatio=ratio, interpretation=[{"coding": [{"code": "3"}, standard]}])
    assert fields("observation-to-oru-r01", source, "OBX", 6, 8) == [["mg/(mL/min)", "HH"]]
    short = json.loads(translate_fhir("observation-to-json", source)[0])
    assert (short["u"], short["flag"]) == ("mg/(mL/min)", "HH")


def test_the_timing_of_an_order() -> None:
    def timing(**elements: Any) -> list[list[str]]:
        order = {
            "resourceType": "ServiceRequest",
            "status": "active",
            "intent": "order",
            "subject": subject("1"),
        }
        return fields("bundle-to-orm", bundle({**order, "occurrenceTiming": elements}), "TQ1", 3, 11)

    assert timing(code={"coding": [{"display": "twice daily"}]}) == [["twice daily", ""]]
    assert timing(event=["2026-02-05"], repeat={"boundsPeriod": {"start": "2026-02-01"}}) == [
        ["", "at 2026-02-05"]
    ]
    with pytest.raises(ValueError, match="modifierExtension"):
        timing(event=["2026-02-05"], **MODIFIED)


def test_current_numbers_come_first_and_texts_fill_gaps() -> None:
    patient = {
        "resourceType": "Patient",
        "identifier": [{"use": "old", "value": "OLD"}, {"value": "NEW"}],
        "name": [{"text": "John Smith", "given": ["John"]}],
        "address": [{"text": "1 Main St, Town", "city": "Town"}],
    }
    expected = ["NEW~OLD", "John Smith^John", "1 Main St, Town^^Town"]
    assert fields("bundle-to-adt", bundle(patient), "PID", 3, 5, 11) == [expected]


def test_a_former_number_has_its_end_date() -> None:
    numbers = [{"use": "old", "value": "OLD", "period": {"end": "2020-01-31T08:00:00Z"}}, {"value": "NEW"}]
    source = bundle({"resourceType": "Patient", "identifier": numbers})
    assert fields("bundle-to-adt", source, "PID", 3) == [["NEW~OLD^^^^^^^20200131"]]


@pytest.mark.parametrize(("kinds", "place"), [(("wa", "ro", "bd"), "W^R^B"), (("x", "x", "x"), "W R B")])
def test_the_current_bed_and_doctor_are_used(kinds: tuple[str, ...], place: str) -> None:
    role = {"type": [{"coding": [{"code": "ATND"}]}]}
    visit = {
        "resourceType": "Encounter",
        "status": "in-progress",
        "subject": subject("1"),
        "participant": [
            {**role, "individual": {"display": "Former"}, "period": {"end": "2020-01-01"}},
            {**role, "individual": {"display": "Current"}},
        ],
        "location": [
            {"status": "active", "location": {"display": name}, "physicalType": {"coding": [{"code": kind}]}}
            for name, kind in zip("WRB", kinds, strict=True)
        ],
    }
    assert fields("bundle-to-adt", bundle(visit), "PV1", 3, 7) == [[place, "^Current"]]


@pytest.mark.parametrize(
    ("event", "end", "is_over"),
    [
        ("A16", "20200101", False),
        ("A25", "20200101", False),
        ("A08", "99991231", False),
        ("A08", "20900101", False),
        ("A08", "20200101", True),
    ],
)
def test_only_a_discharge_that_took_place_ends_a_visit(event: str, end: str, *, is_over: bool) -> None:
    visit = resource("Encounter", PID, f"PV1||I{'|' * 43}{end}", name="adt-to-fhir", event=f"ADT^{event}")
    assert (visit["status"] == "finished") == ("period" in visit) == is_over


@pytest.mark.parametrize("name", ["adt-to-fhir", "adt-to-json"])
def test_a_patient_number_is_not_truncated(name: str) -> None:
    with pytest.raises(ValueError, match="& is escaped"):
        resource("Patient", "PID|||12&3^^^H", name=name, event="ADT^A01")


def test_partial_birth_dates_and_several_referrers() -> None:
    study = {"StudyInstanceUID": "1.2", "PatientBirthDate": "19700000", "ReferringPhysicianName": "A^B\\C^D"}
    patient, written = json.loads(translate_fhir("study-to-fhir", DICOM.example(study))[0])["entry"]
    assert patient["resource"]["birthDate"] == "1970"
    assert written["resource"]["referrer"] == {"display": "B A and D C"}
    with pytest.raises(ValueError, match="PatientID"):
        translate_fhir("study-to-fhir", DICOM.example({**study, "PatientID": "1\\2"}))


def test_a_value_without_a_quality_is_rejected() -> None:
    with pytest.raises(ValueError, match="q: expected"):
        translate_fhir("device-value-to-oru-r01", {"device": "d", "tag": "x", "v": 1, "t": TIME})


def test_times_are_compared_at_their_common_precision() -> None:
    assert is_later("20260131080000+0000", "2026-01-31T08:30:00+01:00")
    assert is_later("2026-02", "20260131")
    assert not is_later("2026-01-31T08:00:00Z", "2026-01-31")
    assert not is_later("2026", "")


def test_an_escaped_ampersand_is_part_of_a_patient_number() -> None:
    patient = resource("Patient", "PID|||12\\T\\3^^^H~4&^^^H", name="adt-to-fhir", event="ADT^A01")
    assert [identifier["value"] for identifier in patient["identifier"]] == ["12&3", "4"]


def test_the_patient_number_of_a_single_result_is_not_truncated() -> None:
    with pytest.raises(ValueError, match="& is escaped"):
        resource("Patient", "PID|||12&3", "OBR|1", "OBX|1|NM|a||1||||||F", name="oru-r01-to-observation")
