"""Profile constraints that cannot be evaluated are reported as unchecked instead of passing silently."""

from __future__ import annotations

import json
from typing import Any

import pytest

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.validation import validate
from drivers.fhir.validation.locations import format_path
from drivers.fhir.validation.validator import Validator
from tests.drivers.fhir.validation.custom_profiles import URL, part, profile, sliced_elements

pytestmark = pytest.mark.slow

CORE = "http://hl7.org/fhir/StructureDefinition/"
UNKNOWN = "http://example.org/unknown"
UCUM = "http://unitsofmeasure.org"
COMPONENT = [{"code": "BackboneElement"}]
TEXT = {"text": "x"}
RESULT: dict[str, Any] = {"resourceType": "Observation", "status": "final", "code": TEXT}
QUANTITY = {"value": 11, "system": UCUM, "code": "kg"}


def errors_and_unchecked(
    resource: dict[str, Any], *definitions: dict[str, Any]
) -> tuple[list[str], list[str]]:
    """Return the error paths and the unchecked items."""
    examination = Validator(Definitions(definitions), profiles=[URL]).examine(resource)
    errors = [format_path(finding.steps) for finding in examination.faults if not finding.is_warning]
    return errors, [
        f"{format_path(finding.steps)}: {subject}"
        for (subject, _reason), finding in examination.unchecked.items()
    ]


@pytest.mark.parametrize(
    ("own", "more", "unchecked"),
    [
        (profile("Observation", {"id": "Observation.subject", "type": [
            {"code": "Reference", "targetProfile": [UNKNOWN]}]}),
         {"subject": {"reference": "Patient/1"}}, f"Observation.subject: conformance to {UNKNOWN}"),
        (profile("Observation", {"id": "Observation.value[x]", "type": [
            {"code": "Quantity", "profile": [UNKNOWN]}]}),
         {"valueQuantity": QUANTITY}, f"Observation.valueQuantity: profile {UNKNOWN}"),
        (profile("Observation", {"id": "Observation", "constraint": [
            {"key": "own-1", "severity": "error", "human": "As agreed"}]}),
         {}, "Observation: rule own-1"),
        (profile("Observation", {"id": "Observation.effective[x]", "type": [{"code": "dateTime"}],
                                 "minValueDateTime": "2000-06-01"}),
         {"effectiveDateTime": "2000"},
         f"Observation.effectiveDateTime: minValue of Observation.effective[x] in {URL}"),
        (profile("Observation", {"id": "Observation.value[x]", "type": [{"code": "Quantity"}],
                                 "maxValueQuantity": {"value": 10, "system": UCUM, "code": "m"}}),
         {"valueQuantity": QUANTITY},
         f"Observation.valueQuantity: maxValue of Observation.value[x] in {URL}"),
        (profile("Observation", {"id": "Observation.category", "slicing": {"rules": "open"}},
                 part("Observation.category:own", [{"code": "CodeableConcept"}], min=1)),
         {"category": [TEXT]}, "Observation.category: slice own"),
        (profile("Observation", *sliced_elements("Observation.component", "value", "code.where(text = 'x')",
                                        part("Observation.component:own", COMPONENT, min=1))),
         {"component": [{"code": TEXT}]}, "Observation.component: slice own"),
    ],
)  # fmt: skip
def test_undecidable_constraint_is_reported_as_unchecked(
    own: dict[str, Any], more: dict[str, Any], unchecked: str
) -> None:
    assert errors_and_unchecked({**RESULT, **more}, own) == ([], [unchecked])


def test_one_of_several_profiles_is_enough() -> None:
    with_unit = profile("Quantity", {"id": "Quantity.unit", "min": 1}, url=f"{URL}/unit")
    with_code = profile("Quantity", {"id": "Quantity.code", "min": 1}, url=f"{URL}/code")
    type_ = {"code": "Quantity", "profile": [f"{URL}/unit", f"{URL}/code"]}
    custom = profile("Observation", {"id": "Observation.value[x]", "type": [type_]})
    for quantity, errors in (
        ({"value": 1, "unit": "kg"}, []),
        (QUANTITY, []),
        ({"value": 1}, ["Observation.valueQuantity"]),
    ):
        assert errors_and_unchecked({**RESULT, "valueQuantity": quantity}, custom, with_unit, with_code) == (
            errors,
            [],
        )
    named = profile("Patient", {"id": "Patient.name", "min": 1}, url=f"{URL}/named")
    gendered = profile("Patient", {"id": "Patient.gender", "min": 1}, url=f"{URL}/known")
    type_ = {"code": "Patient", "profile": [f"{URL}/named", f"{URL}/known"]}
    bundle = profile("Bundle", {"id": "Bundle.entry.resource", "type": [type_]})
    for elements, errors in (({"gender": "male"}, []), ({"active": True}, ["Bundle.entry[0].resource"])):
        entry = {
            "fullUrl": f"{URL}/Patient/1",
            "resource": {"resourceType": "Patient", "id": "1", **elements},
        }
        resource = {"resourceType": "Bundle", "type": "collection", "entry": [entry]}
        assert errors_and_unchecked(resource, bundle, named, gendered) == (errors, [])


def test_quantities_are_compared_in_their_units() -> None:
    limit = {"value": 10, "system": UCUM, "code": "kg"}
    element = {"id": "Observation.value[x]", "type": [{"code": "Quantity"}], "maxValueQuantity": limit}
    custom = profile("Observation", element)
    for value, errors in ((9_999, []), (10_001, ["Observation.valueQuantity"])):
        grams = {"value": value, "system": UCUM, "code": "g"}
        assert errors_and_unchecked({**RESULT, "valueQuantity": grams}, custom) == (errors, [])


@pytest.mark.parametrize(
    ("item", "is_right"),
    [
        ({"type": "string", "required": True}, True),
        ({"type": "string"}, False),
        ({"type": "display", "required": True}, False),
    ],
)
def test_extension_context_invariant(item: dict[str, Any], is_right: bool) -> None:
    """The invariant is from R4: type!='display' and (required=true or %extension.valueInteger=0)."""
    least = {"url": f"{CORE}questionnaire-minOccurs", "valueInteger": 2}
    group = {
        "linkId": "1",
        "type": "group",
        "item": [{"linkId": "2", "text": "x", "extension": [least], **item}],
    }
    questionnaire = {"resourceType": "Questionnaire", "status": "draft", "item": [group]}
    findings = validate(json.dumps(questionnaire).encode()).findings
    rules = [(finding.place, finding.rule) for finding in findings if "minOccurs" in finding.rule]
    path = "Questionnaire.item[0].item[0].extension[0]"
    assert rules == ([] if is_right else [(path, f"contextInvariant of {CORE}questionnaire-minOccurs")])


@pytest.mark.parametrize(
    ("kind", "expression", "errors", "unchecked"),
    [
        ("element", "Observation.code", [], []),
        ("element", "Patient", ["Observation.code.extension[0]"], []),
        ("fhirpath", "Observation.code", [], []),
        (
            "fhirpath",
            "Observation.unknown()",
            [],
            [f"Observation.code.extension[0]: the context of {URL}/own"],
        ),
        ("extension", f"{URL}/other", ["Observation.code.extension[0]"], []),
    ],
)
def test_extension_context(kind: str, expression: str, errors: list[str], unchecked: list[str]) -> None:
    custom = profile("Extension", url=f"{URL}/own")
    custom["context"] = [{"type": kind, "expression": expression}]
    extension = {"url": f"{URL}/own", "valueString": "x"}
    unconstrained = profile("Observation")
    resource = {**RESULT, "code": {"text": "x", "extension": [extension]}}
    assert errors_and_unchecked(resource, unconstrained, custom) == (errors, unchecked)


def test_reference_type_must_match_target() -> None:
    for type_, is_right in (("Patient", True), ("Group", False)):
        subject = {"reference": "Patient/1", "type": type_}
        findings = validate(json.dumps({**RESULT, "subject": subject}).encode()).findings
        errors = [(finding.place, finding.rule) for finding in findings if not finding.is_warning]
        assert errors == ([] if is_right else [("Observation.subject.type", "definition of Reference.type")])


def test_reference_url_with_unknown_type_is_a_warning() -> None:
    findings = validate(json.dumps({**RESULT, "subject": {"reference": "Patiant/1"}}).encode()).findings
    (warning,) = [finding for finding in findings if finding.place == "Observation.subject.reference"]
    assert (warning.is_warning, warning.expected) == (True, "the URL of a resource (did you mean Patient?)")


def test_unknown_type_is_unchecked() -> None:
    own = profile("Observation", {"id": "Observation.method", "type": [{"code": UNKNOWN}]})
    assert errors_and_unchecked({**RESULT, "method": TEXT}, own) == (
        [],
        [f"Observation.method: type {UNKNOWN}"],
    )


def test_unknown_profile_of_an_element_without_a_value_is_unchecked() -> None:
    own = profile(
        "Observation", {"id": "Observation.issued", "type": [{"code": "instant", "profile": [UNKNOWN]}]}
    )
    absent = {"extension": [{"url": f"{CORE}data-absent-reason", "valueCode": "unknown"}]}
    errors, [unchecked] = errors_and_unchecked({**RESULT, "_issued": absent}, own)
    assert (errors, unchecked.partition(": ")[2]) == ([], f"conformance to {UNKNOWN}")


def test_binding_for_certain_contexts_is_unchecked() -> None:
    genders = "http://hl7.org/fhir/ValueSet/administrative-gender"
    parts = [
        {"url": "purpose", "valueCode": "required"},
        {"url": "valueSet", "valueCanonical": genders},
        {"url": "usage", "valueUsageContext": {"code": {"code": "venue"}}},
    ]
    additional = {
        "url": "http://hl7.org/fhir/tools/StructureDefinition/additional-binding",
        "extension": parts,
    }
    binding = {"strength": "example", "valueSet": genders, "extension": [additional]}
    own = profile("Observation", {"id": "Observation.code", "binding": binding})
    assert errors_and_unchecked(RESULT, own) == ([], [f"Observation.code: codes of {genders}"])


@pytest.mark.parametrize(("code", "errors"), [("masked", []), ("unknown", ["Observation.note"])])
def test_slice_by_the_value_of_an_extension(code: str, errors: list[str]) -> None:
    url = f"{CORE}data-absent-reason"
    elements = sliced_elements(
        "Observation.note",
        "value",
        f"extension('{url}').value",
        part("Observation.note:a", [{"code": "Annotation"}], min=1),
        part(
            "Observation.note:a.extension",
            [{"code": "Extension"}],
            slicing={"discriminator": [{"type": "value", "path": "url"}], "rules": "open"},
        ),
        part("Observation.note:a.extension:b", [{"code": "Extension", "profile": [url]}]),
        part("Observation.note:a.extension:b.url", [{"code": "uri"}], max="1", fixedUri=url),
        part("Observation.note:a.extension:b.value[x]", [{"code": "code"}], max="1", fixedCode="masked"),
        part("Observation.note:a.text", [{"code": "markdown"}], max="1"),
    )
    note = {**TEXT, "extension": [{"url": url, "valueCode": code}]}
    assert errors_and_unchecked({**RESULT, "note": [note]}, profile("Observation", *elements)) == (errors, [])
