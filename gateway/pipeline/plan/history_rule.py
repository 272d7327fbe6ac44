"""Decides from which stream the history takes each point.

It uses a publish rule's stream if that has at least the detail of the history's `report`, and otherwise its
own. The values of all other streams are copies, which the history ignores.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.keys.journal import HistorySection
from gateway.config.keys.slow_lines import SlowReport
from gateway.config.server_events import event_point
from gateway.config.site import Site
from gateway.core.point import Layout, Priority
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.journal.copies import Copies
from gateway.pipeline.plan.presentation import with_current_labels
from gateway.pipeline.plan.subscriptions import LANES, Subscription, as_tuple, by_lane, subscriptions_of
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.match import Match

if TYPE_CHECKING:  # not imported at run time unless the site has windows
    from gateway.pipeline.windows.plan import WindowPlan

STREAM: Final = "history"  # cannot clash with publish rule streams, whose names contain spaces
READINGS_STREAM: Final = "history-readings"  # every reading of the tags that windows count


class RecordedColumns(msgspec.Struct, frozen=True):
    """The columns in the history, split into those recorded by a publish rule and those only for history."""

    published: Mapping[Layout, tuple[int, ...]]  # recorded by a publish rule, so no second copy is needed
    own: Mapping[Layout, tuple[int, ...]]


def history_streams(
    site: Site, layouts: Iterable[Layout], notes: Iterable[Layout] = (), windows: WindowPlan | None = None
) -> list[Stream]:
    """Return the history streams for the hub, per non-empty lane, or none without `journal: history`.

    `notes` are the servers' note layouts, whose events are also recorded.
    """
    history = site.journal.history
    if history is None:
        return []
    report = history.report
    policy = ReportPolicy(on=ReportOn(report.on), min_ns=report.min_ns, heartbeat_ns=report.heartbeat_ns)
    by_priority: dict[Priority, dict[Layout, tuple[int, ...]]] = {lane: {} for lane in LANES}
    counted = {} if windows is None else counted_columns(site, windows.counted)
    readings: dict[Priority, dict[Layout, tuple[int, ...]]] = {lane: {} for lane in LANES}
    for layout, matched in counted.items():
        for lane, lane_columns in by_lane(layout, matched):
            readings[lane][layout] = lane_columns
    for layout, matched in recorded_columns(site, history, layouts).own.items():
        others = (
            [column for column in matched if column not in counted[layout]] if layout in counted else matched
        )
        for lane, lane_columns in by_lane(layout, others):
            by_priority[lane][layout] = lane_columns
    events = {event_point(name) for name in site.links}
    by_priority[Priority.NORMAL].update({layout: (0,) for layout in notes if layout.points[0] in events})
    streams = (STREAM, policy, by_priority), (READINGS_STREAM, ReportPolicy(on=ReportOn.SCAN), readings)
    return [
        Stream(name=name, policy=own_policy, lane=lane, columns=lane_columns)
        for name, own_policy, lanes in streams
        for lane, lane_columns in lanes.items()
        if lane_columns
    ]


def counted_columns(site: Site, counted: Mapping[Layout, Collection[int]]) -> dict[Layout, tuple[int, ...]]:
    """Return the columns of `counted` of which the history records each reading instead of each change.

    Otherwise `count` of the history would differ from that of a window. An explicit `report` has priority.
    """
    history = site.journal.history
    if history is None or "report" in history.model_fields_set:
        return {}
    unrecorded = recorded_columns(site, _each_scan(history), counted).own
    return {
        layout: tuple([column for column in unrecorded[layout] if column in counted[layout]])
        for layout in counted
    }


def recorded_each_scan(
    site: Site, counted: Mapping[Layout, Collection[int]]
) -> dict[Layout, tuple[int, ...]]:
    """Return columns, including at least those of `counted`, for which the journal has every reading."""
    history = site.journal.history
    if history is not None and ("report" not in history.model_fields_set or history == _each_scan(history)):
        return journaled_columns(site, counted)
    return dict(
        recorded_columns(site, _each_scan(history or HistorySection.model_validate({})), counted).published
    )


def _each_scan(history: HistorySection) -> HistorySection:
    report = history.report.model_copy(update={"on": "scan", "min_ns": 0})
    return history.model_copy(update={"report": report})


def recorded_columns(site: Site, history: HistorySection, layouts: Iterable[Layout]) -> RecordedColumns:
    """Split the matched points into those that a publish rule records and those that history must record."""
    indexed = IndexedLayouts.of(layouts)
    of_history = dict(indexed.select(Match(tuple(history.match))))
    of_rules: dict[Layout, list[tuple[int, ...]]] = {}
    selections = {
        (subscription.rule.model.match, tuple(subscription.rule.model.where.items())): subscription
        for subscription in subscriptions_of(site)
        if subscription.rule is not None and covers_history(subscription, history)
    }
    for _, layout, columns in _selected(site, selections.values(), indexed):
        of_rules.setdefault(layout, []).append(as_tuple(columns))
    published: dict[Layout, tuple[int, ...]] = {}
    history_only: dict[Layout, tuple[int, ...]] = {}
    for layout in indexed:
        matched, rule_columns = as_tuple(of_history.get(layout, ())), of_rules.get(layout, [])
        if matched in rule_columns or not rule_columns:  # fast path for the usual case: all or none
            published[layout], history_only[layout] = (
                (matched, ()) if matched in rule_columns else ((), matched)
            )
            continue
        covered = set().union(*rule_columns)
        published[layout] = tuple(column for column in matched if column in covered)
        history_only[layout] = tuple(column for column in matched if column not in covered)
    return RecordedColumns(published, history_only)


def _selected(
    site: Site, subscriptions: Collection[Subscription], indexed: IndexedLayouts
) -> Iterator[tuple[Subscription, Layout, Sequence[int]]]:
    """Yield the columns that each subscription selects by the attributes in `site`.

    The layouts of a running link have their previous attributes until the reload is applied.
    """
    originals: dict[Layout, Layout] = {}
    if any(item.match is not None and item.match.conditions for item in subscriptions):
        originals = {with_current_labels(layout, site): layout for layout in indexed}
        indexed = IndexedLayouts(originals)
    for subscription in subscriptions:
        for layout, columns in subscription.select(indexed):
            yield subscription, originals.get(layout, layout), columns


def journaled_columns(site: Site, layouts: Iterable[Layout]) -> dict[Layout, tuple[int, ...]]:
    """Return the columns that are journaled in enough detail for history, by any rule
    and for any duration.
    """
    history = site.journal.history
    if history is None:
        return dict(recorded_columns(site, HistorySection.model_validate({}), layouts).published)
    recording = recorded_columns(site, history, layouts)
    return {
        layout: (*recording.published[layout], *history_only)
        for layout, history_only in recording.own.items()
    }


def history_copies(site: Site, layouts: Iterable[Layout]) -> Copies:
    """Return the columns that the history records, in the streams that it does not rely on."""
    history = site.journal.history
    if history is None:
        return {}
    others = [other for other in subscriptions_of(site) if not covers_history(other, history)]
    if not others:
        return {}
    indexed = IndexedLayouts.of(layouts)
    matched = {layout: as_tuple(columns) for layout, columns in indexed.select(Match(tuple(history.match)))}
    shared = {columns: frozenset(columns) for columns in set(matched.values())}
    return {
        (subscription.name, layout): shared[matched[layout]]
        for subscription, layout, _ in _selected(site, others, indexed)
        if layout in matched
    }


def covers_history(subscription: Subscription, history: HistorySection) -> bool:
    """Return whether a subscription always records its points in at least the detail of the history."""
    if subscription.rule is None:
        return False
    rule, rule_report, history_report = subscription.rule.model, subscription.report, history.report
    if rule.buffer.full == "thin":
        return False  # the backlog may be thinned
    if rule.buffer.durability == "spill":
        return False  # values delivered promptly are never written to disk
    if rule.report.on == "bend":
        return False  # only the corners of the trend are recorded
    slow_min_ns = rule.on_slow_line.min_ns if isinstance(rule.on_slow_line, SlowReport) else None
    if max(rule_report.min_ns, slow_min_ns or 0) > history_report.min_ns:
        return False
    if history_report.heartbeat_ns and not 0 < rule_report.heartbeat_ns <= history_report.heartbeat_ns:
        return False  # also with `on: scan`, which repeats nothing for a device that reports only changes
    return rule_report.on == "scan" or history_report.on == "change"
