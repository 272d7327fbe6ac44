"""Oversized input is rejected quickly with a finding that names the limit."""

from __future__ import annotations

import copy
import gc
import json
import time
import tracemalloc
from collections.abc import Callable, Iterator, Mapping
from typing import Any

import pytest

from drivers.fhir.validation import validate
from drivers.fhir.validation.examination import FAULTS_MAX, REPEATED_MAX
from drivers.fhir.validation.files import standard_validator
from tests.drivers.fhir.validation.valid_samples import GOOD
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

PATIENT = b'{"resourceType":"Patient",'


def nested_patient(start: bytes, inner: bytes, end: bytes, levels: int) -> bytes:
    return PATIENT + start * levels + inner + end * levels + b"}"


@reaches("drivers.fhir.definitions.resource.LEVELS_MAX")
@reaches("drivers.fhir.validation.examination.FAULTS_MAX")
@pytest.mark.parametrize(
    ("data", "found", "expected"),
    [
        (
            nested_patient(b'"a":{', b'"b":1', b"}", 100_000),
            "JSON with too many levels of nesting",
            "at most 100",
        ),
        (
            nested_patient(b'"extension":[{"url":"http://x",', b'"valueString":"x"', b"}]", 150),
            "too many levels of nesting",
            "at most 100",
        ),
        (
            nested_patient(b'"managingOrganization":{"identifier":{"assigner":{', b'"display":"x"', b"}}}", 1)
            .replace(b'"assigner":{', b'"assigner":{"identifier":{' * 1)
            .replace(
                b'"display":"x"', b'"assigner":{"identifier":{' * 99 + b'"value":"x"' + b"}}" * 99 + b"}"
            ),
            "too many levels of nesting",
            "at most 100",
        ),
        (
            PATIENT + b'"name":[' + b",".join([b'{"use":"x"}'] * 20_000) + b"]}",
            "more than 1000 errors",
            "at most 1000",
        ),
        (
            PATIENT + b'"name":[' + b",".join([b"7"] * 1_000_000) + b"]}",
            "more than 1000 errors",
            "at most 1000",
        ),
        ((PATIENT + b'"gender":"x"}\n') * 20_000, "more than 1000 errors", "at most 1000"),
        (PATIENT + b'"id":"' + b"a" * (64 * 1024 * 1024) + b'"}', "67108898 bytes", "at most 67108864"),
    ],
)
def test_the_limit_is_named(data: bytes, found: str, expected: str) -> None:
    findings = validate(data).findings
    assert sum(not finding.is_warning for finding in findings) <= FAULTS_MAX + 1
    messages = [(finding.found, finding.expected) for finding in findings]
    assert any(message[0] == found and message[1].startswith(expected) for message in messages), messages[-3:]


def test_repeated_findings_are_capped_and_counted() -> None:
    coding = {"system": "http://loinc.org", "code": "1-8"}
    result = {"resourceType": "Observation", "status": "final", "code": {"coding": [coding]}}
    verdict = validate(json.dumps(result).encode() + b"\n" + (json.dumps(result).encode() + b"\n") * 99)
    messages = [finding.found for finding in verdict.findings]
    assert messages.count("a violation of dom-6") == REPEATED_MAX
    assert f"a violation of dom-6 (100 times, {REPEATED_MAX} of them shown)" in messages
    assert "codes of http://loinc.org (100 times)" in messages
    assert verdict.summary == "100 resources"


def test_contained_resources_are_checked_in_one_pass() -> None:
    """The rule's FHIRPath expression is quadratic and would take minutes."""
    contained = [{"resourceType": "Device", "id": f"d{number}"} for number in range(5_000)]
    parts = [
        {"url": "http://example.org/part", "valueReference": {"reference": f"#d{index}"}}
        for index in range(4_999)
    ]
    data = json.dumps({"resourceType": "Patient", "extension": parts, "contained": contained}).encode()
    errors = [finding.place for finding in validate(data).findings if not finding.is_warning]
    assert errors == ["Patient.contained[4999]"]


def test_unchecked_items_beyond_limit_are_counted() -> None:
    extensions = [{"url": f"http://example.org/{number}", "valueString": "x"} for number in range(1_500)]
    findings = validate(json.dumps({"resourceType": "Patient", "extension": extensions}).encode()).findings
    unchecked = [finding.found for finding in findings if finding.not_checked]
    assert len(unchecked) == FAULTS_MAX + 1
    assert unchecked[-1] == "further items (500 times)"


def xml(elements: str) -> bytes:
    return f'<Patient xmlns="http://hl7.org/fhir">{elements}</Patient>'.encode()


def patient_with_codings(count: int, coding: bytes) -> bytes:
    return PATIENT + b'"maritalStatus":{"coding":[' + b",".join([coding] * count) + b"]}}"


def linked_bundle(count: int) -> bytes:
    """Return a Bundle in which each Patient refers to the next."""
    links = [{"other": {"reference": f"Patient/{index + 1}"}, "type": "refer"} for index in range(count)]
    entries = [
        {
            "fullUrl": f"http://x.org/Patient/{number}",
            "resource": {"resourceType": "Patient", "id": f"{number}", "link": [link]},
        }
        for number, link in enumerate(links)
    ]
    return json.dumps({"resourceType": "Bundle", "type": "collection", "entry": entries}).encode()


MANY: Mapping[str, Callable[[int], bytes]] = {
    "elements that repeat": lambda count: xml('<gender value="x"/>' * count),
    "faults on many lines": lambda count: xml('<name><use value="x"/></name>\n' * count),
    "wrong types": lambda count: nested_patient(b"", b'"name":[' + b",".join([b"7"] * count) + b"]", b"", 0),
    "wrong codes": lambda count: patient_with_codings(count, b'{"system":"urn:x","code":"y"}'),
    "references to each other": linked_bundle,
}


def check_growth(name: str) -> None:
    """16 times the input takes 16 times as long; quadratic work would take 256 times."""
    count = 2_000 if "repeat" in name else 100  # copying a list is fast
    few, many = MANY[name](count), MANY[name](16 * count)
    validate(few)  # definitions are read once
    seconds, peaks = [], []
    for data in (few, many):
        spent = []
        for _ in range(3):  # one run may include garbage collection of other tests' objects
            started = time.thread_time()
            validate(data)
            spent.append(time.thread_time() - started)
        seconds.append(min(spent))
    for size in (100, 1_600):  # tracing memory is slow
        data = MANY[name](size)
        gc.collect()  # empties the free lists, whose reuse is not traced
        tracemalloc.start()
        validate(data)
        peaks.append(tracemalloc.get_traced_memory()[1])
        tracemalloc.stop()
    assert seconds[1] < 48 * max(seconds[0], 0.001), name
    assert peaks[1] < 24 * peaks[0], name


@pytest.mark.integration
@pytest.mark.own_process
def test_time_and_memory_grow_linearly() -> None:
    for name in MANY:
        check_growth(name)


def with_unknown_names(number: int) -> bytes:
    """Return a resource with an unknown profile, extension and code system."""
    url = f"http://example.org/{number}"
    resource = {
        "resourceType": "Observation",
        "meta": {"profile": [url]},
        "extension": [{"url": url, "valueString": "x"}],
        "status": "final",
        "code": {"coding": [{"system": url, "code": "x", "display": "X"}]},
    }
    return json.dumps(resource).encode()


@pytest.mark.integration
@pytest.mark.own_process
def test_unknown_urls_are_not_cached() -> None:
    """A gateway validates resources for years without a restart."""
    for number in range(300):
        validate(with_unknown_names(number))

    def retained_bytes(first: int) -> int:
        tracemalloc.start()
        try:
            for number in range(first, first + 300):
                validate(with_unknown_names(number))
            gc.collect()
            return tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()

    # A cache grows in every round. A table of the interpreter, or another thread's buffer, does not.
    assert min(retained_bytes(first) for first in (300, 600, 900)) < 30_000


def test_suggestions_do_not_scan_all_snomed_codes() -> None:
    candidates = (str(number) for number in range(1_000_000))
    examination = standard_validator().examine({"resourceType": "Basic"})
    assert examination.hint("5", candidates) == ""
    assert int(next(candidates)) < 10_000
    assert examination.hint("femal", ["male", "female"]) == " (did you mean female?)"


def value_locations(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yield every object or list with each of its keys or indexes."""
    for key, inner in list(value.items() if isinstance(value, dict) else enumerate(value)):
        yield value, key
        if isinstance(inner, dict | list):
            yield from value_locations(inner)


@pytest.mark.parametrize("name", GOOD)
def test_wrong_types_everywhere_are_errors(name: str) -> None:
    """Replace each value separately, then all at once."""
    other: tuple[Any, ...] = (None, 5, "x", [], {}, [[]], {"reference": 5}, {"resourceType": []})
    resource = copy.deepcopy(GOOD[name])
    for holder, key in value_locations(resource):
        before = holder[key]
        for value in other:
            if type(value) is not type(before):
                holder[key] = value
                assert any(
                    not finding.is_warning for finding in validate(json.dumps(resource).encode()).findings
                )
        holder[key] = before
    for value in other:
        everything = copy.deepcopy(GOOD[name])
        for holder, key in list(value_locations(everything)):
            if not isinstance(holder[key], dict | list):
                holder[key] = value
        assert any(not finding.is_warning for finding in validate(json.dumps(everything).encode()).findings)
