"""`gateway validate fhir` reports errors and accepts the official examples."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.resource import read_json
from drivers.fhir.validation import validate
from drivers.fhir.xml.writing import write_xml
from tests.support.outside_data import SHARED

EXAMPLES = SHARED / "medical" / "fhir" / "examples"


def error_messages(resource: Any) -> list[str]:
    text = resource if isinstance(resource, bytes) else json.dumps(resource).encode()
    findings = [finding for finding in validate(text).findings if not finding.is_warning]
    return [f"{finding.place}: found {finding.found}, expected {finding.expected}" for finding in findings]


@pytest.mark.parametrize(
    ("elements", "expected"),
    [
        ({}, None),
        ({"birthDate": "1970"}, None),
        ({"birthDate": "1970-02-30"}, "Patient.birthDate: found '1970-02-30', expected a date"),
        ({"birthDate": "30.01.1970"}, "Patient.birthDate: found '30.01.1970'"),
        ({"deceasedDateTime": "2026-01-31T08:05:00Z"}, None),
        ({"deceasedDateTime": "2026-01-31T08:05Z"}, "Patient.deceasedDateTime: found '2026-01-31T08:05Z'"),
        ({"deceasedDateTime": "2026-01-31T08:05:00"}, "Patient.deceasedDateTime: found"),
        ({"meta": {"lastUpdated": "2026-01-31"}}, "Patient.meta.lastUpdated: found '2026-01-31'"),
        ({"id": "a b"}, "Patient.id: found 'a b', expected 1 to 64 letters"),
        ({"gender": None}, "Patient.gender: found null, expected the element to be omitted"),
        ({"gender": " "}, "Patient.gender: found ' ', expected the element to be omitted"),
        ({"name": []}, "Patient.name: found an empty list"),
        ({"name": [{}]}, "Patient.name[0]: found an empty object"),
        ({"name": [{"given": ["Jane", None], "_given": [None, {"id": "x"}]}]}, "Patient.name[0]._given[1]"),
        ({"name": [{"given": ["Jane", "Ann"], "_given": [None, {"id": "x"}]}]}, None),
        ({"name": [{"given": ["Jane", None]}]}, "Patient.name[0].given[1]: found null"),
        ({"extension": [{"url": "x", "valueInteger": "1"}]}, "Patient.extension[0].valueInteger: found '1'"),
        ({"extension": [{"url": "x", "valueBoolean": 1}]}, "Patient.extension[0].valueBoolean: found 1"),
        ({"contained": [{"id": "x"}]}, "Patient.contained[0].resourceType: found nothing"),
        ({"contained": [{"resourceType": "Patiant"}]}, "Patient.contained[0].resourceType: found 'Patiant'"),
    ],
)  # fmt: skip
def test_each_error_is_reported_with_its_path(elements: dict[str, Any], expected: str | None) -> None:
    errors = error_messages({"resourceType": "Patient", **elements})
    assert bool(errors) == (expected is not None), errors
    assert not expected or errors[0].startswith(expected)


@pytest.mark.parametrize(
    ("data", "found"),
    [
        (b"", "column 1: found an empty file"),
        (b'{"resourceType": "Patient",\n "id": }', "column 8: found invalid JSON"),
        (b"[]", ": found JSON that is not an object"),
        (b"{}", "resourceType: found nothing"),
        (b'{"resourceType": "Patient", "id": "a", "id": "b"}', "Patient.id: found 'id' twice"),
        (b"MSH|^~\\&|", "column 1: found invalid JSON"),
        (b"[" * 100_000, ": found JSON with too many levels of nesting"),
    ],
)
def test_input_that_is_not_a_resource_is_reported(data: bytes, found: str) -> None:
    assert error_messages(data)[0].startswith(found)


def test_a_file_can_have_a_resource_on_each_line() -> None:
    lines = b'{"resourceType": "Patient"}\n\n{"resourceType": "Patient", "gender": ""}\n'
    verdict = validate(lines)
    errors = [(finding.line, finding.place) for finding in verdict.findings if not finding.is_warning]
    assert errors == [(3, "Patient.gender")]
    assert verdict.summary == "2 resources"


@pytest.mark.integration
@pytest.mark.outside_data(EXAMPLES)
def test_official_examples_are_valid() -> None:
    files = sorted(EXAMPLES.glob("*.json"))
    assert len(files) == 400
    assert {file.name: errors for file in files if (errors := error_messages(file.read_bytes()))} == {}


@pytest.mark.integration
@pytest.mark.outside_data(EXAMPLES)
def test_xml_is_validated_like_json() -> None:
    """Warnings and unchecked items match too."""

    def findings_of(data: bytes) -> list[tuple[str, str, str]]:
        return sorted((finding.place, finding.found, finding.rule) for finding in validate(data).findings)

    definitions = Definitions()
    for file in sorted(EXAMPLES.glob("*.json"))[::8]:
        data = file.read_bytes()
        assert findings_of(write_xml(read_json(data), definitions)) == findings_of(data), file.name


@given(st.binary(), st.recursive(st.none() | st.booleans() | st.floats() | st.text(), st.lists))
def test_any_bytes_produce_a_verdict(data: bytes, value: Any) -> None:
    assert isinstance(validate(data).summary, str)
    assert isinstance(
        validate(json.dumps({"resourceType": "Basic", "valueDate": value}).encode()).summary, str
    )
