"""Makes the data of a visit follow it when it is moved or replaced. `PATIENT_TYPES` says which types do."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import (
    CHART_TYPES,
    PATIENT_TYPES,
    patient_references,
    visit_references,
    with_patients,
    with_visits,
)
from drivers.fhir.results.groups import OBSERVATION, ORDER, REPORT
from drivers.fhir.results.identity import WITHDRAWN, path_of, targets, time_of
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import FILLER, numbers_of
from drivers.fhir.results.orders import OPEN
from drivers.fhir.updates.chart_lookup import chart_entries
from drivers.fhir.updates.event_times import EventTime, parse_event_time, times_of
from drivers.fhir.updates.instructions import BundleEntry
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.server_state import RequestDeniedError, ServerState, UpdateRejectedError
from drivers.fhir.updates.sets import update_entry
from drivers.fhir.updates.survivors import with_former_patients
from drivers.fhir.updates.visit_lookup import period_bound

# Limit (FHIR): Resources that follow a visit when it is moved, merged or renumbered.
# Beyond: The message is dead-lettered, and nothing is changed.
VISIT_RESOURCES_MAX: Final = 2_000
_STUDY: Final = "ImagingStudy"
_LINKS: Final = ("basedOn", "result", "specimen")


class VisitData:
    """Collects the changed visits of one event, and finds what belongs to them."""

    def __init__(self, lookup: ResultLookup, server: ServerState, patient: str) -> None:
        """Create an empty collection. `patient` is the fullUrl of the patient who receives the visits."""
        self._lookup: Final = lookup
        self._server: Final = server
        self._patient: Final = patient
        self._addresses: Final[dict[str, str]] = {}  # path of a changed visit → its new address
        self._visits: Final[list[tuple[Resource, bool]]] = []
        self._unknown: Final[list[Resource]] = []

    def add(self, visit: Resource, address: str, *, is_moved: bool) -> None:
        """Record that the data of a stored visit now belong to the visit at `address`."""
        self._addresses[path_of(visit)] = address
        self._visits.append((visit, is_moved))

    def add_unknown(self, owner: str) -> None:
        """Record that a patient loses a visit that the server does not have."""
        self._unknown.append({"subject": {"reference": owner}})

    async def updates(self) -> list[BundleEntry]:
        """Return the entries that update the data. Raises `UpdateRejectedError` unless all can follow."""
        data: dict[str, Resource] = {}
        try:
            for visit, is_moved in self._visits:
                for resource in await self._of_visit(visit):
                    _collect(data, resource)
                if is_moved:
                    await self._add_linked(data, visit)
            for visit in (*self._unknown, *(visit for visit, is_moved in self._visits if is_moved)):
                _require_none_left(visit, await self._remaining(data, visit, OBSERVATION))
        except RequestDeniedError as error:  # waiting for the permission would block all other patients
            raise UpdateRejectedError(
                f"cannot find the orders, results, studies and chart entries of the visit: {error}"
            ) from None
        return [update_entry(resource, await self._changed(resource)) for resource in data.values()]

    async def _of_visit(self, visit: Resource) -> list[Resource]:
        owner, path = _owner(visit), path_of(visit)
        resources: list[Resource] = []
        for name, type_ in PATIENT_TYPES.items():
            if type_.visit and type_.is_chart_entry:  # R4 has no search by visit for some of these
                chart = await chart_entries(name, await self._lookup.patient_records(owner), self._server)
                resources += [resource for resource in chart if path in visit_references(resource)]
            elif type_.visit:
                resources += await self._lookup.all_of_patient(name, owner, visit=path)
        return resources

    async def _changed(self, resource: Resource) -> Resource:
        patients, own = patient_references(resource), await self._lookup.patient_records(self._patient)
        change = with_visits(with_patients(resource, dict.fromkeys(patients, self._patient)), self._addresses)
        moved = merge_resource(resource, change, {}, now_s=0)
        return with_former_patients(moved, (patient for patient in patients if patient not in own))

    async def _remaining(
        self, data: dict[str, Resource], visit: Resource, *more_types: str
    ) -> list[Resource]:
        """Return the orders, reports, studies and `more_types` of the visit's patient that `data` lacks."""
        return [
            resource
            for type_ in (ORDER, REPORT, _STUDY, *more_types)
            for resource in await self._lookup.all_of_patient(type_, _owner(visit))
            if path_of(resource) not in data
        ]

    async def _add_linked(self, data: dict[str, Resource], visit: Resource) -> None:
        """Add what the data refer to or are referred to by, such as a report that came without PV1."""
        while True:
            paths = dict.fromkeys(path for item in data.values() for path in _links(item) if path not in data)
            linked = [resource for path in paths if (resource := await self._lookup.read(path))]
            fillers = {
                str(number.get("value")) for item in data.values() for number in numbers_of(item, FILLER)
            }
            linked += [
                resource
                for resource in await self._remaining(data, visit)
                if not data.keys().isdisjoint(_links(resource))
                or (
                    any(str(number.get("value")) in fillers for number in numbers_of(resource, "ACSN"))
                    and _may_be_during(resource, visit)
                )
            ]
            if not (linked := await self._lookup.filter_by_patient(_owner(visit), linked)):
                return
            for resource in linked:
                if not self._addresses.keys() >= set(targets(resource, "encounter")):
                    raise UpdateRejectedError(
                        f"the moved data are linked to a {resource.get('resourceType')} of another "
                        "visit: correct its encounter on the server, then retry"
                    )
                _collect(data, resource)


def _collect(data: dict[str, Resource], resource: Resource) -> None:
    data[path_of(resource)] = resource
    if len(data) > VISIT_RESOURCES_MAX:
        raise UpdateRejectedError(
            f"the visit has more than {VISIT_RESOURCES_MAX} resources: move them on the server, then retry"
        )


def _require_none_left(visit: Resource, remaining: Sequence[Resource]) -> None:
    reported = {path for resource in remaining for path in targets(resource, "basedOn")}
    start = parse_event_time(period_bound(visit, "start"))
    for resource in remaining:
        status, last = resource.get("status"), times_of(resource).latest()
        # Without a time, an order is judged by its report or its last message. A cancelled one does no harm.
        is_past = resource.get("resourceType") == ORDER and status not in OPEN and not _time_of(resource)
        if is_past and status == "completed" and path_of(resource) not in reported:
            is_past = bool(last and start and last.is_before(start))
        is_current = status != WITHDRAWN and not is_past
        if is_current and "encounter" not in resource and _may_be_during(resource, visit):
            raise UpdateRejectedError(
                f"the patient in MRG-1 has a resource of type {resource.get('resourceType')} without a visit "
                "that may be from the moved visit: set its encounter on the server, then retry"
            )


def _time_of(resource: Resource) -> EventTime | None:
    return parse_event_time(
        time_of(resource) or str(resource.get("started") or resource.get("authoredOn", ""))
    )


def _may_be_during(resource: Resource, visit: Resource) -> bool:
    time = _time_of(resource)
    start, end = (parse_event_time(period_bound(visit, name)) for name in ("start", "end"))
    return time is None or not ((start and time.is_before(start)) or (end and end.is_before(time)))


def _links(resource: Resource) -> list[str]:
    if resource.get("resourceType") in CHART_TYPES:  # a procedure does not take its order or care plan along
        return []
    return [path for element in _LINKS for path in targets(resource, element)]


def _owner(visit: Resource) -> str:
    return targets(visit, "subject")[0]
