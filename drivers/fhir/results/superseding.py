"""Rewrites a transaction so that each result replaces its own earlier version, and nothing else."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.patient_types import filed_under
from drivers.fhir.rest.resources import token_query
from drivers.fhir.results.addenda import REPLACED
from drivers.fhir.results.authorities import require_same_authorities, require_same_specimen, with_authorities
from drivers.fhir.results.conclusions import with_conclusion
from drivers.fhir.results.groups import (
    CANCELLED,
    OBSERVATION,
    ORDER,
    REPORT,
    SPECIMEN,
    UNFINISHED,
    Effect,
    Group,
    Revision,
    group_entries,
)
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    TEXT,
    UNIQUE,
    WITHDRAWN,
    identifier_token,
    identifier_value,
    is_addendum,
    is_derived,
    objects,
    observed_value,
    path_of,
    reference_target,
    result_paths,
    section_of,
    targets,
    time_of,
    with_identifier_values,
    without_identity,
)
from drivers.fhir.results.lateness import (
    added_at,
    as_addendum,
    ended_by_result,
    is_overtaken_by,
    stamp_completion,
    stamp_message_time,
    status_from_result,
    was_only_omitted,
)
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.matching import Matcher
from drivers.fhir.results.numbers import FILLER, derived_urn, numbers_of
from drivers.fhir.results.originals import with_late_original, with_replaced_time
from drivers.fhir.results.readings import as_separate_reading
from drivers.fhir.results.report_numbers import adopt_stored_numbers
from drivers.fhir.results.resent_versions import with_replaced_version
from drivers.fhir.results.senders import separate_senders
from drivers.fhir.results.versions import continues
from drivers.fhir.updates.doubts import note_of, with_note
from drivers.fhir.updates.instructions import (
    NEW,
    BundleEntry,
    update_instructions,
    with_instructions,
    without_instructions,
)
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.pending import with_list
from drivers.fhir.updates.server_state import ServerState
from drivers.fhir.updates.sets import update_entry

_TIMES: Final = frozenset({"effectiveDateTime", "effectivePeriod"})
_MAY_BE_COPY: Final = (
    "May be outdated: an equal value of this report with another time has been corrected or withdrawn."
)


async def supersede(entries: list[BundleEntry], server: ServerState) -> list[BundleEntry]:
    """Return the entries with all results, reports, specimens and orders resolved against the server.

    An entry with an earlier version becomes a version-checked update of it. Entries are appended for the
    stored lines that the new version no longer has. Raises `UpdateRejectedError` if a correction is
    ambiguous.
    """
    entries = list(map(with_authorities, entries))  # copies, because matching changes their identifiers
    lookup = ResultLookup(server, entries)
    groups = group_entries(entries)
    await adopt_stored_numbers(groups, lookup)
    await separate_senders(groups, lookup)
    entries = [as_separate_reading(entry) for entry in entries]
    groups = group_entries(entries)
    if not groups:
        return entries
    await Matcher(lookup).match(groups)
    require_same_authorities(groups)
    rewriter = _Rewriter(lookup)
    # reports last, because they refer to the other resources
    for group in sorted(groups, key=lambda group: group.type_ == REPORT):
        if group.repeats is None:
            rewriter.rewrite(group)
        else:
            rewriter.refer_to(group.entries[0], group.repeats)
    rewritten = (rewriter.replaced.get(id(entry), entry) for entry in entries)
    return [*(entry for entry in rewritten if entry is not None), *rewriter.added]


class _Rewriter:
    """Collects the new entries of one transaction."""

    def __init__(self, lookup: ResultLookup) -> None:
        self._lookup: Final = lookup
        self._assigned: Final[set[str]] = set()  # see `_with_unused_identifier`
        # keyed by `id()` of the original entry; None removes the entry
        self.replaced: Final[dict[int, BundleEntry | None]] = {}
        self.added: Final[list[BundleEntry]] = []
        self._urls: Final[dict[str, str]] = {}  # path of a stored resource → fullUrl of its new version
        self._dropped: Final[set[str]] = set()  # paths and fullUrls of lines that their report must not list

    def rewrite(self, group: Group) -> None:
        """Pair the group's entries with its stored resources, and withdraw or update the stored ones left
        over.
        """
        if group.is_late and group.type_ == OBSERVATION:
            self.replaced.update(dict.fromkeys(map(id, group.entries)))
            self._dropped.update(entry.get("fullUrl", "") for entry in group.entries)
            changed = ((line, _after_late(line, group)) for line in group.stored)
            self.added.extend(update_entry(line, new) for line, new in changed if new != line)
            return
        for line in group.obsolete:
            self._withdraw(group, line)
        self.added.extend(
            update_entry(line, as_addendum(line)) for line in group.addenda if not added_at(line)
        )
        self.added.extend(
            update_entry(line, with_note(line, _MAY_BE_COPY, _MAY_BE_COPY)) for line in group.equal
        )
        pairs, surplus = _pair_with_stored(group)
        for entry, stored in pairs:
            if group.type_ == SPECIMEN and stored:
                require_same_specimen(entry["resource"], stored)
            identified = self._with_unused_identifier(group, entry, stored) if _is_section(group) else entry
            self.replaced[id(entry)] = self._entry(group, identified, stored)
        if group.type_ == OBSERVATION and group.effect is Effect.STATUS:
            self._share_status(group, surplus)
        elif group.type_ == OBSERVATION:
            for line in surplus:
                self._withdraw(
                    group, line if _keeps_time(group, line) else _update_line_identifiers(line, group)
                )
        elif group.type_ == ORDER:
            self._share_status(group, [stored for stored in surplus if stored in group.siblings])
        elif group.type_ == REPORT:  # drafts with other times, or a copy under a merged patient
            kept = [(filed_under(stored), time_of(stored)) for _, stored in pairs if stored]
            for report in surplus:
                if (filed_under(report), time_of(report)) not in kept:
                    self._withdraw(group, report)
        for line in group.cancelled:
            if line.get("status") not in {WITHDRAWN, CANCELLED} and not is_overtaken_by(group, line):
                self._add(group, line, _merge(line, {"status": CANCELLED}, {}))

    def refer_to(self, entry: BundleEntry, stored: Resource) -> None:
        """Make an entry stand for a stored result, which stays as it is."""
        condition = token_query("identifier", UNIQUE, identifier_value(stored, UNIQUE))
        request = {"method": "POST", "url": OBSERVATION, "ifNoneExist": condition}
        resource = {name: value for name, value in stored.items() if name not in {"id", "meta"}}
        self.replaced[id(entry)] = {**without_instructions(entry), "resource": resource, "request": request}
        self._urls[path_of(stored)] = entry.get("fullUrl", path_of(stored))

    def _with_unused_identifier(
        self, group: Group, entry: BundleEntry, stored: Resource | None
    ) -> BundleEntry:
        """Return the entry of a section with an identifier that no line of another section has."""
        given = unique = identifier_value(entry["resource"], UNIQUE)
        if stored and group.is_at_time_of(stored) and (own := identifier_value(stored, UNIQUE)):
            return with_identifier_values(entry, {given: own})
        while unique in self._assigned or self._lookup.with_identifiers(OBSERVATION, (UNIQUE, unique)):
            unique = derived_urn(f"{unique} next")
        self._assigned.add(unique)
        return with_identifier_values(entry, {given: unique})

    def _entry(self, group: Group, entry: BundleEntry, stored: Resource | None) -> BundleEntry:
        bare_entry, resource = without_instructions(entry), entry["resource"]
        if group.type_ == REPORT:
            resource = with_list(resource, "result", self._results(group, stored, resource))
        if group.note and entry["resource"].get("valueString") == group.resource.get("valueString"):
            resource = with_note(resource, REPLACED, group.note)
        if group.later_status:
            resource = {**resource, "status": group.later_status}
        is_mention = entry["request"].get("method") == "POST"  # created only if it is missing
        if group.type_ == ORDER and is_mention and (ended := ended_by_result(group, resource, stored)):
            return {**bare_entry, **(update_entry(stored, ended) if stored else {"resource": ended})}
        if stored is None:
            new = {**bare_entry, "resource": _stamped(group, entry, None, resource)}
            is_conditional = not is_mention and "?" in str(entry["request"].get("url"))
            return with_instructions(new, {NEW: ["true"]}) if is_conditional else new
        if is_mention:
            condition = token_query(
                "identifier", *next(filter(is_derived, map(identifier_token, stored["identifier"])))
            )
            return {**bare_entry, "request": {**entry["request"], "ifNoneExist": condition}}
        self._urls[path_of(stored)] = entry.get("fullUrl", path_of(stored))
        if group.type_ == ORDER and is_overtaken_by(group, stored):
            return {**bare_entry, **update_entry(stored, stored)}
        if group.is_late:  # a report still gains the results and the conclusion that the server lacks
            kept = with_list(stored, "result", resource.get("result", []))
            if group.type_ == REPORT:
                kept = with_late_original(kept, group)
                kept = stamp_completion(with_conclusion(group, entry["resource"], stored, kept), group)
            return {**bare_entry, **update_entry(stored, kept)}
        return {**bare_entry, **update_entry(stored, _next_version(group, entry, stored, resource))}

    def _results(self, group: Group, stored: Resource | None, resource: Resource) -> list[dict[str, Any]]:
        """Return the report's results: those that it had and still has, then the new ones.

        Those of the message are in its order, which is that of the lines of a text.
        """
        results: dict[str, dict[str, Any]] = {}
        for report in group.stored if len(group.entries) == 1 else [stored or {}]:
            for reference in objects(report.get("result")):
                path = reference_target(reference)
                if path in self._urls:
                    results[self._urls[path]] = {**reference, "reference": self._urls[path]}
                elif path not in self._dropped and path not in group.unlisted:
                    results[path or repr(reference)] = reference
        for reference in objects(resource.get("result")):
            if reference_target(reference) not in self._dropped:
                results.setdefault(reference_target(reference), reference)
        stated = dict.fromkeys(target for target in targets(resource, "result") if target in results)
        in_order = iter(stated)
        return [results[next(in_order) if target in stated else target] for target in results]

    def _share_status(self, group: Group, others: Sequence[Resource]) -> None:
        """Apply a message without a value to the stored lines, or services, that it does not repeat."""
        entry = group.entries[0]
        named = {name: value for name, value in entry["resource"].items() if name in {"status", *_TIMES}}
        if _is_cancelled(group):
            named["status"] = CANCELLED
        for stored in others:
            if _stays_invalid(group, stored) or is_overtaken_by(group, stored):
                continue
            if group.type_ == ORDER:  # a status message can also assign the filler number
                numbers = [] if numbers_of(stored, FILLER) else numbers_of(entry["resource"], FILLER)
                base, change = stored, {"status": named["status"], "identifier": numbers}
            elif _keeps_time(group, stored):
                base, change = stored, {"status": named["status"]}
            else:
                base, change = _update_line_identifiers(stored, group), named
            defaults = {"default": _instructions(group, entry).get("default", [])}
            self._add(group, stored, _merge(base, change, defaults))

    def _withdraw(self, group: Group, stored: Resource) -> None:
        self._dropped.add(path_of(stored))
        self._add(group, stored, _merge(stored, {"status": WITHDRAWN}, {}))

    def _add(self, group: Group, stored: Resource, resource: Resource) -> None:
        if group.type_ == OBSERVATION:
            resource = with_replaced_time(resource, group, stored)
        self.added.append(update_entry(stored, stamp_message_time(resource, group, stored)))


def _next_version(group: Group, entry: BundleEntry, stored: Resource, resource: Resource) -> Resource:
    """Return a stored resource with what the entry, whose content is `resource`, changes."""
    base = stored
    if group.type_ == ORDER and (status := status_from_result(group, stored)):
        resource = {**resource, "status": status}
    elif group.type_ == OBSERVATION and group.effect is not Effect.STATUS:
        base, resource = _next_content(group, entry, stored, resource)
    elif group.type_ == OBSERVATION and _stays_invalid(group, stored):
        resource = {**resource, "status": stored["status"]}
    if _keeps_time(group, stored):
        resource = {name: value for name, value in without_identity(resource).items() if name not in _TIMES}
    else:
        base = _with_former_time(base, group)
    resource = _merge(base, resource, _instructions(group, entry))
    if group.type_ in {OBSERVATION, REPORT}:
        resource = with_replaced_time(resource, group, stored)
    if group.type_ == OBSERVATION:
        resource = with_replaced_version(resource, group)
        if note_of(stored, _MAY_BE_COPY) and not group.revises and group.has_value(stored):
            resource = with_note(resource, _MAY_BE_COPY, _MAY_BE_COPY)  # it may only have been sent again
    return _in_stored_order(_stamped(group, entry, stored, resource), stored)


def _after_late(line: Resource, group: Group) -> Resource:
    """Return a stored line after an older version of it has arrived."""
    valid = [stored for stored in group.stored if stored.get("status") != WITHDRAWN]
    noted = [stored for stored in valid if note_of(stored, REPLACED)]
    if group.note and line in (noted or valid)[:1]:
        line = with_note(line, REPLACED, group.note)
    return with_late_original(line, group)


def _is_cancelled(group: Group) -> bool:
    return group.type_ == OBSERVATION and group.later_status == CANCELLED


def _stays_invalid(group: Group, stored: Resource) -> bool:
    """Return whether a status alone would bring a withdrawn or cancelled value back."""
    if stored.get("status") != CANCELLED or not observed_value(stored):
        return stored.get("status") == WITHDRAWN and not was_only_omitted(stored)
    return not observed_value(group.resource) and group.resource.get("status") not in {WITHDRAWN, CANCELLED}


def _instructions(group: Group, entry: BundleEntry) -> dict[str, list[str]]:
    """Return an entry's instructions. The status that its report gives a result is more than a default."""
    instructions = update_instructions(entry)
    if _is_cancelled(group):
        instructions["default"] = [part for part in instructions.get("default", ()) if part != "status"]
    return instructions


def _in_stored_order(resource: Resource, stored: Resource) -> Resource:
    """Keep the order of unchanged identifiers, so that a repeated message makes no new version."""
    new, old = objects(resource.get("identifier")), objects(stored.get("identifier"))
    is_same = len(new) == len(old) and all(identifier in old for identifier in new)
    return with_list(resource, "identifier", old) if is_same else resource


def _stamped(group: Group, entry: BundleEntry, stored: Resource | None, resource: Resource) -> Resource:
    """Return a resource with the time of its message and, for a report, its conclusion."""
    resource = stamp_message_time(resource, group, stored)
    if group.type_ != REPORT:
        return resource
    return stamp_completion(with_conclusion(group, entry["resource"], stored or {}, resource), group)


def _pair_with_stored(group: Group) -> tuple[list[tuple[BundleEntry, Resource | None]], list[Resource]]:
    """Pair each entry with the stored resource that has its identifier, or else with the next unpaired one.

    Return the pairs and the remaining stored resources.
    """
    left = sorted(group.stored, key=lambda stored: stored.get("status") == WITHDRAWN)
    if is_section := _is_section(group):
        listed = {path: index for index, path in enumerate(result_paths(group.earlier_reports))}
        left.sort(key=lambda stored: listed.get(path_of(stored), len(listed)))
    exact: dict[int, Resource] = {}
    for index, entry in enumerate(group.entries):
        if is_section:
            same = [stored for stored in left if group.effect is Effect.ADDS and continues(entry, stored)]
        else:
            token = UNIQUE, identifier_value(entry["resource"], UNIQUE)
            same = [
                stored for stored in left if token in map(identifier_token, objects(stored.get("identifier")))
            ]
        if same:
            exact[index] = same[0]
            left.remove(same[0])
    pairs = [
        (entry, exact.get(index) or (left.pop(0) if left else None))
        for index, entry in enumerate(group.entries)
    ]
    return pairs, left


def _is_section(group: Group) -> bool:
    """Return whether other lines of the report can have the identifiers that the map gives this result."""
    resource = group.resource
    return group.type_ == OBSERVATION and (
        group.effect is Effect.ADDS
        or bool(group.addenda)
        or bool(section_of(resource))
        or is_addendum(resource)
    )


def _keeps_time(group: Group, stored: Resource) -> bool:
    """Return whether the stored time is kept, along with the identifiers derived from it."""
    if group.type_ == ORDER:
        return group.revision is Revision.STATUS
    if not time_of(stored) or "effective" in group.instruction("delete"):
        return False
    if not group.time:
        return True
    if group.is_at_time_of(stored) or time_of(stored) == group.time or not identifier_value(stored, KEY):
        return False
    # An empty OBX-14 leaves the time alone unless OBR-7, which stands in for it, has changed.
    reports = group.report.stored if group.report and group.instruction("inherits-time") else []
    return group.revision is Revision.STATUS or any(time_of(report) == group.time for report in reports)


def _next_content(
    group: Group, entry: BundleEntry, stored: Resource, resource: Resource
) -> tuple[Resource, Resource]:
    """Return what stays of a stored result, and what is merged into it."""
    if group.effect is Effect.ADDS and continues(entry, stored) and stored.get("status") not in UNFINISHED:
        notes = objects(stored.get("note"))
        notes += [note for note in objects(resource.get("note")) if note not in notes]
        return stored, with_list(resource, "note", notes)
    return _without_content(stored, resource), resource


def _without_content(stored: Resource, resource: Resource) -> Resource:
    """Remove the stored value, flags and notes, which a version replaces as a unit."""
    old, new = observed_value(stored), observed_value(resource)
    outdated = {*old, "interpretation", "note"} - {"extension"}
    if list(_units(old)) != list(_units(new)):
        outdated.add("referenceRange")
    remaining = {name: value for name, value in stored.items() if name not in outdated}
    return with_list(
        remaining,
        "extension",
        [
            extension
            for extension in objects(remaining.get("extension"))
            if "valueAttachment" not in extension
        ],
    )


def _units(value: Mapping[str, Any]) -> Iterator[object]:
    return (quantity.get("code", quantity.get("unit")) for quantity in objects(value.get("valueQuantity")))


def _with_former_time(stored: Resource, group: Group) -> Resource:
    """Remove the derived identifiers, but keep those of former times to recognise late messages."""
    current = identifier_value(group.resource, KEY_AND_TIME)
    is_repeated = group.type_ == OBSERVATION and group.revision is Revision.NONE and _repeats(group, stored)
    former = [
        {**identifier, "use": "old"}
        for identifier in objects(stored.get("identifier"))
        if identifier.get("system") == KEY_AND_TIME and identifier.get("value") != current
        if identifier.get("use") == "old" or not is_repeated
    ]
    return with_list(stored, "identifier", [*objects(without_identity(stored).get("identifier")), *former])


def _repeats(group: Group, stored: Resource) -> bool:
    """Return whether only the message differs. Keeping an identifier for each would grow without limit."""
    return bool(group.instruction("unordered")) and time_of(stored) == group.time


def _update_line_identifiers(line: Resource, group: Group) -> Resource:
    """Return a stored line that the message does not repeat, updated with the identifiers for the group's
    time.
    """
    if group.is_at_time_of(line):
        return line
    shared = [
        identifier
        for identifier in objects(group.resource.get("identifier"))
        if identifier.get("system") in {KEY, KEY_AND_TIME, TEXT}
    ]
    return {**line, "identifier": [*objects(without_identity(line).get("identifier")), *shared]}


def _merge(stored: Resource, resource: Resource, instructions: Mapping[str, list[str]]) -> Resource:
    # results have no event times to compare with it
    return merge_resource(stored, resource, instructions, now_s=0)
