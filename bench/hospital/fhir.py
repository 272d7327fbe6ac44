"""Benchmark: FHIR validation time compared with `@medplum/core` and the official validator, and its memory
use.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, Final

from bench.harness.rig import ROOT, RigError
from bench.harness.rows import Figures, Plan
from drivers.fhir.validation.files import validate
from drivers.fhir.validation.validator import Validator
from tests.drivers.fhir import verdict_cases
from tests.drivers.fhir.hapi_peer.engine import missing, validate_files
from tests.drivers.fhir.hapi_peer.mutation import mutants
from tests.support.peers import PEERS

ROUNDS: Final = 7  # the fastest round is reported
MUTANTS: Final = 2000
VITAL_SIGNS: Final = "http://hl7.org/fhir/StructureDefinition/vitalsigns"
TEXT: Final = {
    "status": "generated",
    "div": '<div xmlns="http://www.w3.org/1999/xhtml"><p>As below</p></div>',
}
PATIENT: Final[dict[str, Any]] = {
    "resourceType": "Patient",
    "text": TEXT,
    "identifier": [{"use": "official", "system": "urn:oid:1.2.3", "value": "123"}],
    "active": True,
    "name": [{"use": "official", "family": "Doe", "given": ["Jane", "Ann"]}],
    "telecom": [{"system": "phone", "value": "+41 31 000 00 00", "use": "home"}],
    "gender": "female",
    "birthDate": "1970-01-30",
    "address": [{"use": "home", "line": ["Gasse 1"], "city": "Bern", "postalCode": "3000"}],
    "maritalStatus": {
        "coding": [{"system": "http://terminology.hl7.org/CodeSystem/v3-MaritalStatus", "code": "M"}]
    },
    "contact": [{"name": {"family": "Doe"}, "telecom": [{"system": "email", "value": "doe@example.org"}]}],
    "managingOrganization": {"reference": "Organization/1"},
}
OBSERVATION: Final[dict[str, Any]] = {
    "resourceType": "Observation",
    "meta": {"profile": [VITAL_SIGNS]},
    "text": TEXT,
    "status": "final",
    "category": [
        {
            "coding": [
                {
                    "system": "http://terminology.hl7.org/CodeSystem/observation-category",
                    "code": "vital-signs",
                }
            ]
        }
    ],
    "code": {"coding": [{"system": "http://loinc.org", "code": "8867-4"}]},
    "subject": {"reference": "Patient/1"},
    "effectiveDateTime": "2026-01-31T08:05:00+01:00",
    "valueQuantity": {
        "value": 72,
        "unit": "beats/minute",
        "system": "http://unitsofmeasure.org",
        "code": "/min",
    },
}
MEMORY: Final = """
import json, re, sys
import gateway.runtime.runtime

def resident_mb():
    with open("/proc/self/status") as file:
        return int(re.search(r"VmRSS:\\s+(\\d+)", file.read())[1]) / 1024

before = resident_mb()
assert not [name for name in sys.modules if name.startswith("drivers.fhir.")]
from drivers.fhir.validation.validator import Validator
validator = Validator()
for one in json.load(sys.stdin):
    validator.examine(one)
print(resident_mb() - before)
"""
"""A script that prints the extra memory for FHIR validation. A gateway without FHIR loads none of it."""

CASES: Final = {"Patient": (PATIENT, ""), "Observation": (OBSERVATION, VITAL_SIGNS)}


def measure_validation(plan: Plan) -> Figures:
    """Measure the CPU time per resource, in µs."""
    peer = PEERS["fhir"].find()
    if peer is None:
        raise RigError("@medplum/core is missing: script/setup --test installs it, with node and npm")
    figures = Figures(row="fhir validation")
    count = 500 if plan.window_s > 10 else 100
    requests = [
        {"resource": resource, "profile": profile, "count": count, "rounds": ROUNDS}
        for resource, profile in CASES.values()
    ]
    medplum_run = subprocess.run(
        ["node", "medplum.js"],
        cwd=ROOT / peer,
        input="\n".join(map(json.dumps, requests)),
        capture_output=True,
        text=True,
        check=True,
    )
    medplum_us = dict(zip(CASES, map(float, medplum_run.stdout.split()), strict=True))
    validator = Validator()
    for name, (resource, _profile) in CASES.items():
        figures.wrong += len(validator.examine(resource).faults)
        gateway_us = min(_measure_us_per_resource(validator, resource, count) for _ in range(ROUNDS))
        figures.extra[f"{name} x"] = gateway_us / medplum_us[name]
        figures.lines.append(
            f"{name}: {gateway_us:.0f} us, @medplum/core {medplum_us[name]:.0f} us "
            f"({gateway_us / medplum_us[name]:.2f} x)"
        )
    added_mb = _measure_memory_mb()
    figures.extra["memory mb"] = added_mb
    figures.lines.append(f"memory for both, with the definitions: {added_mb:.1f} MB more than without FHIR")
    return figures


def _measure_memory_mb() -> float:
    done = subprocess.run(
        [sys.executable, "-c", MEMORY],
        cwd=ROOT,
        input=json.dumps([resource for resource, _profile in CASES.values()]),
        capture_output=True,
        text=True,
        check=True,
    )
    return float(done.stdout)


def measure_examples(folder: Path, plan: Plan) -> Figures:
    """Measure the CPU time for the official examples, against a warmed-up HAPI validator.

    A short run uses a subset.
    """
    figures = Figures(row="fhir examples")
    files = verdict_cases.examples()[:: 1 if plan.window_s > 10 else 8]
    if missing() or not files:
        figures.lines.append(f"not measured: {missing() or 'the official examples are not there'}")
        return figures
    folder.mkdir()
    verdicts = validate_files(folder, [*files, *files])[len(files) :]
    hapi_ms = sum(verdict.cpu_ms for verdict in verdicts)
    contents = [file.read_bytes() for file in files]
    for data in contents:
        figures.wrong += any(not finding.is_warning for finding in validate(data).findings)
    gateway_ms = min(_measure_validation_ms(contents) for _ in range(ROUNDS))
    figures.extra["hapi x"] = gateway_ms / hapi_ms
    figures.lines.append(
        f"{len(files)} examples: {gateway_ms:.0f} ms, HAPI's validator {hapi_ms:.0f} ms "
        f"({gateway_ms / hapi_ms:.2f} x)"
    )
    return figures


def measure_mutations(folder: Path, plan: Plan) -> Figures:
    """Compare verdicts with HAPI's validator on random mutations of the official examples.

    Only examples that both validators accept are mutated, so that a verdict is about the mutation.
    """
    figures = Figures(row="fhir mutations")
    examples = verdict_cases.examples()[:: 1 if plan.window_s > 10 else 8]
    if missing() or not examples:
        figures.lines.append(f"not measured: {missing() or 'the official examples are not there'}")
        return figures
    folder.mkdir()
    accepted = [
        file
        for file, verdict in zip(examples, validate_files(folder, examples), strict=True)
        if not verdict.errors and _is_valid(file)
    ]
    files: list[Path] = []
    for mutant in mutants(accepted, MUTANTS if plan.window_s > 10 else MUTANTS // 10, seed=2):
        files.append(folder / f"{len(files)}.json")
        files[-1].write_bytes(mutant.data)
    verdicts = zip(files, validate_files(folder, files), strict=True)
    different = sum(_is_valid(file) is bool(verdict.errors) for file, verdict in verdicts)
    figures.extra["different %"] = 100 * different / len(files)
    figures.lines.append(
        f"{len(files) - different} of {len(files)} verdicts agree, "
        f"on mutations of the {len(accepted)} of {len(examples)} examples that both validators accept"
    )
    return figures


def _is_valid(file: Path) -> bool:
    return all(finding.is_warning for finding in validate(file.read_bytes()).findings)


def _measure_validation_ms(contents: list[bytes]) -> float:
    started = time.thread_time()
    for data in contents:
        validate(data)
    return (time.thread_time() - started) * 1e3


def _measure_us_per_resource(validator: Validator, resource: dict[str, Any], count: int) -> float:
    started = time.thread_time()
    for _ in range(count):
        validator.examine(resource)
    return (time.thread_time() - started) * 1e6 / count
