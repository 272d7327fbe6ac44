"""Keeps the events of a client group for each network address that it has had recently.

If the configuration does not list a group's addresses, a test client looks like the control centre. So an
event stays queued until every known address has confirmed it. An address is forgotten while another one is
connected that has been so for a day longer in all, or at least as long if it replaced the address a day ago.
A new queue starts with `NEW_ADDRESS`, because its control centre may not have connected yet.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import partial
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.core.health.accounting import DropReason, ReceiverKind
from gateway.disk.record import Position
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.served.addresses import ServedAddresses
from gateway.pipeline.delivery.served.stored_tables import ClientAddress
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.outboxes.deferred_cursor import DeferredCursor
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.outboxes.outbox_entry import DeliveryEntry
from gateway.pipeline.flow.outboxes.server_feed import ServerFeed
from gateway.pipeline.journal.cursor import NEW_ADDRESS
from gateway.pipeline.plan.subscriptions import SERVER_PREFIX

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
    connected_s: int = 0  # since its address was last stored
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
        """Watch the feed of a starting or continuing server. It resumes for its last address."""
        is_starting, self._feeds[consumer] = consumer not in self._feeds, feed
        if is_starting and self._stored(consumer):  # a server may take events before a client connects
            *others, last = self._stored(consumer)
            self._receive(consumer, last, others)
        feed.on_start = partial(self._on_start, consumer)

    def detach(self, consumer: str) -> None:
        """Forget the feed of a server that has stopped. Its outboxes are replaced."""
        if consumer in self._receivers:
            self._store(consumer, self._clients(consumer))
        self._feeds.pop(consumer, None)
        self._receivers.pop(consumer, None)

    def each_second(self) -> None:
        """Count the time of each address, and give a queue to the only address that remains."""
        for consumer, receiver in self._receivers.items():
            is_connected = self._feeds[consumer].host == receiver.host
            receiver.seconds += 1
            receiver.connected_s += is_connected
            if not receiver.seconds % _HOUR_S:
                clients = self._clients(consumer)
                own = clients.pop(receiver.host)
                others = {
                    host: replace(other, kept_hours=min(other.kept_hours + 1, KEEP_HOURS))
                    for host, other in clients.items()
                }
                others = _awaited(others, own) if is_connected else others
                self._store(consumer, {**others, receiver.host: own})
            cursors = [cursor.stored for cursor in receiver.deferred.values()]
            # A guess must never fill the buffer, which would block the journal or count as a loss.
            if any(cursor.lag_bytes > cursor.limit_bytes / 2 for cursor in cursors):
                for host, other in self._stored(consumer).items():
                    if host == NEW_ADDRESS or (is_connected and other.kept_hours >= KEEP_HOURS):
                        self._displace(consumer, host, clients := self._clients(consumer))
                        self._store(consumer, clients)
            if receiver.deferred and len(self._stored(consumer)) == 1:
                for outbox, cursor in list(receiver.deferred.items()):
                    if cursor.commit(outbox.waiting):
                        outbox.swap_cursor(receiver.deferred.pop(outbox).stored)

    def notices(self) -> Iterator[str]:
        """Yield a sentence for each queue that is kept for an address which is away."""
        for consumer, receiver in self._receivers.items():
            if others := ", ".join(sorted(self._stored(consumer).keys() - {receiver.host, NEW_ADDRESS})):
                server = " ".join(consumer.split(" ")[:2])
                yield (
                    f"{server} keeps the events that {receiver.host} has confirmed for {others}, "
                    f"for {KEEP_HOURS} hours or more: if they are the same client, list them in the link"
                )

    def _on_start(self, consumer: str, host: str, is_listed: bool) -> bool:  # noqa: FBT001 - a callback
        """Prepare a feed for the client at `host`, and return whether it was rewound."""
        before = self._receivers.get(consumer)
        cursors = [item.cursor for item in self._deliveries.for_consumer(consumer)]
        if is_listed and before is None and not any(cursor.confirmed_by for cursor in cursors):
            return False
        if not is_listed and before is not None and before.host == host:
            return False
        others = {} if is_listed else self._clients(consumer)
        is_new = not others and all(NEW_ADDRESS in cursor.confirmed_by for cursor in cursors)
        own = replace(others.pop(host, ClientAddress()), kept_hours=0)
        for outbox, cursor in () if before is None else before.deferred.items():
            outbox.swap_cursor(cursor.stored)
        if is_rewound := before is not None and self._deliveries.rewind(consumer):
            self._on_rewind(consumer, self._feeds[consumer])
        if is_listed:  # the events wait for nobody else
            self._receive(consumer, host, ())
            del self._receivers[consumer]
            self._store(consumer, {})
            return is_rewound
        others = {NEW_ADDRESS: ClientAddress()} if is_new else _awaited(others, own)
        if len(known := [other for other in others if other != NEW_ADDRESS]) > _OTHERS:
            briefest = min(reversed(known), key=lambda other: others[other].connected_s)
            self._displace(consumer, briefest, others)
        self._receive(consumer, host, others)
        self._store(consumer, {**others, host: own})
        if known:
            facts = {"group": consumer, "client": host, "kept_for": ", ".join(filter(None, others))}
            _log.info("a client has another address; its events also stay queued", extra=facts)
        return is_rewound

    def _receive(self, consumer: str, host: str, others: Collection[str]) -> None:
        """Let a feed skip what `host` has confirmed, and keep what the `others` have not."""
        before = self._receivers.get(consumer)
        receiver = self._receivers[consumer] = _Receiver(host, 0 if before is None else before.seconds)
        confirmed: dict[object, Position] = {}  # by outbox
        for item in self._deliveries.for_consumer(consumer):
            if (position := item.cursor.confirmed_by.get(host, _NOTHING)) > item.cursor.low:
                confirmed[item.outbox] = position
            if others:
                shared = min(item.cursor.confirmed_by.get(other, _NOTHING) for other in others)
                receiver.deferred[item.outbox] = DeferredCursor(item.cursor, shared, host)
                item.outbox.swap_cursor(receiver.deferred[item.outbox])
        self._feeds[consumer].is_confirmed = partial(_is_confirmed, confirmed) if confirmed else None

    def _displace(self, consumer: str, host: str, clients: dict[str, ClientAddress]) -> None:
        """Remove an address from `clients` for lack of room, and list the events that it lacks as a loss."""
        del clients[host]
        cursors = [item.cursor for item in self._deliveries.for_consumer(consumer) if host != NEW_ADDRESS]
        if any(cursor.has_waiting_after(cursor.confirmed_by.get(host, _NOTHING)) for cursor in cursors):
            facts = {"group": consumer, "client": host, "remedy": "list the clients' addresses in the link"}
            _log.warning("events no longer wait for an address, as there is no room", extra=facts)
            name = f"{consumer.removeprefix(SERVER_PREFIX)} for {host}"
            self._deliveries.ledger.losses.add(ReceiverKind.SERVER, name, DropReason.BUFFER_FULL, 0)

    def _clients(self, consumer: str) -> dict[str, ClientAddress]:
        """Return the addresses, with the time for which the last receiver has been connected since."""
        clients, receiver = dict(self._stored(consumer)), self._receivers.get(consumer)
        if receiver is not None:
            own = clients.get(receiver.host, ClientAddress())
            connected_s = min(own.connected_s + receiver.connected_s, _COUNTED_HOURS * _HOUR_S)
            clients[receiver.host] = replace(own, connected_s=connected_s)
        return clients

    def _stored(self, consumer: str) -> Mapping[str, ClientAddress]:
        return self._addresses.stored.clients.get(self._deliveries.stream_of(consumer), {})

    def _store(self, consumer: str, clients: dict[str, ClientAddress]) -> None:
        self._addresses.set_clients(self._deliveries.stream_of(consumer), clients)
        if consumer in self._receivers:
            self._receivers[consumer].connected_s = 0
        for item in self._deliveries.for_consumer(consumer):
            confirmed_by = {host: item.cursor.confirmed_by.get(host, _NOTHING) for host in clients}
            if confirmed_by != item.cursor.confirmed_by:
                item.cursor.confirmed_by = confirmed_by
                item.cursor.request_save()


def _awaited(others: Mapping[str, ClientAddress], connected: ClientAddress) -> dict[str, ClientAddress]:
    """Return the addresses for which the events that `connected` confirms stay queued."""
    return {
        host: other
        for host, other in others.items()
        if connected.connected_s < other.connected_s + (other.kept_hours < KEEP_HOURS) * KEEP_HOURS * _HOUR_S
    }


def _is_confirmed(confirmed: Mapping[object, Position], entry: DeliveryEntry) -> bool:
    return entry.position <= confirmed.get(entry.outbox, _NOTHING)
