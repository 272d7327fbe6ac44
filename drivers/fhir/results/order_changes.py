"""Applies what has happened to an order to its reports, whichever of the two arrives first."""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.cancellations import OTHER_APPLICATION
from drivers.fhir.results.groups import CANCELLED, ORDER, REPORT, VOID
from drivers.fhir.results.identity import (
    KEY,
    PARENT,
    READING,
    REPORTER,
    WITHDRAWN,
    first_coding,
    has_other_sender,
    has_same_code,
    identifier_value,
    is_same_time,
    path_of,
    targets,
    time_of,
)
from drivers.fhir.results.lateness import (
    cancelled_at,
    ended_at,
    is_final,
    is_provisional,
    omitted_at,
    reported_at,
    was_sent_before,
)
from drivers.fhir.results.numbers import compare_orders, value_tokens
from drivers.fhir.results.senders import is_other_reporter
from drivers.fhir.updates.doubts import with_note
from drivers.fhir.updates.event_times import EventTime
from drivers.fhir.updates.pending import PendingState
from drivers.fhir.updates.server_state import RequestDeniedError, UpdateRejectedError
from gateway.core.documents.clinical_identity import Match

_CANCELLED_SERVICE: Final = "May be cancelled: the laboratory has cancelled another service of this order, "


async def follow_orders(state: PendingState) -> None:
    """End the results of cancelled orders and of changed services. Raises `UpdateRejectedError`."""
    reports = {address: report for address, report in state.written(REPORT) if identifier_value(report, KEY)}
    cancelled = {address: order for address, order in state.written(ORDER) if cancelled_at(order)}
    orders = await _numbered(ORDER, reports, state) | cancelled
    try:
        reports = await _numbered(REPORT, reports | cancelled, state) | reports
    except RequestDeniedError as error:  # waiting for the permission would block all other patients
        raise UpdateRejectedError(f"cannot find the results of a cancelled order: {error}") from None
    for order_address, order in orders.items():
        for address, report in reports.items() if (time := cancelled_at(order)) else ():
            if time and await _is_report_of(order_address, order, report, state):
                sender = identifier_value(order, REPORTER)
                await _cancel(address, time, sender, state, is_announced=order_address in cancelled)
    for order_address, order in orders.items():
        await _note_cancelled_profile(order_address, await state.get(order_address) or order, reports, state)
    await _end_other_services(reports, state)


async def valid_results(report: Resource, state: PendingState) -> dict[str, Resource]:
    """Return the results of a report that are neither cancelled nor withdrawn, by address."""
    results = {address: await state.get(address) for address in map(state.address, targets(report, "result"))}
    return {address: item for address, item in results.items() if item and item.get("status") not in VOID}


def is_draft(result: Resource) -> bool:
    """Return whether a later version is expected to replace a result. A device's values stay."""
    return is_provisional(result) and not identifier_value(result, READING)


async def _numbered(type_: str, resources: dict[str, Resource], state: PendingState) -> dict[str, Resource]:
    """Return the stored resources that share patient and number with these. Most searches are repeats."""
    lookup = state.lookup
    owned = [(subject, item) for item in resources.values() for subject in targets(item, "subject")]
    await lookup.load_numbered(type_, owned)
    return {
        path_of(stored): stored
        for subject, item in owned
        for stored in await lookup.filter_by_patient(
            subject, lookup.with_identifiers(type_, *value_tokens(item))
        )
        if identifier_value(stored, KEY)
    }


async def _is_same_order(first: Resource, second: Resource, state: PendingState) -> bool:
    if compare_orders(first, second) not in {Match.SAME, Match.POSSIBLE}:
        return False
    ours, theirs = (next(iter(targets(resource, "subject")), "") for resource in (first, second))
    records = [await state.lookup.patient_records(subject) for subject in (ours, theirs)]
    return ours == theirs or not records[0].isdisjoint(records[1])


async def _orders_of(report: Resource, state: PendingState) -> set[str]:
    return {await state.resolve(reference) for reference in targets(report, "basedOn")}


async def _is_report_of(address: str, order: Resource, report: Resource, state: PendingState) -> bool:
    is_for_service = not first_coding(order) or has_same_code(order, report)
    is_numbered = is_for_service and await _is_same_order(order, report, state)
    return is_numbered or address in await _orders_of(report, state)


async def _note_cancelled_profile(
    address: str, order: Resource, reports: dict[str, Resource], state: PendingState
) -> None:
    """Mark the results of services that nobody has ordered, if the cancelled one has none of its own."""
    time, service = reported_at(order), first_coding(order)
    if order.get("status") != "revoked" or time is None or not service:
        return
    own = {key: item for key, item in reports.items() if await _is_report_of(address, order, item, state)}
    is_cancelled = cancelled_at(order) or any(item.get("status") == CANCELLED for item in own.values())
    if not is_cancelled or any("result" in item for item in own.values()):
        return
    note = f"{_CANCELLED_SERVICE}{service.get('display') or service.get('code')}."
    for key, report in reports.items():
        if key in own or not await _is_same_order(order, report, state):
            continue
        if any([reported_at(await state.get(other) or {}) for other in await _orders_of(report, state)]):
            continue
        for path, result in (await valid_results(report, state)).items():
            if _precedes(path, result, time, state):
                state.put(path, result, with_note(result, _CANCELLED_SERVICE, note))


async def _cancel(
    address: str, time: EventTime, sender: str, state: PendingState, *, is_announced: bool
) -> None:
    """Cancel the unfinished results that are older than the laboratory's cancellation of their order.

    `is_announced` means that the cancellation is this transaction's message.
    """
    report = await state.get(address) or {}
    if report.get("status") in VOID:
        return
    results, is_pending = await valid_results(report, state), report.get("status") == "registered"
    older = {key: item for key, item in results.items() if _precedes(key, item, time, state)}
    drafts = {key: item for key, item in older.items() if is_draft(item)}
    if is_announced and len(drafts) < len(older) and not is_pending:  # its values only answer questions
        raise UpdateRejectedError(
            "found a cancelled order that has final results: set OBR-25 to X and ORC-1 to OC, with OBR-3, to "
            "cancel them, or ORC-1 to OD if they stay"
        )
    if drafts and is_other_reporter(sender, report):
        raise UpdateRejectedError(OTHER_APPLICATION)
    is_ended = is_pending or (len(drafts) == len(results) and not is_final(report))
    is_newer = (reported := reported_at(report)) is not None and time.is_before(reported)
    for key, resource in (drafts | ({address: report} if is_ended and not is_newer else {})).items():
        state.put(key, resource, ended_at(resource, time, CANCELLED))


def _precedes(address: str, result: Resource, time: EventTime, state: PendingState) -> bool:
    reported = reported_at(result)
    if state.is_written(address):
        return reported is not None and reported.is_before(time)
    return reported is None or not time.is_before(reported)


async def _end_other_services(reports: dict[str, Resource], state: PendingState) -> None:
    """Compare unfinished and final reports of one sample, unless the final one had other versions."""
    reports = {key: report for key, report in reports.items() if not identifier_value(report, PARENT)}
    drafts = [(key, report) for key, report in reports.items() if is_provisional(report)]
    finals = [report for report in reports.values() if is_final(report)]
    for address, draft, final in ((*draft, final) for draft in drafts for final in finals):
        is_new = state.is_written(address) or "id" not in final
        is_same_sample = is_same_time(time_of(draft), time_of(final)) and not has_other_sender(draft, final)
        if not (is_new and is_same_sample and was_sent_before(draft, final)) or has_same_code(draft, final):
            continue
        if await _is_same_order(final, draft, state):
            await _end_other_service(address, final, state)


async def _end_other_service(address: str, final: Resource, state: PendingState) -> None:
    """Withdraw a draft if its order was changed to the final report's service.

    Otherwise the order may have both services, so a draft with only the final report's codes gets a note.
    """
    draft = await state.get(address) or {}
    is_changed = not (await _orders_of(draft, state)).isdisjoint(await _orders_of(final, state))
    results = await valid_results(draft, state)
    drafts = {key: result for key, result in results.items() if is_draft(result)}
    if is_changed:
        for key, result in drafts.items():
            state.put(key, result, omitted_at(result, reported_at(final)))
        if len(drafts) == len(results):
            state.put(address, draft, ended_at(draft, reported_at(final), WITHDRAWN))
        return
    stated = (await valid_results(final, state)).values()
    if all(any(has_same_code(result, other) for other in stated) for result in drafts.values()):
        service = first_coding(final)
        note = (
            "May be outdated: a later final report of this sample has this result under another "
            f"service, {service.get('display') or service.get('code')}."
        )
        for key, result in drafts.items():
            state.put(key, result, with_note(result, note, note))
