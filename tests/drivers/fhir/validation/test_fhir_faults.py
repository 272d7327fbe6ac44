"""One injected error per rule, reported at the right path and nowhere else."""

from __future__ import annotations

import copy
import json
from typing import Any

import pytest

from drivers.fhir.rest.outcomes import build_outcome
from drivers.fhir.validation import validate
from tests.drivers.fhir.validation.valid_samples import BUNDLE, CORE, GOOD, TERMS

GONE = object()


def with_value(path: str, value: Any) -> dict[str, Any]:
    """Return a copy with `value` at `path`, such as `Patient.name[0].given`. GONE removes the element."""
    name, *steps = path.replace("[", ".").replace("]", "").split(".")
    root = copy.deepcopy(GOOD[name])
    node: Any = root
    for step in steps[:-1]:
        node = node[int(step) if step.isdigit() else step]
    last: Any = int(steps[-1]) if steps[-1].isdigit() else steps[-1]
    if value is GONE:
        del node[last]
    elif isinstance(node, list) and last == len(node):
        node.append(value)
    else:
        node[last] = value
    return root


def faults(resource: dict[str, Any]) -> list[tuple[str, str]]:
    findings = validate(json.dumps(resource).encode()).findings
    return [
        (finding.place, f"found {finding.found}, expected {finding.expected}")
        for finding in findings
        if not finding.is_warning
    ]


@pytest.mark.parametrize("name", GOOD)
def test_valid_resource_has_no_findings(name: str) -> None:
    findings = validate(json.dumps(GOOD[name]).encode()).findings
    assert [finding for finding in findings if not finding.not_checked] == []


@pytest.mark.parametrize(
    ("path", "value", "place", "expected_text"),
    [
        # cardinality
        ("Patient.link[0].other", GONE, "Patient.link[0].other", "found nothing, expected other"),
        ("Patient.communication", [{}], "Patient.communication[0].language", "found nothing"),
        ("Patient.birthDate", ["1970"], "Patient.birthDate", "found a list, expected a date"),
        ("Patient.name", {"family": "Doe"}, "Patient.name", "found an object, expected a list"),
        ("Patient.photo", [], "Patient.photo", "found an empty list"),
        # elements and types
        ("Patient.brithDate", "1970", "Patient.brithDate", "found 'brithDate', expected an elem"),
        ("Patient.active", "true", "Patient.active", "found 'true', expected true or false"),
        ("Patient.multipleBirthInteger", 1.5, "Patient.multipleBirthInteger",
         "found 1.5, expected an integer"),
        ("Patient.contact[0].name", "Doe", "Patient.contact[0].name", "found 'Doe', expected an object"),
        ("Patient.birthDate", "1970-02-30", "Patient.birthDate", "found '1970-02-30', expected a date"),
        # choices
        ("Patient.deceasedDateTime", "2020", "Patient.deceasedDateTime", "found deceasedBoolean and deceas"),
        ("Patient.deceasedString", "yes", "Patient.deceasedString", "found 'deceasedString', exp"),
        # fixed and pattern values, and slices by value
        ("Observation.category[0].coding[0].code", "laboratory", "Observation.category", "found nothing of"),
        ("Observation.component[1]", GONE, "Observation.component", "found 1, expected at least 2"),
        ("Observation.component[1].valueQuantity.code", "kPa", "Observation.component[1].valueQuantity.code",
         "found 'kPa', expected 'mm[Hg]'"),
        # bindings
        ("Patient.gender", "F", "Patient.gender", "found 'F', expected one of female, male, other, unknown"),
        ("Patient.contact[0].name.use", "x", "Patient.contact[0].name.use", "found 'x', expected one of"),
        ("Patient.maritalStatus.coding[0].code", "Q", "Patient.maritalStatus.coding[0].code", "found 'Q'"),
        ("Patient.maritalStatus.coding[0].code", "married", "Patient.maritalStatus.coding[0].code",
         f"found 'married', expected a code from {TERMS}v3-MaritalStatus (did you mean M?)"),
        ("Patient.identifier[0].system", "ssn", "Patient.identifier[0].system",
         "found 'ssn', expected an abs"),
        # invariants
        ("Patient.contact[0]", {"gender": "male"}, "Patient.contact[0]", "found a violation of pat-1"),
        # extensions
        ("Patient.extension[0].valueString", "Bern", "Patient.extension[0].valueString", "found 'val"),
        ("Patient.name[0].extension",
         [{"url": f"{CORE}patient-birthPlace", "valueAddress": {"city": "Bern"}}],
         "Patient.name[0].extension[0]",
         "found http://hl7.org/fhir/StructureDefinition/patient-birthPlace here"),
        # references and contained resources
        ("Patient.managingOrganization.reference", "Patient/1", "Patient.managingOrganization",
         "found a reference to 'Patient', expected a reference to Organization"),
        ("Patient.managingOrganization.reference", "#other", "Patient.managingOrganization",
         "found a violation of ref-1"),
        ("Patient.contained[1]", {"resourceType": "Organization", "id": "clinic", "name": "B"},
         "Patient.contained[1].id", "found 'clinic' twice"),
        ("Patient.contained[0].meta", {"versionId": "1"}, "Patient", "found a violation of dom-4"),
        # Bundles
        ("Bundle.entry[0].request", GONE, "Bundle", "found a violation of bdl-3"),
        ("Bundle.entry[1].resource.patient.reference", "urn:uuid:c757873d-ec9a-4326-a141-000000000000",
         "Bundle.entry[1].resource.patient.reference", "found 'urn:uuid:c757873d-ec9a-4326-a141-000000"),
        ("Bundle.entry[1].resource.patient.reference", "http://example.org/fhir/Device/d1",
         "Bundle.entry[1].resource.patient", "found a reference to 'Device'"),
        ("Bundle.entry[1].fullUrl", "http://example.org/fhir/Patient/d1", "Bundle.entry[1].fullUrl",
         "found the URL of a Patient, expected that of a Device"),
        ("Bundle.entry[1].resource.resourceType", "Devise", "Bundle.entry[1].resource.resourceType",
         "found 'Devise', expected a FHIR R4 resource type (did you mean Device?)"),
        # narrative
        ("Patient.text.div", '<div xmlns="http://www.w3.org/1999/xhtml"><script>x</script></div>',
         "Patient.text.div", "found the element 'script', expected"),
        ("Patient.text.div", "<p>Jane</p>", "Patient.text.div", "found"),
    ],
)  # fmt: skip
def test_each_error_is_reported_at_its_path(path: str, value: Any, place: str, expected_text: str) -> None:
    errors = faults(with_value(path, value))
    assert (errors[0][0], errors[0][1][: len(expected_text)]) == (place, expected_text)
    # Enclosing elements may be invalid too, as may the clinic once nothing refers to it
    assert all(
        place.startswith(error_path) or error_path == "Patient.contained[0]"
        for error_path, _message in errors
    ), errors


def test_unknown_extension_is_not_checked() -> None:
    """HL7 publishes more extensions than R4 contains. A near match in R4 is suggested."""
    resource = with_value("Patient.extension[0].url", f"{CORE}patient-birthplace")
    assert faults(resource) == []
    (unchecked,) = [
        finding for finding in validate(json.dumps(resource).encode()).findings if finding.not_checked
    ]
    assert unchecked.place == "Patient.extension[0]"
    assert unchecked.found == f"extension {CORE}patient-birthplace (did you mean {CORE}patient-birthPlace?)"


def test_document_must_contain_referenced_resources() -> None:
    subject = {"reference": "urn:uuid:c757873d-ec9a-4326-a141-556f43239520"}
    composition = {
        "resourceType": "Composition", "id": "1", "status": "final", "type": {"text": "Letter"},
        "author": [{"reference": "http://example.org/fhir/Device/d1"}], "title": "Letter", "subject": subject,
        "date": "2026",
    }  # fmt: skip
    first = {"fullUrl": "http://example.org/fhir/Composition/1", "resource": composition}
    others = [{name: entry[name] for name in ("fullUrl", "resource")} for entry in BUNDLE["entry"]]
    document = {
        "resourceType": "Bundle", "type": "document", "timestamp": "2026-01-31T08:05:00Z",
        "identifier": {"system": "urn:oid:1.2", "value": "1"}, "entry": [first, *others],
    }  # fmt: skip
    assert faults(document) == []
    document["entry"] = [first, others[0]]
    assert [path for path, _message in faults(document)] == ["Bundle.entry[0].resource.author[0].reference"]


def test_outcome_has_path_line_and_rule() -> None:
    text = json.dumps(with_value("Patient.contact[0]", {"gender": "male"}), indent=1)
    issues = build_outcome(validate(text.encode()).findings)["issue"]
    line = text[: text.index('"contact"')].count("\n") + 2
    assert issues == [
        {
            "severity": "error",
            "code": "invariant",
            "details": {"coding": [{"code": "pat-1"}]},
            "diagnostics": "found a violation of pat-1, expected SHALL at least contain a contact's "
            "details or a reference to an organization",
            "expression": ["Patient.contact[0]"],
            "location": [f"line {line}"],
        }
    ]
    assert (
        validate(json.dumps({"resourceType": "OperationOutcome", "issue": issues}).encode()).findings[1:]
        == ()
    )


def test_outcome_lists_error_before_many_warnings() -> None:
    kinds = [{"type": {"coding": [{"system": f"urn:{number}", "code": "x"}]}} for number in range(150)]
    resource = {"resourceType": "Patient", "identifier": kinds, "gender": "F"}
    findings = validate(json.dumps(resource).encode()).findings
    assert all(finding.is_warning for finding in findings[:100])
    first, *_others, last = build_outcome(findings)["issue"]
    assert (first["severity"], first["expression"]) == ("error", ["Patient.gender"])
    assert last["diagnostics"] == "too many issues: only the first 100 are shown"
