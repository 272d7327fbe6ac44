"""Creates no patient for a message that has no number, name or date of birth, as from an unassigned monitor.

The other steps still see the message's own Patient entry. So its results replace those of no other message.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.patient_types import CHART_TYPES, patient_references, with_patients
from drivers.fhir.results.identity import objects
from drivers.fhir.updates.instructions import BundleEntry, condition_of, update_instructions
from drivers.fhir.updates.server_state import ServerState, UpdateRejectedError

_REMEDY: Final = "found no patient number (PID-3), name (PID-5) or date of birth (PID-7), expected a patient"


async def omit_anonymous_patients(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries without the Patients that have the instruction `anonymous`, and their references.

    One that an earlier release has created stays. Raises `UpdateRejectedError` if a resource needs a patient.
    """
    urls = {
        str(entry.get("fullUrl")): ""
        for entry in entries
        if (condition := condition_of(entry, "Patient"))
        and "anonymous" in update_instructions(entry)
        and not await server.matching("Patient", condition)
    }
    if not urls:
        return entries
    remaining = [entry for entry in entries if entry.get("fullUrl") not in urls]
    if not remaining:
        raise UpdateRejectedError(_REMEDY)
    has_report = any(
        resource.get("resourceType") == "DiagnosticReport"
        for entry in remaining
        for resource in objects(entry.get("resource"))
    )
    return [_without_patients(entry, urls, has_report=has_report) for entry in remaining]


def _without_patients(entry: BundleEntry, urls: dict[str, str], *, has_report: bool) -> BundleEntry:
    resource = entry.get("resource")
    if not isinstance(resource, dict):
        return entry
    type_ = resource.get("resourceType")
    links = [
        other.get("reference")
        for link in objects(resource.get("link"))
        for other in objects(link.get("other"))
    ]
    if urls.keys().isdisjoint([*patient_references(resource), *links]):
        return entry
    if type_ == "ServiceRequest" and has_report:  # a result implies its order, and R4 requires a subject
        return {**entry, "resource": {**resource, "subject": {"display": "unknown"}}}
    if type_ in {"Patient", "ServiceRequest", *CHART_TYPES}:
        raise UpdateRejectedError(f"{_REMEDY} for the {type_}")
    return {**entry, "resource": with_patients(resource, urls)}
