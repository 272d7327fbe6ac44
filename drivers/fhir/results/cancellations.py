"""Decides which stored results a cancelled report (OBR-25 X) cancels."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from drivers.fhir.results.groups import CANCELLED, VOID, Group
from drivers.fhir.results.identity import (
    REPORTER,
    SENDER,
    WITHDRAWN,
    identifier_value,
    observed_value,
    path_of,
    result_paths,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.readings import is_in_other_report
from drivers.fhir.results.senders import is_other_reporter
from drivers.fhir.updates.server_state import UpdateRejectedError

OTHER_APPLICATION: Final = (
    "found results, and their cancellation (ORC-1 OC or CR) from another application (MSH-3), or the sender "
    "of the results is unknown: set ORC-1 to CA if it comes from the placer, or else send it as ORU^R01 with "
    "OBR-25 X"
)


def require_same_reporter(report: Group) -> None:
    """Reject an order message that would cancel another application's results, or those if they are late."""
    sender = next(iter(report.instruction("sender")), "")
    is_order_message = any(member.instruction("from-filler") for member in report.members)
    for stored in report.stored:
        if report.cancels_results and is_order_message and not report.is_late:
            is_doubtful = "result" in stored and is_other_reporter(sender, stored)
        else:
            canceller = identifier_value(stored, REPORTER) or identifier_value(stored, SENDER)
            is_overtaken = report.is_late and stored.get("status") == CANCELLED and "result" not in stored
            is_doubtful = is_overtaken and is_other_reporter(canceller, report.resource)
        if is_doubtful:
            raise UpdateRejectedError(OTHER_APPLICATION)


async def cancel_results(report: Group, lookup: ResultLookup, claimed: Collection[str]) -> None:
    """Cancel the results that a cancelled report omits, or names without a value.

    One with a value, such as the reason for the cancellation, has its own status. Raises
    `UpdateRejectedError` if that leaves all stored results valid.
    """
    if not report.cancels_results or report.is_late:
        return
    paths = [path for path in dict.fromkeys(result_paths(report.stored)) if path not in claimed]
    listed = [line for path in paths if (line := await lookup.read(path))]
    own = [line for line in listed if not await is_in_other_report(line, report, lookup)]
    report.cancelled = await lookup.filter_by_patient(report.subject, own)
    for group in report.observations:
        has_content = any(observed_value(entry["resource"]) for entry in group.entries)
        if not has_content and group.resource.get("status") != WITHDRAWN:
            group.later_status = CANCELLED
    if _repeats_all_results(report):
        raise UpdateRejectedError(
            "found a cancelled report (OBR-25 X) that repeats all its results as valid: set OBX-11 to X for "
            "those that are cancelled, or correct OBR-25"
        )


def _repeats_all_results(report: Group) -> bool:
    if all(stored.get("status") in {"registered", *VOID} for stored in report.stored):
        return False  # it has no results to cancel, at most the answers that came with its order
    if any((group.later_status or group.resource.get("status")) in VOID for group in report.observations):
        return False
    repeated = {
        path_of(line) for group in report.observations for line in group.stored if group.has_value(line)
    }
    return bool(repeated) and all(line.get("status") in VOID for line in report.cancelled)
