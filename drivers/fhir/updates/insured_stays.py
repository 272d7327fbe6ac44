"""Keeps the insurer of an open stay when the list of another visit omits it.

An insurance has an identifier for each visit whose latest list has it. An outpatient visit keeps none:
registrations are rarely ended, so their insurers would never end either. They end with a note instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import UNIQUE, identifier_tokens, objects
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.visit_lookup import CLOSED, VISIT, holders_of, unique_of

_STAY: Final = "urn:edge-gateway:visit"
_OPEN: Final = frozenset({"planned", "in-progress", "onleave"})


def stay_of(entries: Sequence[BundleEntry]) -> str:
    """Return the derived identifier of the visit that a transaction addresses first, or an empty string."""
    return unique_of(_first_visit(entries))


def _first_visit(entries: Sequence[BundleEntry]) -> Resource:
    resources = (resource for entry in entries for resource in objects(entry.get("resource")))
    return next((resource for resource in resources if resource.get("resourceType") == VISIT), {})


async def own_visit(entries: Sequence[BundleEntry], lookup: ResultLookup) -> list[Resource]:
    """Return the visit of `stay_of` as it is stored, or else as it is stated. Nothing if this ends it."""
    stated = _first_visit(entries)
    stored = await holders_of(unique_of(stated), lookup)
    return [] if stated.get("status") in CLOSED else stored or [stated]


def is_listed_by(insurance: Resource, stay: str) -> bool:
    """Return whether the latest list of a stay has an insurance."""
    return (_STAY, stay) in identifier_tokens(insurance)


async def other_visits(insurance: Resource, stay: str, lookup: ResultLookup) -> list[Resource]:
    """Return the visits other than `stay` that list an insurance."""
    tokens = [(UNIQUE, value) for system, value in identifier_tokens(insurance) if system == _STAY]
    others = [token for token in tokens if token[1] != stay]
    await lookup.load(VISIT, others)
    return lookup.with_identifiers(VISIT, *others)


def has_open_stay(visits: Sequence[Resource]) -> bool:
    """Return whether one of the visits is open, and not that of an outpatient."""
    return has_open_visit(
        [visit for visit in visits if all(item.get("code") != "AMB" for item in objects(visit.get("class")))]
    )


def has_open_visit(visits: Sequence[Resource]) -> bool:
    """Return whether one of the visits is open."""
    return any(visit.get("status") in _OPEN for visit in visits)


def with_stay(insurance: Resource, stay: str, *, is_listed: bool) -> Resource:
    """Return an insurance with or without the identifier of a stay."""
    mark, identifiers = {"system": _STAY, "value": stay}, list(objects(insurance.get("identifier")))
    if not stay or is_listed == (mark in identifiers):
        return insurance
    others = [identifier for identifier in identifiers if identifier != mark]
    return {**insurance, "identifier": [*others, mark] if is_listed else others}
