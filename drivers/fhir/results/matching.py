"""Finds the stored resources that are the earlier version of each group of a transaction.

This module searches; `earlier_versions.py` decides among the versions that it finds.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.addenda import match_texts, note_replaced_lines
from drivers.fhir.results.cancellations import cancel_results, require_same_reporter
from drivers.fhir.results.claims import Claims
from drivers.fhir.results.earlier_versions import (
    are_copies,
    earlier_version,
    group_versions,
    identical_version,
    is_of_later_sample,
    possible_copies,
    require_same_sample,
)
from drivers.fhir.results.groups import (
    OBSERVATION,
    ORDER,
    REPORT,
    SPECIMEN,
    UNFINISHED,
    VOID,
    Effect,
    Group,
    Revision,
)
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    TEXT,
    UNIQUE,
    Token,
    first_coding,
    has_same_code,
    has_same_numbers,
    identifier_value,
    is_legacy,
    order_numbers,
    path_of,
    result_paths,
    targets,
    time_of,
)
from drivers.fhir.results.lateness import has_release_time, is_final, is_older, is_overtaken, later_status
from drivers.fhir.results.legacy import LegacyMatcher, is_of_report, legacy_tokens, require_certainty
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import FILLER, value_tokens
from drivers.fhir.results.orders import (
    OrderMatcher,
    is_numbered,
    require_no_foreign_order,
    require_same_patient,
)
from drivers.fhir.results.originals import require_one_original
from drivers.fhir.results.other_numbers import numbered_successor, require_no_original
from drivers.fhir.results.readings import (
    PANEL_RESULTS_MAX,
    changes_reading,
    is_same_reading,
    reading_tokens,
    readings_of_report,
    readings_under_other_numbers,
    repeated_reading,
)
from drivers.fhir.results.resent_versions import backdate, require_certain_order, require_new_correction
from drivers.fhir.results.texts import are_separate_findings, require_one_text
from drivers.fhir.results.versions import (
    apply_stated_values,
    classify,
    is_declared,
    keep_earlier_addenda,
    omits_results,
    reopens_final,
    reopens_final_report,
    replace_results,
    require_all_values,
    require_no_undoing,
)


class Matcher:
    """Fills `Group.stored`."""

    def __init__(self, lookup: ResultLookup) -> None:
        self._lookup: Final = lookup
        self._claims: Final = Claims(lookup)
        self._legacy: Final = LegacyMatcher(lookup, self._claims)

    async def match(self, groups: Sequence[Group]) -> None:
        """Match all groups. Raises `UpdateRejectedError` if the earlier version of a result is in doubt."""
        of_type = {
            type_: [group for group in groups if group.type_ == type_]
            for type_ in (OBSERVATION, REPORT, SPECIMEN, ORDER)
        }
        classify(groups)
        await OrderMatcher(self._lookup).match(list(filter(is_numbered, of_type[ORDER])))
        of_type[ORDER] = [order for order in of_type[ORDER] if not is_numbered(order)]
        for type_, type_groups in of_type.items():
            await self._load_same_time(type_, type_groups)
        for group in of_type[REPORT]:
            if "issued" in group.resource and not group.is_reading:
                versions = self._lookup.with_identifiers(REPORT, (KEY, group.key))
                backdate(group, await self._claims.available(group, versions))
        for type_, type_groups in of_type.items():
            await self._match_same_time(type_, type_groups)
        for group in of_type[REPORT]:
            if not group.stored:
                await self._match_report(group)
            await match_texts(group, self._lookup, self._claims)
        await self._match_observations(of_type[OBSERVATION])
        await self._match_readings(of_type[OBSERVATION])
        keep_earlier_addenda(of_type[OBSERVATION])
        for group in of_type[ORDER]:
            await self._match_order(group)
        for group in (*of_type[SPECIMEN], *of_type[ORDER]):
            if not group.stored:
                await self._match_through_report(group)
        for group in groups:
            if group.type_ == ORDER:
                await require_no_foreign_order(group, self._lookup)
        await self._find_outdated(of_type)

    async def _find_outdated(self, of_type: Mapping[str, Sequence[Group]]) -> None:
        """Decide which of the matched groups are late, and what the others withdraw or cancel."""
        for group in (*of_type[REPORT], *of_type[OBSERVATION]):
            group.is_late = group.is_late or is_overtaken(group)
            require_certain_order(group)
        for group in of_type[OBSERVATION]:
            group.later_status = later_status(group)
            apply_stated_values(group)
        for group in of_type[REPORT]:
            await cancel_results(group, self._lookup, self._claims.paths)
            self._claims.paths.update(map(path_of, group.cancelled))
            await replace_results(group, self._lookup, self._claims.paths)
            self._claims.paths.update(map(path_of, group.obsolete))
        for group in of_type[OBSERVATION]:
            group.is_late = group.is_late or reopens_final(group, group.stored)
            require_one_original(group)
            require_no_undoing(group)
            require_new_correction(group)
            require_all_values(group)
            group.equal = [line for line in group.equal if path_of(line) not in self._claims.paths]
            self._claims.paths.update(map(path_of, group.equal))
        for group in of_type[REPORT]:
            group.is_late = group.is_late or reopens_final_report(group)
            require_one_original(group)
            require_same_reporter(group)
            note_replaced_lines(group)
        for group in of_type[SPECIMEN]:
            group.is_late = bool(group.stored and group.report and group.report.is_late)
        for group in of_type[REPORT]:
            await require_no_original(group, self._lookup, self._claims)
            group.is_partial = await omits_results(group, self._lookup)

    # The usual case: one search for each type of resource

    async def _load_same_time(self, type_: str, groups: Sequence[Group]) -> None:
        tokens = []
        for group in groups:
            tokens += [
                (KEY_AND_TIME, identifier_value(group.resource, KEY_AND_TIME)),
                (KEY_AND_TIME, group.key),
            ]
            tokens += legacy_tokens(group)
            tokens += reading_tokens(group)
            if group.instruction("unordered"):
                tokens.append((KEY, group.key))
        await self._lookup.load(type_, tokens)

    async def _match_same_time(self, type_: str, groups: Sequence[Group]) -> None:
        lookup = self._lookup
        for group in groups:
            unique_tokens = [(UNIQUE, identifier_value(entry["resource"], UNIQUE)) for entry in group.entries]
            self._claims.add(group, lookup.with_identifiers(type_, *unique_tokens))
            await require_same_patient(group, lookup)
        for group in groups:
            token = KEY_AND_TIME, identifier_value(group.resource, KEY_AND_TIME)
            same = await self._claims.available(group, lookup.with_identifiers(type_, token))
            self._claims.add(group, filter(group.is_at_time_of, same))
            if not group.stored:  # the remaining resources had this time before it was corrected
                self._claims.add(group, (moved for moved in same if is_older(group, moved)))
                group.is_late = bool(group.stored)
        await self._legacy.match_same_time(groups)
        for group in groups:
            if not group.stored:  # announced before its time was known
                timeless = lookup.with_identifiers(type_, (KEY_AND_TIME, group.key))
                self._claims.add(group, filter(_awaits_time, await self._claims.available(group, timeless)))
            if not group.stored and group.revision is Revision.NONE and group.instruction("unordered"):
                others = await self._claims.available(group, lookup.with_identifiers(type_, (KEY, group.key)))
                self._claims.add(group, identical_version(group, group_versions(others)))

    # Versions with another time

    async def _at_any_time(self, group: Group) -> list[Resource]:
        """Return the patient's unclaimed resources with the group's key, or one that it may have had."""
        lookup, keys = self._lookup, _keys(group)
        by_value = value_tokens(group.resource) if group.type_ == REPORT and group.subject else []
        await lookup.load(group.type_, by_value or keys, subject=group.subject)  # by value: loaded already
        current = lookup.with_identifiers(group.type_, *keys)
        return await self._claims.available(group, [*current, *await self._legacy.at_any_time(group)])

    async def _match_report(self, report: Group) -> None:
        matched = {path_of(resource) for group in report.observations for resource in group.stored}
        versions = group_versions(await self._at_any_time(report))
        listing = (version for version in versions if not matched.isdisjoint(result_paths(version)))
        numbered = [version for version in versions if has_same_numbers(version[0], report.resource)]
        if (version := next(listing, None)) is None:
            version = earlier_version(report, numbered)
            if version and report.revises and is_of_later_sample(report, version[0]):
                results = [await self._lookup.read(path) for path in result_paths(version)]
                require_same_sample(report, list(filter(None, results)))
        self._claims.add(report, version)
        if not report.stored and (successor := await numbered_successor(report, self._lookup, self._claims)):
            self._claims.add(report, [successor])
            for group in (report, *report.observations):
                group.is_late = True

    async def _match_observations(self, groups: Sequence[Group]) -> None:
        """Match revisions first, so that an original in the same message does not take their result."""
        unmatched = sorted((group for group in groups if not group.stored), key=lambda item: not item.revises)
        searched = [group for group in unmatched if self._may_have_other_time(group)]
        for subject in dict.fromkeys(group.subject for group in searched):
            keys = [key for group in searched if group.subject == subject for key in _keys(group)]
            await self._lookup.load(OBSERVATION, keys, subject=subject)
        for group in unmatched:
            lines = await self._at_any_time(group) if group in searched else []
            if await self._legacy.match_original(group):
                continue
            lines = _of_same_report(group, lines)
            version = earlier_version(group, group_versions(lines)) if lines else []
            if group.revises:
                require_certainty(group, version)
            self._claims.add(group, version)
        for group in groups:
            is_restated = group.effect is Effect.REPLACES and group.instruction("restates-text")
            if is_restated and not group.is_late and not is_declared(group.report):
                await self._find_obsolete_lines(group)
            elif group.revises and not group.is_reading and self._may_have_copies(group):
                await self._find_copies(group)

    def _may_have_copies(self, group: Group) -> bool:
        is_released = any(map(has_release_time, group.stored))
        has_others = not self._claims.paths.issuperset(result_paths(group.earlier_reports))
        return is_released or (has_others and any(map(is_final, group.stored)))

    async def _find_copies(self, group: Group) -> None:
        """Find the other releases of the value that a correction or cancellation replaces."""
        others = group.report.observations if group.report else []
        if any(other.key == group.key and other is not group for other in others):
            return  # the message itself has a series
        lines = _of_same_report(group, await self._at_any_time(group))
        lines = [line for line in lines if line.get("status") not in VOID and not is_older(group, line)]
        if are_copies([group.stored, *group_versions(lines)]):
            group.obsolete = lines
            self._claims.paths.update(map(path_of, lines))
        else:
            group.equal = possible_copies(group, lines)

    def _may_have_other_time(self, group: Group) -> bool:
        """Return False if a search for other versions of an observation is certainly useless."""
        if group.revises or group.revision is Revision.REPORT or order_numbers(group.resource, FILLER):
            return True
        listed = result_paths(group.earlier_reports)
        is_series = bool(group.time) and (
            group.is_reading or ("valueQuantity" in group.resource and len(listed) > PANEL_RESULTS_MAX)
        )
        return not is_series and not self._claims.paths.issuperset(listed)

    async def _match_readings(self, groups: Sequence[Group]) -> None:
        """Match the readings that the server has only under the number of an earlier message."""
        unmatched = [group for group in groups if not group.stored]
        merged = await readings_under_other_numbers(unmatched, self._lookup)
        for group in unmatched:
            same = self._lookup.with_identifiers(OBSERVATION, *reading_tokens(group))
            if reading_tokens(group):
                same += [other for other in merged if is_same_reading(other, group.resource)]
            stored = repeated_reading(group, await self._claims.available(group, same)) if same else None
            # A PID without a patient is still in the transaction, but its earlier readings have no subject.
            unowned = [
                item for item in same if "subject" not in item and path_of(item) not in self._claims.paths
            ]
            repeated = stored or repeated_reading(group, unowned)
            if repeated is not None and not changes_reading(group, repeated):
                group.repeats = repeated
                self._claims.paths.add(path_of(repeated))
            elif stored is not None:
                self._claims.add(group, [stored])
            elif group.revision in {Revision.CORRECTION, Revision.STATUS}:
                shared = await self._claims.available(group, await readings_of_report(group, self._lookup))
                self._claims.add(group, shared if len(shared) == 1 else [])

    async def _find_obsolete_lines(self, group: Group) -> None:
        """Find the separately numbered lines that a corrected or final text does not repeat."""
        earlier = group.earlier_reports
        if group.revision is Revision.NONE and not any(report.get("status") != "final" for report in earlier):
            return
        token = TEXT, identifier_value(group.resource, TEXT)
        await self._lookup.load(OBSERVATION, [token], subject=group.subject)
        lines = self._lookup.with_identifiers(OBSERVATION, token)
        if all(map(is_legacy, group.stored)):
            listed = [await self._lookup.read(path) for path in result_paths(earlier)]
            legacy = [line for line in listed if line and is_legacy(line) and "valueString" in line]
            lines += [line for line in legacy if has_same_code(line, group.resource)]
        times = {time_of(resource) for resource in group.stored or [group.resource, *earlier]}
        lines = [line for line in await self._claims.available(group, lines) if time_of(line) in times]
        if group.revision is Revision.NONE:
            lines = [line for line in lines if line.get("status") in UNFINISHED and not is_older(group, line)]
        others = [await self._lookup.read(path) for path in result_paths(earlier)] if lines else []
        group.obsolete = [] if are_separate_findings(lines, [other for other in others if other]) else lines
        require_one_text(group)
        self._claims.paths.update(map(path_of, group.obsolete))

    async def _match_order(self, order: Group) -> None:
        if order.revision is Revision.STATUS:  # it names no service, so it applies to the whole order
            self._claims.add(order, await self._at_any_time(order))
            order.siblings = order.stored
        elif order.revision is Revision.CORRECTION and not order.stored:
            services = await self._at_any_time(order)
            self._claims.add(order, filter(is_legacy, services))
            # a newer status message for the whole order arrived before the order itself
            for stored in services:
                if not first_coding(stored) and is_older(order, stored):
                    order.later_status = str(stored.get("status", ""))

    async def _match_through_report(self, group: Group) -> None:
        """Find a specimen or order among those that the report's earlier version refers to."""
        element = "specimen" if group.type_ == SPECIMEN else "basedOn"
        paths = [path for report in group.earlier_reports for path in targets(report, element)]
        referenced = [resource for path in paths if (resource := await self._lookup.read(path)) is not None]
        numbers = order_numbers(group.resource, "PLAC", "FILL")
        for resource in await self._claims.available(group, referenced):
            if is_legacy(resource) or (group.type_ == SPECIMEN and _has_new_filler_number(group)):
                fits = order_numbers(resource, "PLAC", "FILL") == numbers
            else:
                fits = identifier_value(resource, KEY) == group.key
            if fits and resource.get("resourceType") == group.type_:
                self._claims.add(group, [resource])


def _keys(group: Group) -> list[Token]:
    return [(KEY, key) for key in (group.key, *group.instruction("alias"))]


def _of_same_report(group: Group, lines: Iterable[Resource]) -> list[Resource]:
    """Return the lines that are not of another use of the order number. OBX-21 needs no report."""
    is_identified = group.report is None or bool(order_numbers(group.resource, FILLER))
    listed = set(result_paths(group.earlier_reports))
    return [
        line
        for line in lines
        if (
            is_of_report(group, line, listed) if is_legacy(line) else is_identified or path_of(line) in listed
        )
    ]


def _awaits_time(stored: Resource) -> bool:
    is_unfinished = stored.get("resourceType") == SPECIMEN or stored.get("status") in UNFINISHED
    return is_unfinished and not time_of(stored)


def _has_new_filler_number(group: Group) -> bool:
    """Return whether the group's report has a filler number that its stored version lacks."""
    has_number = group.report is not None and bool(order_numbers(group.report.resource, "FILL"))
    return has_number and not any(order_numbers(report, "FILL") for report in group.earlier_reports)
