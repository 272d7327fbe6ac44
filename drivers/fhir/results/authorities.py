"""Keeps an order number's authority that ORC states and OBR omits.

Stored identifiers derive from the number in OBR, and must not change. The authority is therefore stored as a
separate identifier, which only serves to detect two numbers from different authorities.
"""

from __future__ import annotations

from collections.abc import Sequence

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import REPORT, Group
from drivers.fhir.results.identity import objects
from drivers.fhir.results.numbers import AUTHORITY_SYSTEMS, contradicting_numbers, numbers_of
from drivers.fhir.updates.instructions import BundleEntry, update_instructions
from drivers.fhir.updates.server_state import UpdateRejectedError


def with_authorities(entry: BundleEntry) -> BundleEntry:
    """Return a copy with identifiers for the instructions `placer-authority` and `filler-authority`."""
    instructions, resource = update_instructions(entry), entry.get("resource")
    systems = {system.rpartition(":")[2]: system for system in AUTHORITY_SYSTEMS.values()}
    added = [
        {"id": f"group-{name}.1", "system": system, "value": instructions[name][0]}
        for name, system in systems.items()
        if name in instructions
    ]
    if not added or not isinstance(resource, dict):
        return dict(entry)
    return {**entry, "resource": {**resource, "identifier": [*objects(resource.get("identifier")), *added]}}


def require_same_authorities(groups: Sequence[Group]) -> None:
    """Raise `UpdateRejectedError` if a report would replace one whose number has another authority."""
    for report in (group for group in groups if group.type_ == REPORT):
        for stored in report.stored:
            if all(contradicting_numbers(entry["resource"], stored) for entry in report.entries):
                raise UpdateRejectedError(
                    "found a stored report with this number from another authority (ORC-2, ORC-3): copy the "
                    "whole number to OBR if this is another report, or else remove the authority from ORC"
                )


def require_same_specimen(specimen: Resource, stored: Resource) -> None:
    """Reject a specimen whose number differs from the stored one after the `&`, which its key omits."""
    for kind in ("PLAC", "FILL"):
        ours, theirs = (
            [number["assigner"] for number in numbers_of(resource, kind) if "assigner" in number]
            for resource in (specimen, stored)
        )
        if ours and theirs and ours[0] not in theirs:
            raise UpdateRejectedError(
                "found a specimen number (SPM-2) that differs from a stored one only after the &: escape "
                "the & as \\T\\ if it is part of the number, otherwise give both the same authority"
            )
