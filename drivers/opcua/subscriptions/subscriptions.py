"""All subscriptions of a server: made, changed, handed to other sessions, and ended by their lifetime."""

from __future__ import annotations

import heapq
import math
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final, Protocol

from drivers.opcua.subscriptions.clients import Answer, BothClocks, Client
from drivers.opcua.subscriptions.items import MonitoredItem
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.subscriptions.refusing import Refused
from drivers.opcua.subscriptions.subscription import Message, Settings, Subscription
from drivers.opcua.wire.status_codes import StatusCode

KEEP_ALIVE_DEFAULT: Final = 10
LIFETIME_FACTOR: Final = 3  # keep-alives in a lifetime, at least (5.14.2.2)
COUNT_MAX: Final = 0xFFFF_FFFF
HEAP_SPARE: Final = 100
TICK_ITEMS: Final = 1000
"""Once a turn has looked at so many items, it ends: some milliseconds."""
FOLLOW_ITEMS: Final = 200  # the same after a reload
QUEUE_SHARES: Final = 200
QUEUE_ALWAYS: Final = 10  # values that each queue can have, as long as there is any room
END_ITEMS: Final = 1000
"""Items of subscriptions that are gone, which leave their sources in one turn: some milliseconds."""


class MovedSources(Protocol):
    """Where tags are sampled after a reload."""

    def follow(self, subscription: Subscription, item: MonitoredItem) -> None:
        """Have one item sampled where its tag is now."""

    def end_reload(self) -> None:
        """It was asked for all of them."""


class Subscriptions:
    """Sessions are known by any hashable thing. Nothing here waits or looks at a clock."""

    def __init__(
        self,
        limits: Limits,
        *,
        first_id: int = 1,
        is_connected: Callable[[Any], bool] = lambda _session: True,
        publish_at: Callable[[int], int] = lambda at_ns: at_ns,
    ) -> None:
        """`first_id`: of the first subscription: after a restart another one, so that clients notice.

        `is_connected(session)`: whether its client is there. `publish_at(at_ns)`: when the first cycle of a
        subscription ends that would end then; the next ones follow at its interval.
        """
        self.limits: Final = limits
        self._is_connected: Final = is_connected
        self._publish_at: Final = publish_at
        self.items = 0  # of all
        self.queued = 0  # values that their queues have room for, together
        self.refused = 0  # subscriptions beyond the limits
        self.refused_items = 0
        self.expired = 0  # whose clients are gone
        self.created = 0
        self._next_id = first_id
        self._next_item_id = 1
        self._all: Final[dict[int, Subscription]] = {}
        self._owners: Final[dict[int, object]] = {}  # the session of each; those left behind have none
        self._clients: Final[dict[object, Client]] = {}
        self._abandoned: Final[dict[int, None]] = {}  # the one left behind first is first
        self._heap: Final[list[tuple[int, int]]] = []  # when each is to be looked at
        self._repeating: Final[deque[Subscription]] = deque()  # their values are prepared once more
        self._ending: Final[deque[MonitoredItem]] = deque()  # their subscriptions are gone
        self._moved: MovedSources | None = None  # while a reload has items sampled elsewhere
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
        now: BothClocks,
    ) -> Subscription:
        """Raises `Refused`. One left behind gives way where there are too many."""
        client = self._clients.setdefault(session, Client(self.limits))
        if len(client.subscriptions) >= self.limits.session_subscriptions_max:
            self._refuse(StatusCode.BadTooManySubscriptions)
        if len(self._all) >= self.limits.subscriptions_max and not self._remove_one_left_behind():
            self._refuse(StatusCode.BadTooManySubscriptions)
        settings = self._revised(interval_ms, lifetime_count, keep_alive_count, notifications_max, priority)
        found = Subscription(
            self._next_id, settings, self.limits, is_enabled=is_enabled, now_ns=now.monotonic_ns
        )
        found.next_ns = self._publish_at(found.next_ns)
        self._next_id = self._next_id % COUNT_MAX + 1
        self._all[found.id] = client.subscriptions[found.id] = found
        self._owners[found.id] = session
        self._schedule(found)
        self.created += 1
        return found

    def modify(
        self,
        subscription: Subscription,
        *,
        interval_ms: float,
        lifetime_count: int,
        keep_alive_count: int,
        notifications_max: int,
        priority: int,
        now: BothClocks,
    ) -> Settings:
        """New settings, from the next cycle on."""
        subscription.counts.modified += 1
        subscription.settings = settings = self._revised(
            interval_ms, lifetime_count, keep_alive_count, notifications_max, priority
        )
        next_ns = self._publish_at(now.monotonic_ns + settings.interval_ns)
        subscription.next_ns = min(subscription.next_ns, next_ns)
        self._schedule(subscription)
        return settings

    def find(self, session: object, id: int) -> Subscription:  # noqa: A002
        """One of this session. Raises `Refused`."""
        client = self._clients.get(session)
        found = None if client is None else client.subscriptions.get(id)
        if found is None:
            raise Refused(StatusCode.BadSubscriptionIdInvalid)
        found.touch()
        return found

    def delete(self, session: object, id: int, now: BothClocks) -> None:  # noqa: A002
        """At the client's wish. Raises `Refused`."""
        self.find(session, id)
        self._remove(id)
        self._clients[session].serve(now)

    def transfer(
        self,
        session: object,
        id: int,  # noqa: A002
        *,
        sends_values: bool,
        now: BothClocks,
    ) -> Subscription:
        """To this session, from wherever it is. Whoever had it is told. Raises `Refused`.

        The caller checks whether the user may have it.
        """
        found = self.known(id)
        client = self._clients.setdefault(session, Client(self.limits))
        before = self._owners.get(id)
        if before != session:
            if len(client.subscriptions) >= self.limits.session_subscriptions_max:
                self._refuse(StatusCode.BadTooManySubscriptions)
            self._take_away(found, StatusCode.GoodSubscriptionTransferred, now)
            self._abandoned.pop(id, None)
            self._owners[id] = session
            client.subscriptions[id] = found
        if before == session:
            found.counts.transferred_to_same += 1
        else:
            found.counts.transferred_to_other += 1
        found.touch()
        if sends_values:
            self.repeat_values(found, now)
        return found

    def repeat_values(self, subscription: Subscription, now: BothClocks) -> None:
        """Publish the current value of each item that reports once more."""
        subscription.sample(now.monotonic_ns)
        subscription.repeat_values()
        if subscription.repeat_some() and subscription not in self._repeating:
            self._repeating.append(subscription)

    def known(self, id: int) -> Subscription:  # noqa: A002
        """One of any session, or of none. Raises `Refused`."""
        found = self._all.get(id)
        if found is None:
            raise Refused(StatusCode.BadSubscriptionIdInvalid)
        return found

    def owned(self) -> Iterator[tuple[object, Subscription]]:
        """Each of them, with its session; None where it was left behind."""
        for found in self._all.values():
            yield self._owners.get(found.id), found

    def requests(self, session: object) -> int:
        """Publish requests of a session that wait."""
        client = self._clients.get(session)
        return 0 if client is None else client.requests

    # Publishing

    def publish(
        self,
        session: object,
        acknowledgements: Iterable[tuple[int, int]],
        answer: Answer,
        *,
        expires_ns: int = 0,
        size_max: int = 0,
        now: BothClocks,
    ) -> None:
        """A Publish request. `acknowledgements`: (subscription, sequence number).

        `size_max`: octets that the client takes in a response; 0 for any number.
        """
        client = self._clients.setdefault(session, Client(self.limits))
        results = []
        for id_, sequence in acknowledgements:
            found = client.subscriptions.get(id_)
            known = found.acknowledge(sequence) if found else StatusCode.BadSubscriptionIdInvalid
            results.append(known)
        client.ask(answer, results, expires_ns=expires_ns, size_max=size_max, now=now)
        self._forget_if_idle(session)

    def republish(self, session: object, id: int, sequence: int) -> Message:  # noqa: A002
        """A message that the client missed. Raises `Refused`."""
        message = self.find(session, id).again(sequence)
        if message is None:
            raise Refused(StatusCode.BadMessageNotAvailable)
        return message

    # Items

    def next_item_id(self) -> int:
        """Of a new monitored item: unique in the server."""
        found = self._next_item_id
        self._next_item_id = found % COUNT_MAX + 1
        return found

    def check_room(self, subscription: Subscription) -> None:
        """Raises `Refused` where another item would be too many. Those left behind give way."""
        limits = self.limits
        is_full = len(subscription.items) >= limits.subscription_items_max
        while not is_full and self.items >= limits.items_max:
            is_full = not self._remove_one_left_behind(subscription)
        if is_full:
            self.refused_items += 1
            raise Refused(StatusCode.BadTooManyMonitoredItems)

    def revised_queue(self, asked: int, *, has: int = 0) -> int:
        """The length that a queue may have: never less than 1. `has`: what the item has already.

        Long ones get a share of what is left: a client that asks for all it can get leaves room for others.
        """
        room = self.limits.queued_max - self.queued + has
        share = max(room // QUEUE_SHARES, min(room, QUEUE_ALWAYS))
        return max(1, min(asked, self.limits.queue_max, share))

    def add(self, subscription: Subscription, item: MonitoredItem) -> None:
        """A new one: its first value is queued at once."""
        subscription.add(item)
        self.items += 1
        self.queued += item.size
        item.begin()

    def follow_points(self, sources: MovedSources) -> None:
        """After a reload: have each item sampled where its tag is now."""
        self._moved, self._following = sources, self._each_item()
        self._follow_some()

    def _each_item(self) -> Iterator[tuple[Subscription, MonitoredItem]]:
        """Those of all clients, while some come and go."""
        for subscription in list(self._all.values()):
            for item in list(subscription.items.values()):
                if subscription.items.get(item.id) is item:
                    yield subscription, item

    def _follow_some(self) -> None:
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
        """With all that waits of it."""
        subscription.remove(item)
        self.items -= 1
        self.queued -= item.size

    # Sessions

    def session_closed(self, session: object, *, deletes: bool) -> None:
        """It is over. Its subscriptions go with it, or live on until another session takes them."""
        client = self._clients.pop(session, None)
        if client is None:
            return
        client.refuse_all(StatusCode.BadSessionClosed)
        for id_ in list(client.subscriptions):
            if deletes:
                self._remove(id_)
            else:
                del self._owners[id_]
                self._abandoned[id_] = None

    # Time

    def next_ns(self) -> int | None:
        """When `tick` is due (monotonic)."""
        if self._repeating or self._ending or self._moved is not None:
            return 0
        return self._heap[0][0] if self._heap else None

    def tick(self, now: BothClocks) -> None:
        """Publishing cycles whose time has come: first they, then their clients are served by priority.

        With many items some are left for the next call, which is due at once: devices are read in between.
        """
        self._end_some()
        self._follow_some()
        if self._repeating:
            self._repeat_some(now)
        heap, served, items = self._heap, {}, 0
        while heap and heap[0][0] <= now.monotonic_ns and items < TICK_ITEMS:
            due_ns, id_ = heapq.heappop(heap)
            found = self._all.get(id_)
            if found is None or found.next_ns != due_ns:
                continue  # gone, or changed meanwhile
            items += len(found.items)
            session = self._owners.get(id_)
            client = self._clients.get(session) if session is not None else None
            is_alive = True
            try:
                is_alive = found.cycle(
                    now.monotonic_ns, is_attended=client is not None and client.is_attended
                )
            finally:  # a fault is logged by the server, and the next cycle comes
                if is_alive:
                    self._schedule(found)
            if not is_alive:
                self.expired += 1
                self._take_away(found, StatusCode.BadTimeout, now)
                self._remove(id_)
            if client is not None:
                served[session] = client
        for client in served.values():
            client.serve(now)

    def _repeat_some(self, now: BothClocks) -> None:
        subscription = self._repeating.popleft()
        if subscription.repeat_some():
            self._repeating.append(subscription)
            return
        client = self._clients.get(self._owners.get(subscription.id))
        if client is not None:
            client.serve(now)

    def _schedule(self, subscription: Subscription) -> None:
        heapq.heappush(self._heap, (subscription.next_ns, subscription.id))
        if len(self._heap) > 2 * len(self._all) + HEAP_SPARE:  # most are of subscriptions that are gone
            self._heap[:] = sorted((one.next_ns, one.id) for one in self._all.values())

    # Ends

    def _take_away(self, subscription: Subscription, status: StatusCode, now: BothClocks) -> None:
        """From its session, which is told."""
        client = self._clients.get(self._owners.pop(subscription.id, None))
        if client is not None:
            del client.subscriptions[subscription.id]
            client.notices.append((subscription.id, subscription.farewell(status, now.wall_ns)))
            client.serve(now)

    def _remove(self, id_: int) -> None:
        found = self._all.pop(id_)
        client = self._clients.get(self._owners.pop(id_, None))
        if client is not None:
            client.subscriptions.pop(id_, None)
        self._abandoned.pop(id_, None)
        items = list(found.items.values())
        found.items.clear()
        self.items -= len(items)
        self.queued -= sum([item.size for item in items])
        self._ending.extend(items)
        self._end_some()

    def _end_some(self) -> None:
        """They are no longer sampled."""
        ending = self._ending
        for _ in range(min(END_ITEMS, len(ending))):
            ending.popleft().end()

    def _remove_one_left_behind(self, keep: Subscription | None = None) -> bool:
        """Whether there was one: of a session that is over, else the one whose client is gone longest."""
        if self._abandoned:
            self._remove(next(iter(self._abandoned)))
            return True
        gone = [
            self._all[id_]
            for id_, session in self._owners.items()
            if self._all[id_] is not keep and not self._is_connected(session)
        ]
        if gone:
            self._remove(max(gone, key=lambda one: one.idle_ns).id)
        return bool(gone)

    def _forget_if_idle(self, session: object) -> None:
        client = self._clients[session]
        if not client.subscriptions and not client.notices and not client.requests:
            del self._clients[session]

    def _refuse(self, status: StatusCode) -> None:
        self.refused += 1
        raise Refused(status)

    def _revised(
        self, interval_ms: float, lifetime: int, keep_alive: int, notifications_max: int, priority: int
    ) -> Settings:
        """What cannot be had is revised, never refused (5.14.2.1)."""
        limits = self.limits
        shortest, longest = limits.publishing_min_ns, limits.publishing_max_ns
        asked_ns = interval_ms * 1e6 if math.isfinite(interval_ms) else 0.0
        interval_ns = int(min(max(asked_ns, shortest), longest))
        cycles_max = max(limits.lifetime_max_ns // interval_ns, LIFETIME_FACTOR)
        keep_alive = min(keep_alive or KEEP_ALIVE_DEFAULT, cycles_max // LIFETIME_FACTOR)
        lifetime = min(max(lifetime, keep_alive * LIFETIME_FACTOR), cycles_max)
        return Settings(interval_ns, lifetime, keep_alive, notifications_max, priority)
