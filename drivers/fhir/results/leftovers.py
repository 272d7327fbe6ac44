"""Finds stored results that a matched report would leave beside a version that may replace them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.evidence import (
    FAR_S,
    NEAR_S,
    UNFINISHED,
    has_same_numbers,
    is_live,
    result_paths,
    time_distance,
)
from drivers.fhir.results.groups import CANCELLED, OBSERVATION, REPORT, Effect, Group, Revision
from drivers.fhir.results.identity import (
    KEY,
    WITHDRAWN,
    has_same_code,
    identifier_value,
    order_numbers,
    path_of,
    time_of,
)
from drivers.fhir.results.lateness import is_final, is_older, reported_at
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.numbers import FILLER, derived_urn, value_tokens
from drivers.fhir.results.originals import ADJUSTED_S, PANEL_RESULTS_MAX, finished_report, shares_both_numbers
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.server_state import RequestDeniedError, UpdateRejectedError

_SEVERAL_PRELIMINARY: Final = (
    "found a final result with preliminary ones at other times, which may be its earlier versions or a "
    "series: make each of them final or entered-in-error on the server, then retry"
)


class Leftovers:
    """Checks the stored resources that no group of a transaction has claimed."""

    def __init__(self, lookup: ResultLookup, claimed: Iterable[str]) -> None:
        self._lookup: Final = lookup
        self._claimed: Final = set(claimed)

    async def resolve(self, report: Group) -> None:
        """Add superseded preliminary findings to `Group.obsolete`. Raises `UpdateRejectedError` in doubt."""
        if not report.subject:
            return
        numbered = self._lookup.with_identifiers(REPORT, *value_tokens(report.resource))
        others = await self._similar_reports(report, numbered)
        versions = [stored for stored in others if identifier_value(stored, KEY) == report.key]
        if not is_live(report):
            await self._require_no_newer_final(report, versions)
            for stored in versions:
                if await self._may_complete(report, stored):
                    raise UpdateRejectedError(_SEVERAL_PRELIMINARY)
            if not report.stored:
                await self._require_no_preliminary(report, versions)
        if report.stored:
            await self._supersede_preliminary(report)
        else:
            await self._require_no_original(report, others)

    async def _may_complete(self, report: Group, stored: Resource) -> bool:
        """Return whether a report may be the final version of a stored one with another time."""
        if report.is_late or not _may_replace(report, stored):
            return False
        if not finished_report(report, [[stored]], lambda version: shares_both_numbers(report, version)):
            return False
        if not any(map(is_final, report.stored)):
            return True
        # The report was final already, so only its results can be in doubt.
        pairs = await self._other_times(report.observations, [stored])
        return any(line.get("status") in UNFINISHED for _, line in pairs)

    async def _similar_reports(self, report: Group, candidates: Sequence[Resource]) -> list[Resource]:
        return [
            stored
            for stored in await self._unclaimed(report, candidates)
            if identifier_value(stored, KEY) and has_same_code(stored, report.resource)
            if has_same_numbers(stored, report.resource)
        ]

    async def _unclaimed(self, group: Group, resources: Sequence[Resource]) -> list[Resource]:
        valid = [
            stored
            for stored in resources
            if path_of(stored) not in self._claimed and stored.get("status") not in {WITHDRAWN, CANCELLED}
            if group.is_same_section(stored)
        ]
        return await self._lookup.filter_by_patient(group.subject, valid)

    async def _other_times(
        self, groups: Sequence[Group], reports: Sequence[Resource]
    ) -> list[tuple[Group, Resource]]:
        """Pair observations with the unclaimed results of these reports that have their key or an alias."""
        paths = set(result_paths(reports)) - self._claimed
        if not groups or not 0 < len(paths) <= PANEL_RESULTS_MAX:
            return []
        lookup = self._lookup
        keys = {group: [(KEY, key) for key in (group.key, *group.instruction("alias"))] for group in groups}
        tokens = [token for group in groups for token in keys[group]]
        await lookup.load(OBSERVATION, tokens, subject=groups[0].subject)
        return [
            (group, line)
            for group in groups
            for line in await self._unclaimed(group, lookup.with_identifiers(OBSERVATION, *keys[group]))
            if path_of(line) in paths
        ]

    async def _supersede_preliminary(self, report: Group) -> None:
        """Withdraw the preliminary findings of a report that becomes final. Numbers may be a series."""
        if report.is_late or report.effect is not Effect.REPLACES or not is_final(report.resource):
            return
        finished = [group for group in report.observations if is_final(group.resource)]
        unfinished = [stored for stored in report.stored if not is_final(stored)]
        for group, line in await self._other_times(finished, unfinished):
            if line.get("status") not in UNFINISHED or group.is_late or not _may_replace(group, line):
                continue
            if "valueQuantity" in line:
                raise UpdateRejectedError(_SEVERAL_PRELIMINARY)
            if path_of(line) not in self._claimed:
                self._claimed.add(path_of(line))
                group.obsolete.append(line)

    async def _require_no_preliminary(self, report: Group, versions: Sequence[Resource]) -> None:
        """Reject a new report that may finish a preliminary result of a stored one with its number."""
        near = [stored for stored in versions if (time_distance(report, [stored]) or 0) <= FAR_S]
        added = [group for group in report.observations if not group.stored and is_final(group.resource)]
        for stored in near:
            pairs = await self._other_times(added, [stored]) if _was_sampled(report, stored) else []
            if any(line.get("status") in UNFINISHED and _may_replace(group, line) for group, line in pairs):
                raise UpdateRejectedError(
                    "found a final result with a preliminary one at another time, which may be its earlier "
                    "version or a series: give it that OBR-7 if it is the same sample, or else its own "
                    "number in OBR-3 and ORC-3"
                )

    async def _require_no_newer_final(self, report: Group, versions: Sequence[Resource]) -> None:
        near = [stored for stored in versions if (time_distance(report, [stored]) or 0) < ADJUSTED_S]
        newer = [stored for stored in report.stored or near if is_final(stored) and is_older(report, stored)]
        added = [
            group
            for group in report.observations
            if not group.stored and group.resource.get("status") in UNFINISHED
        ]
        if any(is_final(line) for _, line in await self._other_times(added, newer)):
            raise UpdateRejectedError(
                "found a preliminary result that is older than a final one at another time: skip this "
                "message if that replaces it, otherwise have it sent again with a new MSH-7"
            )

    async def _require_no_original(self, report: Group, others: Sequence[Resource]) -> None:
        """Reject a new report that may be a version of one with a filler number, or with another parent."""
        added = [group for group in report.observations if not group.stored]
        revisions = {group.revision for group in added} - {Revision.NONE}
        has_filler = bool(order_numbers(report.resource, FILLER))
        if revisions and not has_filler and not others and report.time:
            others = await self._reports_at_same_time(report)
        for stored in others:
            is_finishing = is_final(report.resource) and stored.get("status") in UNFINISHED
            is_other_key = identifier_value(stored, KEY) not in {report.key, *report.instruction("alias")}
            distance = time_distance(report, [stored]) or 0
            if not is_other_key or not (distance < NEAR_S if revisions else is_finishing and distance == 0):
                continue
            lacks_filler = not has_filler and bool(order_numbers(stored, FILLER))
            if not lacks_filler and revisions <= {Revision.REPORT} and _is_other_isolate(report, stored):
                continue
            lines = [await self._lookup.read(path) for path in result_paths([stored])[:PANEL_RESULTS_MAX]]
            if any(line and has_same_code(line, group.resource) for line in lines for group in added):
                field = "filler number (OBR-3)" if lacks_filler else "parent result (OBR-26)"
                raise UpdateRejectedError(
                    f"found a corrected or final result that lacks the {field} of a stored one with this "
                    "patient, service and code: give it the same, or send its own original first"
                )

    async def _reports_at_same_time(self, report: Group) -> list[Resource]:
        """Return the reports with a filler number that may be meant although they share no number."""
        try:
            reports = await self._lookup.all_of_patient(REPORT, report.subject)
        except RequestDeniedError as error:  # waiting for the permission would block all other patients
            raise UpdateRejectedError(
                f"cannot find the original of a correction without OBR-3: {error}"
            ) from None
        return [
            stored
            for stored in await self._similar_reports(report, reports)
            if order_numbers(stored, FILLER) and time_distance(report, [stored]) == 0
        ]


def _was_sampled(report: Group, stored: Resource) -> bool:
    """Return whether the report's sample had been taken when the stored report was sent."""
    reported, observed = reported_at(stored), parse_event_time(report.time)
    return bool(reported and observed and observed.start_s <= reported.start_s)


def _may_replace(group: Group, stored: Resource) -> bool:
    """Return False for a newer result, and for a later point of a series that becomes final one by one."""
    ours, theirs = parse_event_time(group.time), parse_event_time(time_of(stored))
    return not is_older(group, stored) and not (group.stored and ours and theirs and ours.is_before(theirs))


def _is_other_isolate(report: Group, stored: Resource) -> bool:
    """Return whether both reports have a parent result. The stored one has it only within its key."""
    parents = report.observations[0].instruction("parent") if report.observations else []
    without_parent = {
        derived_urn(text.removesuffix(parent)) for text in report.instruction("keys") for parent in parents
    }
    return bool(parents) and identifier_value(stored, KEY) not in without_parent
