"""Client-side state of a subscription, and the requests that create it or reattach it after an outage."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

from asyncua import ua

from drivers.opcua.client.connection.session import ServerSession
from drivers.opcua.client.items import Item
from drivers.opcua.wire.status_codes import BAD
from drivers.opcua.wire.values import DataValue
from gateway.core.errors import LinkError

LIFETIME_S: Final = 60.0  # how long the server keeps a subscription without Publish requests
DRAIN_INTERVAL_MS: Final = 20.0  # publishing interval of a subscription that a reload empties
INTERVAL_MS_MAX: Final = 1e10
SEQUENCE_MAX: Final = 0xFFFF_FFFF  # followed by 1: zero is never used (Part 4, 5.13.1.1)
BEHIND_MAX: Final = 100  # maximum consecutive messages with outdated values after an outage
REPUBLISH_MAX: Final = 1000  # maximum messages to republish for one gap


class Subscription:
    """A subscription on the server. It can outlive the connection and the session that created it."""

    def __init__(self, subscription_id: int, *, interval_ms: float, keep_alive_count: int) -> None:
        """The arguments are the server's revised values."""
        self.id: Final = subscription_id
        self.interval_ms: Final = interval_ms
        self.keep_alive_ns: Final = int(interval_ms * 1e6) * max(1, keep_alive_count)
        self.keep_alive_count: Final = max(1, keep_alive_count)
        self.is_inherited = False  # from before a reload, and perhaps still at the interval of its drain
        self.received_ns = 0  # monotonic time of the last message
        self.times_emptied = 0  # messages after which the server had nothing more queued
        self.has_more = False  # a message is being processed, or the last one announced another
        self.next_sequence = 0  # 0 until the first message
        self.republished: Final[deque[int]] = deque(maxlen=REPUBLISH_MAX)
        self._messages_behind = 0
        self.is_resuming = False  # the server has not yet sent all that it queued during an outage
        self.unconfirmed: Final[dict[Item, DataValue]] = {}  # read at the reconnect, and not yet published

    def confirm(self, samples: Iterable[tuple[Item, DataValue]]) -> set[Item]:
        """Match a backlog message against `unconfirmed`, and return the tags whose samples are outdated.

        A message that was prepared before the outage ended need not announce that more will follow. Its
        values are older than those that were read on resuming. The number of such messages is limited,
        because the server's clock may have been set back.
        """
        outdated = set()
        for item, data in dict(samples).items():
            read = self.unconfirmed.get(item)
            is_older = read is not None and 0 < (data.source_time_ns or 0) < (read.source_time_ns or 0)
            if is_older and self._messages_behind < BEHIND_MAX:
                outdated.add(item)
            else:
                self.unconfirmed.pop(item, None)
        self._messages_behind = self._messages_behind + 1 if outdated else 0
        return outdated

    def skipped_before(self, sequence: int) -> list[int]:
        """Return the sequence numbers between the last processed message and `sequence`, oldest first."""
        if not self.next_sequence or not sequence:
            return []
        count = (sequence - self.next_sequence) % SEQUENCE_MAX
        if count > SEQUENCE_MAX // 2:  # an earlier message
            return []
        return [(sequence - back - 1) % SEQUENCE_MAX + 1 for back in range(min(count, REPUBLISH_MAX), 0, -1)]

    def advance(self, sequence: int, *, has_data: bool) -> None:
        """Record a processed message. A keep-alive carries the number of the next message."""
        if sequence:
            self.next_sequence = sequence % SEQUENCE_MAX + 1 if has_data else sequence


class Monitored(NamedTuple):
    """A monitored item on the server."""

    subscription: Subscription
    id: int


async def create_subscription(
    session: ServerSession, *, interval_ns: int, keep_alive_ns: int
) -> Subscription:
    """Create a subscription. Raises `ua.UaStatusCodeError` if the server rejects it."""
    keep_alive_count = max(1, keep_alive_ns // interval_ns)
    request: Any = ua.CreateSubscriptionRequest()
    parameters = request.Parameters
    parameters.RequestedPublishingInterval = interval_ns / 1e6
    parameters.RequestedMaxKeepAliveCount = keep_alive_count
    parameters.RequestedLifetimeCount = max(3 * keep_alive_count, round(LIFETIME_S * 1e9 / interval_ns))
    parameters.PublishingEnabled = True
    response = await session.send(request)
    interval_ms = response.revised_publishing_interval
    if not 0 < interval_ms < INTERVAL_MS_MAX:
        raise LinkError(f"the server returned an invalid publishing interval: {interval_ms:g} ms")
    return Subscription(
        response.subscription_id,
        interval_ms=interval_ms,
        keep_alive_count=response.revised_max_keep_alive_count,
    )


async def publish_sooner(session: ServerSession, subscription: Subscription) -> bool:
    """Request a very short publishing interval. Return whether the server has shortened it."""
    return await _set_interval(session, subscription, DRAIN_INTERVAL_MS, 1) < subscription.interval_ms


async def restore_interval(session: ServerSession, subscription: Subscription) -> None:
    """Undo `publish_sooner`."""
    await _set_interval(session, subscription, subscription.interval_ms, subscription.keep_alive_count)


async def _set_interval(
    session: ServerSession, subscription: Subscription, interval_ms: float, keep_alive_count: int
) -> float:
    request: Any = ua.ModifySubscriptionRequest()
    parameters = request.Parameters
    parameters.SubscriptionId = subscription.id
    parameters.RequestedPublishingInterval = interval_ms
    parameters.RequestedMaxKeepAliveCount = keep_alive_count
    parameters.RequestedLifetimeCount = max(3 * keep_alive_count, round(LIFETIME_S * 1000 / interval_ms))
    try:
        return float((await session.send(request)).revised_publishing_interval)
    except ua.UaStatusCodeError:  # small servers lack the service
        return subscription.interval_ms


async def reattach(session: ServerSession, ids: Sequence[int]) -> bool:
    """Attach an earlier connection's subscriptions to `session`, and return whether all succeeded (Part 4,
    6.7).

    A reactivated session still owns them, unless they have expired. A new session must transfer them.
    """
    request: Any
    if session.is_reactivated:
        request = ua.SetPublishingModeRequest()
        request.Parameters.PublishingEnabled = True  # a no-op that returns a result for each ID
    else:
        request = ua.TransferSubscriptionsRequest()
        request.Parameters.SendInitialValues = False
    request.Parameters.SubscriptionIds = list(ids)
    try:
        results = (await session.send(request)).results
    except ua.UaStatusCodeError:  # many small servers lack these services
        return False
    statuses = results if session.is_reactivated else [result.status_code for result in results]
    return len(statuses) == len(ids) and not any(status & BAD for status in statuses)


async def delete_items(session: ServerSession, items: Iterable[Monitored], limit: int) -> None:
    """Delete monitored items, at most `limit` in one request."""
    by_subscription: dict[int, list[int]] = {}
    for item in items:
        by_subscription.setdefault(item.subscription.id, []).append(item.id)
    for subscription_id, item_ids in by_subscription.items():

        async def delete(part: Sequence[int], subscription_id: int = subscription_id) -> list[int]:
            request: Any = ua.DeleteMonitoredItemsRequest()
            request.Parameters.SubscriptionId = subscription_id
            request.Parameters.MonitoredItemIds = list(part)
            results: list[int] = (await session.send(request)).results
            return results

        with suppress(ua.UaStatusCodeError):  # the server may have deleted them with their nodes
            await session.send_batched("items", item_ids, delete, limit)


async def delete_subscriptions(session: ServerSession, ids: Sequence[int]) -> None:
    """Delete subscriptions to free the server's resources. Those that it no longer has are ignored."""
    request: Any = ua.DeleteSubscriptionsRequest()
    request.Parameters.SubscriptionIds = list(ids)
    with suppress(ua.UaStatusCodeError):  # any that remain expire at the end of their lifetime
        await session.send(request)
