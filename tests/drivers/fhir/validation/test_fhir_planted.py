"""One injected error per rule in copies of official examples; only that error is reported."""

from __future__ import annotations

import copy
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, NamedTuple

import pytest

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.resource import read_json, write_json
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.rest.outcomes import build_outcome
from drivers.fhir.validation.files import standard_validator, validate, validate_file
from drivers.fhir.validation.validator import Validator
from drivers.fhir.xml.writing import write_xml
from tests.drivers.fhir.fhirpath.paths import compile_path
from tests.drivers.fhir.validation.custom_profiles import URL, part, profile, sliced_elements
from tests.support.outside_data import SHARED, require_data

EXAMPLES = SHARED / "medical" / "fhir" / "examples"
CORE = "http://hl7.org/fhir/StructureDefinition/"
VALUE_SETS = "http://hl7.org/fhir/ValueSet/"
TERMS = "http://terminology.hl7.org/CodeSystem/"
LOINC = "http://loinc.org"
IDENTIFIER = [{"code": "Identifier"}]
COMPONENT = [{"code": "BackboneElement"}]
MEDICAL_RECORD = {"coding": [{"system": f"{TERMS}v2-0203", "code": "MR"}]}
PRESSURE = {"code": {"coding": [{"system": LOINC, "code": "8480-6"}]}, "valueInteger": 107}
EXAM = {"system": f"{TERMS}observation-category", "code": "exam"}
SCRIPT = '<div xmlns="http://www.w3.org/1999/xhtml"><script>x</script></div>'
GONE = object()
DEFINITIONS = Definitions()


def by_pattern() -> list[dict[str, Any]]:
    custom = profile(
        "Patient",
        *sliced_elements(
            "Patient.identifier", "pattern", "type",
            part("Patient.identifier:record", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:record.type", [{"code": "CodeableConcept"}], min=1, max="1",
                 patternCodeableConcept=MEDICAL_RECORD),
        ),
    )  # fmt: skip
    return [custom]


def by_type() -> list[dict[str, Any]]:
    """Return a profile with nested slicing: the codings within the slice are sliced too."""
    systems = {"discriminator": [{"type": "value", "path": "system"}], "rules": "open"}
    custom = profile(
        "Observation",
        *sliced_elements(
            "Observation.component", "type", "value",
            part("Observation.component:measured", COMPONENT, min=1, max="1"),
            part("Observation.component:measured.code", [{"code": "CodeableConcept"}], min=1, max="1"),
            part("Observation.component:measured.code.coding", [{"code": "Coding"}], slicing=systems),
            part("Observation.component:measured.code.coding:loinc", [{"code": "Coding"}], min=1),
            part("Observation.component:measured.code.coding:loinc.system", [{"code": "uri"}], min=1, max="1",
                 fixedUri=LOINC),
            part("Observation.component:measured.value[x]", [{"code": "Quantity"}], min=1, max="1"),
        ),
    )  # fmt: skip
    return [custom]


def by_existence() -> list[dict[str, Any]]:
    custom = profile(
        "Patient",
        *sliced_elements(
            "Patient.identifier", "exists", "type",
            part("Patient.identifier:typed", IDENTIFIER, max="1"),
            part("Patient.identifier:typed.type", [{"code": "CodeableConcept"}], min=1, max="1"),
        ),
    )  # fmt: skip
    return [custom]


def by_profile() -> list[dict[str, Any]]:
    person = profile("Practitioner", {"id": "Practitioner.name", "min": 1}, url=f"{URL}/person")
    target = {"code": "Reference", "targetProfile": [f"{URL}/person"]}
    custom = profile(
        "CareTeam",
        *sliced_elements(
            "CareTeam.participant", "profile", "member.resolve()",
            part("CareTeam.participant:person", COMPONENT, min=1, max="1"),
            part("CareTeam.participant:person.member", [target], min=1, max="1"),
        ),
    )  # fmt: skip
    return [custom, person]


def of_slices() -> list[dict[str, Any]]:
    reslicing = {"discriminator": [{"type": "value", "path": "use"}], "rules": "open"}
    custom = profile(
        "Patient",
        *sliced_elements(
            "Patient.identifier", "pattern", "type",
            part("Patient.identifier:record", IDENTIFIER, slicing=reslicing),
            part("Patient.identifier:record.type", [{"code": "CodeableConcept"}], min=1, max="1",
                 patternCodeableConcept=MEDICAL_RECORD),
            part("Patient.identifier:record/usual", IDENTIFIER, min=1, max="1"),
            part("Patient.identifier:record/usual.use", [{"code": "code"}], max="1", fixedCode="usual"),
        ),
    )  # fmt: skip
    return [custom]


def with_values() -> list[dict[str, Any]]:
    appendectomy = {"coding": [{"system": "http://snomed.info/sct", "code": "80146002"}]}
    custom = profile(
        "Procedure",
        {"id": "Procedure.status", "fixedCode": "completed"},
        {"id": "Procedure.code", "patternCodeableConcept": appendectomy},
        {"id": "Procedure.performed[x]", "type": [{"code": "dateTime"}], "maxValueDateTime": "2013-12-31"},
        {"id": "Procedure.language", "maxLength": 2},
    )  # fmt: skip
    return [custom]


NOT_IN_XML = {
    "type, complex",
    "unknown element",
    "choice, a type that it has not",
}  # cannot be expressed in XML


class Fault(NamedTuple):
    """An injected error: `value` replaces the element at `path` of the example."""

    example: str
    path: str
    value: Any
    found: Sequence[tuple[str, str]]  # path and rule of each expected error
    profiles: Callable[[], list[dict[str, Any]]] | None = None
    is_warning: bool = False


FAULTS: Mapping[str, Fault] = {
    "cardinality, too few": Fault(
        "Patient-pat2", "link[0].type", GONE, [("Patient.link[0].type", "min 1 of Patient.link.type")]
    ),
    "cardinality, too many": Fault(
        "Patient-pat2", "gender", ["male", "female"], [("Patient.gender", "max 1 of gender")]
    ),
    "cardinality of a profile": Fault(
        "Observation-body-height",
        "subject",
        GONE,
        [("Observation.subject", f"min 1 of Observation.subject in {CORE}vitalsigns")],
    ),
    "type, primitive": Fault("Patient-pat2", "active", "yes", [("Patient.active", "type boolean")]),
    "type, complex": Fault("Patient-pat2", "name[0]", "Donald Duck", [("Patient.name[0]", "type HumanName")]),
    "unknown element": Fault(
        "Procedure-example",
        "performer[0].colour",
        "red",
        [("Procedure.performer[0].colour", "elements of Procedure.performer")],
    ),
    "choice, two types": Fault(
        "Procedure-example",
        "performedString",
        "today",
        [("Procedure.performedString", "max 1 of Procedure.performed[x]")],
    ),
    "choice, a type that it has not": Fault(
        "Procedure-example", "performedInteger", 1, [("Procedure.performedInteger", "elements of Procedure")]
    ),
    "fixed value": Fault(
        "Procedure-example",
        "status",
        "stopped",
        [("Procedure.status", f"fixed value of Procedure.status in {URL}")],
        with_values,
    ),
    "pattern": Fault(
        "Procedure-example",
        "code.coding[0].code",
        "174036004",
        [("Procedure.code", f"pattern of Procedure.code in {URL}")],
        with_values,
    ),
    "largest value": Fault(
        "Procedure-example",
        "performedDateTime",
        "2014-04-05",
        [("Procedure.performedDateTime", f"maxValue of Procedure.performed[x] in {URL}")],
        with_values,
    ),
    "length": Fault(
        "Procedure-example",
        "language",
        "en-US",
        [("Procedure.language", f"maxLength 2 of Procedure.language in {URL}")],
        with_values,
    ),
    "slice by value": Fault(
        "Observation-body-height",
        "category[0].coding[0].code",
        "survey",
        [("Observation.category", f"min 1 of Observation.category:VSCat in {CORE}vitalsigns")],
    ),
    "slice by pattern": Fault(
        "Patient-pat2",
        "identifier[0].type.coding[0].code",
        "DL",
        [("Patient.identifier", f"min 1 of Patient.identifier:record in {URL}")],
        by_pattern,
    ),
    "slice by type": Fault(
        "Observation-blood-pressure-dar",
        "component[0]",
        PRESSURE,
        [("Observation.component", f"min 1 of Observation.component:measured in {URL}")],
        by_type,
    ),
    "slice by existence": Fault(
        "Patient-infant-twin-2",
        "identifier[1].type",
        MEDICAL_RECORD,
        [("Patient.identifier", f"max 1 of Patient.identifier:typed in {URL}")],
        by_existence,
    ),
    "slice by profile": Fault(
        "CareTeam-example",
        "contained[0].name",
        GONE,
        [("CareTeam.participant", f"min 1 of CareTeam.participant:person in {URL}")],
        by_profile,
    ),
    "slice within a slice": Fault(
        "Observation-blood-pressure-dar",
        "component[0].code.coding[0].system",
        "http://acme.org",
        [
            (
                "Observation.component[0].code.coding",
                f"min 1 of Observation.component:measured.code.coding:loinc in {URL}",
            )
        ],
        by_type,
    ),
    "slice of a slice": Fault(
        "Patient-pat2",
        "identifier[0].use",
        "old",
        [("Patient.identifier", f"min 1 of Patient.identifier:record/usual in {URL}")],
        of_slices,
    ),
    "required binding": Fault(
        "Patient-pat2",
        "gender",
        "F",
        [("Patient.gender", f"required binding {VALUE_SETS}administrative-gender|4.0.1")],
    ),
    "extensible binding": Fault(
        "Observation-blood-pressure-dar",
        "interpretation[0].coding[0]",
        EXAM,
        [("Observation.interpretation[0]", f"extensible binding {VALUE_SETS}observation-interpretation")],
        is_warning=True,
    ),
    "code of a code system": Fault(
        "Observation-blood-pressure-dar",
        "interpretation[0].coding[0].code",
        "low",
        [("Observation.interpretation[0].coding[0].code", f"codes of {TERMS}v3-ObservationInterpretation")],
    ),
    "invariant": Fault(
        "Patient-infant-twin-2", "contact[0]", {"gender": "female"}, [("Patient.contact[0]", "pat-1")]
    ),
    "extension, type of its value": Fault(
        "Patient-newborn",
        "extension[0]",
        {"url": f"{CORE}patient-mothersMaidenName", "valueInteger": 1},
        [
            ("Patient.extension[0].valueInteger", "elements of Extension"),
            (
                "Patient.extension[0].value[x]",
                f"min 1 of Extension.value[x] in {CORE}patient-mothersMaidenName",
            ),
        ],
    ),
    "extension, elsewhere": Fault(
        "Patient-infant-twin-2",
        "name[0].extension",
        [{"url": f"{CORE}patient-mothersMaidenName", "valueString": "Organa"}],
        [("Patient.name[0].extension[0]", f"context of {CORE}patient-mothersMaidenName")],
    ),
    "reference, type": Fault(
        "Procedure-example",
        "subject.reference",
        "Organization/1",
        [("Procedure.subject", "targetProfile of Procedure.subject")],
    ),
    "reference, contained": Fault(
        "CareTeam-example",
        "participant[1].member.reference",
        "#pr2",
        [("CareTeam.participant[1].member", "ref-1"), ("CareTeam.contained[0]", "dom-3")],
    ),
    "contained resource": Fault(
        "CareTeam-example",
        "contained[0].birthDate",
        "yesterday",
        [("CareTeam.contained[0].birthDate", "type date")],
    ),
    "contained resource, its version": Fault(
        "CareTeam-example", "contained[0].meta", {"versionId": "1"}, [("CareTeam", "dom-4")]
    ),
    "Bundle, address": Fault(
        "Bundle-f001",
        "entry[1].fullUrl",
        "Patient",
        [("Bundle.entry[1].fullUrl", "definition of Bundle.entry.fullUrl")],
    ),
    "Bundle, reference": Fault(
        "Bundle-father",
        "entry[0].resource.author[0].reference",
        "Practitioner/none",
        [
            ("Bundle.entry[0].resource.author[0].reference", "references in Bundles"),
            ("Bundle.entry[1]", "references in Bundles"),  # nothing refers to the author any more
        ],
    ),
    "Bundle, document without a date": Fault("Bundle-father", "timestamp", GONE, [("Bundle", "bdl-10")]),
    "narrative": Fault("Procedure-example", "text.div", SCRIPT, [("Procedure.text.div", "txt-1")]),
}


@cache
def example(name: str) -> Any:
    require_data(EXAMPLES)
    return read_json((EXAMPLES / f"{name}.json").read_bytes())


def inject_fault(fault: Fault) -> Any:
    root = copy.deepcopy(example(fault.example))
    *parents, last = [
        int(segment) if segment.isdigit() else segment
        for segment in fault.path.replace("[", ".").replace("]", "").split(".")
    ]
    node = root
    for step in parents:
        node = node[step]
    if fault.value is GONE:
        del node[last]
    else:
        node[last] = fault.value
    return root


def errors(data: bytes, fault: Fault) -> list[tuple[str, str]]:
    """Return the path and rule of each error, or of each warning if `fault.is_warning`."""
    is_own = fault.profiles is not None
    validator = Validator(Definitions(fault.profiles()), profiles=[URL]) if is_own else standard_validator()
    findings = [finding for finding in validate_file(data, validator).findings if not finding.not_checked]
    return [(finding.place, finding.rule) for finding in findings if finding.is_warning is fault.is_warning]


@pytest.mark.integration
def test_outcome_expression_locates_each_error() -> None:
    """Each FHIRPath expression selects one element; it uses value where JSON has valueQuantity."""
    paths = set()
    for name, fault in FAULTS.items():
        if name == "type, complex":
            continue  # a string in place of an object: our FHIRPath skips it
        resource = inject_fault(fault)
        for issue in build_outcome(validate(write_json(resource)).findings)["issue"]:
            (path,) = issue["expression"]
            selected = compile_path(DEFINITIONS, resource["resourceType"], path)(resource, Context(resource))
            assert len(selected) == 1, path
            paths.add(path)
    assert {"Patient.link[0]", "Procedure", "Patient.extension[0].value"} <= paths


@pytest.mark.integration
@pytest.mark.parametrize("name", FAULTS)
def test_injected_error_is_reported_at_its_path(name: str) -> None:
    fault = FAULTS[name]
    assert errors(write_json(example(fault.example)), fault) == []
    resource = inject_fault(fault)
    assert errors(write_json(resource), fault) == list(fault.found)
    if name not in NOT_IN_XML:
        assert errors(write_xml(resource, DEFINITIONS), fault) == list(fault.found)
