"""Rules of profiles that are given as differentials, and the validation of such profiles."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from drivers.fhir.packages.reading import load_definitions
from drivers.fhir.validation.locations import format_path
from drivers.fhir.validation.validator import Validator

pytestmark = pytest.mark.slow

CORE = "http://hl7.org/fhir/StructureDefinition/"
FROM_R5 = "http://hl7.org/fhir/5.0/StructureDefinition/extension-ElementDefinition."
URL = "http://example.org/profile"
ABSENT = {"extension": [{"url": f"{CORE}data-absent-reason", "valueCode": "unknown"}]}
OTHER = {"extension": [{"url": "http://example.org/note", "valueString": "x"}]}
OBSERVATION = {"resourceType": "Observation", "status": "final", "code": {"text": "x"}}


def profile(type_name: str, elements: dict[str, dict[str, Any]], **more: Any) -> dict[str, Any]:
    differential = [
        {"id": id_, "path": ".".join(step.partition(":")[0] for step in id_.split(".")), **element}
        for id_, element in elements.items()
    ]
    return {
        "resourceType": "StructureDefinition", "url": URL, "name": "Custom", "status": "draft",
        "kind": "resource", "abstract": False, "type": type_name, "baseDefinition": CORE + type_name,
        "derivation": "constraint", "differential": {"element": differential}, **more,
    }  # fmt: skip


def invariant(expression: str) -> dict[str, Any]:
    return {"constraint": [{"key": "x-1", "severity": "error", "human": "x", "expression": expression}]}


def validator_for(folder: Path, *definitions: dict[str, Any], profiles: tuple[str, ...] = (URL,)):
    for number, definition in enumerate(definitions):
        (folder / f"{number}.json").write_text(json.dumps(definition))
    loaded = load_definitions([folder])
    assert loaded.problems == []
    return Validator(loaded.definitions, profiles)


def errors(validator: Validator, resource: dict[str, Any]) -> list[str]:
    return [format_path(fault.steps) for fault in validator.examine(resource).faults if not fault.is_warning]


def patient(**elements: Any) -> dict[str, Any]:
    return {"resourceType": "Patient", **elements}


def containing(**elements: Any) -> dict[str, Any]:
    inner = {"resourceType": "Practitioner", "id": "p", **elements}
    return patient(contained=[inner], generalPractitioner=[{"reference": "#p"}])


def bundle(name: str) -> dict[str, Any]:
    entry = {"fullUrl": f"http://example.org/{name}/1", "resource": {"resourceType": name, "id": "1"}}
    return {"resourceType": "Bundle", "type": "collection", "entry": [entry]}


TELECOM_SLICING = {
    "slicing": {
        "rules": "closed",
        "discriminator": [{"type": "value", "path": path} for path in ("system", "use")],
    }
}
EMAIL = {
    "Patient.telecom": TELECOM_SLICING,
    "Patient.telecom:email": {"sliceName": "email"},
    "Patient.telecom:email.system": {"fixedCode": "email"},
}
GENDERS = "http://hl7.org/fhir/ValueSet/administrative-gender"
ADDITIONAL = {
    "url": f"{FROM_R5}binding.additional",
    "extension": [
        {"url": "purpose", "valueCode": "required"},
        {"url": "valueSet", "valueCanonical": GENDERS},
    ],
}


def coded(code: str, system: str) -> dict[str, Any]:
    return {**OBSERVATION, "code": {"coding": [{"system": f"http://hl7.org/fhir/{system}", "code": code}]}}


CASES = {
    "one of several resource types": (
        {"Bundle.entry.resource": {"type": [{"code": "Practitioner"}, {"code": "PractitionerRole"}]}},
        bundle("PractitionerRole"), bundle("Device"), "Bundle.entry[0].resource.resourceType",
    ),
    "invariant of a nested resource": (
        {"Bundle.entry.resource": invariant("%context is Device and %resource is Bundle")},
        bundle("Device"), bundle("Patient"), "Bundle.entry[0].resource",
    ),
    "element of a contained resource": (
        {"Patient.contained": {"type": [{"code": "Practitioner"}]}, "Patient.contained.active": {"min": 1}},
        containing(active=True), containing(gender="male"), "Patient.contained[0].active",
    ),
    "element of any contained resource": (
        {"Patient.contained.language": {"min": 1}},
        containing(language="en", active=True), containing(active=True), "Patient.contained[0].language",
    ),
    "forbidden discriminator": (
        {**EMAIL, "Patient.telecom:email.use": {"max": "0"}},
        patient(telecom=[{"system": "email"}]), patient(telecom=[{"system": "email", "use": "home"}]),
        "Patient.telecom[0]",
    ),
    "unconstrained discriminator": (
        {**EMAIL, "Patient.telecom": {"slicing": {"rules": "closed", "discriminator": [
            {"type": "value", "path": "rank"}, {"type": "value", "path": "system"}]}}},
        patient(telecom=[{"system": "email", "rank": 1}]), patient(telecom=[{"system": "fax"}]),
        "Patient.telecom[0]",
    ),
    "minimum length of the id": (
        {"Patient.id": {"extension": [{"url": f"{CORE}minLength", "valueInteger": 3}]}},
        patient(id="abc"), patient(id="ab"), "Patient.id",
    ),
    "regular expression": (
        {"Patient.address.postalCode": {"extension": [{"url": f"{CORE}regex", "valueString": r"\d{4}"}]}},
        patient(address=[{"postalCode": "3000"}]), patient(address=[{"postalCode": "30001"}]),
        "Patient.address[0].postalCode",
    ),
    "mustHaveValue": (
        {"Patient.active": {"extension": [{"url": f"{FROM_R5}mustHaveValue", "valueBoolean": True}]}},
        patient(active=False, _active=OTHER), patient(_active=ABSENT), "Patient._active",
    ),
    "valueAlternatives": (
        {"Patient.active": {"extension": [
            {"url": f"{FROM_R5}valueAlternatives", "valueCanonical": f"{CORE}data-absent-reason"}]}},
        patient(_active=ABSENT), patient(_active=OTHER), "Patient._active",
    ),
    "only an id": (
        {"Patient.active": {}},
        patient(active=True, _active={"id": "a"}), patient(_active={"id": "a"}), "Patient._active",
    ),
    "invariant on the extensions of a primitive": (
        {"Patient.gender": invariant("extension.exists()"), "Patient.gender.extension": {"max": "1"}},
        patient(gender="other", _gender=OTHER), patient(gender="other"), "Patient.gender",
    ),
    "invariant of a choice": (
        {"Observation.value[x]": invariant("$this is string")},
        {**OBSERVATION, "valueString": "x"}, {**OBSERVATION, "valueBoolean": True},
        "Observation.valueBoolean",
    ),
    "additional binding": (
        {"Observation.code": {"binding": {"extension": [ADDITIONAL]}}},
        coded("male", "administrative-gender"), coded("final", "observation-status"), "Observation.code",
    ),
    "binding that inherits its strength": (
        {"Patient.telecom.use": {"binding": {"valueSet": "http://hl7.org/fhir/ValueSet/address-use"}}},
        patient(telecom=[{"use": "home"}]), patient(telecom=[{"use": "mobile"}]), "Patient.telecom[0].use",
    ),
}  # fmt: skip


@pytest.mark.parametrize(("elements", "valid", "invalid", "place"), CASES.values(), ids=CASES)
def test_rule_of_a_profile(tmp_path, elements, valid, invalid, place):
    validator = validator_for(tmp_path, profile(valid["resourceType"], elements))
    assert errors(validator, valid) == []
    assert errors(validator, invalid) == [place]


def test_profile_of_a_primitive_type(tmp_path):
    short = profile("string", {"string": {"maxLength": 3}}, url=f"{URL}-short", kind="primitive-type")
    family = {"type": [{"code": "string", "profile": [short["url"]]}]}
    validator = validator_for(tmp_path, short, profile("Patient", {"Patient.name.family": family}))
    assert errors(validator, patient(name=[{"family": "Doe"}])) == []
    assert errors(validator, patient(name=[{"family": "Does"}])) == ["Patient.name[0].family"]


def test_element_of_another_profile_as_a_type(tmp_path):
    library = profile("Patient", {"Patient.contact.gender": {"min": 1}}, url=f"{URL}-library")
    pointer = {"url": f"{CORE}elementdefinition-profile-element", "valueString": "Patient.contact"}
    type_ = {"code": "BackboneElement", "profile": [library["url"]], "_profile": [{"extension": [pointer]}]}
    validator = validator_for(tmp_path, library, profile("Patient", {"Patient.contact": {"type": [type_]}}))
    contact = {"name": {"text": "x"}}
    assert errors(validator, patient(contact=[{**contact, "gender": "male"}])) == []
    assert errors(validator, patient(contact=[contact])) == ["Patient.contact[0].gender"]


def test_harmless_errors_in_a_profile_do_not_change_its_rules(tmp_path):
    sloppy = profile("Patient", {"Patient.active": {"min": 1}}, kind="complex-type", abstract="false")
    assert errors(validator_for(tmp_path, sloppy), patient()) == ["Patient.active"]


@pytest.mark.parametrize(("version", "is_found"), [("0.2.1", True), ("0.2", True), ("0.21", False)])
def test_partial_version_of_a_claimed_profile(tmp_path, version, is_found):
    versioned = profile("Patient", {"Patient.active": {"min": 1}}, version="0.2.1")
    validator = validator_for(tmp_path, versioned, profiles=())
    claiming = patient(meta={"profile": [f"{URL}|{version}"]})
    assert errors(validator, claiming) == ["Patient.active"] * is_found
    assert bool(validator.examine(claiming).unchecked) is not is_found


def test_global_profile_of_an_implementation_guide(tmp_path):
    guide = {
        "resourceType": "ImplementationGuide",
        "url": "http://example.org/guide",
        "global": [{"type": "Patient", "profile": URL}],
    }
    validator = validator_for(
        tmp_path, guide, profile("Patient", {"Patient.active": {"min": 1}}), profiles=()
    )
    assert errors(validator, patient()) == ["Patient.active"]
    assert errors(validator, OBSERVATION) == []


@pytest.mark.parametrize(
    ("id_", "element", "place"),
    [
        ("Observation.status", {"min": 0}, "min"),
        ("Observation.subject", {"max": "*"}, "max"),
        ("Observation.status", {"binding": {"strength": "example", "valueSet": GENDERS}}, "binding"),
        ("Observation.subject", {"type": [{"code": "string"}]}, "type"),
        ("Observation.code", {"type": [{"code": "CodeableConcept", "profile": [f"{CORE}Coding"]}]}, "type"),
        ("Observation.subjekt", {}, "path"),
        ("Observation.category", TELECOM_SLICING, "slicing"),
    ],
)
def test_profile_that_contradicts_its_base(id_, element, place):
    elements = {"Observation.identifier": {"min": 1}}
    assert errors(Validator(), profile("Observation", elements)) == []
    found = errors(Validator(), profile("Observation", {**elements, id_: element}))
    assert set(found) == {f"StructureDefinition.differential.element[1].{place}"}


def test_profile_with_an_unknown_base_is_not_checked():
    examination = Validator().examine(
        profile("Patient", {"Patient.active": {}}, baseDefinition=f"{URL}-base")
    )
    assert (f"the constraints on {URL}-base", "its definition is not available") in examination.unchecked
