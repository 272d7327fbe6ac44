"""All kinds of slicing in user-defined profiles, and cases reported from the field."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.packages.reading import load_definitions
from drivers.fhir.validation import validate
from drivers.fhir.validation.locations import format_path
from drivers.fhir.validation.validator import Validator
from gateway.cli.planning.validate import validate_command
from tests.drivers.fhir.hapi_peer import slices, us_core
from tests.drivers.fhir.validation.custom_profiles import URL, part, profile, sliced_elements
from tests.support.outside_data import SHARED

PACKAGES = SHARED / "medical" / "fhir" / "packages"
US_CORE = PACKAGES / "hl7.fhir.us.core-3.1.0.tgz"


def profile_errors(
    definition: dict[str, Any], resource: dict[str, Any], *others: dict[str, Any]
) -> list[str]:
    validator = Validator(Definitions([definition, *others]), profiles=[definition["url"]])
    findings = validator.examine(resource).faults
    return [
        f"{format_path(finding.steps)}: found {finding.found}"
        for finding in findings
        if not finding.is_warning
    ]


IDENTIFIER = [{"code": "Identifier"}]
QUANTITY = {"resourceType": "Observation", "status": "final", "code": {"text": "x"}}


@pytest.mark.parametrize("rule", ["fixedUri", "patternUri"])
def test_slice_by_value(rule: str) -> None:
    custom = profile(
        "Patient",
        *sliced_elements(
            "Patient.identifier", "value", "system",
            part("Patient.identifier:ssn", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:ssn.system", [{"code": "uri"}], min=1, max="1", **{rule: "urn:ssn"}),
            part("Patient.identifier:ssn.value", min=1, max="1"),
            rules="closed",
        ),
    )  # fmt: skip
    patient = {"resourceType": "Patient", "identifier": [{"system": "urn:ssn", "value": "1"}]}
    assert profile_errors(custom, patient) == []
    assert profile_errors(custom, {**patient, "identifier": [{"system": "urn:ssn"}]}) == [
        "Patient.identifier[0].value: found nothing"
    ]
    assert profile_errors(custom, {**patient, "identifier": [{"system": "urn:other"}]}) == [
        "Patient.identifier[0]: found an item that matches no slice",
        "Patient.identifier: found nothing of slice ssn",
    ]


def test_slice_by_parent_pattern() -> None:
    """FirelyTeam/firely-validator-api#336."""
    mass = {"coding": [{"system": "http://loinc.org", "code": "29463-7"}]}
    custom = profile(
        "Observation",
        *sliced_elements(
            "Observation.component", "value", "code.coding.code",
            part("Observation.component:mass", [{"code": "BackboneElement"}], min=1, max="1"),
            part("Observation.component:mass.code", [{"code": "CodeableConcept"}], min=1, max="1",
                 patternCodeableConcept=mass),
        ),
    )  # fmt: skip
    assert profile_errors(custom, {**QUANTITY, "component": [{"code": mass, "valueString": "x"}]}) == []
    assert profile_errors(
        custom, {**QUANTITY, "component": [{"code": {"text": "x"}, "valueString": "x"}]}
    ) == ["Observation.component: found nothing of slice mass"]


def test_slice_by_existence() -> None:
    custom = profile(
        "Patient",
        *sliced_elements(
            "Patient.identifier", "exists", "period",
            part("Patient.identifier:old", IDENTIFIER, max="1"),
            part("Patient.identifier:old.period", [{"code": "Period"}], min=1, max="1"),
            part("Patient.identifier:now", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:now.period", [{"code": "Period"}], max="0"),
        ),
    )  # fmt: skip
    old, now = {"value": "1", "period": {"end": "2020"}}, {"value": "2"}
    assert profile_errors(custom, {"resourceType": "Patient", "identifier": [old, now]}) == []
    assert profile_errors(custom, {"resourceType": "Patient", "identifier": [old, old]}) == [
        "Patient.identifier: found 2 of slice old",
        "Patient.identifier: found nothing of slice now",
    ]


def test_slice_by_resource_type() -> None:
    entry = [{"code": "BackboneElement"}]
    custom = profile(
        "Bundle",
        *sliced_elements(
            "Bundle.entry", "type", "resource",
            part("Bundle.entry:patient", entry, min=1, max="1"),
            part("Bundle.entry:patient.resource", [{"code": "Patient"}], min=1, max="1"),
            rules="closed",
        ),
    )  # fmt: skip
    entries = [
        {"fullUrl": f"{URL}/{type_name}/1", "resource": {"resourceType": type_name, "id": "1"}}
        for type_name in ("Patient", "Device")
    ]
    bundle = {"resourceType": "Bundle", "type": "collection", "entry": entries}
    assert profile_errors(custom, bundle) == ["Bundle.entry[1]: found an item that matches no slice"]


def test_slice_by_reference_target_type() -> None:
    core = "http://hl7.org/fhir/StructureDefinition"
    custom = profile(
        "Observation",
        *sliced_elements(
            "Observation.performer", "type", "resolve()",
            part("Observation.performer:person", max="1",
                 types=[{"code": "Reference", "targetProfile": [f"{core}/Practitioner"]}]),
        ),
    )  # fmt: skip
    performers = [{"reference": "Practitioner/1"}, {"reference": "Organization/1"}]
    assert profile_errors(custom, {**QUANTITY, "performer": performers}) == []
    assert profile_errors(custom, {**QUANTITY, "performer": [performers[0], performers[0]]}) == [
        "Observation.performer: found 2 of slice person"
    ]


def test_slice_by_reference_target_profile() -> None:
    adult = profile("Patient", {"id": "Patient.birthDate", "min": 1}, url=f"{URL}/adult")
    custom = profile(
        "Observation",
        *sliced_elements(
            "Observation.focus", "profile", "resolve()",
            part("Observation.focus:adult", min=1,
                 types=[{"code": "Reference", "targetProfile": [f"{URL}/adult"]}]),
        ),
    )  # fmt: skip
    patient = {"resourceType": "Patient", "id": "p", "birthDate": "1970"}
    resource = {**QUANTITY, "focus": [{"reference": "#p"}], "contained": [patient]}
    assert profile_errors(custom, resource, adult) == []
    assert profile_errors(
        custom, {**resource, "contained": [{"resourceType": "Patient", "id": "p"}]}, adult
    ) == ["Observation.focus: found nothing of slice adult"]


def linked_patients(**elements: Any) -> dict[str, Any]:
    """Return a Bundle of two Patients that refer to each other."""
    entries = [
        {
            "fullUrl": f"http://example.org/Patient/{patient_id}",
            "resource": {
                "resourceType": "Patient", "id": patient_id, **elements,
                "link": [{"other": {"reference": f"Patient/{other}"}, "type": "seealso"}],
            },
        }
        for patient_id, other in (("a", "b"), ("b", "a"))
    ]  # fmt: skip
    return {"resourceType": "Bundle", "type": "collection", "entry": entries}


def test_resources_can_refer_to_each_other() -> None:
    target = [{"code": "Reference", "targetProfile": [URL]}]
    custom = profile(
        "Patient", {"id": "Patient.link.other", "type": target}, {"id": "Patient.name", "min": 1}
    )
    right = Validator(Definitions([custom]), profiles=[URL]).examine(
        linked_patients(name=[{"family": "Doe"}])
    )
    assert ([finding for finding in right.faults if not finding.is_warning], right.unchecked) == ([], {})
    assert sorted(profile_errors(custom, linked_patients())) == [
        f"Bundle.entry[{entry}].resource{suffix}"
        for entry in (0, 1)
        for suffix in (
            ".link[0].other: found a reference to a Patient that does not conform to the profile",
            ".name: found nothing",
        )
    ]


def test_reference_target_is_validated_in_its_own_context() -> None:
    """The target's contained resources are resolved, and unchecked items are reported at its path."""
    mystery = {"key": "own-1", "severity": "error", "human": "Own", "expression": "name.mystery()"}
    adult = profile("Patient", {"id": "Patient", "constraint": [mystery]}, url=f"{URL}/adult")
    target = [{"code": "Reference", "targetProfile": [f"{URL}/adult"]}]
    custom = profile("Observation", {"id": "Observation.subject", "type": target})
    clinic = {"resourceType": "Organization", "id": "clinic", "name": "A clinic"}
    patient = {
        "resourceType": "Patient", "id": "p", "contained": [clinic],
        "managingOrganization": {"reference": "#clinic"},
    }  # fmt: skip
    entries = [
        {"fullUrl": "http://example.org/Observation/o", "resource": {**QUANTITY, "id": "o"}},
        {"fullUrl": "http://example.org/Patient/p", "resource": patient},
    ]
    entries[0]["resource"]["subject"] = {"reference": "Patient/p"}
    bundle = {"resourceType": "Bundle", "type": "collection", "entry": entries}
    examination = Validator(Definitions([custom, adult]), profiles=[URL]).examine(bundle)
    assert [finding for finding in examination.faults if not finding.is_warning] == []
    reason = ("rule own-1", "it cannot be evaluated: unknown function mystery()")
    assert format_path(examination.unchecked[reason].steps) == "Bundle.entry[1].resource"


def test_slices_of_slices() -> None:
    reslicing = {"discriminator": [{"type": "value", "path": "use"}], "rules": "open"}
    system = {"types": [{"code": "uri"}], "min": 1, "max": "1", "fixedUri": "urn:a"}
    custom = profile(
        "Patient",
        *sliced_elements(
            "Patient.identifier", "value", "system",
            part("Patient.identifier:a", IDENTIFIER, max="3", slicing=reslicing),
            part("Patient.identifier:a.system", **system),
            part("Patient.identifier:a/official", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:a/official.system", **system),
            part("Patient.identifier:a/official.use", [{"code": "code"}], max="1", fixedCode="official"),
            part("Patient.identifier:a/official.value", min=1, max="1"),
        ),
    )  # fmt: skip
    unofficial = {"system": "urn:a", "value": "2"}
    official = {"system": "urn:a", "use": "official", "value": "1"}
    assert (
        profile_errors(
            custom, {"resourceType": "Patient", "identifier": [{"system": "urn:a", "value": "2"}, official]}
        )
        == []
    )
    assert profile_errors(custom, {"resourceType": "Patient", "identifier": [unofficial]}) == [
        "Patient.identifier: found nothing of slice a/official"
    ]
    assert profile_errors(
        custom, {"resourceType": "Patient", "identifier": [{"system": "urn:a", "use": "official"}]}
    ) == ["Patient.identifier[0].value: found nothing"]


def test_list_constraints_apply_to_its_slices() -> None:
    """Published snapshots do not repeat them in the slices."""
    custom = profile(
        "Patient",
        *sliced_elements(
            "Patient.identifier", "value", "system",
            part("Patient.identifier:ssn", IDENTIFIER),
            part("Patient.identifier:ssn.system", [{"code": "uri"}], min=1, max="1", fixedUri="urn:ssn"),
            part("Patient.identifier:ssn.value", min=0, max="1"),
        ),
    )  # fmt: skip
    elements = custom["snapshot"]["element"]
    position = next(
        number for number, element in enumerate(elements) if element["path"] == "Patient.identifier"
    )
    elements.insert(position + 1, part("Patient.identifier.value", min=1, max="1"))
    patient = {
        "resourceType": "Patient",
        "identifier": [{"system": "urn:ssn"}, {"system": "urn:ssn", "value": "1"}],
    }
    assert profile_errors(custom, patient) == ["Patient.identifier[0].value: found nothing"]


def test_error_from_two_profiles_is_reported_once() -> None:
    named = [profile("Patient", {"id": "Patient.name", "min": 1}, url=f"{URL}/{name}") for name in "ab"]
    patient = {"resourceType": "Patient", "meta": {"profile": [definition["url"] for definition in named]}}
    findings = Validator(Definitions(named)).examine(patient).faults
    assert [finding.rule for finding in findings if not finding.is_warning] == [
        f"min 1 of Patient.name in {URL}/a"
    ]


def test_one_coding_of_the_value_set_is_enough() -> None:
    """hapifhir/org.hl7.fhir.core#2272: the unknown system is only a note."""
    codes = {
        "resourceType": "ValueSet", "url": f"{URL}/codes", "version": "1.2",
        "compose": {"include": [{"system": "http://hl7.org/fhir/link-type", "concept": [{"code": "refer"}]}]},
    }  # fmt: skip
    required = {"strength": "required", "valueSet": f"{URL}/codes|1.2"}  # hapifhir/hapi-fhir#7454
    custom = profile("Patient", {"id": "Patient.maritalStatus", "binding": required})
    member = {"system": "http://hl7.org/fhir/link-type", "code": "refer"}
    own_code = {"system": "http://example.org/own", "code": "7"}
    patient = {"resourceType": "Patient", "maritalStatus": {"coding": [own_code, member]}}
    validator = Validator(Definitions([custom, codes]), profiles=[URL])
    examination = validator.examine(patient)
    assert [finding for finding in examination.faults if not finding.is_warning] == []
    assert ("codes of http://example.org/own", "this code system is not available") in examination.unchecked
    assert profile_errors(
        custom, {**patient, "maritalStatus": {"coding": [{**member, "code": "seealso"}]}}, codes
    ) == ["Patient.maritalStatus: found 'seealso' from http://hl7.org/fhir/link-type"]
    other = profile(
        "Patient", {"id": "Patient.maritalStatus", "binding": {**required, "valueSet": f"{URL}/codes|2"}}
    )
    unchecked = Validator(Definitions([other, codes]), profiles=[URL]).examine(patient).unchecked
    assert (f"codes of {URL}/codes|2", "this value set is unavailable or unreadable") in unchecked


def test_user_written_slices_of_every_kind(tmp_path: Path) -> None:
    """The profiles have no snapshots. The official validator agrees: see test_fhir_verdicts.py."""
    for definition in slices.PROFILES:
        (tmp_path / f"{definition['id']}.json").write_text(json.dumps(definition))
    loaded = load_definitions([tmp_path])
    assert loaded.problems == []
    validator = Validator(loaded.definitions)
    for name, is_right, resource in slices.CASES:
        errors = [finding for finding in validator.examine(resource).faults if not finding.is_warning]
        assert (not errors) is is_right, name


@pytest.mark.integration
@pytest.mark.outside_data(US_CORE)
def test_us_core_valid_and_invalid_resources() -> None:
    validator = Validator(load_definitions([US_CORE]).definitions)

    def errors(resource: dict[str, Any]) -> list[str]:
        findings = validator.examine(resource).faults
        return [
            format_path(finding.steps).removesuffix("[x]") for finding in findings if not finding.is_warning
        ]

    assert {
        name: error_paths for name, sample in us_core.GOOD.items() if (error_paths := errors(sample))
    } == {}
    for name, path, value in us_core.FAULTS:
        resource = us_core.with_fault(name, path, value)
        error_paths = errors(resource)
        planted = re.sub(r"\.(\d+)", r"[\1]", f"{resource['resourceType']}.{path}")
        assert error_paths, planted
        for error_path in error_paths:  # at the element, inside it, or at the parent that lacks it
            assert "." in error_path
            assert planted.startswith(error_path) or error_path.startswith(planted)


_DECLARING = json.dumps({"resourceType": "Patient", "meta": {"profile": [URL]}})


@pytest.mark.parametrize(
    "text",
    [
        _DECLARING,
        f'{_DECLARING}\n{{"resourceType": "Patient"}}',
        f'{{"resourceType": "Parameters", "parameter": [{{"name": "a", "resource": {_DECLARING}}}]}}',
        f'<Patient xmlns="http://hl7.org/fhir"><meta><profile value="{URL}"/></meta></Patient>',
    ],
    ids=["json", "ndjson", "nested", "xml"],
)
def test_validate_command_ends_with_the_profiles_that_it_has_not_checked(text: str) -> None:
    result = CliRunner().invoke(validate_command(), ["fhir", "-"], input=text)
    assert f"no errors, but not checked against {URL}: " in result.output.splitlines()[-1]
    assert result.exit_code == 0
    result = CliRunner().invoke(validate_command(), ["--json", "fhir", "-"], input=text)
    assert json.loads(result.output)["unchecked_profiles"] == [URL]


@pytest.mark.parametrize(
    ("element", "type_"),
    [
        ("name", {"code": "HumanName", "profile": [f"{URL}-missing"]}),
        ("name", {"code": "HumanName", "profile": [f"{URL}-name"]}),
        ("managingOrganization", {"code": "Reference", "targetProfile": [f"{URL}-missing"]}),
    ],
    ids=["datatype", "nested", "target"],
)
def test_a_missing_profile_that_the_declared_one_needs_is_unchecked(
    tmp_path: Path, element: str, type_: Any
) -> None:
    def constraining(url: str, kind: str, path: str, type_: Any) -> dict[str, Any]:
        base = path.partition(".")[0]
        return {
            "resourceType": "StructureDefinition", "url": url, "name": "X", "kind": kind, "type": base,
            "status": "active", "abstract": False,
            "derivation": "constraint", "baseDefinition": f"http://hl7.org/fhir/StructureDefinition/{base}",
            "differential": {"element": [{"id": path, "path": path, "type": [type_]}]},
        }  # fmt: skip

    period = {"code": "Period", "profile": [f"{URL}-missing"]}
    name = constraining(f"{URL}-name", "complex-type", "HumanName.period", period)
    for number, item in enumerate([constraining(URL, "resource", f"Patient.{element}", type_), name]):
        (tmp_path / f"{number}.json").write_text(json.dumps(item))
    patient = json.loads(_DECLARING) | {"name": [{"period": {"start": "2020"}}]}
    text = json.dumps(patient | {"managingOrganization": {"reference": "Organization/1"}})
    result = CliRunner().invoke(validate_command(), ["--package", str(tmp_path), "fhir", "-"], input=text)
    assert f"no errors, but not checked against {URL}-missing: " in result.output.splitlines()[-1]


@pytest.mark.integration
@pytest.mark.outside_data(US_CORE)
def test_validate_command_with_package(tmp_path: Path) -> None:
    profile_url = "http://hl7.org/fhir/us/core/StructureDefinition/us-core-patient"
    race = "http://hl7.org/fhir/us/core/StructureDefinition/us-core-race"
    omb = {"system": "urn:oid:2.16.840.1.113883.6.238", "code": "1002-5"}
    parts = [{"url": "ombCategory", "valueCoding": omb}, {"url": "text", "valueString": "as he says"}]
    good: dict[str, Any] = {
        "resourceType": "Patient", "extension": [{"url": race, "extension": parts}], "gender": "male",
        "identifier": [{"system": "urn:oid:1.2", "value": "1"}], "name": [{"family": "Doe"}],
    }  # fmt: skip
    (tmp_path / "good.json").write_text(json.dumps(good))
    bad = {**good, "extension": [{"url": race, "extension": parts[:1]}]}
    (tmp_path / "bad.json").write_text(json.dumps(bad, indent=1))
    options = ["--package", str(US_CORE), "--profile", profile_url]
    result = CliRunner().invoke(validate_command(), [*options, str(tmp_path / "good.json")])
    assert (result.exit_code, "no errors" in result.output) == (0, True), result.output
    result = CliRunner().invoke(validate_command(), [*options, str(tmp_path / "bad.json")])
    assert result.exit_code == 78
    assert "bad.json:6: Patient.extension[0].extension: found nothing of slice text" in result.output
    result = CliRunner().invoke(validate_command(), ["--profile", URL, str(tmp_path / "bad.json")])
    assert f"no package contains the profile {URL}" in result.output
    assert result.exit_code == 2


def test_xml_findings_have_line_numbers() -> None:
    text = '<Patient xmlns="http://hl7.org/fhir">\n <active value="true"/>\n <gender value="F"/>\n</Patient>'
    verdict = validate(text.encode())
    assert [(finding.line, finding.place) for finding in verdict.findings if not finding.is_warning] == [
        (3, "Patient.gender")
    ]
    assert verdict.summary == "Patient"


@pytest.mark.parametrize(
    ("status", "is_right"),
    [
        ({"text": "active"}, False),
        (
            {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical"}]},
            False,
        ),
        ({"extension": [{"url": "http://example.org/why", "valueString": "not asked"}]}, True),
    ],
)
def test_text_does_not_satisfy_required_binding(status: dict[str, Any], is_right: bool) -> None:
    allergy = {"resourceType": "AllergyIntolerance", "clinicalStatus": status, "patient": {"display": "Jane"}}
    errors = [
        finding for finding in validate(json.dumps(allergy).encode()).findings if not finding.is_warning
    ]
    assert [finding.found for finding in errors] == ([] if is_right else ["no code"])


def test_a_rule_that_cannot_be_decided_is_not_checked() -> None:
    period = {"start": "2020", "end": "2020-05"}
    patient = {"resourceType": "Patient", "name": [{"family": "Doe", "period": period}]}
    findings = validate(json.dumps(patient).encode()).findings
    (unchecked,) = [finding for finding in findings if finding.not_checked]
    assert (unchecked.place, unchecked.found) == ("Patient.name[0].period", "rule per-1")
    assert unchecked.expected.startswith("it cannot be evaluated: the precision or units")


def test_warnings_do_not_hide_an_error(tmp_path: Path) -> None:
    unknown = [{"url": f"http://example.org/{number}", "valueString": "x"} for number in range(300)]
    file = tmp_path / "patient.json"
    file.write_text(json.dumps({"resourceType": "Patient", "extension": unknown, "gender": "x"}, indent=1))
    result = CliRunner().invoke(validate_command(), ["fhir", str(file)])
    assert "Patient.gender: found 'x'" in result.output
    assert " more\n" in result.output
