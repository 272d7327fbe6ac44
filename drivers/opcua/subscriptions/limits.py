"""How much clients may ask for. What is asked beyond is revised, or refused where it cannot be."""

from __future__ import annotations

import msgspec

_MS = 1_000_000


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Of one server. Durations in ns."""

    # Limit (OPC UA): Subscriptions of all clients.
    # Beyond: `BadTooManySubscriptions`, unless an abandoned one can be deleted.
    subscriptions_max: int = 1000  # of all clients
    # Limit (OPC UA): Subscriptions of one session.
    # Beyond: `BadTooManySubscriptions`.
    session_subscriptions_max: int = 100
    # Limit (OPC UA): Monitored items of all clients.
    # Beyond: `BadTooManyMonitoredItems`, unless items of a disconnected client can be deleted.
    items_max: int = 200_000  # of all clients
    subscription_items_max: int = 100_000
    # Limit (OPC UA): Queue size of one monitored item.
    # Beyond: The requested size is revised.
    queue_max: int = 10_000  # values that wait for one item
    # Limit (OPC UA): Queue sizes of all monitored items together.
    # Beyond: Further items get smaller queues, down to one value.
    queued_max: int = 2_000_000  # values that could wait, in all: what items asked for, together
    # Limit (OPC UA): Waiting Publish requests of one session.
    # Beyond: The oldest is refused.
    publish_requests_max: int = 200  # that wait in one session
    publishing_min_ns: int = 10 * _MS
    publishing_max_ns: int = 3_600_000 * _MS
    lifetime_max_ns: int = 3_600_000 * _MS  # of a subscription that nobody asks for
    sampling_max_ns: int = 24 * 3_600_000 * _MS
    notifications_max: int = 50_000  # in one message
    message_bytes_max: int = 2 << 20  # about: the value that exceeds it still goes with it
    # Limit (OPC UA): Unacknowledged messages of one subscription.
    # Beyond: The oldest can no longer be republished.
    kept_messages_max: int = 100  # of one subscription, until the client acknowledges them
    kept_bytes_max: int = 8 << 20
