"""Values that somebody must not miss: which, who takes them, and what may wait for him on disk."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.config.models import EventServerLink
from gateway.config.notes import noted_of
from gateway.config.publish import Buffer, Report
from gateway.config.site import LinkSpec, PublishRule, Site
from gateway.config.site_section import EventRule
from gateway.core.point import Layout, Priority
from gateway.pipeline.flow.outbox import Replay
from gateway.pipeline.flow.report import ReportOn, ReportPolicy
from gateway.pipeline.journal.cursor import OverflowPolicy
from gateway.pipeline.translate.match import Match, select

LANES: Final = (Priority.ALARM, Priority.NORMAL)  # the most urgent first
SERVER: Final = "server "  # in front of the names of a server's groups of clients
SEGMENTS_TO_THIN: Final = 16  # in a buffer with `full: thin`: sealed ones can be made thinner


class Subscription(msgspec.Struct, frozen=True, kw_only=True):
    """One stream of the journal in each lane, and its one taker: an uplink, or a group of a server's clients.

    `name`: in the journal; what waits there keeps its place as long as this stays the same.
    `taker`: an uplink's name, or `taker_name` of a group.
    """

    name: str
    taker: str
    report: Report
    buffer: Buffer
    columns: Callable[[Layout], Sequence[int]]  # what of a layout is in it
    rule: PublishRule | None = None  # where it is one
    events: EventRule | None = None  # where it is one


def kept_of(site: Site) -> Iterator[Subscription]:
    """Everything of a configuration that is kept until somebody has it."""
    for rule in site.publish:
        yield kept_rule(rule)
    yield from map(_kept_of_feature, site.events)
    for link in site.links.values():
        yield from _kept_events(site, link)


def stream_name(rule: PublishRule) -> str:
    """What a rule is called in the journal: it stays the same as long as what it says of these does."""
    model = rule.model
    where = "".join(f" {name}={','.join(patterns)}" for name, patterns in sorted(model.where.items()))
    return f"{rule.uplink} {model.topic} {','.join(model.match)}{where}"


def taker_name(link: str, group: str) -> str:
    """What a group of a server's clients is called, in the journal too; no uplink's name has a space."""
    return f"{SERVER}{link} {group}"


def kept_rule(rule: PublishRule) -> Subscription:
    """Of a publish rule."""
    match = Match(rule.model.match, tuple(rule.model.where.items()))

    def columns(layout: Layout) -> Sequence[int]:
        found = select(layout, match)
        return range(len(layout)) if found is None else found

    return Subscription(
        name=stream_name(rule),
        taker=rule.uplink,
        report=rule.model.report,
        buffer=rule.model.buffer,
        columns=columns,
        rule=rule,
    )


def _kept_of_feature(rule: EventRule) -> Subscription:
    return Subscription(
        name=rule.stream,
        taker=rule.uplink,
        report=Report.model_validate({}),
        buffer=Buffer.model_validate({}),
        columns=lambda layout: range(len(layout)) if layout.device == rule.point.device else (),
        events=rule,
    )


def _kept_events(site: Site, link: LinkSpec) -> Iterator[Subscription]:
    """Of a server whose clients must miss no event: one for each of their groups."""
    model = link.model
    if not isinstance(model, EventServerLink):
        return
    rules = site.exposed_on(link.name)
    exposed = [(rule.model, one) for rule in rules for one in rule.points if one.model.has_events]
    noted = tuple(noted_of(rules))
    for group in model.takers():
        name = taker_name(link.name, group)
        names = frozenset(
            [
                *(one.point.name for exposure, one in exposed if model.tells(group, exposure, one.model)),
                *(
                    one.point.name
                    for one in noted
                    if model.tells(group, one.exposure, one.exposed.model, one.note)
                ),
            ]
        )
        columns = partial(_columns_named, names)
        yield Subscription(name=name, taker=name, report=model.report, buffer=model.buffer, columns=columns)


def _columns_named(names: frozenset[str], layout: Layout) -> Sequence[int]:
    return [column for column, point in enumerate(layout.points) if point.name in names]


def columns_of(
    kept: Subscription, layouts: Iterable[Layout]
) -> dict[Priority, dict[Layout, tuple[int, ...]]]:
    """For each lane: the columns of each layout that are kept there."""
    found: dict[Priority, dict[Layout, tuple[int, ...]]] = {lane: {} for lane in LANES}
    for layout in layouts:
        for lane, own in by_lane(layout, kept.columns(layout)):
            found[lane][layout] = own
    return found


def by_lane(layout: Layout, columns: Sequence[int]) -> Iterator[tuple[Priority, tuple[int, ...]]]:
    """Columns of a layout by the lane of their points; none for a lane without any."""
    lanes = {point.priority for point in layout.points}
    if len(lanes) == 1 and columns:  # most have one
        yield from ((lane, tuple(columns)) for lane in lanes)
        return
    for lane in LANES:
        if own := tuple([column for column in columns if layout.points[column].priority is lane]):
            yield lane, own


# What a buffer means for the journal


def buffer_bytes(site: Site, buffer: Buffer, lane: Priority) -> int:
    """How much of a lane may wait: the buffer's own bound, within the lane's share of the journal's."""
    own = buffer.alarms.max_bytes if lane is Priority.ALARM else None
    return min(buffer.max_bytes if own is None else own, lane_bytes(site, lane))


def keep_ns(buffer: Buffer, lane: Priority) -> int:
    """How long something may wait in a lane."""
    own = buffer.alarms.keep_ns if lane is Priority.ALARM else None
    return buffer.keep_ns if own is None else own


def lane_bytes(site: Site, lane: Priority) -> int:
    """A lane's part of the journal's bound; where some buffers spill, they share with those that do not."""
    alarm = int(site.journal.max_bytes * site.journal.alarm_share / 100)
    if lane is Priority.ALARM:
        return alarm
    rest = site.journal.max_bytes - alarm
    return rest // 2 if any(is_spilling(buffer) for buffer in buffers_of(site)) else rest


def buffers_of(site: Site) -> Iterator[Buffer]:
    """Of everything that is kept."""
    yield from (rule.model.buffer for rule in site.publish)
    yield from (link.model.buffer for link in site.links.values() if isinstance(link.model, EventServerLink))


def is_spilling(buffer: Buffer) -> bool:
    """Whether normal values are written only where they must be."""
    return buffer.durability == "spill"


def full_of(buffer: Buffer, lane: Priority) -> OverflowPolicy:
    """What gives way in a lane when the buffer is full: alarms are never thinned."""
    full = OverflowPolicy(buffer.full)
    return OverflowPolicy.DROP_OLDEST if full is OverflowPolicy.THIN and lane is Priority.ALARM else full


def segment_bytes(site: Site, buffer: Buffer, lane: Priority) -> int:
    """Largest segments that keep the buffer's bound in a lane well."""
    bound = buffer_bytes(site, buffer, lane)
    return bound // SEGMENTS_TO_THIN if full_of(buffer, lane) is OverflowPolicy.THIN else 4 * bound


def replay_of(buffer: Buffer) -> Replay:
    """`replay` in flow's words."""
    return Replay(live_first=buffer.replay.live_first, share=buffer.replay.share / 100)


def policy_of(report: Report) -> ReportPolicy:
    """`report` in flow's words."""
    return ReportPolicy(on=ReportOn(report.on), min_ns=report.min_ns, heartbeat_ns=report.heartbeat_ns)
