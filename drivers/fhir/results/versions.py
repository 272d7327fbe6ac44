"""Decides what a message replaces once its earlier version is known: all results, some, or none.

A message has only statuses, only an addendum, or content. Only content can withdraw what it omits, and only
if the site has declared that the sender repeats whole reports (`set: result`) or texts (`texts: whole`).
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import filed_under
from drivers.fhir.results.groups import CANCELLED, OBSERVATION, UNFINISHED, Effect, Group, Revision
from drivers.fhir.results.identity import (
    KEY,
    READING,
    TEXT,
    WITHDRAWN,
    has_same_code,
    identifier_value,
    is_addendum,
    is_legacy,
    observed_value,
    path_of,
    result_paths,
    section_of,
)
from drivers.fhir.results.lateness import (
    added_at,
    completes,
    has_known_stage,
    is_before_completion,
    is_before_whole_version,
    is_corrected,
    is_final,
    is_older,
    is_provisional,
    may_list_unfinished,
    sent_at,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.readings import is_in_other_report
from drivers.fhir.results.texts import require_no_gaps
from drivers.fhir.updates.instructions import BundleEntry, update_instructions
from drivers.fhir.updates.server_state import UpdateRejectedError
from drivers.fhir.updates.sets import RESULTS, omitted_status

_NUMBER: Final = re.compile(
    r"[<>= ]*[-+]?\d[\d,.:/ -]*\S*"
)  # such as `4,1 mmol/L`, which is stored as a string


def classify(groups: Sequence[Group]) -> None:
    """Set `effect` of the observations and reports, and `is_whole` of the reports, from the message alone."""
    for group in groups:
        if group.type_ == OBSERVATION:
            group.effect = _effect(group)
    for report in (group for group in groups if group.observations):
        classify_report(report)


def _effect(group: Group) -> Effect:
    if all(map(_is_status, group.entries)):
        return Effect.STATUS
    has_content = any(observed_value(entry["resource"]) for entry in group.entries)
    if group.instruction("addendum") or is_addendum(group.resource):
        return Effect.ADDS if has_content else Effect.STATUS
    is_emptied = group.revision is Revision.CORRECTION or "value" in group.instruction("delete")
    return Effect.REPLACES if has_content or is_emptied else Effect.STATUS


def classify_report(report: Group) -> None:
    """Set `effect` and `is_whole` of a report from the effects of its observations."""
    stated = [
        group
        for group in report.observations
        if group.effect is not Effect.STATUS and "dataAbsentReason" not in group.resource
    ]
    if not stated:
        return
    if all(group.effect is Effect.ADDS for group in stated):
        report.effect = Effect.ADDS
    else:
        report.effect = Effect.REPLACES
    texts = [entry["resource"] for group in stated for entry in group.entries if _is_text(entry["resource"])]
    is_repeated = _declares_reports(report) or (bool(texts) and "whole" in report.instruction("texts"))
    report.is_whole = is_repeated and report.effect is Effect.REPLACES and not all(map(_is_pending, stated))
    for group in report.observations:
        if group.effect is Effect.ADDS:
            group.effect = Effect.REPLACES if report.is_whole else Effect.ADDS
        elif group.effect is Effect.STATUS and not all(map(_is_status, group.entries)):  # OBX-5 is empty
            is_blank_line = any(has_same_code(group.resource, text) for text in texts)
            if is_blank_line and is_addendum(group.resource) and not report.is_whole:
                group.effect = Effect.ADDS
            elif (is_blank_line and report.is_whole) or (
                group.revision is Revision.REPORT and report.effect is Effect.REPLACES
            ):
                group.effect = Effect.REPLACES


def _texts(report: Group) -> Iterable[list[Group]]:
    """Return the lines of each text (TX, FT) of a report."""
    texts: dict[tuple[str, str], list[Group]] = {}
    for group in report.observations:
        if key := identifier_value(group.resource, TEXT):
            texts.setdefault((key, section_of(group.resource)), []).append(group)
    return texts.values()


def _is_status(entry: BundleEntry) -> bool:
    """Return whether an entry only finalises or withdraws its result."""
    return update_instructions(entry).get("revision") == [Revision.STATUS.value] or (
        entry["resource"].get("status") == WITHDRAWN
    )


def _is_text(result: Resource) -> bool:
    text = result.get("valueString")
    is_prose = isinstance(text, str) and "referenceRange" not in result and not _NUMBER.fullmatch(text)
    return is_prose or bool(identifier_value(result, TEXT))


def _declares_reports(report: Group) -> bool:
    if RESULTS not in report.instruction("set"):
        return False
    return bool(omitted_status(OBSERVATION, {"omitted": report.instruction("omitted")}))


def is_declared(report: Group | None) -> bool:
    """Return whether the site has declared that the sender of a report repeats at least its texts."""
    return report is not None and (_declares_reports(report) or "whole" in report.instruction("texts"))


def keep_earlier_addenda(groups: Sequence[Group]) -> None:
    """Leave in `Group.stored` of an addendum only what it repeats or completes.

    Successive addenda have the same code and time. Many senders mark each of them as a correction, so that
    status does not replace an earlier one either.
    """
    added: dict[Group | None, list[Group]] = {}
    for group in groups:
        if group.effect is Effect.ADDS and any("valueString" in entry["resource"] for entry in group.entries):
            added.setdefault(group.report, []).append(group)
        elif group.effect is Effect.ADDS and not observed_value(group.resource):  # a blank line
            group.stored = [line for line in group.stored if not observed_value(line)]
        elif group.effect is Effect.REPLACES and not group.is_provisional and (sent := sent_at(group)):
            # an addendum can overtake its text
            later = [line for line in group.stored if (time := added_at(line)) and sent.is_before(time)]
            group.stored = [line for line in group.stored if line not in later]
            group.addenda += later
    for addendum in added.values():
        is_repeated = all(
            any(continues(entry, line) for line in group.stored)
            for group in addendum
            for entry in group.entries
        )
        is_cumulative = all(
            line.get("status") == WITHDRAWN or _is_continued(group, line)
            for group in addendum
            for line in group.stored
        )
        for group in addendum:
            group.stored = [
                line
                for line in group.stored
                if line.get("status") in UNFINISHED
                or ((is_repeated or is_cumulative) and _is_continued(group, line))
            ]


def continues(entry: BundleEntry, line: Resource) -> bool:
    """Return whether an entry has the text of a stored line, possibly with further lines after it."""
    new, old = (str(result.get("valueString", "")) for result in (entry["resource"], line))
    return observed_value(entry["resource"]) == observed_value(line) or new.startswith(f"{old}\n")


def _is_continued(group: Group, line: Resource) -> bool:
    return any(continues(entry, line) for entry in group.entries)


def apply_stated_values(group: Group) -> None:
    """Let another value, or a blank line of a new text, replace the stored one instead of finalising it."""
    is_valid = group.effect is Effect.STATUS and group.resource.get("status") != WITHDRAWN
    valid = [line for line in group.stored if line.get("status") != WITHDRAWN]
    if is_valid and observed_value(group.resource) and not any(group.has_value(line) for line in valid):
        group.effect = Effect.REPLACES
    elif is_valid and group.report and group.revision is Revision.NONE and any(map(is_provisional, valid)):
        lines = next((lines for lines in _texts(group.report) if group in lines), [])
        if any(line.effect is Effect.REPLACES for line in lines):
            group.effect = Effect.REPLACES


def _is_pending(group: Group) -> bool:
    """Return whether a result is only announced. With the status `I`, a value is a mere placeholder."""
    pending = UNFINISHED if group.effect is Effect.STATUS else {"registered"}
    return all((group.later_status or entry["resource"].get("status")) in pending for entry in group.entries)


def reopens_final(group: Group, lines: Iterable[Resource]) -> bool:
    """Return whether an unfinished result would replace a final one. Only a correction does that."""
    is_unfinished = all(
        (group.later_status or item["resource"].get("status")) in UNFINISHED for item in group.entries
    )
    return is_unfinished and any(observed_value(line) and is_final(line) for line in lines)


def require_no_undoing(group: Group) -> None:
    """Reject a final result that would replace a corrected one with another value."""
    is_original = group.revision is Revision.NONE and group.resource.get("status") == "final"
    corrected = [line for line in group.stored if is_corrected(line)]
    if group.is_late or not is_original or group.effect is not Effect.REPLACES or is_declared(group.report):
        return
    if not all(map(group.has_value, corrected)):
        raise UpdateRejectedError(
            "found a final result that is newer than a stored correction, and differs from it: skip this "
            "message if it is an earlier version, otherwise send it with OBX-11 C"
        )


def reopens_final_report(report: Group) -> bool:
    """Return whether a version of a final report only announces results that are final."""
    is_reopening = report.resource.get("status") in UNFINISHED and any(map(is_final, report.stored))
    results = report.observations
    return is_reopening and bool(results) and all(reopens_final(group, group.stored) for group in results)


def require_all_values(group: Group) -> None:
    """Reject a change of only some of the final numbers or codes that nothing but their order tells apart."""
    if group.is_late or len(group.stored) <= len(group.entries) or not observed_value(group.resource):
        return
    if group.report and group.report.is_whole and _declares_reports(group.report):
        return
    values = [
        line
        for line in group.stored
        if line.get("status") not in {WITHDRAWN, CANCELLED, *UNFINISHED}
        if observed_value(line) and not _is_text(line)
    ]
    # Each of two merged records can have a copy of one result.
    copies = Counter(map(filed_under, values))
    is_equal = all(observed_value(line) == observed_value(values[0]) for line in values)
    if max(copies.values(), default=0) > len(group.entries) and not is_equal:
        hint = ". If some belong to another organism, number the organisms in OBX-4 and OBR-26.2"
        raise UpdateRejectedError(
            "found fewer values than the stored result has with this code, time and OBX-4, so it is unclear "
            "which are meant: repeat them all in their order, or set `whole_reports` on the route if this "
            f"sender sends whole reports{hint if group.instruction('parent') else ''}"
        )


async def replace_results(report: Group, lookup: ResultLookup, claimed: Collection[str]) -> None:
    """Fill `Group.obsolete` with the stored results that a whole version omits.

    If the server has a newer whole version, the results of this one are late instead.
    """
    if not _declares_reports(report):
        await _end_unfinished(report, lookup, claimed)
    if not is_declared(report):
        return
    in_scope = _scope(report)
    if report.is_late and is_before_whole_version(report):
        for group in report.observations:
            group.is_late = group.is_late or in_scope(group.resource)
        return
    if not report.is_whole:
        return
    paths = [path for path in dict.fromkeys(result_paths(report.stored)) if path not in claimed]
    listed = [line for path in paths if (line := await lookup.read(path))]
    texts = list(filter(_is_text, listed))
    omitted = [
        line
        for line in await lookup.filter_by_patient(report.subject, listed)
        if line.get("status") != WITHDRAWN and (identifier_value(line, KEY) or is_legacy(line))
        if in_scope(line) or _is_blank_line(line, texts)
        if not (is_older(report, line) and (report.is_late or is_addendum(line)))
    ]
    report.unlisted = {path_of(line) for line in omitted if await is_in_other_report(line, report, lookup)}
    report.obsolete += [
        line for line in omitted if path_of(line) not in report.unlisted and line not in report.obsolete
    ]
    if report.obsolete and not _declares_reports(report):
        require_no_gaps([group for group in report.observations if in_scope(group.resource)], report.obsolete)


async def _end_unfinished(report: Group, lookup: ResultLookup, claimed: Collection[str]) -> None:
    """Withdraw the unfinished results that a final report omits, in either order of arrival."""
    if report.is_late:
        for group in report.observations if is_before_completion(report) else ():
            group.is_late = group.is_late or (group.is_provisional and not group.is_reading)
    if completes(report) and not report.is_reading and any(map(may_list_unfinished, report.stored)):
        paths = [path for path in dict.fromkeys(result_paths(report.stored)) if path not in claimed]
        listed = [line for path in paths if (line := await lookup.read(path))]
        may_be_series = any(stored.get("status") in {"partial", "unknown"} for stored in report.stored)
        report.obsolete = [
            line
            for line in await lookup.filter_by_patient(report.subject, listed)
            if is_provisional(line) and not identifier_value(line, READING) and not is_older(report, line)
            if has_known_stage(line) or not may_be_series
        ]


def _is_blank_line(result: Resource, texts: Iterable[Resource]) -> bool:
    return not observed_value(result) and any(has_same_code(result, text) for text in texts)


async def omits_results(report: Group, lookup: ResultLookup) -> bool:
    """Return whether the stored report lists results, other than addenda, that this version leaves alone."""
    if _declares_reports(report):
        return False
    covered = [
        line
        for group in report.observations
        for line in (*group.stored, *group.obsolete, *filter(None, [group.repeats]))
    ]
    omitted = set(result_paths(report.stored)).difference(
        map(path_of, [*covered, *report.obsolete, *report.cancelled])
    )
    if not (report.is_whole or any("conclusion" in version for version in (report.resource, *report.stored))):
        return bool(omitted)  # not worth a request for each result
    for path in sorted(omitted):
        line = await lookup.read(path)
        if line and line.get("status") != WITHDRAWN and not (is_addendum(line) or added_at(line)):
            return True
    return False


def _scope(report: Group) -> Callable[[Resource], bool]:
    """Return a predicate for the results that a whole version of the report replaces."""
    if _declares_reports(report):
        return lambda _result: True
    texts = [group.resource for group in report.observations if _is_text(group.resource)]
    return lambda result: (
        _is_text(result)
        or ("valueQuantity" not in result and any(has_same_code(result, text) for text in texts))
    )
