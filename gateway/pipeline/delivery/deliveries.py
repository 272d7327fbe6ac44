"""Reliable delivery from the journal: each subscription has a cursor and an outbox for each journal lane."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import partial

import msgspec

from gateway.aio.threads import Worker
from gateway.config.site import PublishRule, Site
from gateway.core.bounded import Level
from gateway.core.point import Layout, Priority
from gateway.core.service import Part, ServiceHealth
from gateway.pipeline.delivery.earlier_runs import stored_backlog, unacknowledged_ranges
from gateway.pipeline.delivery.ledger import Ledger
from gateway.pipeline.delivery.renamed import RenamedStreams, renamed_uplinks
from gateway.pipeline.delivery.stored_rules import StoredRules
from gateway.pipeline.delivery.stranded import StrandedBacklogs
from gateway.pipeline.flow.hub import Hub, Stream
from gateway.pipeline.flow.outbox import Cursor as OutboxCursor
from gateway.pipeline.flow.outbox import Outbox, Position
from gateway.pipeline.flow.spool import Spool
from gateway.pipeline.journal.cursor import Cursor
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.stats import CursorStats
from gateway.pipeline.plan.receivers import receivers_of
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import (
    LANES,
    Subscription,
    buffer_bytes,
    columns_of,
    is_keep_configured,
    is_spilling,
    keep_ns,
    overflow_policy,
    rule_subscription,
    stream_name,
    subscriptions_of,
    to_replay,
    to_report_policy,
)
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts

_log = logging.getLogger("gateway.rules")


class Delivery(msgspec.Struct):
    """The delivery state of one subscription in one journal lane."""

    kept: Subscription
    lane: Priority  # journal lane
    stream: Stream
    cursor: Cursor
    outbox: Outbox


class Deliveries(Part):
    """All deliveries of a running gateway. Unchanged subscriptions keep their position across a reload.

    A *taker* is a consumer: an uplink, identified by its name, or a group of a server's clients, identified
    by its `consumer_name`. It is woken when data is available, takes entries from its outboxes
    (`DeliveryQueue`
    alternates between them), and acknowledges each once the peer has it. Unacknowledged entries are read from
    the journal again.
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
        stored: StoredRules,
        ledger: Ledger,
        fail: Callable[[BaseException], None],
    ) -> None:
        """`least_buffer_bytes` is the minimum buffer size.

        A smaller one from a reload applies after a restart.
        """
        self._journal = journal
        self._hub = hub
        self._reading = reading
        self._least_buffer_bytes = least_buffer_bytes
        self._spool = spool
        self._fail = fail
        self._has_disk_failed = False
        self.ledger = ledger
        self.renamed = renamed
        self._stored = stored
        self.stranded = StrandedBacklogs(journal, has_settings=stored.has)
        self._wakers: dict[str, Callable[[], None]] = {}  # wake-up callbacks by consumer
        self._detached: dict[str, None] = {}  # consumers detached since the last configuration, in order
        self._configured: dict[tuple[str, Priority], Delivery] = {}
        self._draining: dict[tuple[str, Priority], Delivery] = {}
        self._corrected: dict[str, PublishRule] = {}  # the successor of each removed rule, by stream name

    def set_site(self, site: Site, layouts: Iterable[Layout]) -> None:
        """Apply the subscriptions of `site`. A removed publish rule still delivers its backlog."""
        for consumer in self._detached:
            self._reset_outboxes(consumer)
        self._detached.clear()
        all_layouts = IndexedLayouts(layouts)
        self._find_changed_topics(site)
        before = [name for name, _lane in self._configured] or [
            name for _lane, name in self._journal.orphans()
        ]
        successors = self.renamed.successors(set(before), site)
        for name in self.renamed.withheld:
            self._corrected.pop(name, None)
        self._corrected |= {
            name: subscription.rule
            for name, subscription in successors.items()
            if subscription.rule is not None
        }
        deliveries: dict[tuple[str, Priority], Delivery] = {}
        subscriptions = tuple(subscriptions_of(site))
        for subscription in subscriptions:
            columns = columns_of(subscription, all_layouts)
            for priority in LANES:
                lane = self._lane(subscription, priority)
                deliveries[subscription.name, lane] = self._delivery(
                    site, subscription, lane, columns[priority]
                )
        for (name, lane), removed in (self._draining | self._configured).items():
            self._draining.pop((name, lane), None)
            if (name, lane) in deliveries:
                continue
            removed.cursor.is_configured = False  # keeps its backlog, but never blocks writers
            if not removed.outbox.waiting and not removed.outbox.has_backlog:
                continue
            taker = removed.kept.taker
            if taker in site.uplinks and successors.get(name, removed.kept).taker == taker:
                self._draining[name, lane] = removed
            if name in self._corrected or name in successors:
                continue
            _log.warning(
                "a removed rule still has an undelivered backlog",
                extra={
                    "rule": name,
                    "lane": lane.name.lower(),
                    "records_max": removed.outbox.backlog,
                    "now": "delivered with the rule's previous settings"
                    if removed.kept.taker in site.uplinks
                    else "kept on disk",
                },
            )
        self._configured = deliveries
        for delivery in deliveries.values():
            delivery.outbox.traffic = _traffic_of(delivery.kept, site)
        end = max(*map(self._journal.end, LANES), self._hub.position)
        self._stored.update(site, self._corrected, end, self._has_backlog)
        self._adopt(site, successors)
        self._order_backlogs()
        orphans = set(self._journal.orphans())
        for subscription in subscriptions:
            self._drain_other_lane(site, subscription, orphans)
        self._record_receivers(site, {name for _lane, name in orphans})
        self.ledger.detach_others(self._configured | self._draining)
        self.stranded.update(self._draining, frozenset(site.uplinks))
        events = {
            name: delivery.kept.events
            for (name, _lane), delivery in self._draining.items()
            if delivery.kept.events
        }
        self.routes = RuleCompiler(site, self.draining_rules(), events).routes

    def _record_receivers(self, site: Site, orphans: Collection[str]) -> None:
        every = (*self._configured.values(), *self._draining.values())
        waiting = {item.kept.name for item in every if item.outbox.backlog or item.outbox.has_backlog}
        self.renamed.record(site, {item.kept.name: item.kept.taker for item in every}, waiting, orphans)

    def _has_backlog(self, name: str, until: Position) -> bool:
        """Return whether a stream may have unacknowledged records up to a position."""
        return any(
            (name, lane) in self._draining or cursor.low < min(until, self._end(lane))
            for lane in (*LANES, Priority.SPILLED)
            if (cursor := self._journal.saved_cursor(name, lane=lane)) is not None
        )

    def _end(self, lane: Priority) -> Position:
        """Return the end of a lane, including the records that are only in memory."""
        end = self._journal.end(lane)
        return end if self._spool is None or lane is not Priority.SPILLED else max(end, self._spool.last)

    def _order_backlogs(self) -> None:
        """Order a rule's backlog from its old topics before its newer values, since they now share a topic.

        If a topic or uplink name is changed back, queued values from its first use come after the others.
        """
        ahead: dict[tuple[str, Priority], list[Outbox]] = {}
        rules = [delivery.kept.rule for delivery in self._configured.values()]
        by_topic = {
            (rule.uplink, rule.model.topic, rule.model.table): rule for rule in rules if rule is not None
        }
        for (old, lane), left in self._draining.items():  # oldest first
            now, rule = self._corrected.get(old), left.kept.rule
            # A backlog that waits for a faster network link must not delay another rule.
            if now is None and rule is not None and rule.model.on_slow_line != "wait":
                # Its `match` or `where` has changed.
                now = by_topic.get((rule.uplink, rule.model.topic, rule.model.table))
                now = None if now is None or stream_name(now) == old else now
            before = [] if now is None else ahead.setdefault((stream_name(now), lane), [])
            left.outbox.follow(before)
            before.append(left.outbox)
        for key, delivery in self._configured.items():
            delivery.outbox.follow(() if delivery.kept.buffer.replay.live_first else ahead.get(key, ()))

    def _lane(self, subscription: Subscription, priority: Priority) -> Priority:
        """Return the journal lane for a subscription's values of this priority."""
        is_spilled = (
            priority is Priority.NORMAL and is_spilling(subscription.buffer) and self._spool is not None
        )
        return Priority.SPILLED if is_spilled else priority

    def _drain_other_lane(
        self, site: Site, subscription: Subscription, orphans: Collection[tuple[Priority, str]]
    ) -> None:
        """Deliver the backlog that a change of durability has left in the other lane."""
        name = subscription.name
        lane = (
            Priority.NORMAL
            if self._lane(subscription, Priority.NORMAL) is Priority.SPILLED
            else Priority.SPILLED
        )
        if (lane, name) not in orphans or (name, lane) in self._draining:
            return
        left = self._delivery(site, subscription, lane, {})
        left.cursor.is_configured = False
        if left.outbox.has_backlog:
            self._draining[name, lane] = left

    def _find_changed_topics(self, site: Site) -> None:
        """Find the rules whose topic has changed, so that their backlog goes to the new topic."""
        if not self._configured:  # at startup, only the journal knows the previous rules
            names = {name for _lane, name in self._journal.orphans()}
            self._corrected = self._stored.corrected(site) | corrected_since(names, site)
            return
        corrected = corrected_rules(
            {delivery.kept.name: delivery.kept.rule for delivery in self._configured.values()}, site
        )
        configured = {stream_name(rule) for rule in site.publish}
        for name, rule in self._corrected.items():
            successor = corrected.get(stream_name(rule))
            if successor is not None or stream_name(rule) in configured:
                corrected[name] = successor or rule
        self._corrected = corrected

    def _adopt(self, site: Site, successors: Mapping[str, Subscription]) -> None:
        """Deliver the backlog that a rule stored under a previous topic, selection or uplink name."""
        uplinks = renamed_uplinks((old, new.name) for old, new in successors.items())
        configured, receivers = {name for name, _lane in self._configured}, receivers_of(site)
        for lane, name in self._journal.orphans():
            rule = self._corrected.get(name)
            subscription = successors.get(name) if rule is None else rule_subscription(rule)
            if (name, lane) in self._draining or name in self.renamed.withheld:
                continue
            if subscription is None and name not in configured:
                rule = self._stored.rule(name, site, self.renamed.uplink_for(name, uplinks, receivers))
                subscription = None if rule is None else rule_subscription(rule)
            if subscription is None:
                continue
            left = self._delivery(site, msgspec.structs.replace(subscription, name=name), lane, {})
            left.cursor.is_configured = False
            if left.outbox.has_backlog:
                self._draining[name, lane] = left

    def draining_rules(self) -> dict[str, tuple[PublishRule, ...]]:
        """Return the removed rules that still have a backlog, by stream: any successor, then the original."""
        return {
            name: (*([self._corrected[name]] if name in self._corrected else ()), delivery.kept.rule)
            for (name, _lane), delivery in self._draining.items()
            if delivery.kept.rule is not None
        }

    @property
    def count(self) -> int:
        """The number of deliveries, one per subscription and lane, including those of removed rules."""
        return len(self._configured) + len(self._draining)

    def attach(self, consumer: str, wake: Callable[[], None]) -> None:
        """Register a running consumer. `wake()` is called when there is data to send."""
        self._wakers[consumer] = wake

    def detach(self, consumer: str) -> None:
        """Unregister a consumer. Its unacknowledged entries will be read from the journal again.

        This takes effect at the next `set_site`, and no replacement may attach before then.
        """
        self._wakers.pop(consumer, None)
        self._detached[consumer] = None

    def _reset_outboxes(self, consumer: str) -> None:
        for delivery in self.for_consumer(consumer):
            delivery.outbox = self._outbox(delivery.kept, delivery.lane, delivery.cursor)
        self._order_backlogs()

    def caught_up(self, consumer: str) -> bool:
        """Republish current values after a consumer has drained a backlog from which records were dropped.

        The dropped records may have held a tag's last change. Return False if the journal is blocked.
        """
        if self._hub.is_blocked():
            return False
        for delivery in self._configured.values():
            if (
                delivery.kept.taker == consumer
                and delivery.kept.rule is not None
                and delivery.outbox.has_new_gap()
            ):
                self._hub.resend(delivery.stream)
        return True

    def republish_for_home_assistant(self, uplink: str) -> None:
        """Republish the values of non-retained Home Assistant rules after Home Assistant has started."""
        if self._hub.is_blocked():
            return
        for delivery in self._configured.values():
            rule = delivery.kept.rule
            if rule is None or delivery.kept.taker != uplink:
                continue
            if rule.model.home_assistant and not rule.model.retain:
                self._hub.resend(delivery.stream)

    def streams(self) -> list[tuple[Stream, Sequence[Outbox]]]:
        """Return each stream with its outboxes, for the hub."""
        return [(delivery.stream, (delivery.outbox,)) for delivery in self._configured.values()]

    def lanes_of(self, consumer: str) -> list[list[Outbox]]:
        """Return a consumer's outboxes grouped by priority, alarms first."""
        deliveries = self.for_consumer(consumer)
        return [
            [delivery.outbox for delivery in deliveries if delivery.lane is Priority.ALARM],
            [delivery.outbox for delivery in deliveries if delivery.lane is not Priority.ALARM],
        ]

    def delivered_position(self, consumer: str) -> Position:
        """Return a position up to which the consumer's peer has acknowledged everything.

        It may be too low.
        """
        waiting = [
            delivery.cursor.low
            for delivery in self.for_consumer(consumer)
            if delivery.cursor.low < self._journal.end(delivery.lane)
        ]
        return min(waiting, default=self._hub.position)

    def for_consumer(self, consumer: str) -> list[Delivery]:
        """Return all deliveries of a consumer, including those of removed rules."""
        every = (*self._configured.values(), *self._draining.values())
        return [delivery for delivery in every if delivery.kept.taker == consumer]

    def summary(self) -> str:
        """Return a text with the number of batches that uplinks have not yet delivered."""
        every = (*self._configured.values(), *self._draining.values())
        return (
            f"backlog {sum(delivery.outbox.backlog for delivery in every if delivery.kept.rule is not None)}"
        )

    def waiting(self) -> list[str]:
        """Describe the backlog of each uplink that has one."""
        counts: Counter[str] = Counter()
        for delivery in (*self._configured.values(), *self._draining.values()):
            if delivery.kept.rule is not None or delivery.kept.events is not None:
                counts[delivery.kept.taker] += delivery.outbox.backlog
        return [f"up to {count} batches for uplink {name}" for name, count in counts.items() if count]

    def health(self) -> ServiceHealth:
        """Warn about each backlog that no consumer delivers."""
        return ServiceHealth(warnings=self.stranded.warnings())

    def backlogs(self) -> list[tuple[Subscription, bool, int]]:
        """Return each delivery's subscription, whether it is configured, and its waiting records."""
        every = (*self._configured.values(), *self._draining.values())
        return [(item.kept, item.cursor.is_configured, item.outbox.backlog) for item in every]

    def queue_levels(self, consumer: str) -> Iterator[Level]:
        """Yield the queue depths and limits of a consumer's outboxes."""
        for delivery in self.for_consumer(consumer):
            for level in delivery.outbox.levels():
                yield level.of(consumer, delivery.lane.name.lower(), delivery.cursor.name)

    def cursors(self, consumer: str) -> list[CursorStats]:
        """Return the statistics of a consumer's journal cursors."""
        names = {delivery.cursor.name for delivery in self.for_consumer(consumer)}
        lanes = self._journal.stats().lanes
        return [cursor for lane in lanes for cursor in lane.cursors if cursor.name in names]

    def pending_age_ns(self, consumer: str) -> int:
        """Return the age of the oldest record that waits and is not held on purpose, or a lower bound."""
        waiting = {
            d.cursor.name for d in self.for_consumer(consumer) if d.outbox.backlog and not d.outbox.is_paused
        }
        cursors = self.cursors(consumer) if waiting else []
        return max([cursor.oldest_age_ns for cursor in cursors if cursor.name in waiting], default=0)

    def earlier_age_ns(self, consumer: str, wall_ns: int) -> int:
        """Return the age of the oldest record of an earlier run that waits; 0 if there is none.

        The journal's running time limits the result, so that a clock that was set cannot exaggerate it.
        """
        ages_ns = [0]
        for delivery in self.for_consumer(consumer):
            stored = delivery.outbox.stored
            if (
                stored is not None
                and stored.oldest_ns is not None
                and delivery.outbox.has_earlier_run_backlog
            ):
                age_max_ns = self._journal.age_max_ns(delivery.lane, delivery.cursor)
                ages_ns.append(min(wall_ns - stored.oldest_ns, age_max_ns))
        return max(ages_ns)

    def _delivery(
        self,
        site: Site,
        subscription: Subscription,
        lane: Priority,
        columns: Mapping[Layout, tuple[int, ...]],
    ) -> Delivery:
        name, buffer = subscription.name, subscription.buffer
        stream = Stream(name=name, policy=to_report_policy(subscription.report), lane=lane, columns=columns)
        self.ledger.set_expiry(name, lane, is_configured=is_keep_configured(buffer, lane))
        cursor = self._journal.cursor(
            name,
            lane=lane,
            streams=frozenset({name}),
            keep_ns=keep_ns(buffer, lane),
            max_bytes=max(self._least_buffer_bytes, buffer_bytes(site, buffer, lane)),
            full=overflow_policy(buffer, lane),
            # a server's clients have no sequence numbers to detect duplicates
            is_precise=subscription.rule is None,
        )
        before = self._configured.get((name, lane)) or self._draining.get((name, lane))
        if before is not None and before.kept.taker == subscription.taker:
            before.outbox.set_replay(to_replay(buffer))
            return Delivery(subscription, lane, stream, cursor, before.outbox)
        return Delivery(subscription, lane, stream, cursor, self._outbox(subscription, lane, cursor))

    def _wake(self, consumer: str) -> None:
        wake = self._wakers.get(consumer)
        if wake is not None:
            wake()

    def disk_failed(self) -> None:
        """Notify all outboxes that the gateway continues without the disk. See `Outbox.disk_failed`."""
        self._has_disk_failed = True
        for delivery in (*self._configured.values(), *self._draining.values()):
            delivery.outbox.disk_failed()

    def _outbox(self, subscription: Subscription, lane: Priority, cursor: Cursor) -> Outbox:
        journal, hub, spool = self._journal, self._hub, self._spool
        self.ledger.detach(lane, cursor)
        end = self._end(lane)
        if spool is None or lane is not Priority.SPILLED:
            outbox_cursor: OutboxCursor = cursor
            committed: Callable[[], Position] = partial(journal.committed, lane)
            on_commit: Callable[[Callable[[], None]], None] = partial(hub.on_commit, lane)
        else:
            outbox_cursor = SpoolCursor(cursor, spool)
            committed = partial(safe_position, journal, spool)
            on_commit = spool.flush
        holes = unacknowledged_ranges(cursor, end)
        outbox = Outbox(
            cursor=outbox_cursor,
            open_reader=lambda after: journal.reader(cursor, after),
            committed=committed,
            on_commit=on_commit,
            background=self._reading,
            holes=holes,
            end=end,
            replay=to_replay(subscription.buffer),
            wake=partial(self._wake, subscription.taker),
            fail=self._fail,
            counts=self.ledger.counts(cursor.name),
            stored_records=cursor.waiting,
        )
        self.ledger.attach(lane, cursor, outbox)
        if self._has_disk_failed:
            outbox.disk_failed()
        if cursor.waiting:
            outbox.stored = stored_backlog(journal, cursor, end, self._reading)
        return outbox


def _traffic_of(subscription: Subscription, site: Site) -> tuple[str, float]:
    """Return a rule's traffic class and its share of the bandwidth. Rules without a class share the rest."""
    if subscription.rule is None:
        return ("", 1.0)
    shares, name = site.uplinks[subscription.rule.uplink].model.shares, subscription.rule.model.traffic
    return ("", 100 - sum(shares.values()) or 1.0) if name is None else (name, shares[name])


def corrected_rules(before: Mapping[str, PublishRule | None], site: Site) -> dict[str, PublishRule]:
    """Return the successors of rules whose topic was changed, by old stream name.

    A topic counts as changed if exactly one rule was removed and one added for the same uplink and points.
    """
    now = {stream_name(rule): rule for rule in site.publish}
    removed = {
        name: _selection_key(rule) for name, rule in before.items() if rule is not None and name not in now
    }
    added = {name: _selection_key(rule) for name, rule in now.items() if name not in before}
    return {old: now[new] for old, new in _unique_pairs(removed, added)}


def corrected_since(before: Collection[str], site: Site) -> dict[str, PublishRule]:
    """Like `corrected_rules`, but using only the stream names, which contain uplink, topic and match."""
    now = {stream_name(rule): rule for rule in site.publish}
    removed = {name: _uplink_and_match(name) for name in before if name not in now and name.count(" ") > 1}
    added = {name: _uplink_and_match(name) for name in now if name not in before}
    return {old: now[new] for old, new in _unique_pairs(removed, added)}


def _unique_pairs(removed: Mapping[str, Hashable], added: Mapping[str, Hashable]) -> list[tuple[str, str]]:
    """Pair each removed name with the added name of the same key, if no other name has that key."""
    removed_counts, added_counts = Counter(removed.values()), Counter(added.values())
    by_key = {key: name for name, key in added.items()}
    return [
        (name, by_key[key]) for name, key in removed.items() if removed_counts[key] == added_counts[key] == 1
    ]


def _uplink_and_match(name: str) -> tuple[str, str]:
    return name.partition(" ")[0], name.rpartition(" ")[2]


def _selection_key(rule: PublishRule) -> Hashable:
    return (rule.uplink, tuple(rule.model.match), frozenset(rule.model.where.items()))


class SpoolCursor:
    """A cursor on the spilled lane. It also tells the spool which records no longer need to be written."""

    def __init__(self, cursor: Cursor, spool: Spool) -> None:
        self._cursor = cursor
        self._spool = spool

    def acknowledge(self, after: Position, upto: Position) -> None:
        """Acknowledge a range in both the cursor and the spool."""
        self._cursor.acknowledge(after, upto)
        self._spool.on_acknowledged(upto)

    def skip(self, after: Position, upto: Position) -> None:
        """Pass a range without readable records."""
        self._cursor.skip(after, upto)

    def is_acknowledged(self, position: Position) -> bool:
        """Return whether the record at `position` is finished or was evicted."""
        return self._cursor.is_acknowledged(position)


def safe_position(journal: Journal, spool: Spool) -> Position:
    """Return the position up to which all records of spilling rules are acknowledged or on disk."""
    committed = journal.committed(Priority.SPILLED)
    return committed if committed < journal.end(Priority.SPILLED) else max(committed, spool.low())
