"""Durable subscriptions: which values are journaled for which consumer, and the limits of each backlog."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import lru_cache, partial
from typing import Final

import msgspec

from gateway.config.keys.publish import Buffer, Report
from gateway.config.models import EventServerLink
from gateway.config.server_events import server_events, status_points
from gateway.config.site import LinkSpec, PublishRule, Site
from gateway.config.site_section import EventRule
from gateway.core.point import Layout, Priority
from gateway.pipeline.flow.outboxes.outbox import Replay
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.match import Match, select

LANES: Final = (Priority.ALARM, Priority.NORMAL)  # the most urgent first
SERVER_PREFIX: Final = "server "  # name prefix for a server's client groups
SEGMENTS_TO_THIN: Final = 16  # segments per buffer with `full: thin`; only sealed ones can be thinned


class Subscription(msgspec.Struct, frozen=True, kw_only=True):
    """A journal stream in each lane with its single consumer: an uplink or a server's client group.

    `name` is the stream name; a running gateway replaces the `consumer` in it with a stored key. `taker`
    is the uplink's name, or the group's `consumer_name`.
    """

    name: str
    taker: str
    report: Report
    buffer: Buffer
    columns: Callable[[Layout], Sequence[int]]  # returns the subscribed columns of a layout
    match: Match | None = None  # selects the same columns, if set
    rule: PublishRule | None = None  # set for a publish rule
    events: EventRule | None = None  # set for a feature's event rule
    urgent: frozenset[str] = frozenset()  # the points that use the lane for alarms, whatever their priority

    @property
    def consumer(self) -> str:
        """The name of the uplink, or that of the server with `SERVER_PREFIX`."""
        return " ".join(self.taker.split(" ")[:2])

    @property
    def identity(self) -> str | None:
        """The identity on its consumer. None for a feature's stream whose name omits the uplink."""
        prefix = f"{self.consumer} "
        return self.name.removeprefix(prefix) if self.name.startswith(prefix) else None

    @property
    def selection(self) -> str:
        """The `match` and `where` of a publish rule, as text."""
        if self.rule is None:
            return ""
        model = self.rule.model
        return model.default_identity.removeprefix(f"{model.topic or model.table} ")

    @property
    def policy(self) -> ReportPolicy:
        """The report policy. A table, or a template for each scan of a device, needs whole rows."""
        policy = to_report_policy(self.report)
        if self.rule is None or policy.on is not ReportOn.SCAN:
            return policy
        model = self.rule.model
        if not (model.table or (model.format == "template" and "{tag}" not in model.topic)):
            is_grouped = bool(model.topic) and "{tag}" not in model.topic
            return msgspec.structs.replace(policy, keeps_scans_whole=is_grouped)
        omits_values = policy.min_ns or is_spilling(self.buffer) or self.buffer.full == "thin"
        return msgspec.structs.replace(
            policy,
            is_row=True,
            is_table=bool(model.table),
            has_time_column=bool(model.time_column),
            keeps_parts=not omits_values,
        )

    def on_uplink(self, uplink: str) -> Subscription:
        """Return the subscription of a rule after its uplink was renamed."""
        replace, rule, events = msgspec.structs.replace, self.rule, self.events
        if events is not None:
            events = replace(events, uplink=uplink, stream=uplink + events.stream.removeprefix(self.taker))
        return replace(self, taker=uplink, rule=rule and replace(rule, uplink=uplink), events=events)

    def select(self, layouts: IndexedLayouts) -> Iterable[tuple[Layout, Sequence[int]]]:
        """Return the layouts with subscribed columns, in order, together with those columns."""
        if self.match is not None:
            return layouts.select(self.match)
        candidates = layouts if self.events is None else layouts.of_device(self.events.point.device)
        return ((layout, columns) for layout in candidates if (columns := self.columns(layout)))


def subscriptions_of(site: Site) -> Iterator[Subscription]:
    """Yield all durable subscriptions of a site."""
    for rule in site.publish:
        yield rule_subscription(rule)
    yield from map(_feature_subscription, site.events)
    for link in site.links.values():
        yield from _server_subscriptions(site, link)


def stream_name(rule: PublishRule) -> str:
    """Return a rule's stream name in one configuration. `Deliveries.stream_of` gives that in the journal."""
    return f"{rule.uplink} {rule.model.identity}"


def batching_uplinks(site: Site) -> set[str]:
    """Return the names of the uplinks that send batches. They can deliver any rule, even without a topic."""
    return {name for name, spec in site.uplinks.items() if spec.model.batch_interval_s is not None}


def consumer_name(link: str, group: str) -> str:
    """Return the consumer name of a server's client group.

    It cannot clash with uplink names, which have no spaces.
    """
    return f"{SERVER_PREFIX}{link} {group}"


def rule_subscription(rule: PublishRule) -> Subscription:
    """Return the subscription of a publish rule."""
    match = Match(rule.model.match, tuple(rule.model.where.items()))

    def columns(layout: Layout) -> Sequence[int]:
        selected = select(layout, match)
        return range(len(layout)) if selected is None else selected

    return Subscription(
        name=stream_name(rule),
        taker=rule.uplink,
        report=rule.model.report,
        buffer=rule.model.buffer,
        columns=columns,
        match=match,
        rule=rule,
    )


def _feature_subscription(rule: EventRule) -> Subscription:
    return Subscription(
        name=rule.stream,
        taker=rule.uplink,
        report=Report.model_validate({}),
        buffer=Buffer.model_validate({}),
        columns=lambda layout: range(len(layout)) if layout.device == rule.point.device else (),
        events=rule,
    )


def _server_subscriptions(site: Site, link: LinkSpec) -> Iterator[Subscription]:
    """Yield a subscription for each client group of a server that buffers events."""
    model = link.model
    if not isinstance(model, EventServerLink):
        return
    rules = site.exposed_on(link.name)
    exposed = [
        (rule.model, exposed_point)
        for rule in rules
        for exposed_point in rule.points
        if exposed_point.model.has_events
    ]
    server_notes, status = tuple(server_events(rules)), status_points(rules)
    for group in model.consumers():
        name = consumer_name(link.name, group)
        names = frozenset(
            [
                *(
                    exposed_point.point.name
                    for exposure, exposed_point in exposed
                    if model.delivers_to(group, exposure, exposed_point.model)
                ),
                *(
                    server_note.point.name
                    for server_note in server_notes
                    if model.delivers_to(
                        group, server_note.exposure, server_note.exposed.model, server_note.note
                    )
                ),
            ]
        )
        yield Subscription(
            name=name,
            taker=name,
            report=model.report,
            buffer=model.buffer,
            columns=partial(_columns_named, names),
            urgent=status,
        )


def _columns_named(names: frozenset[str], layout: Layout) -> Sequence[int]:
    return [column for column, point in enumerate(layout.points) if point.name in names]


def columns_of(
    subscription: Subscription, layouts: Iterable[Layout]
) -> dict[Priority, dict[Layout, tuple[int, ...]]]:
    """Return a subscription's columns by lane and layout.

    For several subscriptions, pass the same `IndexedLayouts` each time.
    """
    by_priority: dict[Priority, dict[Layout, tuple[int, ...]]] = {lane: {} for lane in LANES}
    for layout, columns in subscription.select(IndexedLayouts.of(layouts)):
        for lane, lane_columns in by_lane(layout, columns, subscription.urgent):
            by_priority[lane][layout] = lane_columns
    return by_priority


def by_lane(
    layout: Layout, columns: Sequence[int], urgent: Collection[str] = ()
) -> Iterator[tuple[Priority, tuple[int, ...]]]:
    """Group a layout's columns by the lane of their points, omitting empty lanes.

    The points named in `urgent` use the lane for alarms.
    """
    points = layout.declared_points
    lanes = [points[column].priority for column in columns]
    if urgent:
        names = [layout.points[column].name for column in columns]
        lanes = [Priority.ALARM if name in urgent else lane for name, lane in zip(names, lanes, strict=True)]
    if lanes and lanes.count(lanes[0]) == len(lanes):  # fast path: most layouts use one lane
        yield lanes[0], as_tuple(columns)
        return
    for lane in LANES:
        if lane in lanes:
            yield lane, tuple([column for column, own in zip(columns, lanes, strict=True) if own is lane])


def as_tuple(columns: Sequence[int]) -> tuple[int, ...]:
    """Return columns as a tuple. Equal ranges share one, since most rules select whole layouts."""
    return _range_tuple(columns) if isinstance(columns, range) else tuple(columns)


@lru_cache(maxsize=64)
def _range_tuple(columns: range) -> tuple[int, ...]:
    return tuple(columns)


# Journal limits derived from buffer settings


def buffer_bytes(site: Site, buffer: Buffer, lane: Priority) -> int:
    """Return a buffer's size limit in a lane, capped at the lane's share of the journal."""
    alarm_limit = buffer.alarms.max_bytes if lane is Priority.ALARM else None
    return min(buffer.max_bytes if alarm_limit is None else alarm_limit, lane_bytes(site, lane))


def keep_ns(buffer: Buffer, lane: Priority) -> int:
    """Return a buffer's maximum record age in a lane."""
    alarm_limit = buffer.alarms.keep_ns if lane is Priority.ALARM else None
    return buffer.keep_ns if alarm_limit is None else alarm_limit


def is_keep_configured(buffer: Buffer, lane: Priority) -> bool:
    """Return whether the user wrote the age limit that `keep_ns` returns."""
    has_alarm_limit = lane is Priority.ALARM and buffer.alarms.keep_ns is not None
    return has_alarm_limit or "keep_ns" in buffer.model_fields_set


def lane_bytes(site: Site, lane: Priority) -> int:
    """Return a lane's share of the journal's size limit.

    If any buffer spills, the normal and spilled lanes each get half of the non-alarm share.
    """
    alarm = int(site.journal.max_bytes * site.journal.alarm_share / 100)
    if lane is Priority.ALARM:
        return alarm
    rest = site.journal.max_bytes - alarm
    return rest // 2 if site.has_spilling_buffer else rest


def buffers_of(site: Site) -> Iterator[Buffer]:
    """Yield the buffer settings of all publish rules and event servers."""
    yield from (rule.model.buffer for rule in site.publish)
    yield from (link.model.buffer for link in site.links.values() if isinstance(link.model, EventServerLink))


def is_spilling(buffer: Buffer) -> bool:
    """Return whether normal-priority values are written to disk only when necessary."""
    return buffer.durability == "spill"


def overflow_policy(buffer: Buffer, lane: Priority) -> OverflowPolicy:
    """Return a buffer's overflow policy in a lane. Alarms are never thinned."""
    full = OverflowPolicy(buffer.full)
    return OverflowPolicy.DROP_OLDEST if full is OverflowPolicy.THIN and lane is Priority.ALARM else full


def segment_bytes(site: Site, buffer: Buffer, lane: Priority) -> int:
    """Return the largest segment size at which the buffer's limit can still be enforced well in a lane."""
    bound = buffer_bytes(site, buffer, lane)
    return bound // SEGMENTS_TO_THIN if overflow_policy(buffer, lane) is OverflowPolicy.THIN else 4 * bound


def to_replay(buffer: Buffer) -> Replay:
    """Convert a buffer's `replay` settings to a `Replay`."""
    return Replay(live_first=buffer.replay.live_first, share=buffer.replay.share / 100)


def to_report_policy(report: Report) -> ReportPolicy:
    """Convert `report` settings to a `ReportPolicy`."""
    return ReportPolicy(on=ReportOn(report.on), min_ns=report.min_ns, heartbeat_ns=report.heartbeat_ns)
