"""Inputs for comparing validators: official examples, copies with an injected error, and resources for
profiles.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from drivers.fhir.definitions.resource import read_json
from tests.drivers.fhir.hapi_peer.planting import plant
from tests.drivers.fhir.hapi_peer.us_core import FAULTS, GOOD, with_fault
from tests.support.outside_data import SHARED

MEDICAL = SHARED / "medical" / "fhir"
US_CORE = MEDICAL / "packages" / "hl7.fhir.us.core-3.1.0.tgz"
BYTES_MAX = 60_000  # largest example into which an error is injected


class Planted(NamedTuple):
    """A copy of an example with an injected error."""

    example: Path
    act: str
    resource: Any


def examples() -> list[Path]:
    return sorted((MEDICAL / "examples").glob("*.json"))


def injected_fault_cases() -> Iterator[Planted]:
    for number, file in enumerate(examples()):
        if file.stat().st_size <= BYTES_MAX:
            yield Planted(file, *plant(read_json(file.read_bytes()), Random(number)))


def profile_cases() -> Iterator[tuple[str, Any]]:
    """Yield (name, resource) for the valid resources, then for copies with one error each."""
    yield from GOOD.items()
    for name, path, value in FAULTS:
        yield f"{name}: {path}", with_fault(name, path, value)
