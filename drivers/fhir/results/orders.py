"""Finds the stored services of an order by its placer and filler numbers. See fhir-identity.md.

Imaging procedures with the same numbers and service are distinguished by accession number or study.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import ENDED, ORDER, REPORT, Group, Revision
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    UNIQUE,
    WITHDRAWN,
    first_coding,
    has_same_code,
    identifier_token,
    identifier_tokens,
    identifier_value,
    is_legacy,
    is_same_time,
    objects,
    path_of,
    targets,
    time_of,
    with_identifier_values,
)
from drivers.fhir.results.lateness import is_older, lacks_original, reported_at
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import (
    FILLER,
    PLACER,
    compare_orders,
    derived_urn,
    numbers_of,
    value_tokens,
    with_stored_authorities,
)
from drivers.fhir.updates.instructions import BundleEntry, update_instructions
from gateway.core.documents.clinical_identity import DoubtfulMatchError, Match, select_match

MOVED: Final = "the server has this {} under another patient: correct PID-3, or move it back"
OPEN: Final = frozenset({"active", "on-hold"})

# By instruction. The accession number comes first, because some senders generate a UID for each message.
_SYSTEMS: Final = {
    "accession": "urn:edge-gateway:accession",
    "study": "urn:edge-gateway:study",
    "placer-field": "urn:edge-gateway:placer-field",
}


def is_numbered(order: Group) -> bool:
    """Return whether an order has a patient and a number. Other orders are found only by their key."""
    return bool(order.subject and value_tokens(order.resource))


async def require_same_patient(group: Group, lookup: ResultLookup) -> None:
    """Raise `DoubtfulMatchError` if what the group would replace has been moved to another patient."""
    owned = [stored for stored in group.stored if targets(stored, "subject")]
    is_known = bool(owned) and bool(await lookup.patient_records(group.subject))
    if is_known and not await lookup.filter_by_patient(group.subject, owned):
        raise DoubtfulMatchError(MOVED.format(group.type_))


async def require_no_foreign_order(order: Group, lookup: ResultLookup) -> None:
    """Raise `DoubtfulMatchError` if an unmatched change or status names an open order of another patient."""
    if order.stored or order.revision is Revision.NONE or _is_new(order):
        return
    tokens = [
        identifier_token(number)
        for number in numbers_of(order.resource, PLACER, FILLER)
        if "assigner" in number or not order.subject  # other numbers are unique only within a patient
    ]
    await lookup.load(ORDER, tokens)
    named = [
        stored
        for stored in lookup.with_identifiers(ORDER, *tokens)
        if targets(stored, "subject") and compare_orders(order.resource, stored) is Match.SAME
    ]
    is_open = any(stored.get("status") in OPEN for stored in named)
    if is_open and not await lookup.filter_by_patient(order.subject, named):
        raise DoubtfulMatchError(
            "the server has an open order with this number for a patient whom the message does not name: "
            "correct PID-3, or cancel that order first"
        )


class OrderMatcher:
    """Fills `Group.stored`, and gives each entry the identifiers under which it is stored."""

    def __init__(self, lookup: ResultLookup) -> None:
        self._lookup: Final = lookup
        self._claimed: Final[set[str]] = set()

    async def match(self, orders: Sequence[Group]) -> None:
        """Match the numbered orders of a transaction. Raises `DoubtfulMatchError`."""
        await self._load(orders)
        for order in sorted(orders, key=_names_no_service):
            services = await self._candidates(order)
            if not _names_no_service(order):
                services = [stored for stored in services if _has_service(order, stored)]
            self._claim(order, _select(order, services) or await self._through_reports(order))
        for order in orders:
            if not order.stored and order.revision is Revision.CORRECTION:
                await self._match_other_service(order)
        for order in orders:
            await self._identify(order)

    async def _load(self, orders: Sequence[Group]) -> None:
        tokens = [(KEY_AND_TIME, identifier_value(order.resource, KEY_AND_TIME)) for order in orders]
        tokens += [(UNIQUE, _unique(entry)) for order in orders for entry in order.entries]
        await self._lookup.load(ORDER, tokens)
        await self._lookup.load_numbered(ORDER, [(order.subject, order.resource) for order in orders])

    def _claim(self, order: Group, services: Sequence[Resource]) -> None:
        order.stored += services
        self._claimed.update(map(path_of, services))

    async def _candidates(self, order: Group) -> list[Resource]:
        """Return the patient's unclaimed services that share the value of a number with the order."""
        return await self._available(
            order, self._lookup.with_identifiers(ORDER, *value_tokens(order.resource))
        )

    async def _available(self, order: Group, services: Sequence[Resource]) -> list[Resource]:
        own = [
            stored
            for stored in services
            if path_of(stored) not in self._claimed and (identifier_value(stored, KEY) or is_legacy(stored))
        ]
        return await self._lookup.filter_by_patient(order.subject, own)

    async def _through_reports(self, order: Group) -> list[Resource]:
        """Find an order by a filler number that only its reports have: results add no number to it."""
        if numbers_of(order.resource, PLACER) or _is_new(order):
            return []
        lookup = self._lookup
        await lookup.load_numbered(REPORT, [(order.subject, order.resource)])
        reports = [
            report
            for report in lookup.with_identifiers(REPORT, *value_tokens(order.resource))
            if _names_no_service(order) or has_same_code(report, order.resource)
            if order.report is None or time_of(report) == order.report.time  # sample numbers are reused
        ]
        reports = _select(order, await lookup.filter_by_patient(order.subject, reports))
        paths = dict.fromkeys(path for report in reports for path in targets(report, "basedOn"))
        return await self._available(order, [stored for path in paths if (stored := await lookup.read(path))])

    async def _match_other_service(self, order: Group) -> None:
        """Handle a service that the stored order lacks: it is new, or replaces one, or has been replaced."""
        services = [
            stored
            for stored in await self._candidates(order)
            if compare_orders(order.resource, stored) in {Match.SAME, Match.POSSIBLE}
        ]
        for stored in services:  # a newer status message for the whole order arrived before the order itself
            if not first_coding(stored) and is_older(order, stored):
                order.later_status = str(stored.get("status", ""))
        token = KEY_AND_TIME, identifier_value(order.resource, KEY_AND_TIME)
        successors = [stored for stored in services if token in identifier_tokens(stored)]
        pending = [
            stored for stored in services if first_coding(stored) and stored.get("status") not in ENDED
        ]
        if successors and is_older(order, successors[0]):
            order.is_late = True
            self._claim(order, successors[:1])
        elif "change" in order.instruction("action"):
            replaced = _select(order, pending)
            if len(replaced) > 1 or any(is_older(order, stored) for stored in replaced):
                raise DoubtfulMatchError(
                    "found a changed order with a new service (OBR-4), but the stored order is newer or has "
                    "several services: cancel the old service, and send the new one with ORC-1 NW"
                )
            if not replaced and any(
                _differs_by_filler(order, stored) for stored in await self._candidates(order)
            ):
                raise DoubtfulMatchError(
                    "found a change of an open order with another filler number, expected the same number, "
                    "or NW at ORC-1"
                )
            self._claim(order, replaced)
        elif any(is_older(order, stored) and lacks_original(stored) for stored in pending):
            raise DoubtfulMatchError(
                "found a newer change of this order with another service (OBR-4): skip this message if the "
                "change replaces it, otherwise have it sent again with a new MSH-7"
            )
        elif not successors and (only := self._only_service(order, services)):
            order.entries[0]["resource"] = {**order.resource, "code": only["code"]}
            self._claim(order, [only])
        elif not _is_new(order) and (successors or (pending and order.resource.get("status") == "revoked")):
            raise DoubtfulMatchError("found a service (OBR-4) that the stored order with this number lacks")

    def _only_service(self, order: Group, services: Sequence[Resource]) -> Resource | None:
        """Return the order's only service if the message cancels it under the filler's own code."""
        numbered = self._lookup.with_identifiers(ORDER, *value_tokens(order.resource))
        is_revoked = order.resource.get("status") == "revoked" and len(order.entries) == 1
        is_cancellation = is_revoked and bool(order.instruction("from-filler"))  # a placer knows its own code
        if not is_cancellation or len(services) != 1 or not self._claimed.isdisjoint(map(path_of, numbered)):
            return None
        (only,) = services
        is_same = compare_orders(order.resource, only) is Match.SAME and "code" in only
        return only if is_same and only.get("status") in {*OPEN, "revoked"} else None

    async def _identify(self, order: Group) -> None:
        """Keep the identifiers of stored services, and give each new service an unused one."""
        remaining = sorted(order.stored, key=lambda stored: stored.get("status") == WITHDRAWN)
        for entry in order.entries:
            exact = [stored for stored in remaining if identifier_value(stored, UNIQUE) == _unique(entry)]
            named = [stored for stored in (*exact, *remaining) if compare_procedure(entry, stored)]
            stored = next(iter(named or exact or remaining), None)
            entry["resource"] = with_procedure_numbers(entry)
            if stored is not None:
                _require_same_procedure(order, entry, stored)
                _require_same_start(order, entry, stored)
                remaining.remove(stored)
                entry["resource"] = with_stored_authorities(entry["resource"], stored, PLACER, FILLER)
            if stored is None or is_legacy(stored):
                values = {_unique(entry): await self._unused_identifier(order, entry)}
            else:
                systems = (UNIQUE, KEY, KEY_AND_TIME) if _has_service(order, stored) else (UNIQUE,)
                values = {
                    identifier_value(entry["resource"], system): value
                    for system in systems
                    if (value := identifier_value(stored, system))
                }
            entry.update(with_identifier_values(entry, values))
        if _applies_to_all_fillers(order):
            order.siblings = [
                stored
                for stored in remaining
                if _names_no_service(order) or any(_are_distinct(stored, other) for other in order.stored)
            ]

    async def _unused_identifier(self, order: Group, entry: BundleEntry) -> str:
        unique = _unique(entry)
        if not await self._lookup.patient_records(order.subject):
            return unique
        while holders := self._lookup.with_identifiers(ORDER, (UNIQUE, unique)):
            # With a visit of this patient, it is a reused number. A moved visit has been rejected already.
            if "encounter" not in order.resource and not await self._lookup.filter_by_patient(
                order.subject, holders
            ):
                raise DoubtfulMatchError(MOVED.format("order"))
            unique = derived_urn(f"{unique} {value_tokens(order.resource)}")
            await self._lookup.load(ORDER, [(UNIQUE, unique)])
        return unique


def _select(order: Group, services: Sequence[Resource]) -> list[Resource]:
    """Return the services that belong to the one order that the message means."""
    compared = [(compare_orders(order.resource, stored), stored) for stored in services]
    if order.revision is Revision.NONE or _is_new(order):  # sample numbers are reused
        compared = [(match, stored) for match, stored in compared if match is not Match.CONFLICT]
    ignores_filler = _applies_to_all_fillers(order) and not numbers_of(order.resource, FILLER)
    if not _names_no_service(order) and not ignores_filler:
        tokens = value_tokens(order.resource)
        exact = [pair for pair in compared if pair[0] is Match.SAME and value_tokens(pair[1]) == tokens]
        compared = exact or compared
    orders: list[tuple[Match, list[Resource]]] = []
    for match, stored in compared:
        for level, members in orders:
            if level is match and not any(
                _are_distinct(stored, member, ignores_filler=ignores_filler) for member in members
            ):
                members.append(stored)
                break
        else:
            orders.append((match, [stored]))
    selected = select_match(orders, noun="order") or []
    if _names_no_service(order) and selected:  # a service may have been added without the authority
        others = [stored for match, stored in compared if match is Match.POSSIBLE and stored not in selected]
        if not any(_are_distinct(first, second) for first in others for second in (*selected, *others)):
            return [*selected, *others]
    return selected


def _are_distinct(first: Resource, second: Resource, *, ignores_filler: bool = False) -> bool:
    """Return whether the numbers of two stored services contradict each other."""
    is_comparable = any(numbers_of(first, kind) and numbers_of(second, kind) for kind in (PLACER, FILLER))
    return is_comparable and any(
        compare_orders(*pair, ignores_filler=ignores_filler) in {Match.DIFFERENT, Match.CONFLICT}
        for pair in ((first, second), (second, first))
    )


def _differs_by_filler(order: Group, stored: Resource) -> bool:
    is_same_placer = compare_orders(order.resource, stored, ignores_filler=True) is Match.SAME
    return is_same_placer and stored.get("status") in OPEN and has_same_code(stored, order.resource)


def _require_same_procedure(order: Group, entry: BundleEntry, stored: Resource) -> None:
    may_renumber = "change" in order.instruction("action") and len(order.stored) == 1
    reopens = stored.get("status") in {"completed", "revoked"} and _is_new(order)
    is_affected = (reopens or stored.get("status") in OPEN) and not is_older(order, stored)
    is_same = compare_procedure(entry, stored)
    # An order that only a result has created has neither a message time nor these numbers.
    adds_number = is_same is None and bool(_numbers(entry)) and reported_at(stored) is not None
    if is_affected and not may_renumber and (is_same is False or (reopens and adds_number)):
        raise DoubtfulMatchError(
            "found an order with these numbers and this service, but another accession number (OBR-18) "
            "or study: give each procedure its own order numbers, or change the order with ORC-1 XO"
        )


def _require_same_start(order: Group, entry: BundleEntry, stored: Resource) -> None:
    """Reject a new order that may either reschedule the stored one or be another occurrence of it."""
    is_placed = stored.get("status") in OPEN or (stored.get("status") == "completed" and reported_at(stored))
    if "new" not in order.instruction("action") or not is_placed or is_older(order, stored):
        return
    adds_filler = numbers_of(entry["resource"], FILLER) and not numbers_of(stored, FILLER)
    is_imaging = order.instruction("accession") or order.instruction("study")
    if adds_filler or (is_imaging and compare_procedure(entry, stored)):
        return
    starts = _start_time(entry["resource"]), _start_time(stored)
    if all(starts) and not is_same_time(*starts):
        raise DoubtfulMatchError(
            "found a new order with the numbers and service of a stored one, but another start time: "
            "give it its own order numbers, or reschedule the stored one with ORC-1 XO"
        )


def _start_time(service: Resource) -> str:
    periods = list(objects(service.get("occurrencePeriod")))
    for timing in objects(service.get("occurrenceTiming")):
        for repeat in objects(timing.get("repeat")):
            periods += objects(repeat.get("boundsPeriod"))
    return str(periods[0].get("start", "") if periods else service.get("occurrenceDateTime", ""))


def _has_service(order: Group, stored: Resource) -> bool:
    return order.is_at_time_of(stored) or has_same_code(stored, order.resource)


def _is_new(order: Group) -> bool:
    """Return whether the message places the order, or comes from a map that does not say."""
    return order.revision is Revision.CORRECTION and order.instruction("action") in ([], ["new"])


def _names_no_service(order: Group) -> bool:
    return order.revision is Revision.STATUS


def _applies_to_all_fillers(order: Group) -> bool:
    is_cancelled = order.revision is Revision.CORRECTION and order.resource.get("status") == "revoked"
    return is_cancelled or _names_no_service(order)


def _unique(entry: BundleEntry) -> str:
    return identifier_value(entry["resource"], UNIQUE)


def compare_procedure(entry: BundleEntry, stored: Resource) -> bool | None:
    """Return whether both have the same accession number, or else study; None if that is unknown."""
    for number in _numbers(entry):
        if other := identifier_value(stored, number["system"]):
            return other == number["value"]
    return None


def has_same_procedure(first: Resource, second: Resource) -> bool:
    """Return False if two stored services have different accession numbers, studies or placer fields."""
    values = ({identifier_value(item, system) for item in (first, second)} for system in _SYSTEMS.values())
    return all(len(pair - {""}) <= 1 for pair in values)


def with_procedure_numbers(entry: BundleEntry) -> Resource:
    """Return the entry's resource with the identifiers that `compare_procedure` reads."""
    added = _numbers(entry)
    identifiers = [item for item in objects(entry["resource"].get("identifier")) if item not in added]
    return {**entry["resource"], "identifier": [*identifiers, *added]}


def _numbers(entry: BundleEntry) -> Sequence[dict[str, str]]:
    """Return identifiers in named groups, so that an update replaces the stored ones."""
    instructions = update_instructions(entry)
    return [
        {"id": f"group-{name}.1", "system": system, "value": value}
        for name, system in _SYSTEMS.items()
        for value in instructions.get(name, ())
    ]
