"""Keeps the insurer of an open stay when the list of another visit omits it.

An insurance has an identifier for each visit whose latest list has it. An outpatient visit keeps none:
registrations are rarely ended, so their insurers would never end either.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import UNIQUE, identifier_tokens, objects
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.visit_lookup import VISIT, unique_of

_STAY: Final = "urn:edge-gateway:visit"
_OPEN: Final = frozenset({"planned", "in-progress", "onleave"})


def stay_of(entries: Sequence[BundleEntry]) -> str:
    """Return the derived identifier of the visit that a transaction addresses first, or an empty string."""
    resources = (resource for entry in entries for resource in objects(entry.get("resource")))
    visit = next((resource for resource in resources if resource.get("resourceType") == VISIT), None)
    return unique_of(visit) if visit else ""


async def is_kept_by_other_stay(insurance: Resource, stay: str, lookup: ResultLookup) -> bool:
    """Return whether an open stay other than `stay` lists an insurance."""
    tokens = [(UNIQUE, value) for system, value in identifier_tokens(insurance) if system == _STAY]
    others = [token for token in tokens if token[1] != stay]
    await lookup.load(VISIT, others)
    visits = lookup.with_identifiers(VISIT, *others)
    return any(visit.get("status") in _OPEN and not _is_outpatient(visit) for visit in visits)


def _is_outpatient(visit: Resource) -> bool:
    return any(coding.get("code") == "AMB" for coding in objects(visit.get("class")))


def with_stay(insurance: Resource, stay: str, *, is_listed: bool) -> Resource:
    """Return an insurance with or without the identifier of a stay."""
    mark, identifiers = {"system": _STAY, "value": stay}, list(objects(insurance.get("identifier")))
    if not stay or is_listed == (mark in identifiers):
        return insurance
    others = [identifier for identifier in identifiers if identifier != mark]
    return {**insurance, "identifier": [*others, mark] if is_listed else others}
