"""Finds the chart entries that a message may mean, although it does not identify them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import CHART_TYPES, patient_references, visit_references
from drivers.fhir.rest.resources import token_query
from drivers.fhir.results.identity import WITHDRAWN, first_coding, identifier_value, objects, path_of
from drivers.fhir.updates.chart_lookup import chart_entries
from drivers.fhir.updates.chart_matching import (
    ADDENDUM,
    CONTENT,
    entry_keys,
    has_ended,
    is_code_reused,
    is_draft,
    is_signed,
    number_agreement,
)
from drivers.fhir.updates.doubts import CHECK, note_of, with_doubt
from drivers.fhir.updates.event_times import EventTime, parse_event_time, times_of
from drivers.fhir.updates.mentions import insurance_key
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.sets import ALLERGY, INSURANCE, LIST
from drivers.fhir.updates.visit_lookup import part_time

# The types whose numbers are usually unique among all patients, with the elements that show a repetition
_OF_ALL_PATIENTS: Final = {"Appointment": ("start",), "DocumentReference": ("date", "content")}
_HOLDERS_MAX: Final = 20  # a sender that counts within each patient gives every patient the same numbers
_ENDED: Final = frozenset({WITHDRAWN, "cancelled", "superseded"})
_DELETED: Final = (
    "the sender has deleted another entry with this code or number, and may have meant this one."
)
_OTHER_TEXT: Final = "a later message has this code with another text, and may mean the same."
_CORRECTED: Final = "a later message has a similar entry without a number, which may be its correction."
_DUPLICATE: Final = "the record that was merged with this one has this allergen too."
_SIGNED: Final = "a later addendum is signed, and may be the final version of this draft."
_OTHER_PATIENT: Final = "a later message has this number for another patient."


async def mark_doubtful_entries(state: PendingState) -> None:
    """Give a note to the older of two entries that may be versions of each other."""
    for address, entry in state.written(*CHART_TYPES):
        instructions = state.instructions(address)
        time = parse_event_time(instructions.get("time", [""])[0])
        if not entry_keys(state.stated(address)) or time is None:
            continue
        records = set[str]()
        for url in patient_references(state.stated(address)):
            records |= (
                await state.lookup.patient_records(url) if state.lookup.patient_condition(url) else set()
            )
        type_, is_new = entry["resourceType"], "id" not in entry
        if identifier_value(entry, ADDENDUM):
            others = await chart_entries(type_, records, state.server)
            reasons = [(other, _SIGNED) for other in others if _may_be_signed(entry, other, time)]
        elif type_ in _OF_ALL_PATIENTS:
            others = await _of_other_patients(entry, records, state) if is_new or _is_valid(entry) else []
            reasons = [(other, _OTHER_PATIENT) for other in others]
        elif is_new or (type_ == ALLERGY and has_ended(entry)):
            visits = {await state.resolve(url) for url in visit_references(entry)}
            reasons = [
                (other, _reason(entry, other, instructions))
                for other in await chart_entries(type_, records, state.server)
                if type_ == "Immunization" or visits == set(visit_references(other))
            ]
        else:
            continue
        for other, reason in reasons:
            if reason and not state.stated(path_of(other)):
                await _mark_older(address, path_of(other), other, reason, time, state)


async def _mark_older(
    address: str, path: str, other: Resource, reason: str, time: EventTime, state: PendingState
) -> None:
    later = times_of(other).latest()
    entry = await state.get(address) or {}
    other = (await state.get(path) if state.is_written(path) else None) or other
    if later is None or not time.is_before(later):
        if _is_valid(other):
            state.put(path, other, with_doubt(other, reason if _is_valid(entry) else _DELETED, time))
    elif _is_valid(entry) and not note_of(other, CHECK):
        state.put(address, entry, with_doubt(entry, reason if _is_valid(other) else _DELETED, later))


def _is_valid(entry: Resource) -> bool:
    return entry.get("status") not in _ENDED and not has_ended(entry)


async def _of_other_patients(entry: Resource, records: set[str], state: PendingState) -> list[Resource]:
    """Return what other patients have with the entry's number, and with its time or content."""
    type_, keys = entry["resourceType"], entry_keys(entry)
    if not any(url.startswith(("Patient/", "urn:")) for url in patient_references(entry)):
        return []
    tokens = ",".join(token_query("", *token)[1:] for token in keys.items())
    return [
        other
        for other in await state.server.search(type_, f"identifier={tokens}&_count={_HOLDERS_MAX}")
        if set(number_agreement(entry, other)) == {True} and _is_valid(other)
        if (patients := {url for url in patient_references(other) if url.startswith("Patient/")})
        if patients.isdisjoint(records)
        if any(name in entry and entry[name] == other.get(name) for name in _OF_ALL_PATIENTS[type_])
    ]


def _may_be_signed(entry: Resource, other: Resource, time: EventTime) -> bool:
    """Return whether the older of two addenda without numbers may be the draft of the newer."""
    later = part_time(other, "docStatus")
    older, newer = (entry, other) if later and time.is_before(later) else (other, entry)
    is_same = identifier_value(entry, ADDENDUM) == identifier_value(other, ADDENDUM)
    return is_same and is_draft(older) and is_signed(newer)


def doubt_of_merged_allergy(allergy: Resource, other: Resource) -> str:
    """Return why an allergy puts one of a merged record in doubt, or an empty string."""
    lists = [identifier_value(entry, LIST).partition(".") for entry in (allergy, other)]
    content = entry_keys(allergy).get(CONTENT)
    is_similar = (
        content == entry_keys(other).get(CONTENT) if content else any(number_agreement(allergy, other))
    )
    is_merged = lists[0][0] == lists[1][0] and lists[0] != lists[1]
    if not (is_merged and is_similar and _is_valid(other)):
        return ""
    if has_ended(allergy):
        return _DELETED
    return _DUPLICATE if content and not is_code_reused(allergy, other) else ""


def _reason(entry: Resource, other: Resource, instructions: Mapping[str, list[str]]) -> str:
    """Return why two entries of one patient and visit may be the same, or an empty string."""
    type_, ours, theirs = entry["resourceType"], entry_keys(entry), entry_keys(other)
    if type_ == ALLERGY and (reason := doubt_of_merged_allergy(entry, other)):
        return reason
    is_same_list = identifier_value(entry, LIST) == identifier_value(other, LIST)
    if (
        "id" in entry
        or not is_same_list
        or CONTENT not in ours.keys() & theirs.keys()
        or number_agreement(entry, other)
    ):
        return ""
    if ours[CONTENT] == theirs[CONTENT]:
        return _OTHER_TEXT
    # A second dose, or a second vaccine on one day, is ordinary.
    action = instructions.get("action", ["add" if type_ == "Immunization" else ""])
    is_similar = any(a and a == b for a, b in zip(_key_parts(entry), _key_parts(other), strict=True))
    return _CORRECTED if is_similar and action != ["add"] else ""


def _key_parts(entry: Resource) -> list[object]:
    """Return the details that together identify an entry without a number."""
    if entry["resourceType"] == INSURANCE:
        return [*insurance_key(entry)[:2], entry.get("subscriberId")]
    if entry["resourceType"] not in {"Procedure", "Immunization"}:
        return []
    code = first_coding({"code": objects(entry.get("code") or entry.get("vaccineCode"))})
    return [code.get("code"), entry.get("performedDateTime") or entry.get("occurrenceDateTime")]
