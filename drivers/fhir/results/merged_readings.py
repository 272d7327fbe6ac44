"""Keeps one result for a reading that a monitor or ADT repeats under another patient or visit number.

The map derives the identifier of such a reading from these numbers, so the result that stays gets both.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import filed_under
from drivers.fhir.rest.resources import value_query
from drivers.fhir.results.groups import OBSERVATION, REPORT, UNFINISHED, VOID
from drivers.fhir.results.identity import (
    READING,
    WITHDRAWN,
    first_coding,
    has_same_code,
    identifier_value,
    objects,
    observed_value,
    path_of,
    targets,
    time_of,
    without_identity,
)
from drivers.fhir.results.readings import is_same_reading
from drivers.fhir.transactions import with_references
from drivers.fhir.updates.instructions import NEW
from drivers.fhir.updates.pending import PendingState, with_list
from drivers.fhir.updates.server_state import RequestDeniedError, UpdateRejectedError
from drivers.fhir.updates.visit_lookup import MOVED_FROM, VISIT, is_retired, visits_of

_DETAILS: Final = ("status", "device", "bodySite", "note", "interpretation")


async def join_repeated_readings(state: PendingState) -> None:
    """Compare new and moved readings with the others of their patient. Raises `UpdateRejectedError`."""
    try:
        await _join_timed(state)
        await _join_untimed(state)
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the readings of a merged record: {error}") from None


async def _join_timed(state: PendingState) -> None:
    """Join a monitor's moved readings with the repetitions that have overtaken the merge."""
    moved: dict[str, list[Resource]] = {}  # by patient
    for address, reading in state.written(OBSERVATION):
        is_moved = len(filed_under(reading)) > 1 and not state.stated(address)
        if is_moved and _is_valid_reading(reading) and time_of(reading):
            moved.setdefault(targets(reading, "subject")[0], []).append(reading)
    for patient, readings in moved.items():
        is_stored = patient.startswith("Patient/")
        own = await state.lookup.readings_at(map(time_of, readings), [patient]) if is_stored else []
        at_time: dict[str, list[Resource]] = {}
        for other in own:
            if targets(other, "subject") == [patient] and _is_valid_reading(other):
                at_time.setdefault(time_of(other), []).append(other)
        for reading in readings:
            for other in at_time.get(time_of(reading), ()):
                is_apart = filed_under(other) != filed_under(reading) and not state.is_written(path_of(other))
                if is_apart and is_same_reading(reading, other):
                    kept, copy = (other, reading) if _is_further(other, reading) else (reading, other)
                    await _replace(kept, copy, state)
                    break


def _is_further(first: Resource, second: Resource) -> bool:
    return first.get("status") not in UNFINISHED and second.get("status") in UNFINISHED


async def _replace(kept: Resource, copy: Resource, state: PendingState) -> None:
    """Give up a copy, and let its reports list the reading that stays."""
    state.put(path_of(kept), kept, _with_identifiers_of(kept, copy))
    state.put(path_of(copy), copy, _given_up(copy))
    reports: dict[str, Resource] = {}
    for record in sorted(filed_under(copy)):
        stored = await state.lookup.all_of_patient(REPORT, record, result=path_of(copy))
        reports |= {path_of(report): report for report in stored}
    for address, report in (reports | dict(state.written(REPORT))).items():
        state.put(address, report, with_references(report, {path_of(copy): path_of(kept)}))


async def _join_untimed(state: PendingState) -> None:
    """Join the values without a time that ADT repeats in one visit."""
    for address, _ in list(state.written(OBSERVATION)):
        reading = await state.get(address) or {}  # an earlier one may have been joined with it
        if not _is_untimed_reading(reading) or not ("id" in reading or NEW in state.instructions(address)):
            continue
        if (other := await _equal_reading(address, reading, state)) is None:
            continue
        if "id" in reading:  # it has moved, and is what a message with the former number looks for
            state.put(address, reading, _with_identifiers_of(reading, other))
            state.put(path_of(other), other, _given_up(other))
        else:
            state.remove(address)
            state.put(path_of(other), other, _with_identifiers_of(other, reading))


def _is_valid_reading(result: Resource) -> bool:
    return result.get("status") not in VOID and bool(identifier_value(result, READING))


def _is_untimed_reading(result: Resource) -> bool:
    return _is_valid_reading(result) and not time_of(result)


async def _equal_reading(address: str, reading: Resource, state: PendingState) -> Resource | None:
    """Return another stored result that will have the reading's patient, visit and content."""
    place, code = await _place(reading, state), first_coding(reading).get("code")
    if not await _has_other_numbers(reading, place[0], state):
        return None
    stored = [item for _, item in state.written(OBSERVATION) if "id" in item]
    if code and place[0].startswith("Patient/"):
        found = await state.server.search(OBSERVATION, f"subject={place[0]}&{value_query('code', str(code))}")
        stored += [item for item in found if not state.is_written(path_of(item))]
    for other in stored:
        if path_of(other) != address and _repeats(reading, other) and await _place(other, state) == place:
            return other
    return None


def _repeats(reading: Resource, other: Resource) -> bool:
    return (
        _is_untimed_reading(other)
        and has_same_code(other, reading)
        and observed_value(other) == observed_value(reading)
        and all(other.get(name) == reading.get(name) for name in _DETAILS)
    )


async def _place(reading: Resource, state: PendingState) -> list[str]:
    """Return the addresses of a reading's patient and visit."""
    return [await state.resolve(next(iter(targets(reading, name)), "")) for name in ("subject", "encounter")]


async def _has_other_numbers(reading: Resource, patient: str, state: PendingState) -> bool:
    """Return whether a merge, a move or a new number has concerned the patient or one of the visits."""
    if "link" in (await state.get(patient) or {}):
        return True
    visits = [visit for _, visit in state.written(VISIT)]
    for subject in targets(reading, "subject") if "encounter" in reading else ():
        visits += await visits_of(subject, state.lookup)
    return any(is_retired(visit) or _has_moved(visit) for visit in visits)


def _has_moved(visit: Resource) -> bool:
    return any(number.get("system") == MOVED_FROM for number in objects(visit.get("identifier")))


def _with_identifiers_of(reading: Resource, copy: Resource) -> Resource:
    own = objects(reading.get("identifier"))
    added = [item for item in objects(copy.get("identifier")) if _is_reading_key(item) and item not in own]
    return {**reading, "identifier": [*own, *added]}


def _given_up(copy: Resource) -> Resource:
    rest = [item for item in objects(without_identity(copy).get("identifier")) if not _is_reading_key(item)]
    return {**with_list(copy, "identifier", rest), "status": WITHDRAWN}


def _is_reading_key(identifier: Resource) -> bool:
    return identifier.get("system") == READING
