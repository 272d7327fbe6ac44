"""Lists the diagnoses of a visit in `Encounter.diagnosis`, and withdraws those of a cancelled visit."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import visit_references
from drivers.fhir.results.identity import WITHDRAWN, identifier_value, objects, path_of, targets
from drivers.fhir.updates.chart_lookup import chart_entries
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.pending import PendingState, with_list
from drivers.fhir.updates.server_state import RequestDeniedError, UpdateRejectedError
from drivers.fhir.updates.sets import INACTIVE, LIST, format_time, status_codes
from drivers.fhir.updates.visit_lookup import VISIT, is_retired, part_time

_DIAGNOSIS: Final = "Condition"
_TYPES: Final = "http://terminology.hl7.org/CodeSystem/v2-0052"
_STATUSES: Final = ("clinicalStatus", "verificationStatus")
_ADMISSION: Final = {"system": "http://terminology.hl7.org/CodeSystem/diagnosis-role", "code": "AD"}
_ERRONEOUS: Final = {
    "coding": [{"system": "http://terminology.hl7.org/CodeSystem/condition-ver-status", "code": WITHDRAWN}]
}


async def reconcile_diagnoses(state: PendingState) -> None:
    """Apply both rules to the diagnoses that the maps have written. Raises `UpdateRejectedError`."""
    by_visit: dict[str, dict[str, Resource]] = {
        address: {} for address, visit in state.written(VISIT) if "id" in visit and _is_cancelled(visit)
    }
    for address, diagnosis in state.written(_DIAGNOSIS):
        for reference in visit_references(diagnosis) if identifier_value(diagnosis, LIST) else ():
            by_visit.setdefault(await state.resolve(reference), {})[address] = diagnosis
    for address, diagnoses in by_visit.items():
        if (visit := await state.get(address)) is None:
            continue
        if _is_cancelled(visit):
            diagnoses = await _stored_diagnoses(address, visit, state) | diagnoses
            for key, diagnosis in diagnoses.items():
                diagnoses[key] = _withdrawn(diagnosis, visit)
                state.put(key, diagnosis, diagnoses[key])
        state.put(address, visit, with_list(visit, "diagnosis", _listed(visit, diagnoses, state)))


def _is_cancelled(visit: Resource) -> bool:
    return visit.get("status") in {"cancelled", WITHDRAWN} and not is_retired(visit)


async def _stored_diagnoses(address: str, visit: Resource, state: PendingState) -> dict[str, Resource]:
    records = [
        record for url in targets(visit, "subject") for record in await state.lookup.patient_records(url)
    ]
    try:
        stored = await chart_entries(_DIAGNOSIS, records, state.server)
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the diagnoses of the cancelled visit: {error}") from None
    return {
        path_of(diagnosis): diagnosis
        for diagnosis in stored
        if address in visit_references(diagnosis) and identifier_value(diagnosis, LIST)
        if not state.is_written(path_of(diagnosis))
    }


def _withdrawn(diagnosis: Resource, visit: Resource) -> Resource:
    if WITHDRAWN in status_codes(diagnosis, "verificationStatus"):
        return diagnosis
    # With the latest of these times, no older message brings it back after the visit is admitted again.
    times = [part_time(visit, "status"), *(part_time(diagnosis, name) for name in _STATUSES)]
    time = [format_time(max(filter(None, times)))] if any(times) else [""]
    stamped = merge_resource(diagnosis, {"verificationStatus": _ERRONEOUS}, {"time": time}, now_s=0)
    return withdrawn_diagnosis(stamped)


def withdrawn_diagnosis(diagnosis: Resource) -> Resource:
    """Return a diagnosis as entered in error, beside which R4 forbids a clinical status."""
    return with_list({**diagnosis, "verificationStatus": _ERRONEOUS}, "clinicalStatus", [])


def _listed(visit: Resource, diagnoses: Mapping[str, Resource], state: PendingState) -> list[dict[str, Any]]:
    """Return the visit's `diagnosis` with the changes of the transaction."""
    items = {
        state.address(next(iter(targets(item, "condition")), str(number))): item
        for number, item in enumerate(objects(visit.get("diagnosis")))
    }
    for address, diagnosis in diagnoses.items():
        instructions = state.instructions(address)
        if _has_ended(diagnosis):
            items.pop(address, None)
        elif "rank" in instructions or (not instructions and "id" in diagnosis):  # or it follows the visit
            item = {"condition": {"reference": address}, **items.get(address, {}), **_use(diagnosis)}
            (rank,) = instructions.get("rank", ["unchanged"])
            time, stated = (
                parse_event_time(instructions.get("time", [""])[0]),
                part_time(diagnosis, "subject"),
            )
            if rank != "unchanged" and not (time and stated and time.is_before(stated)):
                item = _without_rank(item) | ({"rank": int(rank)} if rank.isdecimal() else {})
                items |= {
                    key: _without_rank(other)
                    for key, other in items.items()
                    if key not in diagnoses and _shares_rank(item, other)
                }
            items[address] = item
    return list(items.values())


def _has_ended(diagnosis: Resource) -> bool:
    is_omitted = INACTIVE in status_codes(diagnosis, "clinicalStatus")
    return is_omitted or WITHDRAWN in status_codes(diagnosis, "verificationStatus")


def _use(diagnosis: Resource) -> dict[str, Any]:
    """Return the element `use` for the type of a diagnosis (DG1-6), which is its second category."""
    for concept in objects(diagnosis.get("category"))[1:2]:
        codings = objects(concept.get("coding"))
        is_admitting = {"system": _TYPES, "code": "A"} in codings
        return {"use": {**concept, "coding": [_ADMISSION, *codings]} if is_admitting else concept}
    return {}


def _shares_rank(item: Mapping[str, Any], other: Mapping[str, Any]) -> bool:
    return "rank" in item and all(item.get(name) == other.get(name) for name in ("rank", "use"))


def _without_rank(item: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in item.items() if name != "rank"}
