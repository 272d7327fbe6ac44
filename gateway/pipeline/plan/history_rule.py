"""What history records by itself: matched points that no publish rule records as finely already."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.journal import HistorySection
from gateway.config.notes import event_point
from gateway.config.publish import Publish
from gateway.config.site import Site
from gateway.core.point import Layout, Priority
from gateway.pipeline.flow.hub import Stream
from gateway.pipeline.flow.report import ReportOn, ReportPolicy
from gateway.pipeline.plan.subscriptions import LANES, by_lane
from gateway.pipeline.translate.match import Match, select

if TYPE_CHECKING:  # a site without windows does not load them
    from gateway.pipeline.windows.plan import WindowPlan

STREAM: Final = "history"  # its name in the journal; a publish rule's has spaces in it
READINGS_STREAM: Final = "history-readings"  # every reading of the tags that windows count


class Recorded(msgspec.Struct, frozen=True):
    """Columns that history takes, by who records them."""

    published: Mapping[Layout, tuple[int, ...]]  # a publish rule does: no second copy
    own: Mapping[Layout, tuple[int, ...]]


def history_streams(
    site: Site, layouts: Iterable[Layout], notes: Iterable[Layout] = (), windows: WindowPlan | None = None
) -> list[Stream]:
    """For the hub, one for each lane that has something; none without `journal: history`.

    `notes`: of servers, of which past events are recorded here too.
    """
    history = site.journal.history
    if history is None:
        return []
    report = history.report
    policy = ReportPolicy(on=ReportOn(report.on), min_ns=report.min_ns, heartbeat_ns=report.heartbeat_ns)
    found: dict[Priority, dict[Layout, tuple[int, ...]]] = {lane: {} for lane in LANES}
    counted = {} if windows is None else counted_columns(site, windows.counted)
    readings: dict[Priority, dict[Layout, tuple[int, ...]]] = {lane: {} for lane in LANES}
    for layout, wanted in counted.items():
        for lane, own in by_lane(layout, wanted):
            readings[lane][layout] = own
    for layout, wanted in recorded(site, history, layouts).own.items():
        others = (
            [column for column in wanted if column not in counted[layout]] if layout in counted else wanted
        )
        for lane, own in by_lane(layout, others):
            found[lane][layout] = own
    events = {event_point(name) for name in site.links}
    found[Priority.NORMAL].update({layout: (0,) for layout in notes if layout.points[0] in events})
    streams = (STREAM, policy, found), (READINGS_STREAM, ReportPolicy(on=ReportOn.SCAN), readings)
    return [
        Stream(name=name, policy=own_policy, lane=lane, columns=own)
        for name, own_policy, lanes in streams
        for lane, own in lanes.items()
        if own
    ]


def counted_columns(site: Site, counted: Mapping[Layout, Collection[int]]) -> dict[Layout, tuple[int, ...]]:
    """Return the columns of `counted` of which the history records each reading instead of each change.

    Otherwise `count` of the history would differ from that of a window. An explicit `report` has priority.
    """
    history = site.journal.history
    if history is None or "report" in history.model_fields_set:
        return {}
    unrecorded = recorded(site, _each_scan(history), counted).own
    return {
        layout: tuple([column for column in unrecorded[layout] if column in counted[layout]])
        for layout in counted
    }


def recorded_each_scan(
    site: Site, counted: Mapping[Layout, Collection[int]]
) -> dict[Layout, tuple[int, ...]]:
    """Return columns, at least those of `counted`, of which the journal has each reading."""
    history = site.journal.history
    if history is not None and ("report" not in history.model_fields_set or history.report.on == "scan"):
        return recorded_at_all(site, counted)
    return dict(recorded(site, _each_scan(history or HistorySection.model_validate({})), counted).published)


def _each_scan(history: HistorySection) -> HistorySection:
    return history.model_copy(update={"report": history.report.model_copy(update={"on": "scan"})})


def recorded(site: Site, history: HistorySection, layouts: Iterable[Layout]) -> Recorded:
    """Who records what of the matched points."""
    match = Match(tuple(history.match))
    others = [Match(tuple(rule.model.match)) for rule in site.publish if is_as_fine(rule.model, history)]
    published: dict[Layout, tuple[int, ...]] = {}
    own: dict[Layout, tuple[int, ...]] = {}
    for layout in layouts:
        wanted = _columns(layout, match)
        theirs = [_columns(layout, other) for other in others]
        if wanted in theirs or not any(theirs):  # all or none, as it is mostly
            published[layout], own[layout] = (wanted, ()) if wanted in theirs else ((), wanted)
            continue
        taken = set().union(*theirs)
        published[layout] = tuple(column for column in wanted if column in taken)
        own[layout] = tuple(column for column in wanted if column not in taken)
    return Recorded(published, own)


def recorded_at_all(site: Site, layouts: Iterable[Layout]) -> dict[Layout, tuple[int, ...]]:
    """Columns of which the journal has what a history has, whoever records it, and for however long."""
    history = site.journal.history
    if history is None:
        return dict(recorded(site, HistorySection.model_validate({}), layouts).published)
    found = recorded(site, history, layouts)
    return {layout: (*found.published[layout], *own) for layout, own in found.own.items()}


def is_as_fine(rule: Publish, history: HistorySection) -> bool:
    """Whether everything that history would record of a point is in what a publish rule records."""
    theirs, ours = rule.report, history.report
    if rule.buffer.full == "thin":
        return False  # what waits for its uplink may be made thinner
    if rule.buffer.durability == "spill":
        return False  # what the uplink takes in time never comes to the disk
    if theirs.on == "scan":
        return True
    if ours.on == "scan" or theirs.min_ns > ours.min_ns:
        return False
    return not ours.heartbeat_ns or 0 < theirs.heartbeat_ns <= ours.heartbeat_ns


def _columns(layout: Layout, match: Match) -> tuple[int, ...]:
    columns = select(layout, match)
    return tuple(range(len(layout))) if columns is None else columns
