"""Keeps the events of a client group for each network address that it has had recently.

If the configuration does not list a group's addresses, a test client looks like the control centre. So an
event stays queued until every known address has confirmed it. An address is forgotten while another one is
connected, if it was replaced a day ago, or if the other one has been connected for a day longer in all.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.disk.record import Position
from gateway.pipeline.delivery.deliveries import Deliveries, Delivery
from gateway.pipeline.delivery.served.addresses import ServedAddresses
from gateway.pipeline.delivery.served.stored_tables import ClientAddress
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.outboxes.deferred_cursor import DeferredCursor
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry
from gateway.pipeline.flow.outboxes.server_feed import ServerFeed

_log = logging.getLogger("gateway.links")

KEEP_HOURS: Final = 24  # of running time, so that a step of the clock cannot end them
_COUNTED_HOURS: Final = 7 * KEEP_HOURS  # of a connection; after them, the file is no longer written hourly
_OTHERS: Final = 8  # addresses besides the newest; those that were connected longest stay
_HOUR_S: Final = 3600
_NOTHING: Final = (0, 0)


class _Receiver(msgspec.Struct):
    """The address that has last started a feed."""

    host: str
    seconds: int = 0
    deferred: dict[Outbox, DeferredCursor] = {}  # while other addresses need what it confirms


class ClientAddresses:
    """The addresses of the servers' queues. Only feeds whose server calls `start_for` have any."""

    def __init__(
        self,
        addresses: ServedAddresses,
        deliveries: Deliveries,
        hub: Hub,
        on_rewind: Callable[[str, ServerFeed], None],
    ) -> None:
        """`on_rewind(consumer, feed)` is called after a feed's records have returned to the journal."""
        self._addresses: Final = addresses
        self._deliveries: Final = deliveries
        self._hub: Final = hub
        self._on_rewind: Final = on_rewind
        self._feeds: Final[dict[str, ServerFeed]] = {}  # by consumer name
        self._receivers: Final[dict[str, _Receiver]] = {}  # by consumer name

    def attach(self, consumer: str, feed: ServerFeed) -> None:
        """Watch the feed of a starting or continuing server."""
        self._feeds[consumer] = feed
        feed.on_start = partial(self._on_start, consumer)

    def detach(self, consumer: str) -> None:
        """Forget the feed of a server that has stopped. Its outboxes are replaced."""
        if consumer in self._receivers:
            self._store(consumer, self._clients(consumer))
        self._feeds.pop(consumer, None)
        self._receivers.pop(consumer, None)

    def each_second(self) -> None:
        """Count the hours of each address, and give a queue to the only address that remains."""
        for consumer, receiver in self._receivers.items():
            receiver.seconds += 1
            is_connected = self._feeds[consumer].host == receiver.host
            if not receiver.seconds % _HOUR_S:
                clients = self._clients(consumer)
                own = clients.pop(receiver.host)
                own = replace(own, connected_hours=min(own.connected_hours + is_connected, _COUNTED_HOURS))
                others = {
                    host: replace(other, kept_hours=min(other.kept_hours + 1, KEEP_HOURS))
                    for host, other in clients.items()
                }
                others = _awaited(others, own) if is_connected else others
                self._store(consumer, {receiver.host: own, **others})
            if receiver.deferred and len(self._stored(consumer)) == 1:
                for outbox, cursor in list(receiver.deferred.items()):
                    if cursor.commit(outbox.waiting):
                        outbox.swap_cursor(receiver.deferred.pop(outbox).stored)

    def notices(self) -> Iterator[str]:
        """Yield a sentence for each queue that is kept for an address which is away."""
        for consumer, receiver in self._receivers.items():
            if others := ", ".join(host for host in self._stored(consumer) if host != receiver.host):
                server = " ".join(consumer.split(" ")[:2])
                yield (
                    f"{server} keeps the events that {receiver.host} has confirmed for {others}, "
                    f"for {KEEP_HOURS} hours: if they are the same client, list them in the link"
                )

    def _on_start(self, consumer: str, host: str) -> bool:
        """Prepare a feed for the client at `host`, and return whether it was rewound."""
        before, feed = self._receivers.get(consumer), self._feeds[consumer]
        if before is not None and before.host == host:
            return False
        others = self._clients(consumer)
        own = replace(others.pop(host, ClientAddress()), kept_hours=0)
        is_rewound = before is not None or bool(others or own.confirmed)
        for outbox, cursor in () if before is None else before.deferred.items():
            outbox.swap_cursor(cursor.stored)
        if is_rewound := is_rewound and self._deliveries.rewind(consumer):
            self._on_rewind(consumer, feed)
        others = _awaited(others, own)
        receiver = self._receivers[consumer] = _Receiver(host, 0 if before is None else before.seconds)
        confirmed: dict[object, Position] = {}  # by outbox
        for item in self._deliveries.for_consumer(consumer):
            name = _cursor_key(item)
            # A later position belongs to a journal that was replaced.
            if item.cursor.low < (position := own.confirmed.get(name, _NOTHING)) <= self._hub.position:
                confirmed[item.outbox] = position
            if others:
                shared = min(other.confirmed.get(name, _NOTHING) for other in others.values())
                receiver.deferred[item.outbox] = DeferredCursor(item.cursor, shared)
                item.outbox.swap_cursor(receiver.deferred[item.outbox])
        feed.is_confirmed = partial(_is_confirmed, confirmed) if confirmed else None
        self._store(consumer, {host: own if others else replace(own, confirmed={}), **others})
        if others:
            facts = {"group": consumer, "client": host, "kept_for": ", ".join(others)}
            _log.info("a client has another address; its events also stay queued", extra=facts)
        return is_rewound

    def _clients(self, consumer: str) -> dict[str, ClientAddress]:
        """Return the stored addresses, with the progress that the last receiver has made since."""
        clients, receiver = dict(self._stored(consumer)), self._receivers.get(consumer)
        if receiver is not None:
            own = clients.get(receiver.host, ClientAddress())
            confirmed = {
                _cursor_key(item): max(cursor.low, own.confirmed.get(_cursor_key(item), _NOTHING))
                for item in self._deliveries.for_consumer(consumer)
                if (cursor := receiver.deferred.get(item.outbox)) is not None
            }
            clients[receiver.host] = replace(own, confirmed=confirmed if len(clients) > 1 else {})
        return clients

    def _stored(self, consumer: str) -> Mapping[str, ClientAddress]:
        return self._addresses.stored.clients.get(self._deliveries.stream_of(consumer), {})

    def _store(self, consumer: str, clients: dict[str, ClientAddress]) -> None:
        self._addresses.set_clients(self._deliveries.stream_of(consumer), clients)


def _awaited(others: Mapping[str, ClientAddress], connected: ClientAddress) -> dict[str, ClientAddress]:
    """Return the addresses for which the events that `connected` confirms stay queued."""
    awaited = [
        (host, other)
        for host, other in others.items()
        if other.kept_hours < KEEP_HOURS and connected.connected_hours < other.connected_hours + KEEP_HOURS
    ]
    return dict(sorted(awaited, key=lambda item: -item[1].connected_hours)[:_OTHERS])


def _cursor_key(delivery: Delivery) -> str:
    return f"{delivery.lane.name} {delivery.cursor.name}"


def _is_confirmed(confirmed: Mapping[object, Position], entry: DeliveryEntry) -> bool:
    return entry.position <= confirmed.get(entry.outbox, _NOTHING)
