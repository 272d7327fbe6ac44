"""Decides which stored resources are the earlier version of each group of a transaction."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.cancellations import cancel_results
from drivers.fhir.results.evidence import (
    FAR_S,
    NEAR_S,
    UNFINISHED,
    Version,
    awaits_time,
    belongs_to,
    choose,
    group_versions,
    has_same_numbers,
    has_value,
    is_of_unknown_sample,
    is_orphan,
    is_recent,
    moved_with_report,
    plausible,
    result_paths,
    time_distance,
)
from drivers.fhir.results.groups import (
    CANCELLED,
    CORRECTIONS,
    OBSERVATION,
    ORDER,
    REPORT,
    SPECIMEN,
    Effect,
    Group,
    Revision,
)
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    TEXT,
    UNIQUE,
    first_coding,
    has_same_code,
    identifier_value,
    is_legacy,
    legacy_token,
    observed_value,
    order_numbers,
    path_of,
    targets,
    time_of,
)
from drivers.fhir.results.lateness import (
    is_corrected,
    is_older,
    is_overtaken,
    lacks_original,
    later_status,
    reported_at,
    sent_at,
)
from drivers.fhir.results.leftovers import Leftovers
from drivers.fhir.results.legacy import at_same_time, by_position, require_certainty, was_stored_before
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import value_tokens
from drivers.fhir.results.orders import (
    OrderMatcher,
    is_numbered,
    require_no_foreign_order,
    require_same_patient,
)
from drivers.fhir.results.originals import (
    PANEL_RESULTS_MAX,
    earlier_in_report,
    find_identical_version,
    finished_report,
    is_same_instant,
    may_finish,
    require_same_final_values,
    require_same_sample,
)
from drivers.fhir.results.readings import (
    changes_reading,
    reading_tokens,
    readings_of_report,
    repeated_reading,
)
from drivers.fhir.results.resent_versions import backdate, require_certain_order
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
)
from drivers.fhir.updates.server_state import UpdateRejectedError

_TEXT: Final = "<text>"  # placeholder in the instruction `legacy-pattern`


class Matcher:
    """Fills `Group.stored`. Each stored resource is assigned to at most one group."""

    def __init__(self, lookup: ResultLookup) -> None:
        self._lookup: Final = lookup
        self._claimed: Final[set[str]] = set()
        self._paired: Final[set[Group]] = set()  # points of a legacy series that were matched by position
        # reports whose message is older than a stored report with a different time
        self._preceding: Final[set[Group]] = set()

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
            token = KEY_AND_TIME, identifier_value(group.resource, KEY_AND_TIME)
            if "issued" in group.resource:
                backdate(group, await self._available(group, self._lookup.with_identifiers(REPORT, token)))
        for type_, type_groups in of_type.items():
            await self._match_same_time(type_, type_groups)
        for group in of_type[REPORT]:
            if not group.stored:
                await self._match_report(group)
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
            await cancel_results(group, self._lookup, self._claimed)
            self._claimed.update(map(path_of, group.cancelled))
            await replace_results(group, self._lookup, self._claimed)
            self._claimed.update(map(path_of, group.obsolete))
        for group in of_type[OBSERVATION]:
            group.is_late = group.is_late or reopens_final(group, group.stored)
            require_all_values(group)
        for group in of_type[REPORT]:
            group.is_late = group.is_late or reopens_final_report(group)
        for group in of_type[SPECIMEN]:
            group.is_late = bool(group.stored and group.report and group.report.is_late)
        leftovers = Leftovers(self._lookup, self._claimed)
        for group in of_type[REPORT]:
            await leftovers.resolve(group)
            group.is_partial = await omits_results(group, self._lookup)

    def _claim(self, group: Group, resources: Iterable[Resource]) -> None:
        for resource in resources:
            if path_of(resource) not in self._claimed and group.is_same_section(resource):
                self._claimed.add(path_of(resource))
                group.stored.append(resource)

    async def _available(self, group: Group, resources: Iterable[Resource]) -> list[Resource]:
        """Return the resources of the group's patient that no group has claimed."""
        unique = {path_of(resource): resource for resource in resources if group.is_same_section(resource)}
        unclaimed = [resource for path, resource in unique.items() if path not in self._claimed]
        return await self._lookup.filter_by_patient(group.subject, unclaimed)

    # The usual case: one search for each type of resource

    async def _load_same_time(self, type_: str, groups: Sequence[Group]) -> None:
        tokens = []
        for group in groups:
            tokens += [
                (KEY_AND_TIME, identifier_value(group.resource, KEY_AND_TIME)),
                (KEY_AND_TIME, group.key),
            ]
            tokens += map(legacy_token, group.instruction("legacy"))
            tokens += reading_tokens(group)
            if group.instruction("unordered"):
                tokens.append((KEY, group.key))
        await self._lookup.load(type_, tokens)

    async def _match_same_time(self, type_: str, groups: Sequence[Group]) -> None:
        lookup = self._lookup
        for group in groups:
            unique_tokens = [(UNIQUE, identifier_value(entry["resource"], UNIQUE)) for entry in group.entries]
            self._claim(group, lookup.with_identifiers(type_, *unique_tokens))
            await require_same_patient(group, lookup)
        if type_ == OBSERVATION:
            await self._match_legacy_series(groups)
        shared: list[tuple[Group, list[Resource]]] = []
        for group in groups:
            same = lookup.with_identifiers(
                type_, (KEY_AND_TIME, identifier_value(group.resource, KEY_AND_TIME))
            )
            same = await self._available(group, same)
            self._claim(group, filter(group.is_at_time_of, same))
            if not group.stored:  # the remaining resources had this time before it was corrected
                self._claim(group, (moved for moved in same if is_older(group, moved)))
                group.is_late = bool(group.stored)
            texts = [] if group in self._paired else self._matched_legacy_texts(group)
            legacy = at_same_time(group, await self._legacy(group, texts))
            # Groups can share a legacy text. Each gets its own lines before any gets the surplus.
            self._claim(group, legacy[: len(group.entries)])
            shared.append((group, legacy))
        for group, legacy in shared:
            self._claim(group, legacy)
        for group in groups:
            if not group.stored:  # announced before its time was known
                timeless = await self._available(
                    group, lookup.with_identifiers(type_, (KEY_AND_TIME, group.key))
                )
                self._claim(
                    group, (stored for stored in timeless if awaits_time(stored) or _cancels(stored, group))
                )
            if not group.stored and group.revision is Revision.NONE and group.instruction("unordered"):
                others = await self._available(group, lookup.with_identifiers(type_, (KEY, group.key)))
                self._claim(group, find_identical_version(group, group_versions(others)))

    def _matched_legacy_texts(self, group: Group) -> list[str]:
        """Return the group's legacy texts for which the first search found a resource."""
        texts = group.instruction("legacy")
        return [text for text in texts if self._lookup.with_identifiers(group.type_, legacy_token(text))]

    async def _match_legacy_series(self, groups: Sequence[Group]) -> None:
        series: dict[tuple[str, str], list[Group]] = {}
        for group in groups:
            for text in () if group.stored else self._matched_legacy_texts(group):
                series.setdefault((group.subject, text), []).append(group)
        for (_, text), points in series.items():
            if len(points) > 1:
                for group, line in by_position(points, await self._legacy(points[0], [text])):
                    self._claim(group, [line])
                    self._paired.add(group)

    async def _legacy(self, group: Group, texts: Iterable[str]) -> list[Resource]:
        lines = [line for text in texts for line in await self._lookup.legacy_lines(group.type_, text)]
        lines = await self._available(group, filter(is_legacy, lines))
        if len(lines) > 1 and "code" in group.resource:  # some senders repeat one OBX-21 for several codes
            return [line for line in lines if has_same_code(line, group.resource)]
        return lines

    async def _at_any_time(self, group: Group, *aliases: str) -> list[Resource]:
        """Return the patient's resources of any time that match by key or alias, or if legacy, by order
        number and code.
        """
        lookup, type_ = self._lookup, group.type_
        numbers = [] if type_ == OBSERVATION else sorted(order_numbers(group.resource, "PLAC", "FILL"))
        keys = [(KEY, key) for key in (group.key, *aliases)]
        by_value = value_tokens(group.resource) if type_ == REPORT and group.subject else []  # loaded already
        await lookup.load(type_, by_value or [*keys, *numbers], subject=group.subject)
        numbered = [
            resource
            for resource in lookup.with_identifiers(type_, *numbers)
            if is_legacy(resource)
            and ("code" not in group.resource or has_same_code(resource, group.resource))
            if has_same_numbers(resource, group.resource)
        ]
        current = await self._available(group, [*lookup.with_identifiers(type_, *keys), *numbered])
        texts = group.instruction("legacy") if type_ == OBSERVATION else self._matched_legacy_texts(group)
        legacy = await self._legacy(group, texts)
        return list({path_of(resource): resource for resource in (*current, *legacy)}.values())

    # Corrections

    async def _match_report(self, report: Group) -> None:
        observations = report.observations
        revisions = {group.revision for group in (report, *observations)}
        matched = {path_of(resource) for group in observations for resource in group.stored}
        versions = group_versions(await self._at_any_time(report, *report.instruction("alias")))
        if listing := [version for version in versions if not matched.isdisjoint(result_paths(version))]:
            self._claim(report, listing[0])
            return
        if any(is_older(report, version[0]) for version in versions):
            self._preceding.add(report)
        numbered = [version for version in versions if has_same_numbers(version[0], report.resource)]
        same = [version for version in numbered if time_distance(report, version) == 0]
        is_original = revisions == {Revision.NONE} and not matched and not report.cancels_results
        if is_original:  # the same report with another offset, or before it had a filler number
            repeats = [
                version
                for version in same
                if is_same_instant(report, version) or not order_numbers(version[0], "FILL")
            ]
            self._claim(report, (version[0] for version in repeats))
            numbered = [version for version in numbered if (time_distance(report, version) or 0) < NEAR_S]
            if same or len(numbered) != 1 or not may_finish(report, numbered[0]):
                return
        elif not same and (matched or (report.time and revisions.isdisjoint(CORRECTIONS))):
            return
        if report.cancels_results:
            numbered = [version for version in numbered if is_recent(report, version)]
        equal: set[str] = set()
        compared: set[str] = set()
        for group in observations if numbered and len(same) != 1 else ():
            lines = await self._at_any_time(group, *group.instruction("alias"))
            equal |= {path_of(line) for line in lines if has_value(group, line)}
            compared |= set(map(path_of, lines)) if observed_value(group.resource) else set()

        def has_equal_value(version: Version) -> bool:
            return not equal.isdisjoint(result_paths(version))

        if is_original:
            finished = finished_report(report, numbered, has_equal_value)
            changed = sorted((compared - equal).intersection(result_paths(finished)))
            require_same_final_values(finished, [await self._lookup.read(path) for path in changed])
            self._claim(report, finished)
            return
        versions = same or plausible(report, numbered, has_equal_value)
        chosen = choose(report, versions, has_equal_value)
        # Different samples often share some values, such as "negative".
        if chosen and (not has_equal_value(chosen) or (compared - equal).intersection(result_paths(chosen))):
            require_same_sample(report, chosen)
        self._claim(report, chosen)

    async def _match_observations(self, groups: Sequence[Group]) -> None:
        """Match the observations, revisions first, so that the resources they replace do not make other
        matches ambiguous.
        """
        for group in sorted(groups, key=lambda group: group.revision is Revision.REPORT):
            if not group.stored and group.revision is not Revision.NONE:
                await self._match_revision(group)
        for group in groups:
            if not group.stored and group.revision is Revision.NONE:
                await self._match_original(group)
        for group in groups:
            is_restated = group.effect is Effect.REPLACES and group.instruction("restates-text")
            if is_restated and not group.is_late and not is_declared(group.report):
                await self._find_obsolete_lines(group)

    async def _match_readings(self, groups: Sequence[Group]) -> None:
        """Match the readings that the server has only under the number of an earlier message."""
        for group in (group for group in groups if not group.stored):
            same = self._lookup.with_identifiers(OBSERVATION, *reading_tokens(group))
            stored = repeated_reading(group, await self._available(group, same)) if same else None
            # A PID without a patient is still in the transaction, but its earlier readings have no subject.
            unowned = [item for item in same if "subject" not in item and path_of(item) not in self._claimed]
            repeated = stored or repeated_reading(group, unowned)
            if repeated is not None and not changes_reading(group, repeated):
                group.repeats = repeated
                self._claimed.add(path_of(repeated))
            elif stored is not None:
                self._claim(group, [stored])
            elif group.revision in {Revision.CORRECTION, Revision.STATUS}:
                shared = await self._available(group, await readings_of_report(group, self._lookup))
                self._claim(group, shared if len(shared) == 1 else [])

    async def _match_original(self, group: Group) -> None:
        """Match an observation that is not a revision, and has no stored version of its key and time."""
        earlier = group.earlier_reports
        lines = await self._legacy(group, self._matched_legacy_texts(group))
        if not lines and any(map(is_legacy, earlier)):
            lines = await self._find_renamed_lines(group, earlier)
        lines = lines or await self._under_alias(group)
        self._claim(group, at_same_time(group, lines))
        if not group.stored and group.report and 0 < len(result_paths(earlier)) <= PANEL_RESULTS_MAX:
            listed = [line for line in await self._at_any_time(group) if not is_legacy(line)]
            versions = [version for version in group_versions(listed) if belongs_to(version, earlier)]
            aliased = [line for line in lines if not is_legacy(line) and line.get("status") in UNFINISHED]
            versions = versions or group_versions(aliased)
            is_series = any(
                observation.stored and observation.key == group.key
                for observation in group.report.observations
            )
            self._claim(group, earlier_in_report(group, versions, is_series=is_series))
            if not group.stored and not is_series and group.instruction("inherits-time"):
                for version in versions:  # a pending result has no time of its own yet
                    self._claim(group, version if reopens_final(group, version) else [])
        if group.stored:
            return
        require_certainty(group, lines)
        if group.report not in self._preceding and not any(is_older(group, report) for report in earlier):
            return
        for line in await self._at_any_time(group):
            is_near = (time_distance(group, [line]) or 0) <= FAR_S
            may_have_moved = is_near and (is_corrected(line) or not earlier)
            if may_have_moved and lacks_original(line) and is_older(group, line):
                raise UpdateRejectedError(
                    "found a newer correction with this patient, order number and code at another time, "
                    "whose original has not arrived: skip this message if it is that original, otherwise "
                    "have it sent again with a new MSH-7"
                )

    async def _match_revision(self, group: Group) -> None:
        earlier = group.earlier_reports
        candidates = await self._at_any_time(group)
        if not any(map(is_legacy, candidates)):
            candidates += await self._find_renamed_lines(group, earlier)
        if earlier and not any(belongs_to([line], earlier) for line in candidates):
            candidates += await self._under_alias(group)
        if group.revision is Revision.REPORT:
            candidates = [line for line in candidates if not was_stored_before(group, line)]
        versions = group_versions(candidates)

        def has_equal_value(version: Version) -> bool:
            return any(has_value(group, line) for line in version)

        if same := [version for version in versions if time_distance(group, version) == 0]:
            versions = same
        else:
            if earlier:
                versions = [version for version in versions if belongs_to(version, earlier)]
            elif is_of_unknown_sample(group):
                versions = [version for version in versions if is_orphan(group, version)]
            if not (earlier and group.report and group.report.time):  # else the report identifies the sample
                versions = plausible(group, versions, has_equal_value)
            if group.revision is Revision.REPORT:
                versions = moved_with_report(group, versions)
        chosen = choose(group, versions, has_equal_value)
        require_certainty(group, chosen)
        self._claim(group, chosen)

    async def _under_alias(self, group: Group) -> list[Resource]:
        """Return the report's lines that were sent without the filler number, or with or without OBX-4 1."""
        earlier = group.earlier_reports
        if not earlier:
            return []
        tokens = [(KEY, key) for key in group.instruction("alias")]
        await self._lookup.load(OBSERVATION, tokens, subject=group.subject)
        lines = await self._available(group, self._lookup.with_identifiers(OBSERVATION, *tokens))
        if any(map(is_legacy, earlier)):
            lines += await self._legacy(group, group.instruction("legacy-alias"))
        lines = [line for line in lines if belongs_to([line], earlier)]
        if group.revision in {Revision.CORRECTION, Revision.STATUS} or _has_new_filler_number(group):
            return lines
        return [line for line in lines if line.get("status") in UNFINISHED]

    async def _find_renamed_lines(self, group: Group, reports: Sequence[Resource]) -> list[Resource]:
        """Return the legacy lines of an observation that were sent with another text for the code."""
        patterns = group.instruction("legacy-pattern")
        texts: list[str] = []
        for path in result_paths(reports) if patterns else ():
            line = await self._lookup.read(path)
            if line is not None and is_legacy(line) and has_same_code(line, group.resource):
                display = str(first_coding(line).get("display", ""))
                texts += [pattern.replace(_TEXT, display) for pattern in patterns]
        return await self._legacy(group, dict.fromkeys(texts))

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
        lines = [line for line in await self._available(group, lines) if time_of(line) in times]
        if group.revision is Revision.NONE:
            lines = [line for line in lines if line.get("status") in UNFINISHED and not is_older(group, line)]
        others = [await self._lookup.read(path) for path in result_paths(earlier)] if lines else []
        group.obsolete = [] if are_separate_findings(lines, [other for other in others if other]) else lines
        require_one_text(group)
        self._claimed.update(map(path_of, group.obsolete))

    async def _match_order(self, order: Group) -> None:
        if order.revision is Revision.STATUS:  # it names no service, so it applies to the whole order
            self._claim(order, await self._at_any_time(order))
            order.siblings = order.stored
        elif order.revision is Revision.CORRECTION and not order.stored:
            services = await self._at_any_time(order)
            self._claim(order, filter(is_legacy, services))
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
        for resource in await self._available(group, referenced):
            if is_legacy(resource) or (group.type_ == SPECIMEN and _has_new_filler_number(group)):
                fits = order_numbers(resource, "PLAC", "FILL") == numbers
            else:
                fits = identifier_value(resource, KEY) == group.key
            if fits and resource.get("resourceType") == group.type_:
                self._claim(group, [resource])


def _cancels(stored: Resource, group: Group) -> bool:
    """Return whether a stored report without a time is the later cancellation of a report."""
    is_cancellation = group.type_ == REPORT and stored.get("status") == CANCELLED and not time_of(stored)
    sent, cancelled = sent_at(group), reported_at(stored)
    is_soon = bool(sent and cancelled and cancelled.start_s - sent.start_s <= FAR_S)
    return is_cancellation and is_soon and is_older(group, stored)


def _has_new_filler_number(group: Group) -> bool:
    """Return whether the group's report has a filler number that its stored version lacks."""
    has_number = group.report is not None and bool(order_numbers(group.report.resource, "FILL"))
    return has_number and not any(order_numbers(report, "FILL") for report in group.earlier_reports)
