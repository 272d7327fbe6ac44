"""Resources for US Core 3.1.0 profiles: valid ones, and copies with one error each."""

from __future__ import annotations

import copy
from typing import Any

from tests.drivers.fhir.hapi_peer.us_core_more import MORE, MORE_FAULTS, PROFILE, TERMS

RACES = "urn:oid:2.16.840.1.113883.6.238"
UCUM = "http://unitsofmeasure.org"
MISSING: Any = object()


def _observation(profile: str, category: str, *codes: str, **more: Any) -> dict[str, Any]:
    return {
        "resourceType": "Observation",
        "meta": {"profile": [PROFILE + profile]},
        "status": "final",
        "category": [{"coding": [{"system": f"{TERMS}observation-category", "code": category}]}],
        "code": {"coding": [{"system": "http://loinc.org", "code": code} for code in codes]},
        "subject": {"reference": "Patient/1"},
        **more,
    }


def _quantity(value: float, code: str) -> dict[str, Any]:
    return {"value": value, "unit": code, "system": UCUM, "code": code}


GOOD: dict[str, dict[str, Any]] = {
    "patient": {
        "resourceType": "Patient",
        "meta": {"profile": [f"{PROFILE}patient"]},
        "extension": [
            {
                "url": f"{PROFILE}race",
                "extension": [
                    {"url": "ombCategory", "valueCoding": {"system": RACES, "code": "2106-3"}},
                    {"url": "text", "valueString": "White"},
                ],
            },
            {"url": f"{PROFILE}birthsex", "valueCode": "F"},
        ],
        "identifier": [{"system": "http://hospital.example.org", "value": "1"}],
        "name": [{"family": "Shaw", "given": ["Amy"]}],
        "telecom": [{"system": "phone", "value": "555"}],
        "gender": "female",
        "birthDate": "2007-03-20",
        "communication": [{"language": {"coding": [{"system": "urn:ietf:bcp:47", "code": "en"}]}}],
    },
    "laboratory": _observation(
        "observation-lab",
        "laboratory",
        "718-7",
        effectiveDateTime="2020-01-01",
        valueQuantity=_quantity(12, "g/dL"),
    ),
    "smoking": _observation(
        "smokingstatus",
        "social-history",
        "72166-2",
        issued="2020-01-01T00:00:00Z",
        valueCodeableConcept={"coding": [{"system": "http://snomed.info/sct", "code": "266919005"}]},
    ),
    "oximetry": _observation(
        "pulse-oximetry",
        "vital-signs",
        "59408-5",
        "2708-6",
        effectiveDateTime="2020-01-01",
        valueQuantity=_quantity(95, "%"),
    ),
    "organization": {
        "resourceType": "Organization",
        "meta": {"profile": [f"{PROFILE}organization"]},
        "identifier": [{"system": "http://hl7.org/fhir/sid/us-npi", "value": "1144221847"}],
        "active": True,
        "name": "Hospital",
        "telecom": [{"system": "phone", "value": "1"}],
        "address": [{"line": ["1"], "city": "A", "state": "MA", "postalCode": "1", "country": "USA"}],
    },
    **MORE,
}

FAULTS: tuple[tuple[str, str, Any], ...] = (  # resource name, path, replacement value
    ("patient", "gender", MISSING),
    ("patient", "name", MISSING),
    ("patient", "name.0", {"use": "official"}),
    ("patient", "identifier.0.system", MISSING),
    ("patient", "telecom.0.value", MISSING),
    ("patient", "extension.0.extension.1", MISSING),
    ("patient", "extension.0.extension.0.valueCoding.code", "1-1"),
    ("patient", "extension.0.valueString", "x"),
    ("patient", "extension.1", GOOD["patient"]["extension"][0]),
    ("patient", "extension.1.valueCode", "X"),
    ("patient", "extension.1", {"url": f"{PROFILE}birthsex", "valueString": "F"}),
    ("laboratory", "category", MISSING),
    ("laboratory", "category.0.coding.0.code", "vital-signs"),
    ("laboratory", "subject", MISSING),
    ("laboratory", "subject.reference", "Group/1"),
    ("smoking", "issued", MISSING),
    ("smoking", "status", "preliminary"),
    ("smoking", "valueCodeableConcept", MISSING),
    ("oximetry", "valueQuantity.code", "kg"),
    ("oximetry", "code.coding.0", MISSING),
    ("organization", "name", MISSING),
    *MORE_FAULTS,
)


def with_fault(name: str, path: str, value: Any) -> dict[str, Any]:
    """Return a copy of a valid resource with one value replaced or removed."""
    resource = copy.deepcopy(GOOD[name])
    *parents, last = [int(step) if step.isdecimal() else step for step in path.split(".")]
    around: Any = resource
    for step in parents:
        around = around[step]
    if value is MISSING:
        del around[last]
    else:
        around[last] = value
    return resource
