"""Valid FHIR resources and a profile for the validator tests."""

from __future__ import annotations

from typing import Any

CORE = "http://hl7.org/fhir/StructureDefinition/"
TERMS = "http://terminology.hl7.org/CodeSystem/"
PATIENT: dict[str, Any] = {
    "resourceType": "Patient",
    "id": "jane",
    "text": {"status": "generated", "div": '<div xmlns="http://www.w3.org/1999/xhtml"><p>Jane</p></div>'},
    "contained": [{"resourceType": "Organization", "id": "clinic", "name": "A clinic"}],
    "extension": [
        {
            "url": f"{CORE}patient-birthPlace",
            "valueAddress": {"city": "Bern"},
        }
    ],
    "identifier": [{"system": "urn:oid:1.2.3", "value": "123"}],
    "name": [{"use": "official", "family": "Doe", "given": ["Jane", "Ann"]}],
    "gender": "female",
    "birthDate": "1970-01-30",
    "deceasedBoolean": False,
    "maritalStatus": {"coding": [{"system": f"{TERMS}v3-MaritalStatus", "code": "M"}]},
    "contact": [{"name": {"family": "Doe"}}],
    "managingOrganization": {"reference": "#clinic"},
    "link": [{"other": {"reference": "Patient/2"}, "type": "seealso"}],
}
PRESSURE: dict[str, Any] = {
    "resourceType": "Observation",
    "meta": {"profile": [f"{CORE}bp"]},
    "text": PATIENT["text"],
    "status": "final",
    "category": [
        {
            "coding": [
                {"system": f"{TERMS}observation-category", "code": "vital-signs"}
            ]
        }
    ],
    "code": {"coding": [{"system": "http://loinc.org", "code": "85354-9"}]},
    "subject": {"reference": "Patient/1"},
    "effectiveDateTime": "2026-01-31",
    "component": [
        {
            "code": {"coding": [{"system": "http://loinc.org", "code": code}]},
            "valueQuantity": {
                "value": 120, "unit": "mmHg", "system": "http://unitsofmeasure.org", "code": "mm[Hg]",
            },
        }
        for code in ("8480-6", "8462-4")
    ],
}  # fmt: skip
BUNDLE: dict[str, Any] = {
    "resourceType": "Bundle",
    "type": "transaction",
    "entry": [
        {
            "fullUrl": "urn:uuid:c757873d-ec9a-4326-a141-556f43239520",
            "resource": {"resourceType": "Patient", "text": PATIENT["text"]},
            "request": {"method": "POST", "url": "Patient"},
        },
        {
            "fullUrl": "http://example.org/fhir/Device/d1",
            "resource": {
                "resourceType": "Device",
                "id": "d1",
                "text": PATIENT["text"],
                "patient": {"reference": "urn:uuid:c757873d-ec9a-4326-a141-556f43239520"},
            },
            "request": {"method": "PUT", "url": "Device/d1"},
        },
    ],
}
GOOD = {"Patient": PATIENT, "Observation": PRESSURE, "Bundle": BUNDLE}

URL = "http://example.org/identified-patient"
PROFILE = {
    "resourceType": "StructureDefinition", "url": URL, "name": "IdentifiedPatient", "status": "active",
    "kind": "resource", "abstract": False, "type": "Patient", "derivation": "constraint",
    "baseDefinition": "http://hl7.org/fhir/StructureDefinition/Patient",
    "differential": {
        "element": [{"id": "Patient.identifier", "path": "Patient.identifier", "min": 1}],
    },
}  # fmt: skip
