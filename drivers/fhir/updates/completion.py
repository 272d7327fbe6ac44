"""Completes a transaction from the server's current state, just before it is sent.

Each entry with `update: {merge: true}` becomes an update of the version that was read (`ifMatch`), or a
conditional create if nothing was found. The server rejects the whole transaction if another system has
changed one of the resources in between. The caller then completes the original entries again.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from drivers.fhir.definitions.resource import ID, Resource
from drivers.fhir.patient_types import CHART_TYPES, PATIENT_TYPES
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.rest.resources import version_of
from drivers.fhir.results.identity import objects
from drivers.fhir.results.merged_readings import join_repeated_readings
from drivers.fhir.results.merged_records import join_merged_records
from drivers.fhir.results.order_changes import follow_orders
from drivers.fhir.results.organisms import link_organisms
from drivers.fhir.results.presented_forms import present_reports
from drivers.fhir.results.superseding import supersede
from drivers.fhir.transactions import with_references
from drivers.fhir.updates.anonymous import omit_anonymous_patients
from drivers.fhir.updates.chart_doubts import mark_doubtful_entries
from drivers.fhir.updates.chart_lookup import LenientState
from drivers.fhir.updates.chart_matching import identify_chart_entries
from drivers.fhir.updates.chart_merges import merge_charts
from drivers.fhir.updates.copies import join_copies, join_entries_of_visits
from drivers.fhir.updates.diagnoses import reconcile_diagnoses
from drivers.fhir.updates.doubts import with_lasting_doubt
from drivers.fhir.updates.empty_lists import later_empty_lists, record_empty_lists
from drivers.fhir.updates.instructions import (
    NEW,
    BundleEntry,
    has_instructions,
    update_instructions,
    without_instructions,
)
from drivers.fhir.updates.locations import with_locations
from drivers.fhir.updates.mentions import end_mentions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.metadata import removed_labels, with_stored_times
from drivers.fhir.updates.nulled_numbers import with_nulled_numbers
from drivers.fhir.updates.patient_details import with_former_names
from drivers.fhir.updates.patient_links import link_patients
from drivers.fhir.updates.patients import identify_patients
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.retired_details import pass_on_details
from drivers.fhir.updates.separation import require_separate_patients
from drivers.fhir.updates.server_state import ServerState, UpdateRejectedError
from drivers.fhir.updates.sets import as_member, end_omitted, find_sets
from drivers.fhir.updates.survivors import move_records
from drivers.fhir.updates.visit_changes import change_visits
from drivers.fhir.updates.visit_events import with_event
from drivers.fhir.updates.visit_lookup import event_time
from drivers.fhir.updates.visits import identify_visits
from gateway.core.documents.clinical_identity import DoubtfulMatchError

Step: TypeAlias = Callable[[list[BundleEntry], ServerState], Awaitable[list[BundleEntry]]]
STEPS: Final[Sequence[Step]] = (
    identify_patients,
    require_separate_patients,
    link_patients,
    change_visits,
    identify_visits,
    merge_charts,
    identify_chart_entries,
    supersede,
    omit_anonymous_patients,
)
"""The steps that run before entries are merged. A step may append entries, or point one at `Type/id`."""
RULES: Final[Sequence[Callable[[PendingState], Awaitable[None]]]] = (
    follow_orders,
    link_organisms,
    present_reports,
    reconcile_diagnoses,
    end_mentions,
    mark_doubtful_entries,
    join_entries_of_visits,
)
"""The rules that run after entries are merged, because they depend on the result."""


class Completed(NamedTuple):
    """A transaction that is ready to be sent."""

    bundle: Resource
    # indexes of conditional creates; their data is lost if another system creates the resource first
    created: list[int]
    removed_labels: dict[str, list[Resource]]  # security labels, by `Type/id`
    denied_types: set[str]  # those that could not follow a merge or move, because they cannot be read
    optional_types: set[str]  # Location, or types that only follow one and are not otherwise written
    continuation: list[BundleEntry]  # the entries of a further transaction that moves more of a merged record


def has_update_instructions(bundle: Mapping[str, Any]) -> bool:
    """Return whether this is a transaction with update instructions. Other Bundles are sent as they are."""
    entries = bundle.get("entry")
    return (
        bundle.get("type") == "transaction"
        and isinstance(entries, list)
        and any(map(has_instructions, entries))
        and all(isinstance(entry, dict) for entry in entries)
    )


async def complete(
    bundle: Resource,
    server: ServerState,
    *,
    now_s: float,
    written_types: Collection[str] = (),
    skipped_types: Collection[str] = (),
    is_exclusive: bool = False,
) -> Completed:
    """Return the transaction completed for the server's current state.

    `written_types` has the resource types that the destination's other transactions may write.
    `skipped_types` has the `Completed.optional_types` that are left as they are.
    `is_exclusive` means that nothing else is written before this transaction.
    Raise `UpdateRejectedError` if completing is impossible.
    """
    entries: list[BundleEntry] = bundle["entry"]
    written = _types_in(entries).union(written_types)
    records = LenientState(server, optional=PATIENT_TYPES.keys() - written, skipped=skipped_types)
    server = lenient = LenientState(server, optional=set(CHART_TYPES) - written, skipped=skipped_types)
    try:
        for step in STEPS:
            entries = await step(entries, server)
    except DoubtfulMatchError as error:
        raise UpdateRejectedError(str(error)) from None
    stored = {
        number: await _fetch_stored(item, server) for number, item in enumerate(entries) if _is_merged(item)
    }
    locations = {
        number: f"{current['resourceType']}/{current['id']}" for number, current in stored.items() if current
    }
    if len(set(locations.values())) < len(locations):
        raise UpdateRejectedError(
            "two entries address the same resource on the server, expected different ones"
        )
    addresses = {entries[number].get("fullUrl"): location for number, location in locations.items()}
    ready, created = [without_instructions(entry) for entry in entries], []
    labels: dict[str, list[Resource]] = {}
    sets = [*await later_empty_lists(entries, server), *await find_sets(entries, server, now_s=now_s)]
    for number, existing in stored.items():
        entry = ready[number]
        # so that references compare equal to stored ones
        incoming = with_references(entry["resource"], addresses)
        instructions = update_instructions(entries[number])
        resource = merge_resource(existing, incoming, instructions, now_s=now_s)
        resource = with_event(existing, incoming, resource, instructions, now_s=now_s)
        resource = with_nulled_numbers(existing or {}, incoming, resource, instructions)
        resource = with_lasting_doubt(existing or {}, resource, event_time(entries[number]))
        resource = as_member(resource, sets, is_new=existing is None, now_s=now_s)
        request = dict(entry["request"])
        path, _, condition = request["url"].partition("?")
        if existing is not None:
            request["url"] = locations[number]
            if existing["resourceType"] == "Patient":
                resource = with_former_names(resource, existing, incoming)
            resource = with_stored_times(existing, resource)
            if removed := removed_labels(existing, resource):
                labels[locations[number]] = removed
            if version := version_of(existing):
                request.setdefault("ifMatch", f'W/"{version}"')
        elif condition:
            request = {"method": "POST", "url": path, "ifNoneExist": condition}
            created.append(number)
        else:
            resource["id"] = path.partition("/")[2]
            request.setdefault("ifNoneMatch", "*")
        ready[number] = {**entry, "resource": resource, "request": request}
    for number, entry in enumerate(() if is_exclusive else entries):
        if NEW in update_instructions(entry):
            path, _, condition = entry["request"]["url"].partition("?")
            request = {"method": "POST", "url": path, "ifNoneExist": condition}
            ready[number] = {**ready[number], "request": request}
            created.append(number)
    if sets:
        addressed = {str(request.get("url")) for entry in ready for request in objects(entry.get("request"))}
        ready += end_omitted(sets, addressed, now_s=now_s)
    pending = PendingState(ready, entries, server)
    for rule in RULES:
        await rule(pending)
    await record_empty_lists(pending, now_s=now_s)
    move = await move_records(pending, records, is_limited=not is_exclusive)
    await join_merged_records(pending)  # first, because it skips the survivor's resources that are written
    move.types.update(await join_copies(move.survivors, pending, records))
    await join_repeated_readings(pending)
    await pass_on_details(pending, now_s=now_s)
    created = [number - ready[:number].count({}) for number in created if ready[number]]
    ready = list(filter(None, ready))
    optional = (_types_in(ready).intersection(CHART_TYPES) | move.types) - written
    # Without other optional entries, a rejection shows whether the server denies Location.
    located = ready if optional or skipped_types else with_locations(ready)
    optional |= _types_in(located[len(ready) :])
    denied = lenient.denied | records.denied
    return Completed({**bundle, "entry": located}, created, labels, denied, optional, move.continuation)


def _types_in(entries: Sequence[BundleEntry]) -> set[str]:
    return {str(item.get("resourceType")) for entry in entries for item in objects(entry.get("resource"))}


def _is_merged(entry: BundleEntry) -> bool:
    request = entry.get("request")
    return (
        update_instructions(entry).get("merge") == ["true"]
        and isinstance(entry.get("resource"), dict)
        and isinstance(request, dict)
        and request.get("method") == "PUT"
        and isinstance(request.get("url"), str)
    )


async def _fetch_stored(entry: BundleEntry, server: ServerState) -> Resource | None:
    """Return the resource that an entry addresses, or None if the server does not have it."""
    path, _, condition = entry["request"]["url"].partition("?")
    type_, _, id_ = path.partition("/")
    is_address = not id_ if condition else ID.fullmatch(id_)
    if type_ not in RESOURCE_TYPES or type_ != entry["resource"].get("resourceType") or not is_address:
        raise UpdateRejectedError(
            "found an invalid `request.url` in an update, expected Type/id or Type?condition"
        )
    if condition:
        matches = await server.matching(type_, condition)
    else:
        matches = [resource] if (resource := await server.read(type_, id_)) else []
    if len(matches) > 1:
        raise UpdateRejectedError(
            f"the server has several resources of type {type_} with the same identifier"
        )
    if matches and (
        matches[0].get("resourceType") != type_ or not ID.fullmatch(str(matches[0].get("id", "")))
    ):
        raise UpdateRejectedError(f"the server's response is not a {type_} with a valid id")
    return matches[0] if matches else None
