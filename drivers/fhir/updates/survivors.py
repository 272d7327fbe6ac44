"""Gives everything that belongs to a retired patient record to the record that has replaced it.

Senders go on using a retired number, so the number in a message must not decide where a resource is.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from drivers.fhir.definitions.resource import Resource, objects_in, write_json
from drivers.fhir.patient_types import FORMER_PATIENT, PATIENT_TYPES, patient_references, with_patients
from drivers.fhir.results.identity import identifier_value, path_of, targets
from drivers.fhir.studies import is_study_with_series, merge_studies
from drivers.fhir.updates.chart_merges import successors
from drivers.fhir.updates.instructions import BundleEntry, with_instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import RequestDeniedError, ServerState, UpdateRejectedError
from drivers.fhir.updates.sets import LIST, MERGED, with_part_time
from drivers.fhir.updates.visit_lookup import part_time

# Limit (FHIR): Resources of a merged patient that one transaction moves to the survivor.
# Beyond: Further transactions move the rest.
MOVED_RESOURCES_MAX: Final = 400
_FULL_BYTES: Final = 2 << 20  # a transaction that has moved this much takes no further resource
_CONTINUES: Final = "continues-merge"
# If a record needs several transactions, its allergies must not wait for its readings.
_ORDER: Final = sorted(
    PATIENT_TYPES, key=lambda name: (not PATIENT_TYPES[name].is_chart_entry, name == "Observation")
)


class RecordMove(NamedTuple):
    """The part of a merged record that a transaction moves, besides its message's resources."""

    types: set[str]
    continuation: list[BundleEntry]  # the entries of a transaction that moves more; empty if nothing is left
    survivors: Mapping[str, str]  # the surviving record for each one that it moves


async def move_records(pending: PendingState, server: ServerState, *, is_limited: bool) -> RecordMove:
    """Give the transaction's resources to the surviving patient. Raises `UpdateRejectedError`.

    The rest of the retired records moves too if this is a merge, or if it finds a resource that was left.
    """
    survivors = await _survivors(pending)
    if not survivors:
        return RecordMove(set(), [], {})
    is_due = any(
        successors(pending.stated(address)) or _CONTINUES in pending.instructions(address)
        for address, _ in pending.written("Patient")
    )
    for address, resource in list(pending.written(*PATIENT_TYPES)):
        pending.put(address, resource, _for_survivor(resource, survivors, pending))
        path = await pending.resolve(address)
        stored = await (pending.lookup.read(path) if path == address else pending.get(path))
        if stored is not None and not survivors.keys().isdisjoint(patient_references(stored)):
            is_due = True
            await _move(stored, survivors, pending)
            if path != address and is_study_with_series(resource) and (study := await pending.get(path)):
                pending.put(path, study, merge_studies(study, resource))  # its entry is now an update
    try:
        return await _move_rest(survivors if is_due else {}, pending, server, is_limited=is_limited)
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the resources of the merged patient: {error}") from None


async def _survivors(pending: PendingState) -> dict[str, str]:
    """Return the surviving record for each retired one of the transaction's patients, both by address."""
    references = [address for address, _ in pending.written("Patient")]
    references += [url for _, item in pending.written(*PATIENT_TYPES) for url in patient_references(item)]
    own = [url for url in dict.fromkeys(references) if pending.is_written(pending.address(url))]
    records = list(dict.fromkeys([await pending.resolve(url) for url in own]))
    for record in records:  # it grows
        for link in objects_in(await pending.get(record) or {}, "link"):
            others = targets(link, "other") if link.get("type") in {"replaces", "replaced-by"} else []
            records += [other for other in map(pending.address, others) if other not in records]
    survivors = {record: await survivor_of(record, pending) for record in records}
    return {record: survivor for record, survivor in survivors.items() if record != survivor}


async def _move_rest(
    survivors: Mapping[str, str], pending: PendingState, server: ServerState, *, is_limited: bool
) -> RecordMove:
    retired = sorted(record for record in survivors if record.startswith("Patient/"))
    query = f"patient={','.join(retired)}" + f"&_count={MOVED_RESOURCES_MAX}" * is_limited
    types, count, size_bytes, has_more = set[str](), 0, 0, False
    for type_ in _ORDER if retired else ():
        results = await server.search(type_, query)
        has_more |= is_limited and len(results) >= MOVED_RESOURCES_MAX
        for stored in results:
            if survivors.keys().isdisjoint(patient_references(stored)):
                continue
            if is_limited and (count >= MOVED_RESOURCES_MAX or size_bytes >= _FULL_BYTES):
                return RecordMove(types, list(map(_continuation, retired)), survivors)
            await _move(stored, survivors, pending)
            types.add(type_)
            count, size_bytes = count + 1, size_bytes + len(write_json(stored))
    return RecordMove(types, list(map(_continuation, retired)) if has_more else [], survivors)


def _continuation(record: str) -> BundleEntry:
    entry = {"resource": {"resourceType": "Patient"}, "request": {"method": "PUT", "url": record}}
    return with_instructions(entry, {"merge": ["true"], _CONTINUES: ["true"]})


async def _move(stored: Resource, survivors: Mapping[str, str], pending: PendingState) -> None:
    """Move a stored resource, with the changes that the transaction has for it."""
    path, former = path_of(stored), [record for record in patient_references(stored) if record in survivors]
    current = (await pending.get(path) if pending.is_written(path) else None) or stored
    moved = with_former_patients(_for_survivor(current, survivors, pending), former)
    if identifier_value(moved, LIST) and (time := part_time(await pending.get(former[0]) or {}, "active")):
        moved = with_part_time(moved, MERGED, time)
    pending.put(path, current, moved)


def _for_survivor(resource: Resource, survivors: Mapping[str, str], pending: PendingState) -> Resource:
    records = {url: pending.address(url) for url in patient_references(resource)}
    new = {url: survivors[record] for url, record in records.items() if record in survivors}
    return with_former_patients(with_patients(resource, new), map(pending.address, new)) if new else resource


def with_former_patients(resource: Resource, records: Iterable[str]) -> Resource:
    """Return a resource with a tag for each of these records that is stored.

    Unlike an identifier, a tag is never taken for a visit or order number.
    """
    tags = [{"system": FORMER_PATIENT, "code": record} for record in records if record.startswith("Patient/")]
    return merge_resource(resource, {"meta": {"tag": tags}}, {}, now_s=0)


async def survivor_of(record: str, pending: PendingState) -> str:
    """Return the address of the last record that replaces this one, or else its own."""
    chain = [record]
    while following := successors(await pending.get(chain[-1]) or {}):
        successor = pending.address(following[0])
        if successor in chain:  # merged in both directions
            return record
        if await pending.get(successor) is None:
            break
        chain.append(successor)
    return chain[-1]
