"""Ends the copies of an allergy or insurance that other applications have only mentioned.

A laboratory repeats the patient's allergies in its results, but never says that one has ended. So its copy
ends with the entry of the application that keeps the list.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import patient_references
from drivers.fhir.rest.resources import token_query
from drivers.fhir.results.identity import (
    WITHDRAWN,
    first_coding,
    identifier_tokens,
    identifier_value,
    objects,
    path_of,
)
from drivers.fhir.updates.chart_matching import is_code_reused
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.sets import (
    ALLERGY,
    CANCELLED,
    CLINICAL_STATUSES,
    INACTIVE,
    INSURANCE,
    LIST,
    LISTED,
    MENTION,
    format_time,
    status_codes,
)
from drivers.fhir.updates.visit_lookup import part_time

_INACTIVE: Final = {"coding": [{"system": CLINICAL_STATUSES[ALLERGY], "code": INACTIVE}]}


async def end_mentions(state: PendingState) -> None:
    """End the older mentions of each allergy and insurance that the transaction ends."""
    for _, ended in state.written(ALLERGY, INSURANCE):
        type_ = ended["resourceType"]
        part, status = ("status", CANCELLED) if type_ == INSURANCE else ("clinicalStatus", _INACTIVE)
        time = part_time(ended, part)
        if time is None or not _has_ended(ended) or _is_mention(ended):
            continue
        for owner in {
            value.partition(".")[2] for system, value in identifier_tokens(ended) if system == LIST
        }:
            for copy in await state.server.matching(type_, token_query("identifier", MENTION, owner)):
                stated = part_time(copy, part)
                is_older = stated is not None and stated.is_before(time)
                is_open = not _has_ended(copy) and not state.is_written(path_of(copy))
                is_copy = _is_mention(copy) and _is_same(ended, copy)
                if is_older and is_open and is_copy and await _has_same_patient(ended, copy, state):
                    changed = merge_resource(copy, {part: status}, {"time": [format_time(time)]}, now_s=0)
                    state.put(path_of(copy), copy, changed)


async def _has_same_patient(entry: Resource, copy: Resource, state: PendingState) -> bool:
    """One patient's second number can be another's first, so the identifier alone does not show this."""
    records = [await state.lookup.patient_records(url) for url in patient_references(entry)]
    return any(not own.isdisjoint(patient_references(copy)) for own in records)


def _is_mention(entry: Resource) -> bool:
    return bool(identifier_value(entry, MENTION)) and part_time(entry, LISTED) is None


def _has_ended(entry: Resource) -> bool:
    return (
        entry.get("status") in {CANCELLED, WITHDRAWN}
        or INACTIVE in status_codes(entry, "clinicalStatus")
        or WITHDRAWN in status_codes(entry, "verificationStatus")
    )


def _is_same(entry: Resource, copy: Resource) -> bool:
    if entry["resourceType"] == INSURANCE:
        return insurance_key(entry) == insurance_key(copy)
    ours, theirs = (str(first_coding(item).get("code")).casefold() for item in (entry, copy))
    return ours == theirs != "unknown" and not is_code_reused(entry, copy)


def insurance_key(insurance: Resource) -> list[object]:
    """Return the insurer, the plan, and without an insurer the member's number."""
    payor = next(iter(objects(insurance.get("payor"))), {})
    numbers = [number.get("value") for number in objects(payor.get("identifier"))]
    plans = [
        item.get("value") for item in objects(insurance.get("class")) if "plan" in status_codes(item, "type")
    ]
    is_named = "type" in payor  # otherwise only the member's number identifies it
    return [numbers or payor.get("display"), plans, None if is_named else insurance.get("subscriberId")]
