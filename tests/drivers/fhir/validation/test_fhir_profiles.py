"""Slices of every kind, in profiles as users write them, and what field cases asked for."""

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
from drivers.fhir.validation.places import path_of
from drivers.fhir.validation.validator import Validator
from gateway.cli.validate import validate_command
from tests.drivers.fhir.hapi_peer import slices, us_core
from tests.drivers.fhir.validation.own_profiles import URL, part, profile, sliced

PACKAGES = Path(__file__).parents[5] / "shared" / "medical" / "fhir" / "packages"
US_CORE = PACKAGES / "hl7.fhir.us.core-3.1.0.tgz"


def found(definition: dict[str, Any], resource: dict[str, Any], *others: dict[str, Any]) -> list[str]:
    validator = Validator(Definitions([definition, *others]), profiles=[definition["url"]])
    faults = validator.examine(resource).faults
    return [f"{path_of(one.steps)}: found {one.found}" for one in faults if not one.is_warning]


IDENTIFIER = [{"code": "Identifier"}]
QUANTITY = {"resourceType": "Observation", "status": "final", "code": {"text": "x"}}


@pytest.mark.parametrize("rule", ["fixedUri", "patternUri"])
def test_by_value(rule: str) -> None:
    own = profile(
        "Patient",
        *sliced(
            "Patient.identifier", "value", "system",
            part("Patient.identifier:ssn", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:ssn.system", [{"code": "uri"}], min=1, max="1", **{rule: "urn:ssn"}),
            part("Patient.identifier:ssn.value", min=1, max="1"),
            rules="closed",
        ),
    )  # fmt: skip
    patient = {"resourceType": "Patient", "identifier": [{"system": "urn:ssn", "value": "1"}]}
    assert found(own, patient) == []
    assert found(own, {**patient, "identifier": [{"system": "urn:ssn"}]}) == [
        "Patient.identifier[0].value: found nothing"
    ]
    assert found(own, {**patient, "identifier": [{"system": "urn:other"}]}) == [
        "Patient.identifier[0]: found an item of no slice",
        "Patient.identifier: found nothing of slice ssn",
    ]


def test_by_a_pattern_of_the_parent() -> None:
    """FirelyTeam/firely-validator-api#336."""
    mass = {"coding": [{"system": "http://loinc.org", "code": "29463-7"}]}
    own = profile(
        "Observation",
        *sliced(
            "Observation.component", "value", "code.coding.code",
            part("Observation.component:mass", [{"code": "BackboneElement"}], min=1, max="1"),
            part("Observation.component:mass.code", [{"code": "CodeableConcept"}], min=1, max="1",
                 patternCodeableConcept=mass),
        ),
    )  # fmt: skip
    assert found(own, {**QUANTITY, "component": [{"code": mass, "valueString": "x"}]}) == []
    assert found(own, {**QUANTITY, "component": [{"code": {"text": "x"}, "valueString": "x"}]}) == [
        "Observation.component: found nothing of slice mass"
    ]


def test_by_whether_an_element_exists() -> None:
    own = profile(
        "Patient",
        *sliced(
            "Patient.identifier", "exists", "period",
            part("Patient.identifier:old", IDENTIFIER, max="1"),
            part("Patient.identifier:old.period", [{"code": "Period"}], min=1, max="1"),
            part("Patient.identifier:now", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:now.period", [{"code": "Period"}], max="0"),
        ),
    )  # fmt: skip
    old, now = {"value": "1", "period": {"end": "2020"}}, {"value": "2"}
    assert found(own, {"resourceType": "Patient", "identifier": [old, now]}) == []
    assert found(own, {"resourceType": "Patient", "identifier": [old, old]}) == [
        "Patient.identifier: found 2 of slice old",
        "Patient.identifier: found nothing of slice now",
    ]


def test_by_type_of_a_resource() -> None:
    entry = [{"code": "BackboneElement"}]
    own = profile(
        "Bundle",
        *sliced(
            "Bundle.entry", "type", "resource",
            part("Bundle.entry:patient", entry, min=1, max="1"),
            part("Bundle.entry:patient.resource", [{"code": "Patient"}], min=1, max="1"),
            rules="closed",
        ),
    )  # fmt: skip
    entries = [
        {"fullUrl": f"{URL}/{one}/1", "resource": {"resourceType": one, "id": "1"}}
        for one in ("Patient", "Device")
    ]
    bundle = {"resourceType": "Bundle", "type": "collection", "entry": entries}
    assert found(own, bundle) == ["Bundle.entry[1]: found an item of no slice"]


def test_by_type_of_what_is_referred_to() -> None:
    core = "http://hl7.org/fhir/StructureDefinition"
    own = profile(
        "Observation",
        *sliced(
            "Observation.performer", "type", "resolve()",
            part("Observation.performer:person", max="1",
                 types=[{"code": "Reference", "targetProfile": [f"{core}/Practitioner"]}]),
        ),
    )  # fmt: skip
    people = [{"reference": "Practitioner/1"}, {"reference": "Organization/1"}]
    assert found(own, {**QUANTITY, "performer": people}) == []
    assert found(own, {**QUANTITY, "performer": [people[0], people[0]]}) == [
        "Observation.performer: found 2 of slice person"
    ]


def test_by_profile_of_what_is_referred_to() -> None:
    adult = profile("Patient", {"id": "Patient.birthDate", "min": 1}, url=f"{URL}/adult")
    own = profile(
        "Observation",
        *sliced(
            "Observation.focus", "profile", "resolve()",
            part("Observation.focus:adult", min=1,
                 types=[{"code": "Reference", "targetProfile": [f"{URL}/adult"]}]),
        ),
    )  # fmt: skip
    patient = {"resourceType": "Patient", "id": "p", "birthDate": "1970"}
    resource = {**QUANTITY, "focus": [{"reference": "#p"}], "contained": [patient]}
    assert found(own, resource, adult) == []
    assert found(own, {**resource, "contained": [{"resourceType": "Patient", "id": "p"}]}, adult) == [
        "Observation.focus: found nothing of slice adult"
    ]


def linked_patients(**elements: Any) -> dict[str, Any]:
    """Two that were one: each refers to the other."""
    entries = [
        {
            "fullUrl": f"http://example.org/Patient/{own}",
            "resource": {
                "resourceType": "Patient", "id": own, **elements,
                "link": [{"other": {"reference": f"Patient/{other}"}, "type": "seealso"}],
            },
        }
        for own, other in (("a", "b"), ("b", "a"))
    ]  # fmt: skip
    return {"resourceType": "Bundle", "type": "collection", "entry": entries}


def test_resources_can_refer_to_each_other() -> None:
    target = [{"code": "Reference", "targetProfile": [URL]}]
    own = profile("Patient", {"id": "Patient.link.other", "type": target}, {"id": "Patient.name", "min": 1})
    right = Validator(Definitions([own]), profiles=[URL]).examine(linked_patients(name=[{"family": "Doe"}]))
    assert ([one for one in right.faults if not one.is_warning], right.unchecked) == ([], {})
    assert sorted(found(own, linked_patients())) == [
        f"Bundle.entry[{entry}].resource{what}"
        for entry in (0, 1)
        for what in (
            ".link[0].other: found a reference to a Patient that does not follow the profile",
            ".name: found nothing",
        )
    ]


def test_what_a_reference_leads_to_is_judged_where_it_stands() -> None:
    """Its own contained resources count, and what cannot be checked of it is told at its place."""
    mystery = {"key": "own-1", "severity": "error", "human": "Own", "expression": "name.mystery()"}
    adult = profile("Patient", {"id": "Patient", "constraint": [mystery]}, url=f"{URL}/adult")
    target = [{"code": "Reference", "targetProfile": [f"{URL}/adult"]}]
    own = profile("Observation", {"id": "Observation.subject", "type": target})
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
    examination = Validator(Definitions([own, adult]), profiles=[URL]).examine(bundle)
    assert [one for one in examination.faults if not one.is_warning] == []
    reason = ("rule own-1", "of the function mystery(), which is not known here")
    assert path_of(examination.unchecked[reason].steps) == "Bundle.entry[1].resource"


def test_slices_of_slices() -> None:
    again = {"discriminator": [{"type": "value", "path": "use"}], "rules": "open"}
    system = {"types": [{"code": "uri"}], "min": 1, "max": "1", "fixedUri": "urn:a"}
    own = profile(
        "Patient",
        *sliced(
            "Patient.identifier", "value", "system",
            part("Patient.identifier:a", IDENTIFIER, max="3", slicing=again),
            part("Patient.identifier:a.system", **system),
            part("Patient.identifier:a/official", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:a/official.system", **system),
            part("Patient.identifier:a/official.use", [{"code": "code"}], max="1", fixedCode="official"),
            part("Patient.identifier:a/official.value", min=1, max="1"),
        ),
    )  # fmt: skip
    plain = {"system": "urn:a", "value": "2"}
    official = {"system": "urn:a", "use": "official", "value": "1"}
    assert (
        found(own, {"resourceType": "Patient", "identifier": [{"system": "urn:a", "value": "2"}, official]})
        == []
    )
    assert found(own, {"resourceType": "Patient", "identifier": [plain]}) == [
        "Patient.identifier: found nothing of slice a/official"
    ]
    assert found(
        own, {"resourceType": "Patient", "identifier": [{"system": "urn:a", "use": "official"}]}
    ) == ["Patient.identifier[0].value: found nothing"]


def test_what_is_said_of_a_list_counts_for_its_slices() -> None:
    """Snapshots that publishers make do not repeat it in the slices."""
    own = profile(
        "Patient",
        *sliced(
            "Patient.identifier", "value", "system",
            part("Patient.identifier:ssn", IDENTIFIER),
            part("Patient.identifier:ssn.system", [{"code": "uri"}], min=1, max="1", fixedUri="urn:ssn"),
            part("Patient.identifier:ssn.value", min=0, max="1"),
        ),
    )  # fmt: skip
    elements = own["snapshot"]["element"]
    place = next(number for number, one in enumerate(elements) if one["path"] == "Patient.identifier")
    elements.insert(place + 1, part("Patient.identifier.value", min=1, max="1"))
    patient = {
        "resourceType": "Patient",
        "identifier": [{"system": "urn:ssn"}, {"system": "urn:ssn", "value": "1"}],
    }
    assert found(own, patient) == ["Patient.identifier[0].value: found nothing"]


def test_what_two_profiles_say_is_told_once() -> None:
    named = [profile("Patient", {"id": "Patient.name", "min": 1}, url=f"{URL}/{name}") for name in "ab"]
    patient = {"resourceType": "Patient", "meta": {"profile": [one["url"] for one in named]}}
    faults = Validator(Definitions(named)).examine(patient).faults
    assert [one.rule for one in faults if not one.is_warning] == [f"min 1 of Patient.name in {URL}/a"]


def test_one_coding_of_the_value_set_is_enough() -> None:
    """hapifhir/org.hl7.fhir.core#2272: the unknown system is only a note."""
    codes = {
        "resourceType": "ValueSet", "url": f"{URL}/codes", "version": "1.2",
        "compose": {"include": [{"system": "http://hl7.org/fhir/link-type", "concept": [{"code": "refer"}]}]},
    }  # fmt: skip
    required = {"strength": "required", "valueSet": f"{URL}/codes|1.2"}  # hapifhir/hapi-fhir#7454
    own = profile("Patient", {"id": "Patient.maritalStatus", "binding": required})
    known = {"system": "http://hl7.org/fhir/link-type", "code": "refer"}
    own_code = {"system": "http://example.org/own", "code": "7"}
    patient = {"resourceType": "Patient", "maritalStatus": {"coding": [own_code, known]}}
    validator = Validator(Definitions([own, codes]), profiles=[URL])
    examination = validator.examine(patient)
    assert [one for one in examination.faults if not one.is_warning] == []
    assert ("codes of http://example.org/own", "this code system is not here") in examination.unchecked
    assert found(own, {**patient, "maritalStatus": {"coding": [{**known, "code": "seealso"}]}}, codes) == [
        "Patient.maritalStatus: found 'seealso' of http://hl7.org/fhir/link-type"
    ]
    other = profile(
        "Patient", {"id": "Patient.maritalStatus", "binding": {**required, "valueSet": f"{URL}/codes|2"}}
    )
    unchecked = Validator(Definitions([other, codes]), profiles=[URL]).examine(patient).unchecked
    assert (f"codes of {URL}/codes|2", "this value set is not here, or cannot be read") in unchecked


def test_slices_of_every_kind_as_users_write_them(tmp_path: Path) -> None:
    """Without snapshots. The official engine says the same of these resources: test_fhir_verdicts.py."""
    for one in slices.PROFILES:
        (tmp_path / f"{one['id']}.json").write_text(json.dumps(one))
    loaded = load_definitions([tmp_path])
    assert loaded.problems == []
    validator = Validator(loaded.definitions)
    for name, is_right, resource in slices.CASES:
        errors = [one for one in validator.examine(resource).faults if not one.is_warning]
        assert (not errors) is is_right, name


@pytest.mark.skipif(not US_CORE.is_file(), reason="the package US Core is not there")
def test_resources_for_us_core_good_and_with_one_fault_each() -> None:
    validator = Validator(load_definitions([US_CORE]).definitions)

    def errors(resource: dict[str, Any]) -> list[str]:
        faults = validator.examine(resource).faults
        return [path_of(one.steps).removesuffix("[x]") for one in faults if not one.is_warning]

    assert {name: found for name, one in us_core.GOOD.items() if (found := errors(one))} == {}
    for name, place, value in us_core.FAULTS:
        resource = us_core.with_fault(name, place, value)
        found = errors(resource)
        planted = re.sub(r"\.(\d+)", r"[\1]", f"{resource['resourceType']}.{place}")
        assert found, planted
        for one in found:  # there, in it, or at what has too few of it
            assert "." in one
            assert planted.startswith(one) or one.startswith(planted)


@pytest.mark.long
@pytest.mark.skipif(not US_CORE.is_file(), reason="the package US Core is not there")
def test_by_a_package_on_the_command_line(tmp_path: Path) -> None:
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
    assert f"found no profile {URL}" in result.output
    assert result.exit_code == 2


def test_a_resource_in_xml_has_lines_too() -> None:
    text = '<Patient xmlns="http://hl7.org/fhir">\n <active value="true"/>\n <gender value="F"/>\n</Patient>'
    verdict = validate(text.encode())
    assert [(one.line, one.place) for one in verdict.findings if not one.is_warning] == [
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
def test_a_text_is_no_code(status: dict[str, Any], is_right: bool) -> None:
    allergy = {"resourceType": "AllergyIntolerance", "clinicalStatus": status, "patient": {"display": "Jane"}}
    errors = [one for one in validate(json.dumps(allergy).encode()).findings if not one.is_warning]
    assert [one.found for one in errors] == ([] if is_right else ["no code"])


def test_a_rule_that_cannot_be_decided_is_not_checked() -> None:
    period = {"start": "2020", "end": "2020-05"}
    patient = {"resourceType": "Patient", "name": [{"family": "Doe", "period": period}]}
    findings = validate(json.dumps(patient).encode()).findings
    (found,) = [one for one in findings if one.not_checked]
    assert (found.place, found.found) == ("Patient.name[0].period", "rule per-1")
    assert found.expected.startswith("of values whose precision")
