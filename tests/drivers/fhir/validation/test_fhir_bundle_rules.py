"""Rules for Bundles, references and attachments. FHIR R4, "Bundle", "Documents", "References", "Search"."""

from __future__ import annotations

import copy
import time
from typing import Any

import pytest

from tests.drivers.fhir.validation.custom_profiles import URL, profile
from tests.drivers.fhir.validation.findings_rig import narrative, outcome

BASE = "https://clinic.example/fhir/"
UUID = "c757873d-ec9a-4326-a141-556f43239520"
OTHER_UUID = "urn:uuid:0c3151bd-1cbf-4d64-b04d-cd9187a4c6e0"
PATIENT = {"resourceType": "Patient", "id": "p"}
OUTCOME = {"resourceType": "OperationOutcome", "issue": [{"severity": "warning", "code": "not-found"}]}
SUBJECT = "entry[0].resource.subject.reference"


def entry(resource: dict[str, Any], **more: Any) -> dict[str, Any]:
    return {"fullUrl": f"{BASE}{resource['resourceType']}/{resource.get('id')}", "resource": resource, **more}


def bundle(type_: str, *entries: dict[str, Any], **more: Any) -> dict[str, Any]:
    return {"resourceType": "Bundle", "type": type_, **({"entry": list(entries)} if entries else {}), **more}


def document(subject: str, *entries: dict[str, Any], **more: Any) -> dict[str, Any]:
    composition = {
        "resourceType": "Composition", "id": "c", "status": "final", "type": {"text": "Letter"},
        "date": "2026", "author": [{"display": "Ward"}], "title": "Letter", "subject": {"reference": subject},
    }  # fmt: skip
    identity = {"timestamp": "2026-01-31T08:05:00Z", "identifier": {"system": "urn:oid:1.2", "value": "1"}}
    return bundle("document", entry(composition), *entries, **identity, **more)


def result(subject: str, **more: Any) -> dict[str, Any]:
    fields = {"id": "o", "status": "final", "code": {"text": "x"}, "subject": {"reference": subject}}
    return {"resourceType": "Observation", **fields, **more}


def version(number: int) -> dict[str, Any]:
    return entry({**PATIENT, "meta": {"versionId": str(number)}})


def links(*relations: str, url: str = BASE) -> list[dict[str, str]]:
    return [{"relation": relation, "url": url} for relation in relations]


@pytest.mark.parametrize(
    ("type_", "item", "is_valid"),
    [
        ("collection", entry(PATIENT), True),
        ("collection", {"resource": PATIENT}, False),
        ("collection", {"fullUrl": "Patient/p", "resource": PATIENT}, False),
        ("collection", {"fullUrl": f"{BASE}Device/p", "resource": PATIENT}, False),
        ("collection", {"fullUrl": f"{BASE}Records/7", "resource": PATIENT}, True),  # not a RESTful URL
        ("collection", entry({"resourceType": "Patient"}), False),
        ("collection", {"fullUrl": OTHER_UUID, "resource": {"resourceType": "Patient"}}, True),
        ("transaction", {"resource": PATIENT, "request": {"method": "PUT", "url": "Patient/p"}}, True),
        ("searchset", {"resource": OUTCOME, "search": {"mode": "outcome"}}, True),
    ],
)
def test_full_url(type_: str, item: dict[str, Any], is_valid: bool) -> None:
    assert outcome(bundle(type_, item)).errors == ([] if is_valid else ["entry[0].fullUrl"])


@pytest.mark.parametrize(
    ("type_", "relations", "errors"),
    [
        ("searchset", ("self", "next", "related", "related"), []),
        ("searchset", ("self", "next", "self", "next"), ["link[2].relation", "link[3].relation"]),
        ("collection", ("self", "next"), ["link[1].relation"]),
    ],
)
def test_links(type_: str, relations: tuple[str, ...], errors: list[str]) -> None:
    assert outcome(bundle(type_, link=links(*relations))).errors == errors


@pytest.mark.parametrize(
    ("search", "resource", "mode", "errors"),
    [
        ("Patient?name=x", PATIENT, "match", []),
        ("Device?status=active", PATIENT, "match", ["entry[0].resource"]),
        ("Device/_search", PATIENT, "match", ["entry[0].resource"]),
        ("Device?_include=Device:patient", PATIENT, "include", []),
        ("?_type=Device%2CPatient", PATIENT, "match", []),
        ("?_type=Device,Group", PATIENT, "match", ["entry[0].resource"]),
        ("Encounter/1/$everything?_type=Device", PATIENT, "match", []),
        ("Device?_query=owners", PATIENT, "match", []),
        ("Patient", {"resourceType": "Patient"}, "match", ["entry[0].resource.id"]),
        ("Patient", PATIENT, "outcome", ["entry[0].resource"]),
        ("Patient", OUTCOME, "outcome", []),
    ],
)
def test_search_results(search: str, resource: dict[str, Any], mode: str, errors: list[str]) -> None:
    item = {"fullUrl": OTHER_UUID, "resource": resource, "search": {"mode": mode}}
    assert outcome(bundle("searchset", item, link=links("self", url=BASE + search))).errors == errors


@pytest.mark.parametrize(
    ("subject", "entries", "errors"),
    [
        ("Patient/p", [entry(PATIENT)], []),
        (f"{BASE}Patient/p", [entry(PATIENT)], []),
        ("Patient/p", [], [SUBJECT]),
        ("Patient/p", [{"fullUrl": OTHER_UUID, "resource": PATIENT}], [SUBJECT, "entry[1]"]),
        ("Patient/p/_history/2", [version(2)], []),
        ("Patient/p/_history/2", [entry(PATIENT)], []),
        ("Patient/p/_history/3", [version(2)], [SUBJECT, "entry[1]"]),
        ("Patient/p/_history/2", [version(1), version(2)], ["entry[1]"]),
        ("Patient/p", [version(1), version(2)], [SUBJECT]),
        ("Patient/p", [entry(PATIENT), entry(result("Patient/p"))], []),  # linked backwards
        ("Patient/p", [entry(PATIENT), entry(result("Patient/q"))], ["entry[2]"]),
    ],
)
def test_document_references(subject: str, entries: list[dict[str, Any]], errors: list[str]) -> None:
    assert outcome(document(subject, *entries)).errors == errors


def test_document_may_include_its_stylesheet_and_images() -> None:
    binary = entry({"resourceType": "Binary", "id": "b", "contentType": "text/css"})
    styled = document("Patient/p", entry(PATIENT), binary, link=links("stylesheet", url="Binary/b"))
    assert outcome(styled).errors == []
    styled["link"] = links("stylesheet", url="Binary/other")
    assert outcome(styled).errors == ["link[0].url", "entry[2]"]
    pictured = entry({**PATIENT, "text": narrative('<img src="Binary/b" alt=""/>')})
    assert outcome(document("Patient/p", pictured, binary)).errors == []


@pytest.mark.parametrize(("type_", "errors"), [("Patient", []), ("Device", [SUBJECT])])
def test_relative_reference_to_a_uuid_has_the_type_of_that_entry(type_: str, errors: list[str]) -> None:
    source = {"fullUrl": OTHER_UUID, "resource": result(f"Patient/{UUID}")}
    target = {"fullUrl": f"urn:uuid:{UUID}", "resource": {"resourceType": type_}}
    assert outcome(bundle("collection", source, target)).errors == errors


def test_reference_to_any_resource_is_checked_too() -> None:
    focus = [{"reference": "Device/1", "type": "Patient"}, {"reference": "Device/ 1"}]
    assert outcome(result("Patient/p", focus=focus)).errors == ["focus[0].type", "focus[1].reference"]


def subject_profile(**type_: Any) -> dict[str, Any]:
    return profile("Observation", {"id": "Observation.subject", "type": [{"code": "Reference", **type_}]})


@pytest.mark.parametrize(
    ("active", "errors"), [({"active": True}, []), ({}, ["parameter[0].resource.subject"])]
)
def test_target_profile_applies_within_parameters(active: dict[str, bool], errors: list[str]) -> None:
    target = profile("Patient", {"id": "Patient.active", "min": 1}, url=f"{URL}/patient")
    parts = [{"name": "patient", "resource": {**PATIENT, **active}}]
    parameters = {
        "resourceType": "Parameters",
        "parameter": [{"name": "result", "resource": result("Patient/p")}, {"name": "more", "part": parts}],
    }
    found = outcome(parameters, subject_profile(targetProfile=[target["url"]]), target)
    assert [path for path in found.errors if path.startswith("parameter[0]")] == errors
    assert found.unchecked == []


def test_profile_of_an_absent_target_is_not_checked() -> None:
    target = profile("Patient", url=f"{URL}/patient")
    found = outcome(result("Patient/p"), subject_profile(targetProfile=[target["url"]]), target)
    assert (found.errors, found.unchecked) == ([], ["subject"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "subject", "is_valid"),
    [
        ({"aggregation": ["bundled"]}, "Patient/p", True),
        ({"aggregation": ["bundled"]}, "Patient/q", False),
        ({"aggregation": ["referenced"]}, "Patient/q", True),
        ({"aggregation": ["referenced"]}, "#p", False),
        ({"aggregation": ["contained"]}, "#p", True),
        ({"aggregation": ["contained"]}, "Patient/p", False),
        ({"versioning": "specific"}, "Patient/p", False),
        ({"versioning": "specific"}, "Patient/p/_history/1", True),
        ({"versioning": "independent"}, "Patient/p/_history/1", False),
    ],
)
def test_aggregation_and_versioning(rule: dict[str, Any], subject: str, is_valid: bool) -> None:
    source = result(subject, contained=[PATIENT]) if subject == "#p" else result(subject)
    found = outcome(bundle("collection", entry(source), entry(PATIENT)), subject_profile(**rule))
    assert found.errors == ([] if is_valid else [SUBJECT])


@pytest.mark.parametrize(
    ("contained", "is_valid"),
    [
        ({"resourceType": "PlanDefinition", "id": "p", "status": "draft"}, True),
        (PATIENT, False),
        (None, False),
    ],
)
def test_local_canonical_names_a_contained_resource(contained: dict[str, Any] | None, is_valid: bool) -> None:
    plan = {
        "resourceType": "CarePlan", "status": "active", "intent": "plan", "subject": {"display": "x"},
        "instantiatesCanonical": ["#p"], **({"contained": [contained]} if contained else {}),
    }  # fmt: skip
    assert outcome(plan).errors == ([] if is_valid else ["instantiatesCanonical[0]"])


def test_element_ids_are_unique_within_a_resource() -> None:
    named = {**PATIENT, "name": [{"id": "p", "text": "x"}]}
    assert outcome(named, profile("Patient"), profile("Patient", url=f"{URL}/2")).errors == []
    assert (
        outcome(bundle("collection", entry(named), entry({**copy.deepcopy(named), "id": "q"}))).errors == []
    )
    assert outcome({**named, "address": [{"id": "p", "text": "x"}]}).errors == ["address[0].id"]


ABC_HASH = "qZk+NkcGgWq6PiVxeFDCbJzQ2J0="  # SHA-1 of "abc", FIPS 180


@pytest.mark.parametrize(
    ("attachment", "errors", "unchecked"),
    [
        ({"data": "YWJj", "size": 3, "hash": ABC_HASH}, [], []),
        ({"data": "YWJj", "size": 4}, ["photo[0].size"], []),
        ({"data": "YWJk", "hash": ABC_HASH}, ["photo[0].hash"], []),
        ({"data": "YWJ", "size": 3}, ["photo[0].data"], []),
        ({"url": f"{BASE}Binary/1", "size": 3}, [], ["photo[0]"]),
    ],
)
def test_attachment(attachment: dict[str, Any], errors: list[str], unchecked: list[str]) -> None:
    found = outcome({**PATIENT, "photo": [{"contentType": "image/png", **attachment}]})
    assert (found.errors, [path for path in found.unchecked if path == "photo[0]"]) == (errors, unchecked)


def test_relative_code_system_is_an_error() -> None:
    code = {"coding": [{"system": "local", "code": "K"}]}
    assert outcome(result("Patient/p", code=code)).errors == ["code.coding[0].system"]


@pytest.mark.parametrize("type_", ["document", "searchset"])
def test_wrong_json_types_are_errors_and_never_raise(type_: str) -> None:
    photo = [{"contentType": "image/png", "data": "YWJj", "size": 3, "hash": ABC_HASH, "id": "a"}]
    patient = {**PATIENT, "meta": {"versionId": "1"}, "text": narrative('<a href="#a">x</a>'), "photo": photo}
    whole = document("Patient/p", entry(patient), link=links("self", "stylesheet")) | {"type": type_}
    assert outcome(whole).errors == []
    waiting: list[Any] = [whole]
    for holder in waiting:
        for key in list(holder) if isinstance(holder, dict) else range(len(holder)):
            original = holder[key]
            wrong: Any
            for wrong in (None, -1.5, [[]], {"x": []}):
                holder[key] = wrong
                assert outcome(whole).errors, (key, wrong)
            holder[key] = original
            waiting += [original] if isinstance(original, dict | list) else []


@pytest.mark.integration
def test_documents_are_checked_in_linear_time() -> None:
    """16 times the entries take 16 times as long; quadratic work would take 256 times."""

    def cpu_s(count: int) -> float:
        text = narrative('<a href="#p">x</a>')
        results = [entry(result(f"Patient/p/_history/{n}", id=f"o{n}", text=text)) for n in range(count)]
        provenance = [
            entry(result("Patient/p/_history/0", id=f"r{n}", text=narrative('<a href="Patient/p">x</a>')))
            for n in range(count)
        ]
        whole = document("Patient/p/_history/0", *map(version, range(count)), *results, *provenance)
        started = time.thread_time()
        assert outcome(whole).errors == []
        return time.thread_time() - started

    assert min(cpu_s(3200) for _ in range(2)) < 48 * min(cpu_s(200) for _ in range(3))
