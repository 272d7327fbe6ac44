"""The shipped maps that read FHIR, DICOM or device values carry, list or refuse every populated value."""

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
from gateway.config.documents import load_document_map
from gateway.core.document import Document
from gateway.pipeline.maps.coverage import MapCoverage, Outcome
from tests.pipeline.maps.shipped import ROOT, coverage

CORPORA = [ROOT.parent / "shared" / "medical", ROOT.parent / "shared" / "corpora" / "medical"]
SUBJECTS = {  # map → the types of resources that it makes messages of
    "bundle-to-adt": ("Patient", "Encounter"),
    "bundle-to-orm": ("ServiceRequest",),
    "bundle-to-oru": ("DiagnosticReport",),
    "bundle-to-json": ("Observation",),
    "observation-to-json": ("Observation",),
    "observation-to-oru-r01": ("Observation",),
}
LARGE_BYTES = 40_000
needs_corpora = pytest.mark.skipif(
    not all(map(Path.is_dir, CORPORA)), reason="no corpora beside the checkout"
)


def check(name: str, documents: Iterable[tuple[str, bytes]], *, is_complete: bool) -> Counter[str]:
    """Fail if a value is dropped.

    Each value costs a translation. Unless `is_complete`, a place is tried only at its first occurrence.
    Otherwise every value is tried, but in large Bundles only one for each place.
    """
    checker, counts, dropped = coverage(name), Counter[str](), []
    tried: set[object] = set()
    for title, data in documents:
        try:
            if not checker.translator.takes(data):
                continue
        except ValueError:  # the corpora have malformed files, which a source refuses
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
            place = tuple((step.name, min(step.position or 0, 2)) for step in value.steps)
            if checker.reason(value) is not None:
                counts["listed"] += 1
            elif place not in tried or (is_complete and (len(data) < LARGE_BYTES or name == "study-to-fhir")):
                tried.add(place)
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
        element["identifier"] = [one for one in element["identifier"] if "value" in one]
    return element


@cache
def resources() -> dict[str, Any]:
    """Return the resources of the corpora by file name, without duplicates."""
    found = {}
    for data, path in {
        path.read_bytes(): path for root in CORPORA for path in sorted(root.rglob("*.json"))
    }.items():
        if any(f'"{type_}"'.encode() in data for types in SUBJECTS.values() for type_ in types):
            try:
                resource = json.loads(data, object_hook=without_noise)
            except ValueError:
                continue
            if isinstance(resource, dict) and "resourceType" in resource:
                found[path.name] = resource
    return found


def references_in(item: Any) -> Iterator[str]:
    if isinstance(item, dict) and isinstance(item.get("reference"), str):
        yield item["reference"]
    for one in item.values() if isinstance(item, dict) else item if isinstance(item, list) else ():
        yield from references_in(one)


def self_contained(resource: Any, neighbours: dict[str, Any]) -> Any:
    """Return a Bundle with a resource and what a map follows from it.

    Most examples refer to a patient on some server, so the maps refuse them. Here that patient is added.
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
    listed = [{"fullUrl": address, "resource": one} for address, one in entries.items()]
    return {"resourceType": "Bundle", "type": "collection", "entry": listed}


def fhir_documents(name: str) -> Iterator[tuple[str, bytes]]:
    """Yield each file as it is, and for maps of Bundles each subject in a Bundle of its own."""
    examples = {f"{one['resourceType']}/{one.get('id')}": one for one in resources().values()}
    for title, resource in resources().items():
        yield title, json.dumps(resource).encode()
        entries = [one for one in resource.get("entry", ()) if isinstance(one.get("resource"), dict)]
        own = {
            f"{one['resource'].get('resourceType')}/{one['resource'].get('id')}": one["resource"]
            for one in entries
        }
        neighbours = {**examples, **own, **{one.get("fullUrl"): one["resource"] for one in entries}}
        for one in (resource, *own.values()):
            if one.get("resourceType") in SUBJECTS[name] and name.startswith("bundle"):
                yield f"{title} {one.get('id')}", json.dumps(self_contained(one, neighbours)).encode()


def dicom_objects() -> Iterator[tuple[str, bytes]]:
    for root in (*CORPORA, Path(pydicom.data.__file__).parent):
        yield from ((path.name, path.read_bytes()) for path in sorted(root.rglob("*.dcm")))


@needs_corpora
@pytest.mark.long
@pytest.mark.parametrize("name", SUBJECTS)
def test_every_value_of_the_fhir_corpora(name: str) -> None:
    assert check(name, fhir_documents(name), is_complete=True)["documents"] >= 10


@needs_corpora
@pytest.mark.parametrize("name", ["bundle-to-adt", "bundle-to-orm", "observation-to-json"])
def test_every_place_of_the_fhir_corpora(name: str) -> None:
    assert check(name, fhir_documents(name), is_complete=False)["carried"] >= 15


@needs_corpora
@pytest.mark.long
@pytest.mark.parametrize("name", [name for name in SUBJECTS if "json" not in name])
def test_the_messages_made_of_the_fhir_corpora_are_valid(name: str) -> None:
    for title, data in fhir_documents(name):
        try:
            written = coverage(name).translator.forward(
                replace(Document.of("fhir", data), received_ns=10**18)
            )
        except ValueError:
            continue
        findings = [one for made in written for one in validate_hl7(made.document.data or b"").findings]
        assert [one for one in findings if not one.is_warning] == [], title


@pytest.mark.parametrize("is_complete", [False, pytest.param(True, marks=pytest.mark.long)])
def test_the_attributes_of_dicom_objects(*, is_complete: bool) -> None:
    assert check("study-to-fhir", dicom_objects(), is_complete=is_complete)["carried"] >= 15


@pytest.mark.long
def test_the_studies_of_all_dicom_objects_are_valid() -> None:
    for title, data in dicom_objects():
        try:
            (written,) = coverage("study-to-fhir").translator.forward(Document.of("dicom", data))
        except ValueError:
            continue
        assert [one for one in validate(written.document.data or b"").findings if not one.is_warning] == [], (
            title
        )


@pytest.mark.parametrize("name", ["value-to-fhir", "value-to-oru-r01", "device-value-to-oru-r01"])
def test_device_values(name: str) -> None:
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


def test_vital_signs() -> None:
    """The map lists all of `v` and `u` for the sake of other tags, so the six signs are checked directly."""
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
    constant = {one.value.place for one in findings if one.outcome is not Outcome.CARRIED}
    assert constant == {"u.heart", "u.resp", "u.spo2"}  # each has one possible unit, and others are refused


def test_a_dropped_value_is_found_in_each_format(tmp_path: Path) -> None:
    observation = b'{"resourceType":"Observation","valueQuantity":{"value":5,"comparator":"<"}}'
    image = DICOM.example({"StudyInstanceUID": "1.2", "PatientName": "Doe^Jane^Ann"})
    for type_, place, data, expected in [
        ("fhir", "valueQuantity.value", observation, ["valueQuantity.comparator"]),
        ("json", "valueQuantity.value", observation, ["resourceType", "valueQuantity.comparator"]),
        ("dicom", "PatientName", image, ["(0008,0005)", "StudyInstanceUID"]),
    ]:
        path = tmp_path / "own.yaml"
        path.write_text(
            "map: {title: One value, sources: [{title: None, address: 'https://example.org'}]}\n"
            f"read: {{type: {type_}, fields: {{v: {place}}}}}\nwrite: [{{topic: t}}]\n"
            "cases: [{name: none, example: computed, given: {}, expect: {}}]\n"
        )
        findings = MapCoverage(load_document_map(path)).check(data)
        assert [one.value.place for one in findings if one.outcome is Outcome.DROPPED] == expected
