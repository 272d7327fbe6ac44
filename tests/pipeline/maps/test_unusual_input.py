"""The shipped maps keep values intact when senders omit escapes, leave gaps or use rare codes."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.pipeline.maps.fhir_input import bundle, observation, report, segments, subject
from tests.pipeline.maps.fhir_input import translate_fhir as from_fhir
from tests.pipeline.maps.hl7_input import PID, resource, result, translate_hl7
from tests.pipeline.maps.shipped import coverage

OBR = "OBR|1||7|x|||202601310700"


def observation_from(obx: str) -> Any:
    return resource("Observation", PID, OBR, f"OBX|1|{obx}")


def test_an_ampersand_does_not_truncate_text() -> None:
    assert observation_from("CE|a||E. coli & Proteus")["valueCodeableConcept"] == {
        "coding": [{"code": "E. coli & Proteus"}]
    }
    assert observation_from("NM|a^T3&T4&&||5")["code"] == {"coding": [{"code": "a", "display": "T3&T4"}]}
    assert observation_from("TX|71020&IMP||x")["code"] == {
        "coding": [{"code": "71020"}, {"code": "71020&IMP"}]
    }
    lines = f"{PID}||Smith & Sons^A&B||||||Main & 5th^B&B", "PV1||E|A&E^1"
    patient = resource("Patient", *lines)
    assert patient["name"] == [{"family": "Smith & Sons", "given": ["A&B"]}]
    assert patient["address"] == [{"line": ["Main & 5th", "B&B"]}]
    assert resource("Encounter", *lines)["location"][0]["location"]["display"] == "A&E 1"
    assert translate_hl7("adt-to-json", "ADT^A01", *lines)[0][1]["unit"] == "A&E"


@pytest.mark.parametrize(("sent", "values"), [("1~~3", [1, 3]), ("~~3", [3]), ("1~ ~3", [1, 3])])
def test_repetitions_after_an_empty_one_are_kept(sent: str, values: list[int]) -> None:
    parts = observation_from(f"NM|a||{sent}")["component"]
    assert [part["valueQuantity"]["value"] for part in parts if "valueQuantity" in part] == values


@pytest.mark.slow
@pytest.mark.parametrize("unit", ["10^3/mm^3", "10^9/L", "g/m^2.7", "mL/min/1.73m^2", "m^2/s^2", "a&b"])
def test_a_unit_with_powers_is_kept_intact(unit: str) -> None:
    for sent in (unit, f"{unit}^{unit}", f"{unit}^^UCUM", unit.replace("^", "\\S\\")):
        assert observation_from(f"NM|a||5|{sent}")["valueQuantity"]["unit"] == unit
        assert result(f"NM|a||5|{sent}")[0]["u"] == unit
    assert observation_from(f"NM|a||5|10*9/L^{unit}^UCUM")["valueQuantity"]["code"] == "10*9/L"


@pytest.mark.parametrize("data", ["BASE64^JVBERi0=", "base64^JVBERi0=", "HEX^255044462D"])
def test_the_case_of_an_encoding_does_not_matter(data: str) -> None:
    expected = {"contentType": "application/pdf", "data": "JVBERi0="}
    assert observation_from(f"ED|a||^AP^Pdf^{data}")["extension"][0]["valueAttachment"] == expected
    if data.endswith("="):
        assert (
            expected.items() <= result(f"ED|a||^AP^Pdf^{data}")[1]["extension"][0]["valueAttachment"].items()
        )


@pytest.mark.parametrize(("key", "pointer"), [("title", "my report.pdf"), ("url", "http://s/r?a=1&b=2")])
def test_a_pointer_keeps_its_address(key: str, pointer: str) -> None:
    assert observation_from(f"RP|a||{pointer}")["extension"][0]["valueAttachment"] == {key: pointer}


@pytest.mark.slow
def test_every_timing_of_an_order_is_kept() -> None:
    lines = PID, "ORC|NW|1", "TQ1|1||Q6H", "TQ1|2||Q12H||||20260205", "OBR|1|1||K"
    order = resource("ServiceRequest", *lines, name="orm-to-fhir", event="OML^O21")
    assert order["note"][1] == {"text": "Timing 2\nRepeat pattern: Q12H\nStart: 20260205"}


def test_every_result_status_has_a_fhir_status() -> None:
    for code in "ABCDFINOPRSUVWXf":
        assert observation_from(f"NM|a||5||||||{code}")["status"] != "unknown"
    for code in "OISAPCRFXMNf":
        assert resource("DiagnosticReport", PID, OBR + "|" * 18 + code)["status"] != "unknown"
    assert observation_from("NM|a||5||||||Q")["note"] == [{"text": "Result status: Q"}]


@pytest.mark.parametrize("zeros", ["00000000", "00000000000000+0000"])
def test_a_time_of_zeros_equals_an_empty_field(zeros: str) -> None:
    def written(time: str) -> list[Any]:
        obr = f"OBR|1||7|x||{time}|202601310700|{time}||||||{time}||||||||{time}"
        lines = PID, obr, f"TQ1|||||||{time}|{time}", f"OBX|1|NM|a||5|||||||||{time}|||||{time}"
        resources = [
            resource(type_, *lines) for type_ in ("Observation", "DiagnosticReport", "ServiceRequest")
        ]
        links = {"subject", "basedOn", "result"}  # these differ between documents
        return [{key: value for key, value in item.items() if key not in links} for item in resources]

    assert written(zeros) == written("")


def test_a_patient_without_a_number_does_not_cause_rejection_of_the_others() -> None:
    unknown = {"resourceType": "Patient", "gender": "male"}
    numbered = {"resourceType": "Patient", "identifier": [{"value": "1"}]}
    assert len(from_fhir("bundle-to-adt", bundle(unknown, numbered))) == 1
    with pytest.raises(ValueError, match="expected a patient with a number"):
        from_fhir("bundle-to-adt", bundle(unknown))


def test_the_same_number_without_a_system_is_the_same_patient() -> None:
    def bundle_for(number: str) -> Any:
        return bundle(report(observation(valueInteger=1, subject={"identifier": {"value": number}})))

    assert segments("bundle-to-oru", bundle_for("1"), "OBX")
    with pytest.raises(ValueError, match="expected the same patient"):
        from_fhir("bundle-to-oru", bundle_for("2"))


def test_a_number_with_a_huge_exponent_is_a_text() -> None:
    source = observation(valueQuantity={"value": 1e-245, "unit": "g"})
    assert segments("observation-to-oru-r01", source, "OBX") == ["OBX|1|ST|^K||1E-245|g|||||F"]


@pytest.mark.parametrize(("status", "pv1"), [("onleave", "PV1||I"), ("finished", "PV1||I|OLD")])
def test_a_completed_location_is_used_only_for_a_discharge(status: str, pv1: str) -> None:
    location = [{"location": {"display": "OLD"}, "status": "completed"}]
    visit = {"resourceType": "Encounter", "status": status, "class": {"code": "IMP"}, "location": location}
    assert segments("bundle-to-adt", bundle({**visit, "subject": subject("1")}), "PV1") == [pv1]


@pytest.mark.parametrize(
    ("focus", "text"), [({"display": "Fetus"}, "Fetus"), ({"reference": "Patient/2"}, "unspecified")]
)
def test_json_shows_that_a_result_has_a_focus(focus: Any, text: str) -> None:
    (data,) = from_fhir("observation-to-json", observation(valueInteger=1, focus=[focus]))
    assert json.loads(data)["focus"] == [text]


def test_only_a_patient_without_a_number_is_listed_as_ignored() -> None:
    unknown = {"resourceType": "Patient", "gender": "male"}
    numbered = {"resourceType": "Patient", "identifier": [{"value": "1"}], "gender": "male"}
    checker = coverage("bundle-to-adt")
    values = checker.values(json.dumps(bundle(unknown, numbered)).encode())
    assert [checker.reason(value, values) is not None for value in values if value.text == "male"] == [
        True,
        False,
    ]


def test_an_ampersand_does_not_truncate_demographics() -> None:
    pid = f"{PID}|||Smith & Jones" + "|" * 9 + "^Urdu & Hindi" + "|" * 8 + "Trinidad & Tobago"
    patient = resource("Patient", pid, name="adt-to-fhir", event="ADT^A08")
    assert patient["communication"][0]["language"]["text"] == "Urdu & Hindi"
    texts = [item.get("valueString") or item["valueAddress"]["text"] for item in patient["extension"]]
    assert texts == ["Smith & Jones", "Trinidad & Tobago"]
