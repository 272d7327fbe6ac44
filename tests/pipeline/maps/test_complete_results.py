"""The short maps for HL7 v2 pass on complete values, and one unusual result does not cause the others to be
rejected.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from gateway.config.mapfiles.documents import load_document_map
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.documents import document_translator
from tests.pipeline.maps.hl7_input import result, translate_hl7


@pytest.mark.parametrize(
    ("type_", "value"),
    [
        ("TX", "No fracture.~Haematoma on the left."),
        ("FT", "~second line"),
        ("ST", "10^5 CFU/mL"),
        ("ST", "salt & pepper"),
        ("CWE", "1^E. coli^SCT~2^S. aureus^SCT"),
        ("CE", "A&B"),
        ("NM", "4,1"),
        ("NM", "1~2"),
        ("NM", "10^5"),
        ("NM", "<0,01"),
        ("NM", "---"),
        ("SN", ">^1^:^128"),
        ("SN", "^4,1"),
        ("SN", "^1^.^2"),
        ("SN", "^1^-"),
        ("SN", "<>^1^-^2"),
        ("SN", "5"),
        ("TS", "yesterday"),
        ("NA", "1^2^3"),
        ("TM", "0830"),
        ("ED", "^TEXT^^A^some words"),
        ("ED", "App^AP^PDF^Base64"),
        ("", "7"),
    ],
)
def test_value_that_fits_no_typed_field_is_kept_as_text_with_its_unit(type_: str, value: str) -> None:
    short, resource = result(f"{type_}|a||{value}|mg")
    text = value.strip("~").replace("~", "\n")
    assert short == {"code": "a", "text": text, "u": "mg"}
    assert {key: element for key, element in resource.items() if key.startswith("value")} == {
        "valueString": f"{text} mg"
    }


@pytest.mark.parametrize("type_", ["NM", "SN"])
@pytest.mark.parametrize("comparator", ["<", "<=", ">", ">="])
def test_a_comparator_in_front_of_a_number_is_kept(type_: str, comparator: str) -> None:
    short, resource = result(f"{type_}|a||{comparator} 0.01|ug/L")
    assert short == {"code": "a", "comparator": comparator, "v": 0.01, "u": "ug/L"}
    assert resource["valueQuantity"] == {"comparator": comparator, "value": 0.01, "unit": "ug/L"}


def test_every_coding_of_a_value_is_kept() -> None:
    _, resource = result("CWE|a||7^salt & pepper^L^8^other^SCT")
    assert resource["valueCodeableConcept"]["coding"] == [
        {"code": "7", "display": "salt & pepper"},
        {"system": "http://snomed.info/sct", "code": "8", "display": "other"},
    ]


@pytest.mark.parametrize(
    ("sent", "unit"),
    [
        *((unit, unit) for unit in ("10^9/L", "x10^12/L", "kg/m^2", "m/s^2", "min^-1")),
        ("10^3/uL^^UCUM", "10^3/uL"),
        ("mm^millimetre", "mm"),
        ("bpm^1/min", "bpm"),
        ("^bpm", "bpm"),
    ],
)
def test_a_unit_is_kept_intact(sent: str, unit: str) -> None:
    assert result(f"NM|a||5|{sent}")[1]["valueQuantity"] == {"value": 5, "unit": unit}


def test_a_deleted_value_is_null() -> None:
    assert result('NM|a||""')[0] == {"code": "a", "v": None}
    assert result('ST|a||""')[0] == {"code": "a", "text": None}


@pytest.mark.parametrize("type_", ["NM", "ST", "CWE", "TS", "SN"])
def test_fhir_gets_no_null(type_: str) -> None:
    _, resource = result(f'{type_}|a||""|""|""|""|||""|||""')
    assert resource == {
        "resourceType": "Observation",
        "status": "unknown",
        "code": {"coding": [{"code": "a"}]},
    }


def test_a_time_of_zeros_is_omitted() -> None:
    assert result("NM|a||5|||||||||00000000000000")[0] == {"code": "a", "v": 5}


def test_a_flag_without_a_code_is_kept() -> None:
    assert result("NM|a||5|||^High")[0]["flags"] == "High"


def test_all_flags_and_the_time_of_the_order_are_kept() -> None:
    short, resource = result("NM|a||5|||H~A", obr="OBR|1||||||202601310600")
    assert (short["flag"], short["flags"], resource["interpretation"][0]["text"]) == ("H", "H A", "H A")
    assert resource["effectiveDateTime"] == "2026-01-31T06:00:00+01:00"


@pytest.mark.parametrize(("code", "status"), [("R", "preliminary"), ("I", "registered"), ("U", "final")])
def test_the_statuses_of_monitors_are_known(code: str, status: str) -> None:
    assert [output["status"] for output in result(f"NM|a||||||||{code}")] == [status, status]


@pytest.mark.parametrize(
    ("sent", "level", "code"),
    [
        ("^Pulse", "uncoded", {"text": "Pulse"}),
        ("^^^8867-4^^LN", "8867-4", {"coding": [{"system": "http://loinc.org", "code": "8867-4"}]}),
        ("BASO#", "BASO%23", {"coding": [{"code": "BASO#"}]}),
        ("Na+", "Na%2B", {"coding": [{"code": "Na+"}]}),
        ("A/G", "A/G", {"coding": [{"code": "A/G"}]}),
    ],
)
def test_every_result_has_a_topic(sent: str, level: str, code: Any) -> None:
    short, resource = translate_hl7("oru-r01-to-observation", "ORU^R01", f"OBX|1|NM|{sent}||5")
    assert (short[0], resource[1]["code"]) == (f"lab/s/{level}", code)


def test_a_result_without_any_name_is_marked_as_unknown() -> None:
    assert result("NM|||5")[1]["code"]["extension"][0]["valueCode"] == "unknown"


@pytest.mark.parametrize("event", ["A09", "A10", "A25", "A26", "A27", "A45", "A60", "Z99"])
def test_other_adt_events_are_passed_on_with_their_code(event: str) -> None:
    ((_, output),) = translate_hl7("adt-to-json", f"ADT^{event}", "PID|||4711", "MRG|4711")
    assert (output["event"], output["patient"]) == (event, "4711")


@pytest.mark.parametrize(
    ("read", "expected"),
    [
        ("fields: {a: {as: number}}", "found both at and body, or neither"),
        (
            "fields: {a: {at: x, unless: b}, b: y}",
            "found no field 'b', expected a field declared before this one",
        ),
        ("fields: {a: {body: '{.x | nothing}'}}", "no shape, table or conversion 'nothing'"),
        ("any: [a], fields: {a: {body: '{.x}'}}", "which has body or unless"),
    ],
)
def test_an_invalid_field_is_reported_with_its_location(read: str, expected: str, tmp_path: Path) -> None:
    file = tmp_path / "own.yaml"
    file.write_text(
        f"map: {{title: t, sources: []}}\nread: {{type: json, {read}}}\nwrite: [{{topic: x}}]\n"
        "cases: [{name: n, example: computed, given: {}, expect: {}}]\n"
    )
    with pytest.raises(ConfigError, match=rf"own\.yaml:2:\d+: .*{expected}"):
        document_translator(load_document_map(file), gateway="gw", site="s")
