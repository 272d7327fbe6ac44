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
from drivers.fhir.updates.visit_lookup import CLOSED, VISIT, holders_of, unique_of

_STAY: Final = "urn:edge-gateway:visit"
_OPEN: Final = frozenset({"planned", "in-progress", "onleave"})


def stay_of(entries: Sequence[BundleEntry]) -> str:
    """Return the derived identifier of the visit that a transaction addresses first, or an empty string."""
    return unique_of(_first_visit(entries))


def _first_visit(entries: Sequence[BundleEntry]) -> Resource:
    resources = (resource for entry in entries for resource in objects(entry.get("resource")))
    return next((resource for resource in resources if resource.get("resourceType") == VISIT), {})


async def is_open_stay(entries: Sequence[BundleEntry], lookup: ResultLookup) -> bool:
    """Return whether the visit of `stay_of` is an open stay, on the server and after the transaction."""
    stated = _first_visit(entries)
    stored = await holders_of(unique_of(stated), lookup)
    return stated.get("status") not in CLOSED and all(map(_is_open, stored or [stated]))


def is_listed_by(insurance: Resource, stay: str) -> bool:
    """Return whether the latest list of a stay has an insurance."""
    return (_STAY, stay) in identifier_tokens(insurance)


async def is_kept_by_other_stay(insurance: Resource, stay: str, lookup: ResultLookup) -> bool:
    """Return whether an open stay other than `stay` lists an insurance."""
    tokens = [(UNIQUE, value) for system, value in identifier_tokens(insurance) if system == _STAY]
    others = [token for token in tokens if token[1] != stay]
    await lookup.load(VISIT, others)
    return any(map(_is_open, lookup.with_identifiers(VISIT, *others)))


def _is_open(visit: Resource) -> bool:
    is_outpatient = any(coding.get("code") == "AMB" for coding in objects(visit.get("class")))
    return visit.get("status") in _OPEN and not is_outpatient


def with_stay(insurance: Resource, stay: str, *, is_listed: bool) -> Resource:
    """Return an insurance with or without the identifier of a stay."""
    mark, identifiers = {"system": _STAY, "value": stay}, list(objects(insurance.get("identifier")))
    if not stay or is_listed == (mark in identifiers):
        return insurance
    others = [identifier for identifier in identifiers if identifier != mark]
    return {**insurance, "identifier": [*others, mark] if is_listed else others}
