"""The registry of a server's subscriptions: creation, modification, transfer between sessions and expiry."""

from __future__ import annotations

import heapq
import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final, Protocol

from drivers.opcua.subscriptions.clients import Client, ClockTimes, PublishCallback
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.subscriptions.items import MonitoredItem
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.subscriptions.subscription import Message, Settings, Subscription
from drivers.opcua.wire.status_codes import StatusCode

KEEP_ALIVE_DEFAULT: Final = 10
LIFETIME_FACTOR: Final = 3  # minimum number of keep-alive periods per lifetime (5.14.2.2)
COUNT_MAX: Final = 0xFFFF_FFFF
HEAP_SPARE: Final = 100
TICK_ITEMS: Final = 1000
"""Number of items after which `tick` returns to the event loop; this takes a few ms."""
FOLLOW_ITEMS: Final = 200  # items moved to new sources per tick after a reload
QUEUE_SHARES: Final = 200
QUEUE_ALWAYS: Final = 10  # queue size that every item can get while capacity remains
END_ITEMS: Final = 1000
"""Number of items of deleted subscriptions that are detached from their sources per tick; this takes a few
ms.
"""


class MovedSources(Protocol):
    """Moves monitored items to their new sources after a reload."""

    def follow(self, subscription: Subscription, item: MonitoredItem) -> None:
        """Move one item to the current source of its tag."""

    def end_reload(self) -> None:
        """Finish the reload, after `follow` has been called for every item."""


class Subscriptions:
    """All subscriptions of a server.

    A session can be any hashable object. No method blocks or reads a clock.
    """

    def __init__(
        self,
        limits: Limits,
        *,
        first_id: int = 1,
        is_connected: Callable[[Any], bool] = lambda _session: True,
        publish_at: Callable[[int], int] = lambda at_ns: at_ns,
    ) -> None:
        """Create an empty registry.

        `first_id` is the id of the first subscription; it should differ after a restart so that clients
        notice. `is_connected(session)` returns whether a session's client is connected. `publish_at(at_ns)`
        adjusts the end of a subscription's first cycle; later cycles follow at its publishing interval.
        """
        self.limits: Final = limits
        self._is_connected: Final = is_connected
        self._publish_at: Final = publish_at
        self.items = 0  # monitored items across all subscriptions
        self.queued = 0  # sum of the queue sizes of all items
        self.refused = 0  # subscriptions rejected because of a limit
        self.refused_items = 0
        self.expired = 0  # subscriptions whose lifetime expired
        self.created = 0
        self._next_id = first_id
        self._next_item_id = 1
        self._all: Final[dict[int, Subscription]] = {}
        # session of each subscription; abandoned ones have no entry
        self._owners: Final[dict[int, object]] = {}
        self._clients: Final[dict[object, Client]] = {}
        self._abandoned: Final[dict[int, None]] = {}  # subscriptions without a session, oldest first
        self._heap: Final[list[tuple[int, int]]] = []  # due time of each subscription's next cycle
        self._resending: Final[deque[Subscription]] = deque()  # subscriptions that are resending their values
        # items of deleted subscriptions, still to be detached
        self._ending: Final[deque[MonitoredItem]] = deque()
        self._moved: MovedSources | None = None  # set while items are being moved after a reload
        self._following: Iterator[tuple[Subscription, MonitoredItem]] = iter(())

    def __len__(self) -> int:
        return len(self._all)

    # Subscriptions

    def create(
        self,
        session: object,
        *,
        interval_ms: float,
        lifetime_count: int,
        keep_alive_count: int,
        notifications_max: int,
        priority: int,
        is_enabled: bool,
        now: ClockTimes,
    ) -> Subscription:
        """Create a subscription.

        At the server's limit, an abandoned one is deleted first. Raises `SubscriptionError` if there are too
        many.
        """
        client = self._clients.setdefault(session, Client(self.limits))
        if len(client.subscriptions) >= self.limits.session_subscriptions_max:
            self._reject(StatusCode.BadTooManySubscriptions)
        if len(self._all) >= self.limits.subscriptions_max and not self._evict_abandoned():
            self._reject(StatusCode.BadTooManySubscriptions)
        settings = self._revise_settings(
            interval_ms, lifetime_count, keep_alive_count, notifications_max, priority
        )
        subscription = Subscription(
            self._next_id, settings, self.limits, is_enabled=is_enabled, now_ns=now.monotonic_ns
        )
        subscription.next_ns = self._publish_at(subscription.next_ns)
        self._next_id = self._next_id % COUNT_MAX + 1
        self._all[subscription.id] = client.subscriptions[subscription.id] = subscription
        self._owners[subscription.id] = session
        self._schedule(subscription)
        self.created += 1
        return subscription

    def modify(
        self,
        subscription: Subscription,
        *,
        interval_ms: float,
        lifetime_count: int,
        keep_alive_count: int,
        notifications_max: int,
        priority: int,
        now: ClockTimes,
    ) -> Settings:
        """Revise and apply new settings, effective from the next cycle, and return them."""
        subscription.counts.modified += 1
        subscription.settings = settings = self._revise_settings(
            interval_ms, lifetime_count, keep_alive_count, notifications_max, priority
        )
        next_ns = self._publish_at(now.monotonic_ns + settings.interval_ns)
        subscription.next_ns = min(subscription.next_ns, next_ns)
        self._schedule(subscription)
        return settings

    def find(self, session: object, id: int) -> Subscription:  # noqa: A002
        """Return a subscription of `session` and reset its lifetime counter.

        Raises `SubscriptionError` if there is no such subscription.
        """
        client = self._clients.get(session)
        subscription = None if client is None else client.subscriptions.get(id)
        if subscription is None:
            raise SubscriptionError(StatusCode.BadSubscriptionIdInvalid)
        subscription.touch()
        return subscription

    def delete(self, session: object, id: int, now: ClockTimes) -> None:  # noqa: A002
        """Delete a subscription at the client's request.

        Raises `SubscriptionError` if there is no such subscription.
        """
        self.find(session, id)
        self._remove(id)
        self._clients[session].serve(now)

    def transfer(
        self,
        session: object,
        id: int,  # noqa: A002
        *,
        sends_values: bool,
        now: ClockTimes,
    ) -> Subscription:
        """Transfer a subscription to `session` and notify the previous owner. Raises `SubscriptionError` on
        failure.

        The caller must check that the user is allowed to take it over.
        """
        subscription = self.get_by_id(id)
        client = self._clients.setdefault(session, Client(self.limits))
        before = self._owners.get(id)
        if before != session:
            if len(client.subscriptions) >= self.limits.session_subscriptions_max:
                self._reject(StatusCode.BadTooManySubscriptions)
            self._detach_from_session(subscription, StatusCode.GoodSubscriptionTransferred, now)
            self._abandoned.pop(id, None)
            self._owners[id] = session
            client.subscriptions[id] = subscription
        if before == session:
            subscription.counts.transferred_to_same += 1
        else:
            subscription.counts.transferred_to_other += 1
        subscription.touch()
        if sends_values:
            self.resend_values(subscription, now)
        return subscription

    def resend_values(self, subscription: Subscription, now: ClockTimes) -> None:
        """Resend the current value of every reporting item of a subscription."""
        subscription.sample(now.monotonic_ns)
        subscription.resend_values()
        if subscription.resend_batch() and subscription not in self._resending:
            self._resending.append(subscription)

    def get_by_id(self, id: int) -> Subscription:  # noqa: A002
        """Return a subscription by id, regardless of its session. Raises `SubscriptionError` if it does not
        exist.
        """
        subscription = self._all.get(id)
        if subscription is None:
            raise SubscriptionError(StatusCode.BadSubscriptionIdInvalid)
        return subscription

    def with_sessions(self) -> Iterator[tuple[object, Subscription]]:
        """Yield the session and subscription for every subscription.

        The session is None if it was abandoned.
        """
        for subscription in self._all.values():
            yield self._owners.get(subscription.id), subscription

    def requests(self, session: object) -> int:
        """Return the number of queued Publish requests of a session."""
        client = self._clients.get(session)
        return 0 if client is None else client.requests

    # Publishing

    def publish(
        self,
        session: object,
        acknowledgements: Iterable[tuple[int, int]],
        respond: PublishCallback,
        *,
        expires_ns: int = 0,
        size_max: int = 0,
        now: ClockTimes,
    ) -> None:
        """Handle a Publish request.

        `acknowledgements` holds (subscription id, sequence number) pairs. `size_max` is the largest response
        that the client accepts, in bytes; 0 means no limit.
        """
        client = self._clients.setdefault(session, Client(self.limits))
        results = []
        for id_, sequence in acknowledgements:
            subscription = client.subscriptions.get(id_)
            status = (
                subscription.acknowledge(sequence) if subscription else StatusCode.BadSubscriptionIdInvalid
            )
            results.append(status)
        client.enqueue_request(respond, results, expires_ns=expires_ns, size_max=size_max, now=now)
        self._remove_client_if_idle(session)

    def republish(self, session: object, id: int, sequence: int) -> Message:  # noqa: A002
        """Return a message that the client missed. Raises `SubscriptionError` if it is not available."""
        message = self.find(session, id).republish(sequence)
        if message is None:
            raise SubscriptionError(StatusCode.BadMessageNotAvailable)
        return message

    # Items

    def next_item_id(self) -> int:
        """Allocate a monitored item id that is unique within the server."""
        item_id = self._next_item_id
        self._next_item_id = item_id % COUNT_MAX + 1
        return item_id

    def check_capacity(self, subscription: Subscription) -> None:
        """Raise `SubscriptionError` if another item would exceed a limit.

        Abandoned subscriptions are deleted first to free capacity.
        """
        limits = self.limits
        is_full = len(subscription.items) >= limits.subscription_items_max
        while not is_full and self.items >= limits.items_max:
            is_full = not self._evict_abandoned(subscription)
        if is_full:
            self.refused_items += 1
            raise SubscriptionError(StatusCode.BadTooManyMonitoredItems)

    def revised_queue(self, requested: int, *, has: int = 0) -> int:
        """Return the revised queue size, at least 1. `has` is the item's current queue size.

        A long queue gets only a share of the remaining capacity, so that a client that requests the maximum
        leaves some for others.
        """
        available = self.limits.queued_max - self.queued + has
        share = max(available // QUEUE_SHARES, min(available, QUEUE_ALWAYS))
        return max(1, min(requested, self.limits.queue_max, share))

    def add(self, subscription: Subscription, item: MonitoredItem) -> None:
        """Add a monitored item. Its first value is queued immediately."""
        subscription.add(item)
        self.items += 1
        self.queued += item.size
        item.start()

    def follow_points(self, sources: MovedSources) -> None:
        """Start moving every item to the current source of its tag after a reload."""
        self._moved, self._following = sources, self._each_item()
        self._move_batch()

    def _each_item(self) -> Iterator[tuple[Subscription, MonitoredItem]]:
        """Yield the items of all subscriptions. Items may be added or removed during iteration."""
        for subscription in list(self._all.values()):
            for item in list(subscription.items.values()):
                if subscription.items.get(item.id) is item:
                    yield subscription, item

    def _move_batch(self) -> None:
        if self._moved is None:
            return
        followed = 0
        for subscription, item in islice(self._following, FOLLOW_ITEMS):
            self._moved.follow(subscription, item)
            followed += 1
        if followed < FOLLOW_ITEMS:
            self._moved.end_reload()
            self._moved = None

    def remove(self, subscription: Subscription, item: MonitoredItem) -> None:
        """Remove a monitored item and discard its queued values."""
        subscription.remove(item)
        self.items -= 1
        self.queued -= item.size

    # Sessions

    def session_closed(self, session: object, *, deletes: bool) -> None:
        """Handle a closed session.

        Its subscriptions are deleted if `deletes` is true, and otherwise kept for transfer.
        """
        client = self._clients.pop(session, None)
        if client is None:
            return
        client.reject_all(StatusCode.BadSessionClosed)
        for id_ in list(client.subscriptions):
            if deletes:
                self._remove(id_)
            else:
                del self._owners[id_]
                self._abandoned[id_] = None

    # Time

    def next_ns(self) -> int | None:
        """Return the monotonic time at which `tick` is next due, or None."""
        if self._resending or self._ending or self._moved is not None:
            return 0
        return self._heap[0][0] if self._heap else None

    def tick(self, now: ClockTimes) -> None:
        """Run the publishing cycles that are due, then respond to their clients in order of priority.

        With many items, some work is left for the next call, which is due immediately. This lets devices be
        polled in between.
        """
        self._end_batch()
        self._move_batch()
        if self._resending:
            self._resend_batch(now)
        heap, served, items = self._heap, {}, 0
        while heap and heap[0][0] <= now.monotonic_ns and items < TICK_ITEMS:
            due_ns, id_ = heapq.heappop(heap)
            subscription = self._all.get(id_)
            if subscription is None or subscription.next_ns != due_ns:
                continue  # deleted or rescheduled in the meantime
            items += len(subscription.items)
            session = self._owners.get(id_)
            client = self._clients.get(session) if session is not None else None
            is_alive = True
            try:
                is_alive = subscription.cycle(
                    now.monotonic_ns, is_attended=client is not None and client.has_requests
                )
            finally:  # schedule the next cycle even after an exception, which the server logs
                if is_alive:
                    self._schedule(subscription)
            if not is_alive:
                self.expired += 1
                self._detach_from_session(subscription, StatusCode.BadTimeout, now)
                self._remove(id_)
            if client is not None:
                served[session] = client
        for client in served.values():
            client.serve(now)

    def _resend_batch(self, now: ClockTimes) -> None:
        subscription = self._resending.popleft()
        if subscription.resend_batch():
            self._resending.append(subscription)
            return
        client = self._clients.get(self._owners.get(subscription.id))
        if client is not None:
            client.serve(now)

    def _schedule(self, subscription: Subscription) -> None:
        heapq.heappush(self._heap, (subscription.next_ns, subscription.id))
        if len(self._heap) > 2 * len(self._all) + HEAP_SPARE:  # most heap entries are obsolete
            self._heap[:] = sorted(
                (subscription.next_ns, subscription.id) for subscription in self._all.values()
            )

    # Removal

    def _detach_from_session(self, subscription: Subscription, status: StatusCode, now: ClockTimes) -> None:
        """Detach a subscription from its session and notify the client with `status`."""
        client = self._clients.get(self._owners.pop(subscription.id, None))
        if client is not None:
            del client.subscriptions[subscription.id]
            client.notices.append((subscription.id, subscription.status_change_message(status, now.wall_ns)))
            client.serve(now)

    def _remove(self, id_: int) -> None:
        subscription = self._all.pop(id_)
        client = self._clients.get(self._owners.pop(id_, None))
        if client is not None:
            client.subscriptions.pop(id_, None)
        self._abandoned.pop(id_, None)
        items = list(subscription.items.values())
        subscription.items.clear()
        self.items -= len(items)
        self.queued -= sum([item.size for item in items])
        self._ending.extend(items)
        self._end_batch()

    def _end_batch(self) -> None:
        """Stop sampling the next batch of items of deleted subscriptions."""
        ending = self._ending
        for _ in range(min(END_ITEMS, len(ending))):
            ending.popleft().end()

    def _evict_abandoned(self, exclude: Subscription | None = None) -> bool:
        """Delete one abandoned subscription and return whether there was one.

        Subscriptions of closed sessions go first, then the longest idle one of a disconnected client.
        """
        if self._abandoned:
            self._remove(next(iter(self._abandoned)))
            return True
        disconnected = [
            self._all[id_]
            for id_, session in self._owners.items()
            if self._all[id_] is not exclude and not self._is_connected(session)
        ]
        if disconnected:
            self._remove(max(disconnected, key=lambda subscription: subscription.idle_ns).id)
        return bool(disconnected)

    def _remove_client_if_idle(self, session: object) -> None:
        client = self._clients[session]
        if not client.subscriptions and not client.notices and not client.requests:
            del self._clients[session]

    def _reject(self, status: StatusCode) -> None:
        self.refused += 1
        raise SubscriptionError(status)

    def _revise_settings(
        self, interval_ms: float, lifetime: int, keep_alive: int, notifications_max: int, priority: int
    ) -> Settings:
        """Return the revised settings. Out-of-range values are clamped, never rejected (5.14.2.1)."""
        limits = self.limits
        shortest, longest = limits.publishing_min_ns, limits.publishing_max_ns
        requested_ns = interval_ms * 1e6 if math.isfinite(interval_ms) else 0.0
        interval_ns = int(min(max(requested_ns, shortest), longest))
        cycles_max = max(limits.lifetime_max_ns // interval_ns, LIFETIME_FACTOR)
        keep_alive = min(keep_alive or KEEP_ALIVE_DEFAULT, cycles_max // LIFETIME_FACTOR)
        lifetime = min(max(lifetime, keep_alive * LIFETIME_FACTOR), cycles_max)
        return Settings(interval_ns, lifetime, keep_alive, notifications_max, priority)
