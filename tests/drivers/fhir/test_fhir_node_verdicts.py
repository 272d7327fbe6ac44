"""Validation results compared with `@medplum/core` and the `fhir` package.

A clause of the standard explains each difference.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import pytest

from drivers.fhir.definitions.resource import write_json
from drivers.fhir.packages.reading import load_definitions
from drivers.fhir.validation.files import validate_file
from drivers.fhir.validation.validator import Validator
from gateway.core.validation import Finding
from tests.drivers.fhir import verdict_cases
from tests.drivers.fhir.unpacked import unpack
from tests.drivers.fhir.verdict_cases import US_CORE
from tests.support.outside_data import require_data
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

Clauses = Mapping[str, str]

NO_EMPTY_VALUES = "JSON, Representations: no empty values; Element: ele-1"
STRENGTH = "Terminologies, Strength: required codes, and codes of a system"
LOCAL = "References, Contained Resources: ref-1 and dom-3"
SYSTEMS = "Data Types, Coding and Identifier: a system is an absolute URI"
DOCUMENTS = "Bundle, Resolving references; Documents, Document Content"
THEY_PASS_OVER: Mapping[str, Clauses] = {
    "core": {
        "ele-1": NO_EMPTY_VALUES,
        r"type (id|dateTime)": "Data Types, Primitive Types: their regular expressions",
        r"required binding .*|codes of .*": STRENGTH,
        r"ref-1|dom-3": LOCAL,
        "definition of system": SYSTEMS,
        "references in Bundles": DOCUMENTS,
        r"elements of Extension|.* of (Extension\.|Patient\.extension:).*|context of .*": (
            "Extensibility, Defining Extensions: their own definitions count"
        ),
        r".* of Observation\.value\[x\]:.*": "Profiling, Slicing: the type of a choice as a slice",
        r"targetProfile of .*": "References, Literal References: an address names the type",
        r"max 1 of .*\[x\] .*": "Formats, Choice of Data Types: only one of them",
    },
    "fhir": {
        r"[a-z]+(-[a-z]+)*-\d+": "ElementDefinition, constraint: it asks for no invariants, ele-1 among them",
        r"type .*": "Data Types, Primitive Types: it takes texts for numbers, and numbers for texts",
        r"max .*": "JSON, Representations: a list where an element can repeat, and nowhere else",
        r"(required binding|codes of) .*": STRENGTH,
        "definition of system": SYSTEMS,
        "references in Bundles": DOCUMENTS,
        r"(elements|min 1) of (Quantity|Extension|[\w.]+\.(operation|item)\b.*)": (
            "ElementDefinition, contentReference and type: what is defined elsewhere counts all the same"
        ),
        r"(context of|.* in) http://.*": "Profiling: it reads no profiles",
    },
}
"""Rules that we check and a peer does not."""

THEY_ARE_WRONG: Mapping[str, Clauses] = {
    "core": {
        r"Constraint bdl-8 .*": "Bundle: an entry can have no fullUrl, so that there is no version in it",
        r"Constraint ras-2 .*": "RiskAssessment: ras-2 is about decimals, and there is none",
        r"(Error evaluating|Constraint us-core-2) .*": "Observation: it asks for related, no element of R4",
    },
    "fhir": {
        r"Invalid type for reference .*": "References, Literal References: an address can be of any form",
        r"Missing property at .*\[x\]": "JSON: false is a value",
    },
}
"""False errors that a peer reports."""


def first_unexplained(clauses: Clauses, texts: Iterable[str]) -> str:
    """Return the first text that no clause explains, or an empty string."""
    for text in texts:
        if not any(re.fullmatch(pattern, text) for pattern in clauses):
            return text
    return ""


def left_over(peer: str, our_errors: Sequence[Finding], peer_errors: Sequence[str]) -> str:
    """Return an unexplained error if only one of the two validators reports errors."""
    if bool(our_errors) == bool(peer_errors):
        return ""
    return first_unexplained(
        THEY_PASS_OVER[peer], [finding.rule for finding in our_errors]
    ) or first_unexplained(THEY_ARE_WRONG[peer], peer_errors)


@pytest.mark.interop
def test_each_difference_to_these_validators_has_a_clause(tmp_path: Path) -> None:
    peer = require("fhir")
    require_data(US_CORE)
    cases = {file.name: file.read_bytes() for file in verdict_cases.examples()}
    cases |= {
        f"{case.example.name}, {case.act}": write_json(case.resource)
        for case in verdict_cases.injected_fault_cases()
    }
    cases |= {name: json.dumps(resource).encode() for name, resource in verdict_cases.profile_cases()}
    unpack(US_CORE, tmp_path)
    done = subprocess.run(
        ["node", "verdicts.js", *map(str, (tmp_path / "package").glob("StructureDefinition-*.json"))],
        cwd=peer,
        input=b"\n".join(json.dumps(data.decode()).encode() for data in cases.values()),
        capture_output=True,
        check=True,
        timeout=scaled_timeout(120),
    )
    validator = Validator(load_definitions([US_CORE]).definitions)
    different: dict[str, str] = {}
    responses = done.stdout.splitlines()
    for (name, data), line in zip(cases.items(), responses, strict=True):
        our_errors = [
            finding for finding in validate_file(data, validator).findings if not finding.is_warning
        ]
        for peer_name, peer_errors in json.loads(line).items():
            unexplained = left_over(peer_name, our_errors, peer_errors)
            if unexplained:
                different[f"{peer_name}: {name}"] = unexplained
    assert different == {}
    assert len(responses) > 800
