"""Cases at the edges of the rules, where an error could pass silently or a valid resource be refused."""

import json

import pytest

from drivers.fhir.packages.errors import UnreadablePackageError
from drivers.fhir.packages.reading import read_package
from drivers.fhir.rest.outgoing_validation import _summary
from drivers.fhir.validation.examination import WARNINGS_MAX
from drivers.fhir.validation.files import validate
from tests.drivers.fhir.validation.custom_profiles import part, profile
from tests.drivers.fhir.validation.findings_rig import narrative, outcome
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

CORE = "http://hl7.org/fhir/StructureDefinition/"
PATIENT = {"resourceType": "Patient"}
OBSERVATION = {"resourceType": "Observation", "status": "final", "code": {"text": "x"}}
ABSENT = {"extension": [{"url": f"{CORE}data-absent-reason", "valueCode": "unknown"}]}


def verdict(resource, *definitions):
    errors, warnings, unchecked = outcome(resource, *definitions)
    return "error" if errors else "warning" if warnings else "not checked" if unchecked else "valid"


def constraint(expression):
    return [{"key": "k-1", "severity": "error", "human": "h", "expression": expression}]


def with_invariant(at, expression):
    return profile(at.partition(".")[0], {"id": at, "constraint": constraint(expression)})


def errors_in(data):
    return [finding for finding in validate(data).findings if not finding.is_warning]


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("valueQuantity.value > 1", "valid"),
        ("%resource.valueQuantity.value > 1 and valueString.empty()", "valid"),
        ("valueQuantity.exists() implies valueQuantity.unit.exists()", "error"),
        ("valueQuantty.empty()", "not checked"),
        ("subject.resolve() is Patient", "valid"),
        ("subject.where(resolve().is(Patient)).exists()", "valid"),
        ("subject.resolve() is Group", "error"),
        ("subject.resolve().active = true", "not checked"),
        ("subject.resolve().all(active = true)", "not checked"),
        ("subject.resolve().exists() or status = 'final'", "valid"),
        ("encounter.resolve().empty()", "valid"),
        ("issued <= now()", "error"),
        ("issued.exists() implies issued <= now()", "valid"),
    ],
)
@pytest.mark.usefixtures("synchronised_clock")
def test_invariants(expression, expected):
    resource = {**OBSERVATION, "valueQuantity": {"value": 5}, "subject": {"reference": "Patient/1"}}
    assert verdict(resource, with_invariant("Observation", expression)) == expected


@pytest.mark.parametrize("start", ["%resource.repeat(item)", "%resource.descendants()", "item"])
@pytest.mark.parametrize("is_enabled", [True, False])
def test_an_expression_names_an_answer_with_its_type(start, is_enabled):
    condition = {
        "url": "http://hl7.org/fhir/uv/sdc/StructureDefinition/sdc-questionnaire-enableWhenExpression",
        "valueExpression": {
            "language": "text/fhirpath",
            "expression": f"{start}.where(linkId='a').answer.valueBoolean = true",
        },
    }
    items = [
        {"linkId": "a", "type": "boolean"},
        {"linkId": "b", "type": "string", "required": True, "extension": [condition]},
    ]
    response = {
        "resourceType": "QuestionnaireResponse",
        "contained": [{"resourceType": "Questionnaire", "id": "q", "status": "active", "item": items}],
        "questionnaire": "#q",
        "status": "completed",
        "item": [{"linkId": "a", "answer": [{"valueBoolean": is_enabled}]}],
    }
    assert bool(outcome(response).errors) is is_enabled


@pytest.mark.parametrize(
    ("expression", "expected"),
    [("hasValue()", "error"), ("extension.exists()", "valid"), ("$this <= today()", "not checked")],
)
@pytest.mark.usefixtures("synchronised_clock")
def test_invariants_apply_to_a_primitive_without_a_value(expression, expected):
    rule = with_invariant("Patient.birthDate", expression)
    assert verdict({**PATIENT, "_birthDate": ABSENT}, rule) == expected


def test_lists_slices_and_prohibitions_apply_to_a_primitive_without_a_value():
    plan = {"resourceType": "CarePlan", "status": "active", "intent": "plan", "subject": {"display": "x"}}
    plan |= {"instantiatesUri": ["http://a.test", None], "_instantiatesUri": [ABSENT, ABSENT]}
    rule = with_invariant("CarePlan.instantiatesUri", "hasValue()")
    assert outcome(plan, rule).errors == ["instantiatesUri[1]"]
    text = part("Observation.value[x]:valueString", max="1", constraint=constraint("hasValue()"))
    assert outcome({**OBSERVATION, "_valueString": ABSENT}, profile("Observation", text)).errors == [
        "valueString"
    ]
    prohibited = profile("Patient", {"id": "Patient.birthDate", "max": "0"})
    assert outcome({**PATIENT, "_birthDate": ABSENT}, prohibited).errors == ["_birthDate"]


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("Patient?identifier=http://a.test|1/2", "valid"),
        ("Medication?identifier=http://a.test|1", "error"),
        ("Medication/a_b", "error"),
        ("Patient/", "warning"),
        ("patient/1", "warning"),
        ("Patinet?identifier=1", "warning"),
        ("12345", "warning"),
        ("http://a.test/people/1", "not checked"),
    ],
)
def test_the_url_of_a_reference(address, expected):
    assert verdict({**OBSERVATION, "subject": {"reference": address}}) == expected


@pytest.mark.parametrize(
    ("method", "url", "id_", "errors"),
    [
        ("PUT", "Patient/1", "1", []),
        ("PUT", "Patient?identifier=a/b", "2", []),
        ("POST", "Patient/1/$everything", None, []),
        ("POST", "Patient/_search", None, []),
        ("POST", "Patient/%24everything", None, []),
        ("DELETE", "Patient/1", None, []),
        ("POST", "Patinet", "1", ["entry[0].request.url"]),
        ("PUT", "1", "1", ["entry[0].request.url"]),
        ("PUT", "Patient", "1", ["entry[0].request.url"]),
        ("PUT", "Observation/1", "1", ["entry[0].request.url"]),
        ("POST", "http://a.test/fhir/Observation", "1", ["entry[0].request.url"]),
        ("PUT", "Patient/1", "2", ["entry[0].resource.id"]),
        ("POST", "Patient", None, ["entry[0].resource"]),
        ("PATCH", "Patient/1", None, ["entry[0].resource"]),
    ],
)
def test_an_entry_fits_its_request(method, url, id_, errors):
    entry = {"request": {"method": method, "url": url}} | (
        {"resource": {**PATIENT, "id": id_}} if id_ else {}
    )
    assert outcome({"resourceType": "Bundle", "type": "transaction", "entry": [entry]}).errors == errors


def test_an_extension_repeats_only_if_its_definition_allows_it():
    place = {"url": f"{CORE}patient-birthPlace", "valueAddress": {"city": "x"}}
    disability = {"url": f"{CORE}patient-disability", "valueCodeableConcept": {"text": "x"}}
    assert outcome({**PATIENT, "extension": [place, disability, disability]}).errors == []
    assert outcome({**PATIENT, "extension": [place, disability, place]}).errors == ["extension"]


@reaches("drivers.fhir.validation.examination.WARNINGS_MAX")
@pytest.mark.parametrize("is_ndjson", [False, True])
def test_warnings_neither_become_an_error_nor_hide_one(is_ndjson):
    people = [
        {**PATIENT, "text": narrative("x"), "managingOrganization": {"reference": f"Ward/{number}"}}
        for number in range(WARNINGS_MAX + 50)
    ]
    people.append({**PATIENT, "text": narrative("x"), "gender": "x"})
    entries = [{"resource": person, "request": {"method": "POST", "url": "Patient"}} for person in people]
    bundle = {"resourceType": "Bundle", "type": "transaction", "entry": entries}
    findings = validate("\n".join(map(json.dumps, people if is_ndjson else [bundle])).encode()).findings
    assert [finding.found for finding in findings if not finding.is_warning] == ["'x'"]
    warnings = [finding.found for finding in findings if finding.is_warning and not finding.not_checked]
    assert len(warnings) == WARNINGS_MAX + 1
    assert "50 more warnings" in warnings


@pytest.mark.parametrize("rest", [b"]}", b"  ]\n}", b',{"family":"b"}\n]}'])
def test_json_whose_first_line_ends_an_object_is_not_ndjson(rest):
    assert errors_in(b'{"resourceType":"Patient","name":[{"family":"a"}\r\n' + rest) == []


@pytest.mark.parametrize(
    ("resource", "base", "expected"),
    [
        (PATIENT, "DomainResource", "valid"),
        (PATIENT, "Resource", "valid"),
        ({"resourceType": "Parameters"}, "DomainResource", "error"),
    ],
)
def test_a_resource_may_claim_its_base_type(resource, base, expected):
    assert verdict({**resource, "meta": {"profile": [CORE + base]}}) == expected


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ('<p xmlns:v3="urn:hl7-org:v3">x</p>', "valid"),
        ('<p xmlns:v3="urn:hl7-org:v3" v3:title="a">x</p>', "error"),
        ('<h:script xmlns:h="http://www.w3.org/1999/xhtml">x</h:script>', "error"),
        ("<span><div>x</div></span>", "error"),
        ("<span>x</span><div>x</div>", "valid"),
    ],
)
def test_namespaces_and_nesting_in_a_narrative(content, expected):
    assert verdict({**PATIENT, "text": narrative(content)}) == expected


@pytest.mark.parametrize("kind", [{}, ["ValueSet"]])
def test_a_package_with_a_malformed_resource_type_is_refused(tmp_path, kind):
    file = tmp_path / "definition.json"
    file.write_text(json.dumps({"resourceType": kind, "url": "http://a.test"}))
    with pytest.raises(UnreadablePackageError, match="no profiles"):
        read_package(file)


@pytest.mark.parametrize(
    "members",
    [
        '"Secret.a":1',
        f'"Secret{"a" * 60}":1',
        '"name":[{"Secret[0]":1}]',
        '"Secret":1,"Secret":2',
        '"Secret":{"a":1,"a":2}',
    ],
)
def test_unknown_names_stay_out_of_the_reason_for_a_refusal(members):
    reason = _summary(errors_in(f'{{"resourceType":"Patient",{members}}}'.encode()))
    assert "unknown element at Patient" in reason
    assert "Secret" not in reason


def test_the_system_of_a_unit_is_absolute_even_if_its_code_was_valid_before():
    for system, expected in (("http://unitsofmeasure.org", "valid"), ("ucum", "error")):
        quantity = {"value": 1, "system": system, "code": "mg"}
        assert verdict({**OBSERVATION, "valueQuantity": quantity}) == expected
