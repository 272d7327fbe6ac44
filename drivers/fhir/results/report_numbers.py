"""Gives a report the keys of its earlier version if only one of them states the authority of a number.

The keys of reports, results and specimens are hashes of texts that contain the number with its system. The
map passes these texts in the instruction `keys`, so that they can be hashed again with the stored system.
"""

from __future__ import annotations

from collections.abc import Sequence

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import REPORT, UNFINISHED, Group, Revision
from drivers.fhir.results.identity import (
    has_same_code,
    identifier_token,
    is_same_time,
    objects,
    time_of,
    with_identifier_values,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import (
    FILLER,
    PLACER,
    compare_number,
    compare_orders,
    derived_urn,
    kind_of,
    numbers_of,
    stored_form,
    value_tokens,
)
from drivers.fhir.updates.instructions import BundleEntry, update_instructions, with_instructions
from gateway.core.documents.clinical_identity import Match, select_match


async def adopt_stored_numbers(groups: Sequence[Group], lookup: ResultLookup) -> None:
    """Rewrite the entries of such reports in place. Raises `DoubtfulMatchError`."""
    reports = [
        group for group in groups if group.type_ == REPORT and group.subject and group.instruction("keys")
    ]
    await lookup.load_numbered(REPORT, [(report.subject, report.resource) for report in reports])
    for report in reports:
        numbered = lookup.with_identifiers(REPORT, *value_tokens(report.resource))
        earlier = _earlier_version(report, await lookup.filter_by_patient(report.subject, numbered))
        for number in numbers_of(report.resource, PLACER, FILLER) if earlier else ():
            stored = stored_form(number, numbers_of(earlier or {}, kind_of(number)))
            old, new = (" ".join(identifier_token(form)) for form in (number, stored))
            if old == new:
                continue
            for entry in report.entries:
                identifiers = objects(entry["resource"]["identifier"])
                identifiers = [stored if identifier == number else identifier for identifier in identifiers]
                entry["resource"] = {**entry["resource"], "identifier": identifiers}
            for entry in (entry for group in (report, *report.members) for entry in group.entries):
                entry.update(_with_number(entry, old, new))


def _earlier_version(report: Group, candidates: Sequence[Resource]) -> Resource | None:
    candidates = [stored for stored in candidates if has_same_code(stored, report.resource)]
    own = set(map(identifier_token, numbers_of(report.resource, PLACER, FILLER)))
    if all(
        own.issuperset(map(identifier_token, numbers_of(stored, PLACER, FILLER))) for stored in candidates
    ):
        return None
    compared = [(_compare(report.resource, stored), stored) for stored in candidates]
    compared = [pair for pair in compared if pair[0] is not Match.DIFFERENT]
    is_revision = report.cancels_results or any(
        group.revision is not Revision.NONE for group in (report, *report.observations)
    )
    compared = [pair for pair in compared if is_same_time(report.time, time_of(pair[1]))] or [
        pair for pair in compared if is_revision or pair[1].get("status") in UNFINISHED
    ]
    by_number = {}  # `Matcher` chooses among several uses of one number
    for match, stored in compared:
        number = numbers_of(stored, _key_kind(report.resource, stored))[0]
        if identifier_token(number) in own:
            return stored
        by_number[identifier_token(number)] = match, stored
    return select_match(by_number.values(), noun="report")


def _compare(report: Resource, stored: Resource) -> Match:
    if compare_orders(report, stored) in {Match.DIFFERENT, Match.CONFLICT}:
        return Match.DIFFERENT
    kind = _key_kind(report, stored)
    number, others = numbers_of(report, kind)[0], numbers_of(stored, kind)
    match = compare_number(number, others)
    # Analysers at two facilities count their samples independently.
    is_local = match is Match.POSSIBLE and not any("assigner" in item for item in (number, *others))
    return Match.DIFFERENT if is_local else match


def _key_kind(report: Resource, stored: Resource) -> str:
    return FILLER if numbers_of(report, FILLER) and numbers_of(stored, FILLER) else PLACER


def _with_number(entry: BundleEntry, old: str, new: str) -> BundleEntry:
    instructions = update_instructions(entry)
    if "keys" not in instructions:
        return entry
    texts = [text + time for text in instructions["keys"] for time in ("", *instructions.get("key-time", ()))]
    values = {derived_urn(text): derived_urn(text.replace(f"|{old}|", f"|{new}|")) for text in texts}
    changed = {
        name: [values.get(text) or text.replace(f" {old} ", f" {new} ") for text in listed]
        for name, listed in instructions.items()
    }
    return with_instructions(with_identifier_values(entry, values), changed)
