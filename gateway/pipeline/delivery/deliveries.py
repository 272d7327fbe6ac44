"""Values on their way to whoever must not miss them: for each lane of the journal a cursor and an outbox."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial

import msgspec

from gateway.aio.threads import Worker
from gateway.config.site import PublishRule, Site
from gateway.core.bounded import Level
from gateway.core.point import Layout, Priority
from gateway.core.service import Part, ServiceHealth
from gateway.pipeline.delivery.earlier_runs import count_backlog
from gateway.pipeline.delivery.renamed import RenamedStreams
from gateway.pipeline.flow.hub import Hub, Stream
from gateway.pipeline.flow.outbox import Cursor as OutboxCursor
from gateway.pipeline.flow.outbox import Outbox, Position
from gateway.pipeline.flow.spool import Spool
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.stats import CursorStats
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import (
    LANES,
    Subscription,
    buffer_bytes,
    columns_of,
    full_of,
    is_spilling,
    keep_ns,
    kept_of,
    kept_rule,
    policy_of,
    replay_of,
    stream_name,
)

_log = logging.getLogger("gateway.rules")


class Delivery(msgspec.Struct):
    """One thing that is kept, in one lane."""

    kept: Subscription
    lane: Priority  # of the journal
    stream: Stream
    cursor: Cursor
    outbox: Outbox


class Deliveries(Part):
    """All that a running gateway keeps for others. At a reload what stays the same keeps its place.

    A *taker* is an uplink, by its name, or a group of a server's clients, by its `taker_name`. It is woken
    when there is something, takes entries from its outboxes (`DeliveryQueue` takes turns among them), and
    acknowledges each when its far end has it. What is not acknowledged is read from the journal again.
    """

    def __init__(
        self,
        *,
        journal: Journal,
        hub: Hub,
        reading: Worker,
        least_buffer_bytes: int,
        spool: Spool | None,
        renamed: RenamedStreams,
        fail: Callable[[BaseException], None],
    ) -> None:
        """`least_buffer_bytes`: smaller bounds, which only a reload can bring, hold from the next start."""
        self._journal = journal
        self._hub = hub
        self._reading = reading
        self._least_buffer_bytes = least_buffer_bytes
        self._spool = spool
        self._fail = fail
        self._renamed = renamed
        self._stranded: dict[tuple[str, Priority], Delivery] = {}  # with a backlog, and without an uplink
        self._wakers: dict[str, Callable[[], None]] = {}  # by taker
        self._ended: dict[str, None] = {}  # takers since the last configuration, in order
        self._known: dict[tuple[str, Priority], Delivery] = {}
        self._leaving: dict[tuple[str, Priority], Delivery] = {}
        self._corrected: dict[str, PublishRule] = {}  # by stream: what a rule that is gone has become

    def set_site(self, site: Site, layouts: Iterable[Layout]) -> None:
        """Keep what `site` says from now on. A publish rule that is gone delivers what it has."""
        for taker in self._ended:
            self._take_back(taker)
        self._ended.clear()
        all_layouts = tuple(layouts)
        self._correct(site)
        before = [name for name, _lane in self._known] or [name for _lane, name in self._journal.orphans()]
        successors = self._renamed.successors(set(before), site)
        self._corrected |= {name: kept.rule for name, kept in successors.items() if kept.rule is not None}
        known: dict[tuple[str, Priority], Delivery] = {}
        all_kept = tuple(kept_of(site))
        for kept in all_kept:
            columns = columns_of(kept, all_layouts)
            for priority in LANES:
                lane = self._lane(kept, priority)
                known[kept.name, lane] = self._delivery(site, kept, lane, columns[priority])
        for (name, lane), gone in (self._leaving | self._known).items():
            self._leaving.pop((name, lane), None)
            if (name, lane) in known:
                continue
            gone.cursor.is_configured = False  # keeps what it has, and blocks nobody
            if not gone.outbox.backlog and not gone.outbox.is_behind:
                continue
            if gone.kept.taker in site.uplinks:
                self._leaving[name, lane] = gone
            elif gone.kept.rule is not None and gone.outbox.backlog and name not in successors:
                self._stranded[name, lane] = gone
            if name in self._corrected or name in successors:
                continue
            _log.warning(
                "a rule is gone, and what it has kept is not delivered yet",
                extra={
                    "rule": name,
                    "lane": lane.name.lower(),
                    "records_max": gone.outbox.backlog,
                    "now": "delivered as it said" if gone.kept.taker in site.uplinks else "kept on disk",
                },
            )
        self._known = known
        for one in known.values():
            one.outbox.traffic = _traffic_of(one.kept, site)
        self._adopt(site, successors)
        for place in (*known, *self._leaving):
            self._stranded.pop(place, None)
        self._line_up()
        for kept in all_kept:
            self._drain_other_lane(site, kept)
        events = {name: one.kept.events for (name, _lane), one in self._leaving.items() if one.kept.events}
        self.routes = RuleCompiler(site, self.leaving_rules(), events).routes

    def _line_up(self) -> None:
        """What a rule has kept under its old topics goes before its newer values: they have one topic now.

        Where a topic is changed back while values wait, those of its first time come behind the others.
        """
        ahead: dict[tuple[str, Priority], list[Outbox]] = {}
        for (old, lane), left in self._leaving.items():  # the oldest first
            now = self._corrected.get(old)
            before = [] if now is None else ahead.setdefault((stream_name(now), lane), [])
            left.outbox.follow(before)
            before.append(left.outbox)
        for place, one in self._known.items():
            one.outbox.follow(() if one.kept.buffer.replay.live_first else ahead.get(place, ()))

    def _lane(self, kept: Subscription, priority: Priority) -> Priority:
        """Where values of this priority stand in the journal."""
        is_spilled = priority is Priority.NORMAL and is_spilling(kept.buffer) and self._spool is not None
        return Priority.SPILLED if is_spilled else priority

    def _drain_other_lane(self, site: Site, kept: Subscription) -> None:
        """Its durability was another one before: what is left of that is delivered from where it is."""
        name = kept.name
        lane = Priority.NORMAL if self._lane(kept, Priority.NORMAL) is Priority.SPILLED else Priority.SPILLED
        if (lane, name) not in self._journal.orphans() or (name, lane) in self._leaving:
            return
        left = self._delivery(site, kept, lane, {})
        left.cursor.is_configured = False
        if left.outbox.is_behind:
            self._leaving[name, lane] = left

    def _correct(self, site: Site) -> None:
        """Find the rules whose topic is another one now: what they have kept goes there too."""
        if not self._known:  # a start: only the journal knows what was there before
            self._corrected = corrected_since({name for _lane, name in self._journal.orphans()}, site)
            return
        found = corrected_rules({one.kept.name: one.kept.rule for one in self._known.values()}, site)
        there = {stream_name(rule) for rule in site.publish}
        for name, rule in self._corrected.items():
            again = found.get(stream_name(rule))
            if again is not None or stream_name(rule) in there:
                found[name] = again or rule
        self._corrected = found

    def _adopt(self, site: Site, successors: Mapping[str, Subscription]) -> None:
        """Deliver what a rule has kept under another topic or another uplink name."""
        for lane, name in self._journal.orphans():
            rule = self._corrected.get(name)
            kept = successors.get(name) if rule is None else kept_rule(rule)
            if kept is None or (name, lane) in self._leaving:
                continue
            left = self._delivery(site, msgspec.structs.replace(kept, name=name), lane, {})
            left.cursor.is_configured = False
            if left.outbox.is_behind:
                self._leaving[name, lane] = left

    def leaving_rules(self) -> dict[str, tuple[PublishRule, ...]]:
        """By stream: rules that are gone and have something to deliver, as they are now and as they were."""
        return {
            name: (*([self._corrected[name]] if name in self._corrected else ()), one.kept.rule)
            for (name, _lane), one in self._leaving.items()
            if one.kept.rule is not None
        }

    @property
    def count(self) -> int:
        """What is kept times lanes, what is leaving too."""
        return len(self._known) + len(self._leaving)

    def attach(self, taker: str, wake: Callable[[], None]) -> None:
        """A taker runs: `wake()` when there is something to send."""
        self._wakers[taker] = wake

    def detach(self, taker: str) -> None:
        """A taker ended. What it had sent and nobody acknowledged is read from the journal again.

        That is so from the next `set_site` on, before which nobody may take its place.
        """
        self._wakers.pop(taker, None)
        self._ended[taker] = None

    def _take_back(self, taker: str) -> None:
        for one in self.of(taker):
            one.outbox = self._outbox(one.kept, one.lane, one.cursor)
        self._line_up()

    def caught_up(self, taker: str) -> bool:
        """It has its backlog. What was dropped of that may have had the last change of a tag, so all
        that is known now goes behind it. False where the journal takes nothing now.
        """
        if self._hub.is_blocked():
            return False
        for one in self._known.values():
            if one.kept.taker == taker and one.kept.rule is not None and one.outbox.has_new_gap():
                self._hub.tell_again(one.stream)
        return True

    def tell_home_assistant(self, uplink: str) -> None:
        """It has started: what no broker retains for it and does not change, it would never hear."""
        if self._hub.is_blocked():
            return
        for one in self._known.values():
            rule = one.kept.rule
            if rule is None or one.kept.taker != uplink:
                continue
            if rule.model.home_assistant and not rule.model.retain:
                self._hub.tell_again(one.stream)

    def streams(self) -> list[tuple[Stream, Sequence[Outbox]]]:
        """For the hub."""
        return [(one.stream, (one.outbox,)) for one in self._known.values()]

    def lanes_of(self, taker: str) -> list[list[Outbox]]:
        """For a taker: its outboxes, the most urgent first."""
        own = self.of(taker)
        return [
            [one.outbox for one in own if one.lane is Priority.ALARM],
            [one.outbox for one in own if one.lane is not Priority.ALARM],
        ]

    def delivered(self, taker: str) -> Position:
        """Up to here the far end has acknowledged all there is for this taker; never too high."""
        waiting = [one.cursor.low for one in self.of(taker) if one.cursor.low < self._journal.end(one.lane)]
        return min(waiting, default=self._hub.position)

    def of(self, taker: str) -> list[Delivery]:
        """Everything for one taker, rules that are leaving too."""
        every = (*self._known.values(), *self._leaving.values())
        return [one for one in every if one.kept.taker == taker]

    def summary(self) -> str:
        """Batches that uplinks have not delivered yet."""
        every = (*self._known.values(), *self._leaving.values())
        return f"backlog {sum(one.outbox.backlog for one in every if one.kept.rule is not None)}"

    def waiting(self) -> list[str]:
        """Describe the backlog of each uplink that has one."""
        counts: Counter[str] = Counter()
        for delivery in (*self._known.values(), *self._leaving.values()):
            if delivery.kept.rule is not None or delivery.kept.events is not None:
                counts[delivery.kept.taker] += delivery.outbox.backlog
        return [f"up to {count} batches for uplink {name}" for name, count in counts.items() if count]

    def health(self) -> ServiceHealth:
        """Warn about the backlog of uplinks that a reload has removed."""
        return ServiceHealth(
            warnings=tuple(
                f"up to {gone.outbox.backlog} batches wait for uplink {gone.kept.taker}, which was removed:"
                f" restore its rule ({name}) to deliver them"
                for (name, _lane), gone in self._stranded.items()
            )
        )

    def levels_of(self, taker: str) -> Iterator[Level]:
        """What is bounded in its outboxes."""
        for one in self.of(taker):
            for level in one.outbox.levels():
                yield level.of(taker, one.lane.name.lower(), one.cursor.name)

    def cursors(self, taker: str) -> list[CursorStats]:
        """What the journal keeps for it."""
        own = {one.cursor.name for one in self.of(taker)}
        lanes = self._journal.stats().lanes
        return [cursor for lane in lanes for cursor in lane.cursors if cursor.name in own]

    def pending_age_ns(self, taker: str) -> int:
        """Return the age of the oldest record that waits and is not held on purpose, or a lower bound."""
        waiting = {d.cursor.name for d in self.of(taker) if d.outbox.backlog and not d.outbox.is_paused}
        cursors = self.cursors(taker) if waiting else []
        return max([cursor.oldest_age_ns for cursor in cursors if cursor.name in waiting], default=0)

    def earlier_age_ns(self, taker: str, wall_ns: int) -> int:
        """Return the age of the oldest record of an earlier run that waits; 0 if there is none.

        The journal's running time limits the result, so that a clock that was set cannot exaggerate it.
        """
        ages_ns = [0]
        for delivery in self.of(taker):
            stored = delivery.outbox.stored
            if stored is not None and stored.oldest_ns is not None and delivery.outbox.is_behind_earlier_run:
                age_max_ns = self._journal.age_max_ns(delivery.lane, delivery.cursor)
                ages_ns.append(min(wall_ns - stored.oldest_ns, age_max_ns))
        return max(ages_ns)

    def _delivery(
        self, site: Site, kept: Subscription, lane: Priority, columns: Mapping[Layout, tuple[int, ...]]
    ) -> Delivery:
        name, buffer = kept.name, kept.buffer
        stream = Stream(name=name, policy=policy_of(kept.report), lane=lane, columns=columns)
        cursor = self._journal.cursor(
            name,
            lane=lane,
            streams=frozenset({name}),
            keep_ns=keep_ns(buffer, lane),
            max_bytes=max(self._least_buffer_bytes, buffer_bytes(site, buffer, lane)),
            full=full_of(buffer, lane),
            is_precise=kept.rule is None,  # a server's clients know no numbers by which to drop a repetition
        )
        before = self._known.get((name, lane)) or self._leaving.get((name, lane))
        if before is not None and before.kept.taker == kept.taker:
            before.outbox.set_replay(replay_of(buffer))
            return Delivery(kept, lane, stream, cursor, before.outbox)
        return Delivery(kept, lane, stream, cursor, self._outbox(kept, lane, cursor))

    def _wake(self, taker: str) -> None:
        wake = self._wakers.get(taker)
        if wake is not None:
            wake()

    def disk_failed(self) -> None:
        """The gateway goes on without the disk: see `Outbox.disk_failed`."""
        for delivery in (*self._known.values(), *self._leaving.values()):
            delivery.outbox.disk_failed()

    def _outbox(self, kept: Subscription, lane: Priority, cursor: Cursor) -> Outbox:
        journal, hub, spool = self._journal, self._hub, self._spool
        end = journal.end(lane)
        if spool is None or lane is not Priority.SPILLED:
            own: OutboxCursor = cursor
            committed: Callable[[], Position] = partial(journal.committed, lane)
            on_commit: Callable[[Callable[[], None]], None] = partial(hub.on_commit, lane)
        else:
            own = SpoolCursor(cursor, spool)
            committed = partial(settled, journal, spool)
            on_commit = spool.settle
            end = max(end, spool.last)
        holes = missing(cursor, end)
        outbox = Outbox(
            cursor=own,
            open_reader=lambda after: journal.reader(cursor, after),
            committed=committed,
            on_commit=on_commit,
            background=self._reading,
            holes=holes,
            end=end,
            replay=replay_of(kept.buffer),
            wake=partial(self._wake, kept.taker),
            fail=self._fail,
            dropped=lambda: cursor.dropped,
        )
        if holes:
            outbox.stored = count_backlog(journal, lane, cursor, holes, self._reading)
        return outbox


def _traffic_of(kept: Subscription, site: Site) -> tuple[str, float]:
    """The class of a rule and its share of the line; rules without one share what is left."""
    if kept.rule is None:
        return ("", 1.0)
    shares, name = site.uplinks[kept.rule.uplink].model.shares, kept.rule.model.traffic
    return ("", 100 - sum(shares.values()) or 1.0) if name is None else (name, shares[name])


def corrected_rules(before: Mapping[str, PublishRule | None], site: Site) -> dict[str, PublishRule]:
    """By stream: rules that are gone because their topic was corrected, and what they are now.

    That is so where one rule about the same points for the same uplink is gone, and one has come.
    """
    now = {stream_name(rule): rule for rule in site.publish}
    gone = {name: rule for name, rule in before.items() if rule is not None and name not in now}
    come = [rule for name, rule in now.items() if name not in before]
    found: dict[str, PublishRule] = {}
    for name, rule in gone.items():
        same = [other for other in come if _is_about(other) == _is_about(rule)]
        if len(same) == 1 and [_is_about(one) for one in gone.values()].count(_is_about(rule)) == 1:
            found[name] = same[0]
    return found


def corrected_since(before: Collection[str], site: Site) -> dict[str, PublishRule]:
    """The same from names of streams alone: uplink, topic and match."""
    now = {stream_name(rule): rule for rule in site.publish}
    gone = [name for name in before if name not in now and name.count(" ") > 1]
    come = [name for name in now if name not in before]
    found: dict[str, PublishRule] = {}
    for name in gone:
        same = [other for other in come if _ends(other) == _ends(name)]
        if len(same) == 1 and [_ends(one) for one in gone].count(_ends(name)) == 1:
            found[name] = now[same[0]]
    return found


def _ends(name: str) -> tuple[str, str]:
    return name.partition(" ")[0], name.rpartition(" ")[2]


def _is_about(rule: PublishRule) -> tuple[object, ...]:
    return (rule.uplink, tuple(rule.model.match), rule.model.where)


class SpoolCursor:
    """A cursor of the lane for what is spilled: what it acknowledges need not be written any more."""

    def __init__(self, cursor: Cursor, spool: Spool) -> None:
        self._cursor = cursor
        self._spool = spool

    def acknowledge(self, after: Position, upto: Position) -> None:
        """As `Cursor.acknowledge`."""
        self._cursor.acknowledge(after, upto)
        self._spool.acknowledged(upto)


def settled(journal: Journal, spool: Spool) -> Position:
    """Everything up to here of rules that spill was acknowledged or is on disk."""
    committed = journal.committed(Priority.SPILLED)
    return committed if committed < journal.end(Priority.SPILLED) else max(committed, spool.low())


def missing(cursor: Cursor, end: Position) -> list[tuple[Position, Position]]:
    """What of the lane up to `end` the cursor has not acknowledged."""
    holes: list[tuple[Position, Position]] = []
    after = cursor.low
    for start, upto in cursor.ranges:
        if start > after:
            holes.append((after, start))
        after = upto
    if after < end:
        holes.append((after, end))
    return holes
