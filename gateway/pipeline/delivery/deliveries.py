"""Reliable delivery from the journal: each subscription has a cursor and an outbox for each journal lane."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.config.site import PublishRule, Site
from gateway.core.bounded import QueueLevel
from gateway.core.formatting import first_few
from gateway.core.health.accounting import Account
from gateway.core.point import Layout, Priority
from gateway.core.probation import Probation
from gateway.core.service import BacklogEntry, MonitoredPart, ServiceHealth
from gateway.pipeline.delivery.earlier_runs import stored_backlog, unacknowledged_ranges
from gateway.pipeline.delivery.earlier_tags import EarlierTags
from gateway.pipeline.delivery.held_streams import HeldStreams, RuleStreams
from gateway.pipeline.delivery.ledger import Ledger
from gateway.pipeline.delivery.listeners import Listeners
from gateway.pipeline.delivery.spool_cursor import SpoolCursor, safe_position
from gateway.pipeline.delivery.stored_consumers import StoredConsumers
from gateway.pipeline.delivery.stored_rules import StoredRules
from gateway.pipeline.delivery.stranded import StrandedBacklogs
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.outboxes.outbox import Cursor as OutboxCursor
from gateway.pipeline.flow.outboxes.outbox import Outbox, Position
from gateway.pipeline.flow.outboxes.spool import Spool
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.journal.copies import Copies
from gateway.pipeline.journal.cursor import NEW_ADDRESS, Cursor, OverflowPolicy
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.stats import CursorStats
from gateway.pipeline.plan.consumers import BufferLimits
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import (
    LANES,
    SERVER_PREFIX,
    Subscription,
    buffer_bytes,
    columns_of,
    is_keep_configured,
    is_spilling,
    keep_ns,
    overflow_policy,
    rule_subscription,
    subscriptions_of,
    to_replay,
)
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts

_log = logging.getLogger("gateway.rules")

_PRUNE_EVERY_S: Final = 60
_Key: TypeAlias = tuple[str, Priority]  # stream name and lane


class Delivery(msgspec.Struct):
    """The delivery state of one subscription in one journal lane."""

    kept: Subscription
    lane: Priority  # journal lane
    stream: Stream
    cursor: Cursor
    outbox: Outbox


class Deliveries(MonitoredPart):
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
        consumers: StoredConsumers,
        earlier_tags: EarlierTags,
        probation: Probation,
        stored: StoredRules,
        held: HeldStreams,
        listeners: Listeners,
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
        self._has_disk_failed = journal.continues_epoch
        self.ledger = ledger
        self.listeners = listeners
        # A feature may replace it before the first configuration is applied.
        self.outbox_factory: Callable[[Subscription], Callable[..., Outbox]] = lambda _subscription: Outbox
        self.consumers = consumers
        self.earlier_tags = earlier_tags
        self._probation = probation
        self._site: Site
        self._seconds = 0
        self._stored = stored
        self._held = held
        self._overtaken: list[_Key] = []  # see `_hold_or_release`
        self.stranded = StrandedBacklogs(journal, consumers, has_settings=stored.has)
        self._wakers: dict[str, Callable[[], None]] = {}  # wake-up callbacks by consumer
        self._detached: dict[str, None] = {}  # consumers detached since the last configuration, in order
        self._configured: dict[_Key, Delivery] = {}
        self._draining: dict[_Key, Delivery] = {}
        self._subscriptions: dict[str, Subscription] = {}  # the configured ones, by stream name
        self._streams: dict[str, str] = {}  # see `stream_of`
        probation.on_end(self._on_probation_end)

    def set_site(self, site: Site, layouts: Iterable[Layout]) -> None:
        """Apply the subscriptions of `site`. A removed publish rule still delivers its backlog."""
        for consumer in self._detached:
            self._reset_outboxes(consumer)
        self._detached.clear()
        self._site = site
        end = max(*map(self._journal.end, LANES), self._hub.position)
        self.earlier_tags.set_site(site, end, has_backlog=self._has_records(end))
        self._assign_streams()
        previous, self._configured, self._draining = self._draining | self._configured, {}, {}
        all_layouts = IndexedLayouts(layouts)
        for name, subscription in self._subscriptions.items():
            columns = columns_of(subscription, all_layouts)
            for priority in LANES:
                lane = self._lane(subscription, priority)
                delivery = self._delivery(
                    subscription, lane, columns[priority], previous.pop((name, lane), None)
                )
                delivery.outbox.traffic = _traffic_of(subscription, site)
                self._configured[name, lane] = delivery
        for removed in previous.values():
            self._keep_draining(removed)
        self._hold_or_release(list(all_layouts), end)
        rules = {name: item.rule for name, item in self._subscriptions.items() if item.rule is not None}
        self._stored.update(site, rules, self.consumers.assignment.successors, end, self._has_backlog)
        for lane, name in self._journal.orphans():
            if (name, lane) not in self._draining:
                self._adopt(name, lane, previous.get((name, lane)), all_layouts)
        self._order_backlogs()
        self._set_renaming()
        every = self._configured | self._draining
        self.consumers.save(
            self._journal_streams(), {item.name for item, _, count in self.backlogs() if count}
        )
        self._held.save()
        self.ledger.detach_others(every)
        self.consumers.forget(self.ledger.forget_finished(self._is_needed))
        self.stranded.update(self._draining)
        self.listeners.follow(self.every(), self.consumers.assignment)
        self.routes = RuleCompiler(
            site,
            self.draining_rules() | {name: (rule,) for name, rule in rules.items()},
            {name: item.kept.events for (name, _lane), item in every.items() if item.kept.events},
            recorded_until=end,
        ).routes

    def _is_needed(self, stream: str) -> bool:
        """Return whether a removed stream may have records outside its cursors, or return in a rollback."""
        return (
            self._probation.is_active
            or self._journal.failure is not None
            or bool(self._stored.kind(stream))
            or stream.startswith(SERVER_PREFIX)
        )

    def _hold_or_release(self, layouts: Sequence[Layout], end: Position) -> None:
        """Record what only the confirmed rules select, and turn it into their backlog after a rollback."""
        rules = self._rule_streams()
        for name, stream in self._held.release(rules, layouts).items():
            self.ledger.open_released(name)
            # The rule's own backlog is older, but is sent later. The receiver must not end with its values.
            self._overtaken += [
                key for key, item in self._configured.items() if key[0] == stream and item.outbox.has_backlog
            ]
        if self._probation.is_active:
            self._held.hold(rules, layouts, end, self._least_buffer_bytes)
        else:
            self._held.confirm(rules)
        self._held.remove_unknown()

    def _rule_streams(self) -> RuleStreams:
        rules: dict[str, list[tuple[Stream, Cursor]]] = {}
        for (name, _lane), item in self._configured.items():
            if item.kept.rule is not None:
                rules.setdefault(name, []).append((item.stream, item.cursor))
        return rules

    def _assign_streams(self) -> None:
        subscriptions = list(subscriptions_of(self._site))
        self.consumers.apply(self._site, subscriptions, self._journal_streams(), self._stored)
        self._streams = {item.name: self.consumers.stream(item) for item in subscriptions}
        stored = [msgspec.structs.replace(item, name=self._streams[item.name]) for item in subscriptions]
        self._subscriptions = {item.name: item for item in stored}

    def _journal_streams(self) -> list[str]:
        return sorted({*self._subscriptions, *(name for _lane, name in self._journal.orphans())})

    def stream_of(self, name: str) -> str:
        """Return the journal's name for a stream of the configuration. They differ after a rename."""
        return self._streams.get(name, name)

    def in_journal(self, copies: Copies) -> Copies:
        """Return the configuration's copies by the journal's stream names, and those of held streams."""
        if not self._held.streams and all(name == stream for name, stream in self._streams.items()):
            return copies
        renamed = {(self.stream_of(name), layout): columns for (name, layout), columns in copies.items()}
        return renamed | {
            (stream.name, layout): frozenset(range(len(layout)))
            for stream in self._held.streams
            for layout in stream.columns
        }

    def _successor(self, stream: str) -> Subscription | None:
        return self._subscriptions.get(self.consumers.assignment.successor(stream) or stream)

    def _keep_draining(self, removed: Delivery) -> None:
        """Let a removed subscription deliver its backlog, unless its uplink is gone or has another name."""
        removed.cursor.is_configured = False  # keeps its backlog, but never blocks writers
        if not removed.outbox.waiting and not removed.outbox.has_backlog:
            return
        name, taker = removed.kept.name, removed.kept.taker
        consumer = self.consumers.assignment.consumer(name)
        is_assigned = removed.kept.events is None or removed.kept.events.stream.startswith(f"{taker} ")
        uplink = ("" if consumer is None else consumer.name) if is_assigned else taker
        if uplink == taker and uplink in self._site.uplinks:
            self._draining[name, removed.lane] = removed
        if self._successor(name) is None:
            is_delivered = uplink in self._site.uplinks
            _log.warning(
                "a removed rule still has an undelivered backlog",
                extra={
                    "rule": self.consumers.label(name),
                    "lane": removed.lane.name.lower(),
                    "records_max": removed.outbox.backlog,
                    "now": "delivered with the rule's previous settings" if is_delivered else "kept on disk",
                },
            )

    def _adopt(self, name: str, lane: Priority, previous: Delivery | None, layouts: IndexedLayouts) -> None:
        """Deliver the backlog of a stream that is not configured in this lane, if any consumer can."""
        cursor = self._journal.saved_cursor(name, lane=lane)
        if previous is None and not (cursor and cursor.waiting) and not self._stored.kind(name):
            return
        if cursor is not None:
            self._release_confirmed(lane, cursor)
        subscription, consumer = self._successor(name), self.consumers.assignment.consumer(name)
        columns: Mapping[Layout, tuple[int, ...]] = {}
        if subscription is None and consumer is not None and not consumer.is_server:
            if previous and previous.outbox.waiting and self._stored.kind(name) in {"", consumer.kind}:
                subscription, columns = previous.kept.on_uplink(consumer.name), previous.stream.columns
            elif (rule := self._stored.rule(name, self._site, consumer.name)) is not None:
                subscription = rule_subscription(rule)
                columns = columns_of(subscription, layouts)[lane if lane in LANES else Priority.NORMAL]
        if subscription is None:
            return
        left = self._delivery(msgspec.structs.replace(subscription, name=name), lane, columns)
        left.cursor.is_configured = False
        if left.outbox.has_backlog:
            self._draining[name, lane] = left

    def _release_confirmed(self, lane: Priority, cursor: Cursor) -> None:
        """Finish a removed client group's records if they only wait for an address that may not exist."""
        known = [position for host, position in cursor.confirmed_by.items() if host != NEW_ADDRESS]
        if known and cursor.waiting and not cursor.has_waiting_after(min(known)):
            self.ledger.detach(lane, cursor)
            self.ledger.counts(cursor.name).delivered += cursor.waiting
            cursor.acknowledge_all(min(known), 0)

    def _set_renaming(self) -> None:
        for item in self.every():
            rule = (self._successor(item.kept.name) or item.kept).rule if self.earlier_tags else None
            if rule is None:
                item.outbox.rename = None
                continue
            # Both Sparkplug's births and the rule's `rename` know only the current names.
            names = frozenset(name for key in ("device", "tag") for name in rule.model.rename.get(key, ()))
            has_births = self._site.uplinks[item.kept.taker].kind == "sparkplug"
            item.outbox.rename = partial(self.earlier_tags.rename, followed=None if has_births else names)

    def each_second(self) -> None:
        """Finish a rollback. Once a minute, forget the configurations whose records are all delivered."""
        self._seconds += 1
        while self._overtaken and not self._hub.is_blocked():
            if (delivery := self._configured.get(self._overtaken.pop())) is not None:
                self._hub.resend(delivery.stream)
        if not self._seconds % _PRUNE_EVERY_S and self.earlier_tags.prune(self._has_records):
            self._set_renaming()

    def _has_records(self, until: Position) -> bool:
        """Return whether a record of a publish rule up to a position may still be sent."""
        if self._journal.failure is not None:  # the backlog is sent again after the repair
            return True
        every = self.every()
        cursors = [item.cursor for item in every if item.kept.rule is not None and item.outbox.waiting]
        orphans = (self._journal.saved_cursor(name, lane=lane) for lane, name in self._journal.orphans())
        cursors += [cursor for cursor in orphans if cursor is not None and cursor.waiting]
        cursors += [item.cursor for item in self.listeners.backlogs() if item.cursor.waiting]
        return self.ledger.has_set_aside or any(cursor.low < until for cursor in cursors)

    def _has_backlog(self, name: str, until: Position) -> bool:
        """Return whether a stream may have unacknowledged records up to a position."""
        return self._journal.failure is not None or any(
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

        If a topic is changed back, queued values from its first use come after the others.
        """
        ahead: dict[tuple[str, Priority], list[Outbox]] = {}
        by_topic = {
            (rule.uplink, rule.model.topic, rule.model.table): item
            for item in self._subscriptions.values()
            if (rule := item.rule) is not None
        }
        for (old, lane), left in self._draining.items():  # oldest first
            now, rule = self._successor(old), left.kept.rule
            # A backlog that waits for a faster line must not delay another rule.
            if now is None and rule is not None and rule.model.on_slow_line != "wait":
                # Its `match` or `where` has changed.
                now = by_topic.get((rule.uplink, rule.model.topic, rule.model.table))
            before: list[Outbox] = []
            if now is not None and now.name != old:
                before = ahead.setdefault((now.name, self._lane(now, lane)), [])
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

    def draining_rules(self) -> dict[str, tuple[PublishRule, ...]]:
        """Return the removed rules that still have a backlog, by stream: any successor, then the original."""
        return {
            name: (*([now.rule] if (now := self._successor(name)) and now.rule else ()), delivery.kept.rule)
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

    def rewind(self, consumer: str) -> bool:
        """Send a running consumer all that its cursors lack again. Return False if the disk has failed."""
        if self._has_disk_failed:
            return False
        for item in self.for_consumer(consumer):
            if item.lane is Priority.SPILLED and self._spool is not None:
                self._spool.spill()
            item.outbox.rewind(unacknowledged_ranges(item.cursor, self._end(item.lane)), item.cursor.waiting)
        return True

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
        return [
            *((delivery.stream, (delivery.outbox,)) for delivery in self._configured.values()),
            *((stream, ()) for stream in self._held.streams),
        ]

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

    def every(self) -> tuple[Delivery, ...]:
        """Return all deliveries, including those of removed rules."""
        return (*self._configured.values(), *self._draining.values())

    def for_consumer(self, consumer: str) -> list[Delivery]:
        """Return all deliveries of a consumer, including those of removed rules."""
        every = self.every()
        return [delivery for delivery in every if delivery.kept.taker == consumer]

    def summary(self) -> str:
        """Return a text with the number of batches that uplinks have not yet delivered."""
        every = self.every()
        return (
            f"backlog {sum(delivery.outbox.backlog for delivery in every if delivery.kept.rule is not None)}"
        )

    def waiting(self) -> list[BacklogEntry]:
        """Return the backlog of each uplink that has one."""
        counts: Counter[str] = Counter()
        for delivery in self.every():
            if delivery.kept.rule is not None or delivery.kept.events is not None:
                counts[delivery.kept.taker] += delivery.outbox.backlog
        return [BacklogEntry("uplink", name, count) for name, count in counts.items() if count]

    def accounts(self) -> tuple[Account, ...]:
        """Return the accounts of all receivers, and of the listeners that have missed records."""
        return (*self.ledger.accounts(), *self.listeners.accounts(self.consumers.label))

    def health(self) -> ServiceHealth:
        """Warn about each backlog that no consumer delivers, and name the rows that a crash can lose."""
        devices = self._hub.devices_with_long_rows()
        notice = (
            f"scans of {first_few(devices, 3)} take more than 2 s, so a crash loses the row of an unfinished "
            "scan: divide the tags among scan classes, or also publish them by tag"
        )
        warnings = (*self.stranded.warnings(), *self.listeners.warnings())
        return ServiceHealth(warnings=warnings, notices=(notice,) if devices else ())

    def backlogs(self) -> list[tuple[Subscription, bool, int]]:
        """Return each delivery's subscription, whether it is configured, and its waiting records."""
        every = self.every()
        return [(item.kept, item.cursor.is_configured, item.outbox.backlog) for item in every]

    def exceeds(self, stream: str, limits: BufferLimits) -> bool:
        """Return whether lower limits would drop a part of a stream's backlog."""
        max_bytes = max(self._least_buffer_bytes, limits.max_bytes)
        return any(
            max_bytes < min(cursor.lag_bytes, cursor.max_bytes)
            or limits.keep_ns < min(self._journal.age_max_ns(lane, cursor), cursor.keep_ns)
            for lane in ((limits.lane,) if limits.lane is Priority.ALARM else (limits.lane, Priority.SPILLED))
            if (cursor := self._journal.saved_cursor(stream, lane=lane)) is not None and cursor.waiting
        )

    def queue_levels(self, consumer: str) -> Iterator[QueueLevel]:
        """Yield the queue depths and limits of a consumer's outboxes."""
        for delivery in self.for_consumer(consumer):
            for level in delivery.outbox.levels():
                yield level.of(
                    consumer, delivery.lane.name.lower(), self.consumers.label(delivery.cursor.name)
                )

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

    def _cursor(self, subscription: Subscription, lane: Priority) -> Cursor:
        """Configure a subscription's cursor. On probation, its limits do not shrink."""
        name, buffer = subscription.name, subscription.buffer
        age_ns, full = keep_ns(buffer, lane), overflow_policy(buffer, lane)
        max_bytes = max(self._least_buffer_bytes, buffer_bytes(self._site, buffer, lane))
        if self._probation.is_active and (saved := self._journal.saved_cursor(name, lane=lane)) is not None:
            age_ns, max_bytes = max(age_ns, saved.keep_ns), max(max_bytes, saved.max_bytes)
            full = saved.full if saved.full is OverflowPolicy.BLOCK else full
        self.ledger.set_expiry(name, lane, is_configured=is_keep_configured(buffer, lane))
        is_new = self._journal.saved_cursor(name, lane=lane) is None
        cursor = self._journal.cursor(
            name,
            lane=lane,
            streams=frozenset({name}),
            keep_ns=age_ns,
            max_bytes=max_bytes,
            full=full,
            # a server's clients have no sequence numbers to detect duplicates
            is_precise=subscription.rule is None,
        )
        if is_new and name.startswith(SERVER_PREFIX):
            cursor.confirmed_by[NEW_ADDRESS] = cursor.low
        return cursor

    def _on_probation_end(self) -> None:
        for delivery in self._configured.values():
            self._cursor(delivery.kept, delivery.lane)
        self.listeners.follow(self.every(), self.consumers.assignment)
        if self._held.streams:
            self._hub.disconnect_held()
        self._held.confirm(self._rule_streams())
        self._held.save()

    def _delivery(
        self,
        subscription: Subscription,
        lane: Priority,
        columns: Mapping[Layout, tuple[int, ...]],
        before: Delivery | None = None,
    ) -> Delivery:
        name, buffer = subscription.name, subscription.buffer
        stream = Stream(name=name, policy=subscription.policy, lane=lane, columns=columns)
        cursor = self._cursor(subscription, lane)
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
        for delivery in self.every():
            delivery.outbox.disk_failed()
        for backlog in self.listeners.backlogs():
            backlog.disk_failed()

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
        outbox = self.outbox_factory(subscription)(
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
        outbox.has_alarms = lane is Priority.ALARM
        outbox.has_disk_failed = lambda: journal.failure is not None
        if self._has_disk_failed:
            outbox.disk_failed()
        if journal.continues_epoch:
            outbox.keep_until_online()
        if cursor.waiting:
            outbox.stored = stored_backlog(journal, cursor, end, self._reading)
        return outbox


def _traffic_of(subscription: Subscription, site: Site) -> tuple[str, float]:
    """Return a rule's traffic class and its share of the bandwidth. Rules without a class share the rest."""
    if subscription.rule is None:
        return ("", 1.0)
    shares, name = site.uplinks[subscription.rule.uplink].model.shares, subscription.rule.model.traffic
    return ("", 100 - sum(shares.values()) or 1.0) if name is None else (name, shares[name])
