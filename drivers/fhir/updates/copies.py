"""Joins the visits and chart entries that both records have, because messages have overtaken their merge.

The resource of the retired record gets the newer content. The survivor's copy becomes `entered-in-error` and
loses the identifiers by which messages find it. Equal numbers alone prove nothing, because some senders count
within each patient.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import PATIENT_TYPES, filed_under, visit_references, with_visits
from drivers.fhir.results.identity import UNIQUE, WITHDRAWN, identifier_value, objects, path_of, targets
from drivers.fhir.transactions import with_references
from drivers.fhir.updates.chart_doubts import doubt_of_merged_allergy
from drivers.fhir.updates.chart_lookup import chart_entries
from drivers.fhir.updates.chart_matching import end_of_duplicate, has_ended, is_same_entry, with_status
from drivers.fhir.updates.diagnoses import reconcile_diagnoses, withdrawn_diagnosis
from drivers.fhir.updates.doubts import CHECK, with_doubt, with_note
from drivers.fhir.updates.event_times import EventTime, times_of
from drivers.fhir.updates.merging import with_newer_parts
from drivers.fhir.updates.pending import PendingState, with_list
from drivers.fhir.updates.server_state import RequestDeniedError, ServerState, UpdateRejectedError
from drivers.fhir.updates.sets import ALLERGY, MENTION, format_time
from drivers.fhir.updates.visit_copies import joined_visit, original_visit, retired_visit
from drivers.fhir.updates.visit_lookup import VISIT, is_retired, part_time

# Each record keeps its own lists of allergies and insurers.
_ENTRIES: Final = ("Appointment", "Condition", "DocumentReference", "Immunization", "Procedure")
_OF_VISITS: Final = ("Condition", "Procedure")
_OWN_SYSTEMS: Final = (UNIQUE, "urn:edge-gateway:")


async def join_copies(survivors: Mapping[str, str], pending: PendingState, server: ServerState) -> set[str]:
    """Join what a transaction moves with its copies, and return the types that this changes.

    `survivors` has the surviving record for each retired one. Raises `UpdateRejectedError`.
    """
    types = set[str]()
    try:
        for retired, survivor in survivors.items():
            if retired.startswith("Patient/") and survivor.startswith("Patient/"):
                time = part_time(await pending.get(retired) or {}, "active")
                types |= await _Records(retired, survivor, time, pending, server).join()
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the data of the merged visit: {error}") from None
    if VISIT in types:
        await reconcile_diagnoses(pending)
    return types


async def join_entries_of_visits(pending: PendingState) -> None:
    """Join the diagnoses and procedures that follow a visit with those that have overtaken that change."""
    for _, retired in pending.written(VISIT):
        visit = pending.address(targets(retired, "partOf")[0]) if is_retired(retired) else ""
        if not visit.startswith(f"{VISIT}/") or (changed := part_time(retired, "status")) is None:
            continue
        originals = await _join_entries(visit, changed, pending)
        for address, resource in pending.written(*PATIENT_TYPES) if originals else ():
            pending.put(address, resource, with_references(resource, originals))
        if originals:
            await reconcile_diagnoses(pending)


async def _join_entries(visit: str, changed: EventTime, pending: PendingState) -> dict[str, str]:
    """Return the path of each joined entry by that of its copy."""
    originals: dict[str, str] = {}
    for type_ in _OF_VISITS:
        written = {
            address: entry
            for address, entry in pending.written(type_)
            if "id" in entry and _is_mapped(entry) and visit in map(pending.address, visit_references(entry))
        }
        patients = targets(await pending.get(visit) or {}, "subject") if written else []
        records = [record for url in patients for record in await pending.lookup.patient_records(url)]
        stored = await chart_entries(type_, records, pending.server)
        own = {path_of(entry): entry for entry in stored if visit in visit_references(entry)}
        moved = {path: entry for path, entry in written.items() if path not in own}
        for path, entry in own.items():
            copy, time = written.get(path, entry), times_of(entry).latest()
            if time is None or time.is_before(changed) or not _is_mapped(copy):
                continue
            if key := next((key for key, original in moved.items() if is_same_entry(copy, original)), None):
                originals[path], original = key, moved.pop(key)
                pending.put(path, copy, _ended_entry(copy))
                pending.put(key, original, _joined_entry(original, copy))
    return originals


class _Records:
    """The two records of one merge."""

    def __init__(
        self, retired: str, survivor: str, time: EventTime | None, pending: PendingState, server: ServerState
    ) -> None:
        self._retired: Final = retired
        self._survivor: Final = survivor
        self._time: Final = time
        self._pending: Final = pending
        self._server: Final = server
        self._originals: Final[dict[str, str]] = {}  # by the path of their copy
        self._types: Final[set[str]] = set()

    async def join(self) -> set[str]:
        """Join each copy with its original, and return the types that this changes."""
        for copy in await self._own(VISIT):
            content, original = _content(copy), original_visit(copy, self._moved(VISIT), self._time)
            if original and (joined := joined_visit(original, content, self._time)):
                ended = retired_visit(with_list(content, "diagnosis", []), path_of(original))
                self._replace(copy, ended, original, joined)
                await self._move_data(path_of(copy))
        for type_ in _ENTRIES:
            for copy in await self._own(type_):
                if original := next((item for item in self._moved(type_) if self._is_copy(copy, item)), None):
                    self._replace(copy, _ended_entry(copy), original, _joined_entry(original, copy))
        await self._end_allergies()
        for address, resource in self._pending.written(*PATIENT_TYPES) if self._originals else ():
            self._pending.put(address, resource, with_references(resource, self._originals))
        return self._types

    async def _end_allergies(self) -> None:
        """End or mark the allergies as the survivor's would have if they had arrived after the merge."""
        for own in await self._own(ALLERGY):
            time = part_time(own, "clinicalStatus") or part_time(own, "verificationStatus")
            later = time if time and self._time and self._time.is_before(time) else None
            for moved in () if identifier_value(own, MENTION) else self._moved(ALLERGY):
                if later and (change := end_of_duplicate(own, later, moved)):
                    self._put(moved, with_status(moved, change, format_time(later)))
                elif (later or not has_ended(own)) and (reason := doubt_of_merged_allergy(own, moved)):
                    self._put(moved, with_doubt(moved, reason, later or self._time))

    def _is_copy(self, copy: Resource, entry: Resource) -> bool:
        visits, time = visit_references(copy), times_of(copy).latest()
        if copy["resourceType"] in _OF_VISITS and (visits or visit_references(entry)):
            return visits == visit_references(entry) and is_same_entry(copy, entry)
        return bool(time and self._time and not time.is_before(self._time)) and is_same_entry(copy, entry)

    async def _move_data(self, visit: str) -> None:
        for name, type_ in PATIENT_TYPES.items():
            # R4 has no search by visit for some chart entries.
            query = f"patient={self._survivor}" + f"&encounter={visit}" * (not type_.is_chart_entry)
            for stored in await self._server.search(name, query) if type_.visit else ():
                current = await self._current(stored)
                self._put(current, with_visits(current, self._originals))

    def _moved(self, type_: str) -> list[Resource]:
        """Return the resources of the retired record that have no copy yet."""
        return [
            resource
            for address, resource in self._pending.written(type_)
            if "id" in resource and self._retired in filed_under(resource) and _is_mapped(resource)
            if address not in self._originals.values()
        ]

    async def _own(self, type_: str) -> list[Resource]:
        """Return the survivor's resources that may be copies."""
        stored = await chart_entries(type_, [self._survivor], self._server) if self._moved(type_) else []
        current = [await self._current(resource) for resource in stored]
        return [item for item in current if self._retired not in filed_under(item) and _is_mapped(item)]

    async def _current(self, stored: Resource) -> Resource:
        path = path_of(stored)
        return (await self._pending.get(path) if self._pending.is_written(path) else None) or stored

    def _replace(self, copy: Resource, ended: Resource, original: Resource, joined: Resource) -> None:
        self._originals[path_of(copy)] = path_of(original)
        self._put(copy, ended)
        self._put(original, joined)

    def _put(self, before: Resource, after: Resource) -> None:
        if after != before:
            self._types.add(before["resourceType"])
            self._pending.put(path_of(before), before, after)


def _ended_entry(copy: Resource) -> Resource:
    if copy["resourceType"] == "Condition":
        return withdrawn_diagnosis(_content(copy))
    return {**_content(copy), "status": WITHDRAWN}


def _joined_entry(original: Resource, copy: Resource) -> Resource:
    return with_note(with_newer_parts(original, _content(copy)), CHECK, "")


def _is_mapped(resource: Resource) -> bool:
    return bool(identifier_value(resource, UNIQUE)) and not is_retired(resource)


def _content(resource: Resource) -> Resource:
    """Return a resource without the identifiers that the gateway has derived."""
    identifiers = objects(resource.get("identifier"))
    others = [item for item in identifiers if not str(item.get("system")).startswith(_OWN_SYSTEMS)]
    return with_list(resource, "identifier", others)
