"""Finds the stored visit that a message means. See docs/hospitals/fhir-identity.md."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import (
    UNIQUE,
    WITHDRAWN,
    has_time_of_day,
    identifier_token,
    identifier_tokens,
    is_derived,
    objects,
    path_of,
    seconds_between,
    targets,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import Number, compare_number, kind_of
from drivers.fhir.updates.event_times import EventTime, parse_event_time, times_of
from drivers.fhir.updates.instructions import BundleEntry, update_instructions
from gateway.core.documents.clinical_identity import DoubtfulMatchError, Match, select_match

VISIT: Final = "Encounter"
MOVED_FROM: Final = "urn:edge-gateway:moved-from"
"""Identifier system for the patient records (`Patient/id`) from which a visit was moved."""
CLOSED: Final = frozenset({"finished", "cancelled", WITHDRAWN})


def unique_of(visit: Resource) -> str:
    """Return the identifier that a map has derived for a visit, or an empty string."""
    return next((token[1] for token in identifier_tokens(visit) if is_derived(token)), "")


def visit_numbers(visit: Resource) -> list[Number]:
    """Return the visit number and the alternate visit numbers."""
    identifiers = objects(visit.get("identifier"))
    return [number for number in identifiers if number.get("system") not in {UNIQUE, MOVED_FROM}]


def accounts_of(visit: Resource) -> list[Number]:
    """Return the account numbers of a visit."""
    return [
        number for account in objects(visit.get("account")) for number in objects(account.get("identifier"))
    ]


def period_bound(visit: Resource, name: str) -> str:
    """Return the `start` or `end` of a visit, or an empty string."""
    return str(next(iter(objects(visit.get("period"))), {}).get(name, ""))


def is_retired(visit: Resource) -> bool:
    """Return whether a visit was merged into another one, or got another number."""
    return visit.get("status") == WITHDRAWN and bool(targets(visit, "partOf"))


def event_time(entry: BundleEntry) -> EventTime | None:
    """Return the time of an entry's event."""
    return parse_event_time(update_instructions(entry).get("time", [""])[0])


def part_time(visit: Resource, part: str) -> EventTime | None:
    """Return the time of the event that last set a part of a stored visit."""
    return times_of(visit).get(part)


async def visits_of(patient: str, lookup: ResultLookup) -> list[Resource]:
    """Return the visits that the maps have written for a patient."""
    return [visit for visit in await lookup.all_of_patient(VISIT, patient) if unique_of(visit)]


async def holders_of(unique: str, lookup: ResultLookup) -> list[Resource]:
    """Return the visits of any patient that have a derived identifier."""
    await lookup.load(VISIT, [(UNIQUE, unique)])
    return lookup.with_identifiers(VISIT, (UNIQUE, unique))


async def survivor_of(visit: Resource, lookup: ResultLookup) -> Resource:
    """Return the visit that has replaced a retired one, or else the visit itself."""
    seen = set[str]()
    while is_retired(visit) and path_of(visit) not in seen:
        seen.add(path_of(visit))
        visit = await lookup.read(targets(visit, "partOf")[0]) or visit
    return visit


def with_number(number: Number, visits: Iterable[Resource]) -> Resource | None:
    """Return the one visit of a patient that has a number. Raises `DoubtfulMatchError`."""
    is_main = kind_of(number) == "VN"  # alternate numbers are from another range
    compared = []
    for visit in visits:
        numbers = visit_numbers(visit)
        if is_main or identifier_token(number) not in map(identifier_token, numbers):
            numbers = [other for other in numbers if (kind_of(other) == "VN") == is_main]
        compared.append((compare_number(number, numbers), visit))
    current = {match for match, visit in compared if not is_retired(visit)}
    compared = [(match, visit) for match, visit in compared if not (is_retired(visit) and match in current)]
    live = {
        match for match, visit in compared if visit.get("status") != "cancelled" and not is_retired(visit)
    }
    if Match.SAME in live:  # merged patients can each have a visit with the number
        compared = [(match, visit) for match, visit in compared if visit.get("status") != "cancelled"]
    return select_match(compared, noun="visit")


def with_account(number: Number, visits: Iterable[Resource]) -> list[Resource]:
    """Return a patient's visits that belong to an account. Raises `DoubtfulMatchError`."""
    accounts: dict[object, tuple[Match, list[Resource]]] = {}
    for visit in visits:
        match = compare_number(number, accounts_of(visit))
        if match is not Match.DIFFERENT and not is_retired(visit):
            key = match if match is Match.SAME else identifier_token(accounts_of(visit)[0])
            accounts.setdefault(key, (match, []))[1].append(visit)
    return select_match(accounts.values(), noun="account") or []


async def find_visits(entry: BundleEntry, patient: str, lookup: ResultLookup) -> list[Resource]:
    """Return the patient's visits that an entry can mean; several only if it has no visit number."""
    resource = entry["resource"]
    numbers, accounts = visit_numbers(resource), accounts_of(resource)
    if numbers or period_bound(resource, "start") or not accounts:  # an account can have several visits
        exact = await lookup.filter_by_patient(patient, await holders_of(unique_of(resource), lookup))
        if exact and not is_retired(exact[0]) and not (numbers and exact[0].get("status") == "cancelled"):
            return exact[:1]
    return fitting_visits(entry, await visits_of(patient, lookup))


def fitting_visits(entry: BundleEntry, visits: Sequence[Resource]) -> list[Resource]:
    """Return the visits that an entry can mean, among those of one patient. Raises `DoubtfulMatchError`."""
    resource = entry["resource"]
    numbers, accounts = visit_numbers(resource), accounts_of(resource)
    if not numbers:
        return _without_number(entry, [visit for visit in visits if not is_retired(visit)])
    if (visit := with_number(numbers[0], visits)) is not None:
        return [visit]
    unnumbered = [
        visit
        for visit in visits
        if not visit_numbers(visit) and _is_open(visit) and _start_distance(resource, visit) in {0, None}
    ]
    announced = with_account(accounts[0], unnumbered) if accounts else []
    return announced if len(announced) == 1 else []


def single_visit(visits: Sequence[Resource]) -> Resource | None:
    """Return the only visit, or None if there is none. Raises `DoubtfulMatchError`."""
    if len(visits) > 1:
        raise DoubtfulMatchError(
            f"found {len(visits)} visits of the patient that fit this message, expected one: "
            "add the visit number (PV1-19), or end the other visits on the server"
        )
    return visits[0] if visits else None


def _without_number(entry: BundleEntry, visits: Sequence[Resource]) -> list[Resource]:
    resource, action = entry["resource"], update_instructions(entry).get("action", [""])[0]
    start, accounts = period_bound(resource, "start"), accounts_of(resource)
    in_account = with_account(accounts[0], visits) if accounts else []
    others = [visit for visit in visits if not (accounts and accounts_of(visit))]
    same_start = [visit for visit in (*in_account, *others) if _start_distance(resource, visit) == 0]
    precise = [visit for visit in same_start if has_time_of_day(period_bound(visit, "start"))]
    if has_time_of_day(start) and precise:
        return precise
    if action == "start":
        return [visit for visit in in_account if _may_start(entry, visit)]
    if in_account:  # another admission time is a correction only while the visit is open
        fitting = [visit for visit in in_account if _start_distance(resource, visit) in {0, None}]
        return list(filter(_is_open, fitting)) or fitting or list(filter(_is_open, in_account))
    if not action and not accounts:
        return []
    fitting = [
        visit
        for visit in others
        if _start_distance(resource, visit) in {0, None}
        and (action == "reclassify" or _class_of(resource) in {"UNK", _class_of(visit)})
        and (action or not visit_numbers(visit))
    ]
    if action == "reopen":
        return [visit for visit in fitting if visit.get("status") == "finished"]
    fitting = list(filter(_is_open, fitting)) or [visit for visit in fitting if _precedes_end(entry, visit)]
    # Earlier releases made a visit without a start for each message that had no number.
    return [visit for visit in fitting if period_bound(visit, "start") or visit_numbers(visit)] or fitting


def _may_start(entry: BundleEntry, visit: Resource) -> bool:
    """Return whether an admission belongs to a stored visit of its account, and not to a further one."""
    if _start_distance(entry["resource"], visit) is not None:
        return visit.get("status") == "planned"
    return _is_open(visit) or _precedes_end(entry, visit)


def _precedes_end(entry: BundleEntry, visit: Resource) -> bool:
    time, ended = event_time(entry), part_time(visit, "status")
    return time is not None and ended is not None and not ended.is_before(time)


def _start_distance(first: Resource, second: Resource) -> float | None:
    return seconds_between(period_bound(first, "start"), period_bound(second, "start"))


def _is_open(visit: Resource) -> bool:
    return visit.get("status") not in CLOSED


def _class_of(visit: Resource) -> str:
    return str(next(iter(objects(visit.get("class"))), {}).get("code", ""))
