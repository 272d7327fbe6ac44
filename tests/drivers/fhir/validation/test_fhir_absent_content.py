"""Rules that meet a target outside the document, an element without a value, or an item in no slice."""

import json

import pytest

from drivers.fhir.definitions.definitions import CORE
from drivers.fhir.validation.files import validate
from tests.drivers.fhir.validation.custom_profiles import part, profile, sliced_elements
from tests.drivers.fhir.validation.findings_rig import outcome

pytestmark = pytest.mark.slow

PATIENT = {"resourceType": "Patient"}
OBSERVATION = {"resourceType": "Observation", "status": "final", "code": {"text": "x"}}
ABSENT = {"extension": [{"url": f"{CORE}data-absent-reason", "valueCode": "unknown"}]}
UUID = "urn:uuid:00000000-0000-4000-8000-00000000000"


def verdict(resource, *definitions):
    errors, _warnings, unchecked = outcome(json.loads(json.dumps(resource)), *definitions)
    return "error" if errors else "not checked" if unchecked else "valid"


def with_invariant(type_name, expression):
    constraint = {"key": "k-1", "severity": "error", "human": "h", "expression": expression}
    return profile(type_name, {"id": type_name, "constraint": [constraint]})


def collection(*resources):
    entries = [{"fullUrl": f"{UUID}{index}", "resource": item} for index, item in enumerate(resources)]
    return {"resourceType": "Bundle", "type": "collection", "entry": entries}


@pytest.mark.parametrize(
    ("kind", "path"), [("profile", "resolve()"), ("value", "resolve().status"), ("exists", "resolve().code")]
)
@pytest.mark.parametrize(("least", "most", "if_present"), [(1, "1", "valid"), (0, "0", "error")])
def test_a_slice_by_an_absent_target_is_not_checked(kind, path, least, most, if_present):
    url = "http://example.org/final"
    target = profile("Observation", {"id": "Observation.status", "fixedCode": "final"}, url=url)
    types = [{"code": "Reference", "targetProfile": [url]}]
    member = part("DiagnosticReport.result:final", types, min=least, max=most)
    rule = profile("DiagnosticReport", *sliced_elements("DiagnosticReport.result", kind, path, member))
    report = {**OBSERVATION, "resourceType": "DiagnosticReport", "result": [{"reference": "Observation/1"}]}
    assert outcome(report, rule, target)[::2] == ([], ["result"])
    other_type = outcome({**report, "result": [{"reference": "Media/1"}]}, rule, target)
    assert "result" not in other_type.unchecked
    report |= {"result": [{"reference": "#o"}], "contained": [{**OBSERVATION, "id": "o"}]}
    assert verdict(report, rule, target) == if_present


@pytest.mark.parametrize(
    ("rules", "systems", "expected"),
    [
        ("open", "xaxbx", "valid"),
        ("open", "bxa", "error"),
        ("openAtEnd", "abx", "valid"),
        ("openAtEnd", "axb", "error"),
    ],
)
def test_unsliced_items_in_an_ordered_list(rules, systems, expected):
    slices = []
    for name in "ab":
        slices.append(part(f"Patient.identifier:{name}", [{"code": "Identifier"}]))
        system = f"Patient.identifier:{name}.system"
        slices.append(part(system, [{"code": "uri"}], max="1", fixedUri=f"http://{name}.test"))
    elements = sliced_elements("Patient.identifier", "value", "system", *slices, rules=rules)
    elements[0]["slicing"]["ordered"] = True
    patient = {**PATIENT, "identifier": [{"system": f"http://{name}.test"} for name in systems]}
    assert verdict(patient, profile("Patient", *elements)) == expected


@pytest.mark.parametrize(
    ("path", "value", "is_member"),
    [
        ("value", {"_valueString": ABSENT}, True),
        ("value", {}, False),
        ("value.ofType(string)", {"valueString": "x"}, True),
        ("value.ofType(string)", {"valueInteger": 1}, False),
    ],
)
def test_a_slice_by_the_existence_of_an_element(path, value, is_member):
    member = part("Observation.component:text", [{"code": "BackboneElement"}], min=1)
    code = part("Observation.component:text.code", [{"code": "CodeableConcept"}], max="1")
    types = [{"code": "string"}, {"code": "integer"}]
    choice = part("Observation.component:text.value[x]", types, min=1, max="1")
    rule = profile(
        "Observation", *sliced_elements("Observation.component", "exists", path, member, code, choice)
    )
    resource = {**OBSERVATION, "component": [{"code": {"text": "x"}, **value}]}
    assert outcome(resource, rule).errors == ([] if is_member else ["component"])


@pytest.mark.parametrize(
    ("type_name", "start"),
    [("Observation", "subject.resolve()"), ("Bundle", "entry.resource.ofType(Patient)")],
)
@pytest.mark.parametrize("reference", ["managingOrganization", "managingOrganization.reference"])
@pytest.mark.parametrize(("name", "expected"), [("Ward", "valid"), ("Laboratory", "error")])
def test_resolve_starts_at_the_resource_with_the_reference(type_name, start, reference, name, expected):
    def owned_by(element, owner):
        return {"contained": [{"resourceType": "Organization", "id": "o", "name": owner}], **element}

    patient = {**PATIENT, **owned_by({"managingOrganization": {"reference": "#o"}}, "Ward")}
    result = {**OBSERVATION, **owned_by({"performer": [{"reference": "#o"}]}, "Laboratory")}
    bundle = collection(patient, {**result, "subject": {"reference": f"{UUID}0"}})
    rule = with_invariant(type_name, f"{start}.{reference}.resolve().name = '{name}'")
    assert verdict(bundle, rule) == expected


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("gender = 'male'", "not checked"),
        ("gender != 'male'", "not checked"),
        ("gender in ('male' | 'female')", "not checked"),
        ("gender.value.exists()", "error"),
        ("birthDate.value < today()", "valid"),
        ("%resource.birthDate.value.empty()", "error"),
        ("gender.extension(gender.extension.url).exists()", "valid"),
    ],
)
@pytest.mark.usefixtures("synchronised_clock")
def test_the_value_of_a_primitive(expression, expected):
    patient = {**PATIENT, "birthDate": "1980-01-01", "_gender": ABSENT}
    assert verdict(patient, with_invariant("Patient", expression)) == expected


@pytest.mark.parametrize(
    "address", ["http://a.test/Patient?identifier=http://b.test/Medication/1", "Observation/1#patient"]
)
def test_the_type_of_a_target_is_not_taken_from_a_query_or_its_container(address):
    assert verdict({**OBSERVATION, "subject": {"reference": address}}) == "not checked"


def test_xml_may_start_with_any_amount_of_whitespace():
    assert validate(b"\n" * 100 + b'<Patient xmlns="http://hl7.org/fhir"/>').summary == "Patient"
