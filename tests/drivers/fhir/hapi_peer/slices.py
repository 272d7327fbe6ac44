"""User-written profiles with every kind of slicing, and resources that conform or do not."""

from __future__ import annotations

from typing import Any

CORE = "http://hl7.org/fhir/StructureDefinition/"
OWN = "http://example.org/fhir/StructureDefinition/"
ACT_CODES = "http://terminology.hl7.org/CodeSystem/observation-category"
LOINC = "http://loinc.org"
TEXT = {"text": "x"}
WEIGHT = {"coding": [{"system": LOINC, "code": "29463-7"}]}


def _profile(name: str, type_name: str, *elements: dict[str, Any]) -> dict[str, Any]:
    return {
        "resourceType": "StructureDefinition",
        "id": name,
        "url": OWN + name,
        "name": name.title().replace("-", ""),
        "status": "draft",
        "fhirVersion": "4.0.1",
        "kind": "resource",
        "abstract": False,
        "type": type_name,
        "baseDefinition": CORE + type_name,
        "derivation": "constraint",
        "differential": {"element": [{"id": type_name, "path": type_name}, *elements]},
    }


def _element(id_: str, **more: Any) -> dict[str, Any]:
    """Return an element definition for an id such as `Patient.identifier:ssn.system`."""
    parts = [part.partition(":") for part in id_.split(".")]
    slice_name = {"sliceName": parts[-1][2]} if parts[-1][2] else {}
    return {"id": id_, "path": ".".join(name for name, _colon, _slice in parts), **slice_name, **more}


def _slicing(id_: str, kind: str, path: str, rules: str = "open") -> dict[str, Any]:
    return _element(
        id_,
        slicing={"discriminator": [{"type": kind, "path": path}], "ordered": False, "rules": rules},
    )


PROFILES: tuple[dict[str, Any], ...] = (
    _profile(
        "value", "Patient",
        _slicing("Patient.identifier", "value", "system", "closed"),
        _element("Patient.identifier:ssn", min=1, max="1"),
        _element("Patient.identifier:ssn.system", min=1, fixedUri="urn:oid:1.2.840.113619.1"),
        _element("Patient.identifier:ssn.value", min=1),
    ),
    _profile(
        "pattern", "Observation",
        _slicing("Observation.category", "pattern", "$this"),
        _element("Observation.category:lab", min=1, max="1",
                 patternCodeableConcept={"coding": [{"system": ACT_CODES, "code": "laboratory"}]}),
    ),
    _profile(
        "type", "Observation",
        _slicing("Observation.component", "type", "value"),
        _element("Observation.component:measured", min=1, max="1"),
        _element("Observation.component:measured.value[x]", min=1, type=[{"code": "Quantity"}]),
        _element("Observation.component:said", min=0, max="1"),
        _element("Observation.component:said.value[x]", min=1, type=[{"code": "string"}]),
    ),
    _profile(
        "exists", "Patient",
        _slicing("Patient.identifier", "exists", "period"),
        _element("Patient.identifier:old", max="1"),
        _element("Patient.identifier:old.period", min=1),
        _element("Patient.identifier:now", min=1, max="1"),
        _element("Patient.identifier:now.period", max="0"),
    ),
    _profile(
        "extended", "Patient",
        _slicing("Patient.extension", "value", "url"),
        _element("Patient.extension:place", min=1, max="1",
                 type=[{"code": "Extension", "profile": [f"{CORE}patient-birthPlace"]}]),
    ),
    _profile(
        "timed", "Patient",
        _slicing("Patient.birthDate.extension", "value", "url"),
        _element("Patient.birthDate.extension:time", min=1,
                 type=[{"code": "Extension", "profile": [f"{CORE}patient-birthTime"]}]),
    ),
    _profile("titled", "Questionnaire", _element("Questionnaire.item.text", min=1)),
    _profile("named", "Practitioner", _element("Practitioner.name", min=1)),
    _profile(
        "profile", "Observation",
        _slicing("Observation.performer", "profile", "resolve()"),
        _element("Observation.performer:person", min=1, max="1",
                 type=[{"code": "Reference", "targetProfile": [f"{OWN}named"]}]),
    ),
    _profile(
        "nested", "Observation",
        _slicing("Observation.component", "value", "code"),
        _element("Observation.component:mass", min=1, max="1"),
        _element("Observation.component:mass.code", patternCodeableConcept=WEIGHT),
        _slicing("Observation.component:mass.interpretation", "value", "text"),
        _element("Observation.component:mass.interpretation:high", min=1, max="1"),
        _element("Observation.component:mass.interpretation:high.text", min=1, fixedString="high"),
    ),
)  # fmt: skip


def _patient(profile: str, *identifiers: dict[str, Any]) -> dict[str, Any]:
    return {"resourceType": "Patient", "meta": {"profile": [OWN + profile]}, "identifier": list(identifiers)}


def _patient_with_extension(extension: dict[str, Any]) -> dict[str, Any]:
    return {"resourceType": "Patient", "meta": {"profile": [f"{OWN}extended"]}, "extension": [extension]}


def _observation(profile: str, **more: Any) -> dict[str, Any]:
    return {
        "resourceType": "Observation",
        "meta": {"profile": [OWN + profile]},
        "status": "final",
        "code": TEXT,
        **more,
    }


def _component(**more: Any) -> dict[str, Any]:
    return {"code": TEXT, **more}


def _performer(**person: Any) -> dict[str, Any]:
    return {
        "contained": [{"resourceType": "Practitioner", "id": "p", **person}],
        "performer": [{"reference": "#p"}],
    }


SSN = {"system": "urn:oid:1.2.840.113619.1", "value": "1"}
OLD = {"system": "urn:oid:1.2.840.113619.2", "value": "1", "period": {"end": "2020"}}
LAB = {"coding": [{"system": ACT_CODES, "code": "laboratory"}]}
EXAM = {"coding": [{"system": ACT_CODES, "code": "exam"}]}
MASS = {"code": WEIGHT, "valueString": "x"}
BIRTH = {"url": f"{CORE}patient-birthTime", "valueDateTime": "2000-01-31T10:00:00Z"}
BORN = {"resourceType": "Patient", "meta": {"profile": [f"{OWN}timed"]}, "birthDate": "2000-01-31"}
QUESTION = {"linkId": "2", "type": "string"}
FORM = {"resourceType": "Questionnaire", "meta": {"profile": [f"{OWN}titled"]}, "status": "draft"}
CASES: tuple[tuple[str, bool, dict[str, Any]], ...] = (  # name, whether it conforms to its profile, resource
    ("value", True, _patient("value", SSN)),
    ("value, another one in a closed list", False, _patient("value", SSN, OLD)),
    ("value, none", False, _patient("value")),
    ("value, no list", False, {"resourceType": "Patient", "meta": {"profile": [f"{OWN}value"]}}),
    (
        "extension",
        True,
        _patient_with_extension({"url": f"{CORE}patient-birthPlace", "valueAddress": {"city": "Bern"}}),
    ),
    (
        "extension, another one",
        False,
        _patient_with_extension({"url": f"{CORE}patient-religion", "valueCodeableConcept": TEXT}),
    ),
    ("extension, no list", False, {"resourceType": "Patient", "meta": {"profile": [f"{OWN}extended"]}}),
    ("value, without its value", False, _patient("value", {"system": "urn:oid:1.2.840.113619.1"})),
    ("value, two", False, _patient("value", SSN, {**SSN, "value": "2"})),
    ("pattern", True, _observation("pattern", category=[EXAM, LAB])),
    ("pattern, none", False, _observation("pattern", category=[EXAM])),
    (
        "type",
        True,
        _observation("type", component=[_component(valueQuantity={"value": 1}), _component(valueString="x")]),
    ),
    (
        "type, another one",
        True,
        _observation("type", component=[_component(valueQuantity={"value": 1}), _component(valueInteger=1)]),
    ),
    ("type, none", False, _observation("type", component=[_component(valueString="x")])),
    (
        "type, two",
        False,
        _observation(
            "type", component=[_component(valueQuantity={"value": 1}), _component(valueQuantity={"value": 2})]
        ),
    ),
    ("exists", True, _patient("exists", OLD, SSN)),
    ("exists, none", False, _patient("exists", OLD)),
    ("exists, two", False, _patient("exists", SSN, {**SSN, "value": "2"})),
    ("profile", True, _observation("profile", **_performer(name=[{"family": "Doe"}]))),
    ("profile, none", False, _observation("profile", **_performer(gender="female"))),
    (
        "nested",
        True,
        _observation("nested", component=[{**MASS, "interpretation": [{"text": "high"}, TEXT]}]),
    ),
    ("nested, none", False, _observation("nested", component=[{**MASS, "interpretation": [TEXT]}])),
    (
        "nested, elsewhere",
        True,
        _observation("nested", component=[{**MASS, "interpretation": [{"text": "high"}]}, _component()]),
    ),
    ("extension of a date", True, {**BORN, "_birthDate": {"extension": [BIRTH]}}),
    ("extension of a date, none", False, BORN),
    ("content of another element", False, {**FORM, "item": [QUESTION]}),
    # "always reference the non-constrained definition": ElementDefinition, contentReference
    (
        "content of another element, below",
        True,
        {
            **FORM,
            "item": [{"linkId": "1", "type": "group", "text": "x", "item": [QUESTION]}],
        },
    ),
)
