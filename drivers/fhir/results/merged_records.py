"""Joins the reports and orders that were filed under both numbers of a patient before their merge arrived.

The outcome is what their messages would have given after the merge. A copy that is given up loses its
identifiers, so that later messages under either number find the one that stays.
"""

from __future__ import annotations

from itertools import chain, product
from typing import Final, NamedTuple

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import filed_under
from drivers.fhir.results.conclusions import with_comments_of
from drivers.fhir.results.earlier_versions import are_copies, group_versions, is_before
from drivers.fhir.results.groups import CANCELLED, ENDED, OBSERVATION, ORDER, REPORT, SPECIMEN, VOID
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    READING,
    TEXT,
    WITHDRAWN,
    first_coding,
    has_other_sender,
    has_same_code,
    has_same_numbers,
    identifier_value,
    is_same_time,
    objects,
    observed_value,
    path_of,
    reference_target,
    section_of,
    targets,
    time_of,
    without_identity,
)
from drivers.fhir.results.lateness import (
    added_at,
    completed_at,
    ended_at,
    has_known_stage,
    has_release_time,
    is_final,
    is_provisional,
    lacks_original,
    may_be_repeated,
    omitted_at,
    reported_at,
    was_corrected,
    was_sent_before,
    with_completion_of,
)
from drivers.fhir.results.numbers import value_tokens
from drivers.fhir.results.order_changes import is_draft, valid_results
from drivers.fhir.results.orders import has_same_procedure
from drivers.fhir.results.organisms import link_organisms
from drivers.fhir.results.originals import with_original
from drivers.fhir.results.presented_forms import present_reports
from drivers.fhir.transactions import with_references
from drivers.fhir.updates.doubts import with_note
from drivers.fhir.updates.merging import merge_resource, with_later_times
from drivers.fhir.updates.pending import PendingState, with_list

_CORRECTED: Final = (
    "May be outdated: a later correction or cancellation has this code, and the time of no value."
)


class _Copies(NamedTuple):
    """The reports, orders or specimens with one key."""

    moved: list[Resource]
    own: list[Resource]  # those of the surviving patient


class _Side(NamedTuple):
    """One of two versions of a report."""

    report: Resource
    results: dict[str, Resource]  # by path
    is_moved: bool


async def join_merged_records(state: PendingState) -> None:
    """Compare the reports and orders that a transaction moves with those of the surviving patient."""
    reports, orders = await _copies(REPORT, state), await _copies(ORDER, state)
    specimens, of_joined_reports = await _copies(SPECIMEN, state), list[set[str]]()
    for copies in reports:
        for moved in copies.moved:
            if own := await _other_version(moved, copies, state):
                await _join_reports(moved, own, state)
                of_joined_reports.append({*targets(moved, "specimen"), *targets(own, "specimen")})
    for copies in orders:
        for moved in copies.moved:
            for own in copies.own:
                await _join_orders(path_of(moved), path_of(own), state)
    for copies in specimens:
        for moved, own in product(*copies):
            paths = {path_of(moved), path_of(own)}
            if _has_same_time(moved, own) or any(map(paths.issubset, of_joined_reports)):
                await _join_specimens(path_of(moved), path_of(own), state)
    if any(len(filed_under(item)) > 1 and not state.stated(key) for key, item in state.written(REPORT)):
        await link_organisms(state)
    if reports:
        await present_reports(state)


async def _copies(type_: str, state: PendingState) -> list[_Copies]:
    moved: dict[str, dict[str, list[Resource]]] = {}  # by patient and key
    for address, resource in state.written(type_):
        if identifier_value(resource, KEY) and len(filed_under(resource)) > 1 and not state.stated(address):
            for subject in targets(resource, "subject"):
                moved.setdefault(subject, {}).setdefault(identifier_value(resource, KEY), []).append(resource)
    copies = []
    for subject, by_key in moved.items():
        await state.lookup.load(type_, [(KEY, key) for key in by_key], subject=subject)
        for key, resources in by_key.items():
            # A resource that the transaction writes is either moved too, or matched already.
            own = [
                other
                for other in state.lookup.with_identifiers(type_, (KEY, key))
                if subject in targets(other, "subject") and not state.is_written(path_of(other))
            ]
            copies += [_Copies(resources, own)] if own else []
    return copies


async def _other_version(moved: Resource, copies: _Copies, state: PendingState) -> Resource | None:
    """Return the survivor's report that is a version of a moved one."""
    candidates = [
        own
        for stored in copies.own
        if (own := await state.get(path_of(stored)))
        and WITHDRAWN not in {own.get("status"), moved.get("status")}
        if has_same_numbers(own, moved) and not has_other_sender(own, moved)
    ]
    for own in sorted(candidates, key=lambda own: not _has_same_time(own, moved)):
        older, newer = (own, moved) if was_sent_before(own, moved) else (moved, own)
        if _has_same_time(own, moved):
            return own
        if is_provisional(older) and has_known_stage(older):
            if not any(
                identifier_value(item, READING) for item in (await valid_results(older, state)).values()
            ):
                return own
        elif lacks_original(newer) and not is_before(reported_at(older), time_of(newer)):
            originals = [
                item for item in (copies.moved if older is moved else candidates) if not is_provisional(item)
            ]
            if len(originals) == 1 and was_sent_before(older, newer):
                return own
    return None


async def _join_reports(moved: Resource, own: Resource, state: PendingState) -> None:
    sides = [
        _Side(
            report,
            {path: result for path in targets(report, "result") if (result := await state.get(path))},
            report is moved,
        )
        for report in (moved, own)
    ]
    older, newer = reversed(sides) if was_sent_before(own, moved) else sides
    is_refiled = _is_refiled(newer.report, older.report, newer) or older.report.get("status") == CANCELLED
    if is_refiled:
        return
    ended = await _end_replaced(older, newer, state, ended=set())
    ended |= await _end_replaced(newer, older, state, ended=ended)
    references = [
        reference
        for side in (older, newer)
        for reference in objects(side.report.get("result"))
        if reference_target(reference) not in ended
    ]
    report = with_completion_of(with_list(newer.report, "result", references), older.report)
    if not is_provisional(older.report):
        report = with_original(report, time_of(older.report))
    if older.results.keys() - ended:
        report = with_comments_of(report, older.report)
    state.put(path_of(report), newer.report, report)
    state.put(path_of(older.report), older.report, with_list(_given_up(older.report), "result", []))


async def _end_replaced(side: _Side, other: _Side, state: PendingState, *, ended: set[str]) -> set[str]:
    """End the results of one side that the other replaces, and return the paths of those to unlist."""
    replaced, completed = set(), completed_at(other.report)
    for path, result in side.results.items():
        rivals = [
            key for key, item in other.results.items() if key not in ended and _has_same_key(item, result)
        ]
        rival = next((key for key in rivals if _replaces(other.results[key], other, result, side)), None)
        if rival is not None:
            if not is_draft(result) and (current := await state.get(rival)):
                state.put(rival, current, with_original(current, time_of(result)))
            state.put(path, result, _given_up(result))
            replaced.add(path)
        elif result.get("status") in VOID:
            continue
        elif other.report.get("status") == CANCELLED and was_sent_before(result, other.report):
            state.put(path, result, ended_at(result, reported_at(other.report), CANCELLED))
        elif is_draft(result) and completed and (time := reported_at(result)) and time.is_before(completed):
            state.put(path, result, omitted_at(result, completed))
            replaced.add(path)
        elif any(_may_correct(other.results[key], result, side) for key in rivals):
            state.put(path, result, with_note(result, _CORRECTED, _CORRECTED))
    return replaced


def _may_correct(rival: Resource, result: Resource, side: _Side) -> bool:
    """Return whether a later revision has found no original, and has the time of none on this side."""
    has_original = any(
        _has_same_key(item, rival) and _has_same_time(item, rival) for item in side.results.values()
    )
    is_series = bool(identifier_value(result, READING)) or added_at(rival) is not None
    return lacks_original(rival) and was_sent_before(result, rival) and not (has_original or is_series)


def _replaces(rival: Resource, rival_side: _Side, result: Resource, side: _Side) -> bool:
    """Return whether one stored version of a result replaces another."""
    is_later, is_at_same_time = was_sent_before(result, rival), _has_same_time(result, rival)
    is_repeat = observed_value(rival) == observed_value(result) and not was_sent_before(rival, result)
    if identifier_value(result, READING) or added_at(result) or added_at(rival):
        return is_at_same_time and is_repeat
    if not observed_value(rival) and rival.get("status") not in VOID and observed_value(result):
        return False  # a status alone has nothing to put in its place
    if is_draft(result) and (has_known_stage(result) or is_at_same_time):
        return is_later or (is_at_same_time and (is_final(rival) or is_repeat))
    if is_draft(rival) or _is_refiled(rival, result, rival_side):
        return False
    is_revision = was_corrected(rival) or rival.get("status") in VOID
    if is_at_same_time:
        return is_repeat or (is_later and (is_revision or not was_corrected(result)))
    if is_revision:
        versions = group_versions(item for item in side.results.values() if _has_same_key(item, result))
        return is_later and lacks_original(rival) and (len(versions) == 1 or are_copies(versions))
    is_moved = not _has_same_time(side.report, rival_side.report) and _has_same_time(rival, rival_side.report)
    is_version = may_be_repeated(result) or may_be_repeated(rival) or bool(identifier_value(result, TEXT))
    return is_repeat and is_version and (is_moved or has_release_time(result) or has_release_time(rival))


def _is_refiled(newer: Resource, older: Resource, side: _Side) -> bool:
    """Return whether the sender has only withdrawn the copy that it had filed under the retired number."""
    is_withdrawn = side.is_moved and newer.get("status") in VOID
    return is_withdrawn and not lacks_original(newer) and not is_provisional(older)


async def _join_orders(moved_path: str, own_path: str, state: PendingState) -> None:
    moved, own = await state.get(moved_path) or {}, await state.get(own_path) or {}
    if WITHDRAWN in {moved.get("status"), own.get("status")} or not has_same_numbers(moved, own):
        return
    # An order that only a result has created has no time, and no details.
    is_own_older = was_sent_before(own, moved) or (
        reported_at(own) is None and reported_at(moved) is not None
    )
    older, newer = (own, moved) if is_own_older else (moved, own)
    if not first_coding(newer):  # a status for all services
        if was_sent_before(older, newer):
            state.put(path_of(older), older, ended_at(older, reported_at(newer), str(newer.get("status"))))
    elif has_same_code(older, newer) and has_same_procedure(older, newer):
        is_ended = (
            reported_at(older) is None and older.get("status") in ENDED and newer.get("status") not in ENDED
        )
        status = older.get("status") if is_ended or newer.get("status") == "unknown" else newer.get("status")
        details = {
            name: value for name, value in without_identity(older).items() if name not in {"meta", "text"}
        }
        joined = with_later_times(merge_resource(details, newer, {}, now_s=0), older)
        state.put(path_of(newer), newer, {**joined, "id": newer["id"], "status": status})
        state.put(path_of(older), older, _given_up(older))
        await _refer_to(newer, older, state)


async def _join_specimens(moved_path: str, own_path: str, state: PendingState) -> None:
    """Keep the retired record's specimen, because results that move later still refer to it."""
    moved, own = await state.get(moved_path) or {}, await state.get(own_path) or {}
    if WITHDRAWN in {moved.get("status"), own.get("status")}:
        return
    details = {name: value for name, value in own.items() if name not in {"meta", "text"}}
    state.put(moved_path, moved, merge_resource(without_identity(moved), details, {}, now_s=0))
    state.put(own_path, own, _given_up(own))
    lookup, subject = state.lookup, targets(own, "subject")[0]
    numbered = [item for _, item in state.written(REPORT, ORDER) if moved_path in targets(item, "specimen")]
    paths = [address for address, _ in state.written(OBSERVATION, REPORT, ORDER)]
    for type_ in (REPORT, ORDER):
        await lookup.load_numbered(type_, [(subject, item) for item in numbered])
        for stored in lookup.with_identifiers(type_, *chain.from_iterable(map(value_tokens, numbered))):
            paths += (
                [path_of(stored), *targets(stored, "result")]
                if own_path in targets(stored, "specimen")
                else []
            )
    for path in dict.fromkeys(paths):
        if (resource := await state.get(path)) and own_path in targets(resource, "specimen"):
            state.put(path, resource, with_references(resource, {own_path: moved_path}))


async def _refer_to(order: Resource, former: Resource, state: PendingState) -> None:
    """Let the reports of one order refer to another."""
    lookup, subject = state.lookup, targets(order, "subject")[0]
    await lookup.load_numbered(REPORT, [(subject, former)])
    stored = lookup.with_identifiers(REPORT, *value_tokens(former))
    reports = {path_of(report): report for report in stored} | dict(state.written(REPORT))
    for address, report in reports.items():
        if path_of(former) in targets(report, "basedOn"):
            references = objects(report.get("basedOn"))
            others = [
                item for item in references if reference_target(item) not in map(path_of, (order, former))
            ]
            state.put(address, report, {**report, "basedOn": [{"reference": path_of(order)}, *others]})


def _given_up(resource: Resource) -> Resource:
    return {**without_identity(resource), "status": WITHDRAWN}


def _has_same_key(first: Resource, second: Resource) -> bool:
    return identifier_value(first, KEY) == identifier_value(second, KEY) != "" and section_of(
        first
    ) == section_of(second)


def _has_same_time(first: Resource, second: Resource) -> bool:
    """Return whether two resources have the same time, or else the same key without a time."""
    if time_of(first) or time_of(second):
        return is_same_time(time_of(first), time_of(second))
    return identifier_value(first, KEY_AND_TIME) == identifier_value(second, KEY_AND_TIME)
