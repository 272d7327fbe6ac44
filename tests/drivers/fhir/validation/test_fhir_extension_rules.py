"""Rules for the URLs, parts and contexts of extensions. FHIR R4, "Extensibility", "Defining Extensions"."""

from __future__ import annotations

from typing import Any

import pytest

from drivers.fhir.definitions.definitions import CORE
from tests.drivers.fhir.validation.custom_profiles import URL, profile
from tests.drivers.fhir.validation.findings_rig import narrative, outcome

MARK = {"extension": [{"url": URL, "valueBoolean": True}]}
ANIMAL = f"{CORE}patient-animal"
SPECIES = {"url": "species", "valueCodeableConcept": {"text": "Dog"}}
INTERPRETER = f"{CORE}patient-interpreterRequired"
HOME = "Patient.address.where(use = 'home')"


def patient(**elements: Any) -> dict[str, Any]:
    return {"resourceType": "Patient", **elements}


@pytest.mark.parametrize(
    ("extension", "errors"),
    [
        ({"url": "colour", "valueString": "x"}, ["extension[0].url"]),
        ({"url": f"{INTERPRETER}|4.0.1", "valueBoolean": True}, ["extension[0].url"]),
        ({"url": f"{CORE}Patient", "valueString": "x"}, ["extension[0].url"]),
        ({"url": URL, "extension": [{"url": "colour", "valueString": "x"}]}, []),
        ({"url": URL, "valueCoding": {"extension": [{"url": "colour", "valueString": "x"}]}},
         ["extension[0].valueCoding.extension[0].url"]),
        ({"url": ANIMAL, "extension": [SPECIES]}, []),
        ({"url": ANIMAL, "extension": [SPECIES, {"url": "colour", "valueString": "x"}]},
         ["extension[0].extension[1].url"]),
    ],
)  # fmt: skip
def test_urls_and_parts(extension: dict[str, Any], errors: list[str]) -> None:
    assert outcome(patient(extension=[extension])).errors == errors


@pytest.mark.parametrize(
    ("kind", "context", "resource", "is_allowed"),
    [
        ("fhirpath", HOME, patient(address=[{"use": "work"}, {"use": "home", **MARK}]), True),
        ("fhirpath", HOME, patient(address=[{"use": "work", **MARK}, {"use": "home"}]), False),
        ("fhirpath", HOME, {"resourceType": "Person", "address": [{"use": "home", **MARK}]}, False),
        ("fhirpath", "address.city", patient(address=[{"city": "x", "_city": MARK}]), True),
        ("fhirpath", "Patient.gender", patient(active=True, _active=MARK), False),
        ("element", "DomainResource.text", patient(text={**narrative("x"), **MARK}), True),
        ("element", "DomainResource", patient(name=[MARK]), False),
        ("element", "CanonicalResource", {"resourceType": "ValueSet", "status": "draft", **MARK}, True),
        ("element", "CanonicalResource", patient(**MARK), False),
        ("extension", INTERPRETER,
         patient(extension=[{"url": INTERPRETER, "valueBoolean": True, "_valueBoolean": MARK}]), True),
        ("extension", f"{ANIMAL}#species",
         patient(extension=[{"url": ANIMAL, "extension": [{**SPECIES, "valueCodeableConcept": MARK}]}]),
         True),
        ("extension", f"{ANIMAL}#species",
         patient(extension=[{"url": f"{URL}/2", "extension": [{"url": "species", **MARK}]}]), False),
    ],
)  # fmt: skip
def test_context(kind: str, context: str, resource: dict[str, Any], is_allowed: bool) -> None:
    definition = profile("Extension") | {"context": [{"type": kind, "expression": context}]}
    in_bundle = {
        "resourceType": "Bundle",
        "type": "collection",
        "entry": [{"fullUrl": "urn:oid:1.2", "resource": resource}],
    }
    for whole in (resource, in_bundle):
        assert len(outcome(whole, definition).errors) == (0 if is_allowed else 1)


def test_context_expression_tolerates_a_malformed_resource() -> None:
    definition = profile("Extension") | {"context": [{"type": "fhirpath", "expression": HOME}]}
    resource = patient(address=[{"use": "home", **MARK}, 5, {"use": {"x": []}}, None, [[]]])
    assert "address[1]" in outcome(resource, definition).errors
