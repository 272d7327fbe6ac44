"""The benchmarked resources are valid. An invalid one would take a different code path."""

from __future__ import annotations

import pytest

from bench.hospital.fhir import CASES
from drivers.fhir.validation.validator import Validator


@pytest.mark.parametrize("name", CASES)
def test_the_measured_resources_are_valid(name: str) -> None:
    examination = Validator().examine(CASES[name][0])
    assert examination.faults == []
    assert {subject for subject, _reason in examination.unchecked} <= {"codes of http://loinc.org"}
