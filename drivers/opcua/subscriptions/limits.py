"""Limits on subscriptions and monitored items.

A request beyond a limit is revised or, if that is impossible, rejected.
"""

from __future__ import annotations

import msgspec

_MS = 1_000_000


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """The subscription limits of one server. Durations are in ns."""

    # Limit (OPC UA): Subscriptions across all clients.
    # Beyond: `BadTooManySubscriptions`, unless an abandoned one can be deleted.
    subscriptions_max: int = 1000  # across all clients
    # Limit (OPC UA): Subscriptions per session.
    # Beyond: `BadTooManySubscriptions`.
    session_subscriptions_max: int = 100
    # Limit (OPC UA): Monitored items across all clients.
    # Beyond: `BadTooManyMonitoredItems`, unless items of a disconnected client can be deleted.
    items_max: int = 200_000  # across all clients
    subscription_items_max: int = 100_000
    # Limit (OPC UA): Queue size of one monitored item.
    # Beyond: The requested size is revised.
    queue_max: int = 10_000  # queued values per item
    # Limit (OPC UA): Total queue size of all monitored items.
    # Beyond: Further items get smaller queues, down to one value.
    queued_max: int = 2_000_000  # sum of the queue sizes of all items
    # Limit (OPC UA): Queued Publish requests per session.
    # Beyond: The oldest request is rejected.
    publish_requests_max: int = 200  # queued per session
    publishing_min_ns: int = 10 * _MS
    publishing_max_ns: int = 3_600_000 * _MS
    lifetime_max_ns: int = 3_600_000 * _MS  # longest time a subscription survives without Publish requests
    sampling_max_ns: int = 24 * 3_600_000 * _MS
    notifications_max: int = 50_000  # per message
    message_bytes_max: int = 2 << 20  # soft limit: the value that exceeds it is still included
    # Limit (OPC UA): Unacknowledged messages per subscription.
    # Beyond: The oldest message can no longer be republished.
    kept_messages_max: int = 100  # per subscription, retained until the client acknowledges them
    kept_bytes_max: int = 8 << 20
