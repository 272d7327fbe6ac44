"""Handles a report that may be a version of a stored one although its number, sender or parent differs."""

from __future__ import annotations

from collections.abc import Iterable

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.claims import Claims
from drivers.fhir.results.groups import REPORT, UNFINISHED, VOID, Group, Revision
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    has_other_sender,
    has_same_code,
    has_same_numbers,
    identifier_value,
    is_same_time,
    order_numbers,
    result_paths,
    time_of,
)
from drivers.fhir.results.lateness import is_final, is_older
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import FILLER, PLACER, derived_urn, value_tokens
from drivers.fhir.results.readings import PANEL_RESULTS_MAX
from drivers.fhir.updates.server_state import RequestDeniedError, UpdateRejectedError


async def numbered_successor(report: Group, lookup: ResultLookup, claims: Claims) -> Resource | None:
    """Return the newer report that has given a filler number to a draft with only a placer number."""
    is_draft = report.is_provisional and all(group.is_provisional for group in report.observations)
    if not is_draft or not report.subject or order_numbers(report.resource, FILLER):
        return None
    numbered = await _similar(report, lookup.with_identifiers(REPORT, *value_tokens(report.resource)), claims)
    return next((item for item in numbered if order_numbers(item, FILLER) and is_older(report, item)), None)


async def require_no_original(report: Group, lookup: ResultLookup, claims: Claims) -> None:
    """Reject a new report that may be a version of one with a filler number, another sender or parent."""
    added = [group for group in report.observations if not group.stored]
    revisions = {group.revision for group in added} - {Revision.NONE}
    is_revision = bool(revisions) or report.cancels_results
    if report.stored or not report.subject or not (is_revision or is_final(report.resource)):
        return
    if report.cancels_results or (
        revisions and any(item.resource.get("status") not in VOID for item in added)
    ):
        await _require_no_foreign_report(report, lookup)
    has_filler = bool(order_numbers(report.resource, FILLER))
    others = await _similar(report, lookup.with_identifiers(REPORT, *value_tokens(report.resource)), claims)
    if revisions and not has_filler and not others and report.time:
        others = await _reports_at_same_time(report, lookup, claims)
    for stored in others:
        is_finishing = stored.get("status") in UNFINISHED and is_same_time(report.time, time_of(stored))
        if identifier_value(stored, KEY) in {report.key, *report.instruction("alias")}:
            continue
        lacks_filler = not has_filler and bool(order_numbers(stored, FILLER))
        if not (is_revision or is_finishing) or stored.get("status") in VOID:
            continue
        if not lacks_filler and revisions <= {Revision.REPORT} and _is_other_isolate(report, stored):
            continue
        lines = [await lookup.read(path) for path in result_paths([stored])[:PANEL_RESULTS_MAX]]
        is_named = any(line and has_same_code(line, group.resource) for line in lines for group in added)
        is_foreign = has_other_sender(stored, report.resource)
        if is_named or (report.cancels_results and (lacks_filler or is_foreign)):
            field = "sender (MSH-3)" if is_foreign else "parent result (OBR-26)"
            field = "filler number (OBR-3)" if lacks_filler else field
            raise UpdateRejectedError(
                f"found a corrected, cancelled or final result that lacks the {field} of a stored one with "
                "this patient, service and code: give it the same, or send its own original first"
            )


async def _require_no_foreign_report(report: Group, lookup: ResultLookup) -> None:
    """Reject an unmatched revision that has both numbers and the time of another patient's report."""
    token = KEY_AND_TIME, identifier_value(report.resource, KEY_AND_TIME)
    for stored in lookup.with_identifiers(REPORT, token):
        shared = [
            order_numbers(stored, kind) & order_numbers(report.resource, kind) for kind in (PLACER, FILLER)
        ]
        is_same = report.time and all(shared) and report.is_at_time_of(stored)
        paths = result_paths([stored])[:PANEL_RESULTS_MAX] if is_same else []
        lines = [await lookup.read(path) for path in paths]
        if any(line and line.get("status") not in VOID for line in lines):
            raise UpdateRejectedError(
                "the server has the report of this correction or cancellation under another patient: correct "
                "PID-3, merge the patients, or cancel that report first"
            )


async def _similar(report: Group, candidates: Iterable[Resource], claims: Claims) -> list[Resource]:
    return [
        stored
        for stored in await claims.available(report, candidates)
        if identifier_value(stored, KEY) and has_same_code(stored, report.resource)
        if has_same_numbers(stored, report.resource)
    ]


async def _reports_at_same_time(report: Group, lookup: ResultLookup, claims: Claims) -> list[Resource]:
    """Return the reports with a filler number that may be meant although they share no number."""
    try:
        reports = await lookup.all_of_patient(REPORT, report.subject)
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(
            f"cannot find the original of a correction without OBR-3: {error}"
        ) from None
    return [
        stored
        for stored in await _similar(report, reports, claims)
        if order_numbers(stored, FILLER) and is_same_time(report.time, time_of(stored))
    ]


def _is_other_isolate(report: Group, stored: Resource) -> bool:
    """Return whether both reports have a parent result. The stored one has it only within its key."""
    parents = report.observations[0].instruction("parent") if report.observations else []
    without_parent = {
        derived_urn(text.removesuffix(parent)) for text in report.instruction("keys") for parent in parents
    }
    return bool(parents) and identifier_value(stored, KEY) not in without_parent
