"""The shipped maps that read FHIR, DICOM or device values carry, list or reject every populated value."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pydicom.data
import pytest
from msgspec.structs import replace

from drivers.dicom.documents import KIND as DICOM
from drivers.fhir.validation import validate
from drivers.hl7.validation import validate as validate_hl7
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import Document
from gateway.pipeline.maps.coverage import MapCoverage, Outcome
from tests.pipeline.maps.shipped import coverage
from tests.support.outside_data import SHARED

CORPORA = [SHARED / "medical", SHARED / "corpora" / "medical"]
SUBJECTS = {  # map → the resource types that it converts to messages
    "bundle-to-adt": ("Patient", "Encounter"),
    "bundle-to-orm": ("ServiceRequest",),
    "bundle-to-oru": ("DiagnosticReport",),
    "bundle-to-json": ("Observation",),
    "observation-to-json": ("Observation",),
    "observation-to-oru-r01": ("Observation",),
}
LARGE_BYTES = 40_000
needs_corpora = pytest.mark.outside_data(*CORPORA)


def check(name: str, documents: Iterable[tuple[str, bytes]], *, is_complete: bool) -> Counter[str]:
    """Fail if a value is dropped.

    Each value costs a translation. Unless `is_complete`, a field path is tried only at its first occurrence.
    Otherwise every value is tried, but in large Bundles only one for each path.
    """
    checker, counts, dropped = coverage(name), Counter[str](), []
    tried: set[object] = set()
    for title, data in documents:
        try:
            if not checker.translator.applies_to(data):
                continue
        except ValueError:  # the corpora have malformed files, which a source rejects
            continue
        try:
            has_output = checker.translator.forward(Document.of(checker.translator.spec.type, data))
        except ValueError as error:
            counts[f"refused ({error})"] += 1
            continue
        if not has_output:  # plans and proposals are not orders
            continue
        counts["documents"] += 1
        values = []
        if is_complete:
            tried.clear()
        for value in checker.values(data):
            field_path = tuple((step.name, min(step.position or 0, 2)) for step in value.steps)
            if checker.reason(value) is not None:
                counts["listed"] += 1
            elif field_path not in tried or (
                is_complete and (len(data) < LARGE_BYTES or name == "study-to-fhir")
            ):
                tried.add(field_path)
                values.append(value)
        for finding in checker.check(data, values):
            counts[finding.outcome.value] += 1
            if finding.outcome is Outcome.DROPPED:
                dropped.append(f"{title}: {finding.value.place}")
    print(name, dict(counts))
    assert not dropped, "\n".join(dropped)
    return counts


def without_noise(element: dict[str, Any]) -> dict[str, Any]:
    """Remove what has no meaning: an element that FHIR does not define, and identifiers without a value."""
    element.pop("unknownElement", None)
    if isinstance(element.get("identifier"), list):
        element["identifier"] = [identifier for identifier in element["identifier"] if "value" in identifier]
    return element


@cache
def resources() -> dict[str, Any]:
    """Return the resources of the corpora by file name, without duplicates."""
    by_name = {}
    for data, path in {
        path.read_bytes(): path for root in CORPORA for path in sorted(root.rglob("*.json"))
    }.items():
        if any(f'"{type_}"'.encode() in data for types in SUBJECTS.values() for type_ in types):
            try:
                resource = json.loads(data, object_hook=without_noise)
            except ValueError:
                continue
            if isinstance(resource, dict) and "resourceType" in resource:
                by_name[path.name] = resource
    return by_name


def references_in(item: Any) -> Iterator[str]:
    if isinstance(item, dict) and isinstance(item.get("reference"), str):
        yield item["reference"]
    for child in item.values() if isinstance(item, dict) else item if isinstance(item, list) else ():
        yield from references_in(child)


def self_contained(resource: Any, neighbours: dict[str, Any]) -> Any:
    """Return a Bundle with a resource and the referenced resources that a map follows.

    Most examples refer to a patient on some server, so the maps reject them. Here that patient is added.
    """
    entries, waiting = {f"{resource['resourceType']}/{resource.get('id')}": resource}, [resource]
    while waiting:
        holder = waiting.pop()
        followed = ("result", "hasMember") + (
            ("subject", "encounter", "specimen") if holder is resource else ()
        )
        for address in references_in([holder.get(name) for name in followed]):
            target = neighbours.get(address)
            if "Patient/" in address and not (target or {}).get("identifier"):
                target = {"resourceType": "Patient", **(target or {}), "identifier": [{"value": "4711"}]}
            if target is not None and address not in entries:
                entries[address] = target
                waiting.append(target)
    listed = [{"fullUrl": address, "resource": item} for address, item in entries.items()]
    return {"resourceType": "Bundle", "type": "collection", "entry": listed}


def fhir_documents(name: str) -> Iterator[tuple[str, bytes]]:
    """Yield each file as it is, and for maps of Bundles each subject in a Bundle of its own."""
    examples = {f"{item['resourceType']}/{item.get('id')}": item for item in resources().values()}
    for title, resource in resources().items():
        yield title, json.dumps(resource).encode()
        entries = [entry for entry in resource.get("entry", ()) if isinstance(entry.get("resource"), dict)]
        bundled = {
            f"{entry['resource'].get('resourceType')}/{entry['resource'].get('id')}": entry["resource"]
            for entry in entries
        }
        neighbours = {**examples, **bundled, **{entry.get("fullUrl"): entry["resource"] for entry in entries}}
        for item in (resource, *bundled.values()):
            if item.get("resourceType") in SUBJECTS[name] and name.startswith("bundle"):
                yield f"{title} {item.get('id')}", json.dumps(self_contained(item, neighbours)).encode()


def dicom_objects() -> Iterator[tuple[str, bytes]]:
    for root in (*CORPORA, Path(pydicom.data.__file__).parent):
        yield from ((path.name, path.read_bytes()) for path in sorted(root.rglob("*.dcm")))


@needs_corpora
@pytest.mark.long
@pytest.mark.parametrize("name", SUBJECTS)
def test_no_value_of_the_fhir_corpora_is_dropped(name: str) -> None:
    assert check(name, fhir_documents(name), is_complete=True)["documents"] >= 10


@pytest.mark.integration
@needs_corpora
@pytest.mark.parametrize("name", SUBJECTS)
def test_no_field_path_of_the_fhir_corpora_is_dropped(name: str) -> None:
    assert check(name, fhir_documents(name), is_complete=False)["carried"] >= 15


@needs_corpora
@pytest.mark.integration
@pytest.mark.parametrize("name", [name for name in SUBJECTS if "json" not in name])
def test_messages_built_from_the_fhir_corpora_are_valid(name: str) -> None:
    for title, data in fhir_documents(name):
        try:
            written = coverage(name).translator.forward(
                replace(Document.of("fhir", data), received_ns=10**18)
            )
        except ValueError:
            continue
        findings = [
            finding for output in written for finding in validate_hl7(output.document.data or b"").findings
        ]
        assert [finding for finding in findings if not finding.is_warning] == [], title


@pytest.mark.parametrize("is_complete", [False, pytest.param(True, marks=pytest.mark.long)])
def test_no_dicom_attribute_is_dropped(*, is_complete: bool) -> None:
    assert check("study-to-fhir", dicom_objects(), is_complete=is_complete)["carried"] >= 15


@pytest.mark.integration
def test_the_studies_of_all_dicom_objects_are_valid() -> None:
    for title, data in dicom_objects():
        try:
            (written,) = coverage("study-to-fhir").translator.forward(Document.of("dicom", data))
        except ValueError:
            continue
        assert [
            finding for finding in validate(written.document.data or b"").findings if not finding.is_warning
        ] == [], title


@pytest.mark.parametrize("name", ["value-to-fhir", "value-to-oru-r01", "device-value-to-oru-r01"])
def test_no_device_value_is_dropped(name: str) -> None:
    base = {
        "device": "pump",
        "tag": "flow",
        "q": "good",
        "t": "2026-01-31T08:00:00.125Z",
        "u": "mL/h",
        "e": 1,
        "n": 2,
    }
    values = [12.5, 1e-7, True, "<0.5", [1.5, None, 2], ["low", "high"]]
    documents = [(str(value), json.dumps({**base, "v": value}).encode()) for value in values]
    assert check(name, documents, is_complete=True)["documents"] == len(values)


def test_vital_signs_are_carried() -> None:
    """The map lists all of `v` and `u` as ignored because of other tags, so the six signs are checked
    directly.
    """
    units = {
        "heart": "bpm",
        "resp": "/min",
        "spo2": "%",
        "systolic": "kPa",
        "diastolic": "mmHg",
        "temp": "°F",
    }
    message = {"device": "d", "t": "2026-01-31T08:00:00.125Z", "e": 1, "n": 2, "u": units}
    data = json.dumps({**message, "v": dict.fromkeys(units, 36.5)}).encode()
    findings = coverage("vital-signs-to-oru-r01").check(data)
    constant = {finding.value.place for finding in findings if finding.outcome is not Outcome.CARRIED}
    assert constant == {"u.heart", "u.resp", "u.spo2"}  # each has one possible unit, and others are rejected


def test_a_dropped_value_is_found_in_each_format(tmp_path: Path) -> None:
    observation = b'{"resourceType":"Observation","valueQuantity":{"value":5,"comparator":"<"}}'
    image = DICOM.example({"StudyInstanceUID": "1.2", "PatientName": "Doe^Jane^Ann"})
    for type_, field_path, data, expected in [
        ("fhir", "valueQuantity.value", observation, ["valueQuantity.comparator"]),
        ("json", "valueQuantity.value", observation, ["resourceType", "valueQuantity.comparator"]),
        ("dicom", "PatientName", image, ["(0008,0005)", "StudyInstanceUID"]),
    ]:
        path = tmp_path / "own.yaml"
        path.write_text(
            "map: {title: One value, sources: [{title: None, address: 'https://example.org'}]}\n"
            f"read: {{type: {type_}, fields: {{v: {field_path}}}}}\nwrite: [{{topic: t}}]\n"
            "cases: [{name: none, example: computed, given: {}, expect: {}}]\n"
        )
        findings = MapCoverage(load_document_map(path)).check(data)
        assert [finding.value.place for finding in findings if finding.outcome is Outcome.DROPPED] == expected
