"""Validation results compared with the official validator's engine (HAPI FHIR, offline).

Each difference has a reason.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path

import pytest

from drivers.fhir.definitions.resource import write_json
from drivers.fhir.packages.reading import load_definitions
from drivers.fhir.validation.files import validate_file
from drivers.fhir.validation.validator import Validator
from gateway.core.validation import Finding
from tests.drivers.fhir import verdict_cases
from tests.drivers.fhir.hapi_peer import slices
from tests.drivers.fhir.hapi_peer.engine import missing, validate_files
from tests.drivers.fhir.hapi_peer.us_core import GOOD
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.outside_data import require_data

ITS_OWN_EXAMPLES = "official examples of R4 break it, so that it is a warning here"
OF_PUBLISHING = "a rule for what HL7 publishes, in no definition of R4"
THEIRS_ONLY: Mapping[str, str] = {
    "BUNDLE_BUNDLE_ENTRY_FULLURL_REQUIRED": ITS_OWN_EXAMPLES,
    "BUNDLE_BUNDLE_ENTRY_NOTFOUND_APPARENT": "Bundle, Resolving references: one may lead out of the Bundle",
    "BUNDLE_ENTRY_URL_MATCHES_TYPE_ID": ITS_OWN_EXAMPLES,
    "Extension_EXT_SubExtension_Invalid": ITS_OWN_EXAMPLES,
    "IG_HL7_STANDARDS_STATUS_REQUIRED": OF_PUBLISHING,
    "IG_HL7_WG_REQUIRED": OF_PUBLISHING,
    "MEASURE_M_CRITERIA_CQL_NO_LIB": OF_PUBLISHING,
    "Problem_processing_expression__in_profile__path__": "a rule that nobody can read is not checked here",
    "SM_SOURCE_CONTEXT_UNKNOWN": "what a StructureMap does is not looked at",
    "SM_TARGET_CONTEXT_UNKNOWN": "as above",
    "TYPE_SPECIFIC_CHECKS_CANONICAL_ABSOLUTE": ITS_OWN_EXAMPLES,
    "TYPE_SPECIFIC_CHECKS_DT_IDENTIFIER_IETF_SYSTEM_VALUE": ITS_OWN_EXAMPLES,
    "Terminology_PassThrough_TX_Message": "Terminologies, Strength: no required binding, a warning here",
    "Type_Specific_Checks_DT_OID_Valid": ITS_OWN_EXAMPLES,
    "Type_Specific_Checks_DT_UUID_Valid": ITS_OWN_EXAMPLES,
    "Type_Specific_Checks_DT_XHTML_Resolve_Img": ITS_OWN_EXAMPLES,
    "Validation_VAL_Profile_Unknown": "reported as not checked here",
    "XHTML_XHTML_OUT_OF_PLACE": "HTML 4.0, 11.2.4: COLGROUP contains COL",
    "http://hl7.org/fhir/StructureDefinition/Narrative#txt-2": ITS_OWN_EXAMPLES,
}


def is_ours_only(finding: Finding) -> bool:
    """Return whether the official engine is known to miss this error.

    Data Types, string: a string of only whitespace "would be treated as an invalid element value". Reference:
    the URL gives the type, but that engine only checks references that it can resolve. JSON: "an array cannot
    be empty". Coding: the system defines the code, but for Encounter.class that engine only checks the value
    set. Coding.system is an absolute URI, but that engine does not always check it.
    """
    is_blank = re.fullmatch(r"'\s*'", finding.found) is not None
    is_other = finding.found == "an empty list" or finding.place == "Encounter.class.code"
    is_system = finding.rule == "definition of system"
    return is_blank or is_other or is_system or finding.found.startswith("a reference to ")


def difference(our_errors: Iterable[Finding], peer_errors: Iterable[tuple[str, str]]) -> str:
    """Return an unexplained error if only one of the two validators reports errors."""
    our_errors, peer_errors = list(our_errors), list(peer_errors)
    if bool(our_errors) == bool(peer_errors):
        return ""
    unexplained = [finding for finding in our_errors if not is_ours_only(finding)] or [
        error for error in peer_errors if error[0] not in THEIRS_ONLY
    ]
    return str(unexplained[0]) if unexplained else ""


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1200)
def test_the_official_engine_gives_the_same_verdicts(tmp_path: Path) -> None:
    if missing():
        pytest.skip(missing())
    require_data(US_CORE)
    planted: dict[Path, tuple[Path, str]] = {}
    for number, one in enumerate(verdict_cases.injected_fault_cases()):
        written = tmp_path / f"{number}.json"
        written.write_bytes(write_json(one.resource))
        planted[written] = (one.example, one.act)
    profiled: dict[Path, tuple[str, bool]] = {}  # name, and whether it conforms to its profile
    us_core = [(name, name in GOOD, resource) for name, resource in verdict_cases.profile_cases()]
    for number, (name, is_right, resource) in enumerate([*us_core, *slices.CASES]):
        written = tmp_path / f"profiled{number}.json"
        written.write_text(json.dumps(resource))
        profiled[written] = (name, is_right)
    custom = tmp_path / "own"
    custom.mkdir()
    for one in slices.PROFILES:
        (custom / f"StructureDefinition-{one['id']}.json").write_text(json.dumps(one))

    examples = verdict_cases.examples()
    files = [*planted, *profiled, *examples]  # the first files warm up the JIT compiler
    verdicts = dict(zip(files, validate_files(tmp_path, files, custom), strict=True))
    validator = Validator(load_definitions([US_CORE, custom]).definitions)

    def find(file: Path) -> list[Finding]:
        findings = validate_file(file.read_bytes(), validator).findings
        return [finding for finding in findings if not finding.is_warning]

    our_errors = {file: find(file) for file in files}
    left_over = {
        file.name: unexplained
        for file in examples
        if (unexplained := difference(our_errors[file], verdicts[file].errors))
    }
    for file, (example, act) in planted.items():
        if our_errors[example]:
            continue  # the example is already invalid, so another error proves nothing
        unexplained = difference(our_errors[file], verdicts[file].errors - verdicts[example].errors)
        if unexplained:
            left_over[f"{example.name}, {act}"] = unexplained
    for file, (name, is_right) in profiled.items():
        unexplained = difference(our_errors[file], verdicts[file].errors)
        if unexplained or bool(our_errors[file]) is is_right:
            left_over[name] = unexplained
    assert left_over == {}
