"""Keeps the events of a client group for the network address that it last had.

If the configuration does not list a group's addresses, a test client looks like the control centre. So a new
address gets the events without taking them from the previous one. It takes the queue over if it is connected
a day later, and the previous address has not returned.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

import msgspec

from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.served.addresses import ServedAddresses
from gateway.pipeline.delivery.served.stored_tables import QueueOwner
from gateway.pipeline.flow.outboxes.deferred_cursor import DeferredCursor
from gateway.pipeline.flow.outboxes.outbox import Cursor, Outbox
from gateway.pipeline.flow.outboxes.server_feed import ServerFeed

_log = logging.getLogger("gateway.links")

KEEP_HOURS: Final = 24  # of running time, so that a step of the clock cannot end them
_HOUR_S: Final = 3600


class _NewAddress(msgspec.Struct):
    """An address that receives a queue which belongs to another."""

    host: str
    seconds: int = 0
    # the outboxes whose acknowledgements are deferred, each with its substitute and its own cursor
    cursors: dict[Outbox, tuple[DeferredCursor, Cursor]] = {}


class ClientAddresses:
    """The owners of the servers' queues. Only feeds whose server calls `start_for` have one."""

    def __init__(
        self, addresses: ServedAddresses, deliveries: Deliveries, on_rewind: Callable[[str, ServerFeed], None]
    ) -> None:
        """`on_rewind(consumer, feed)` is called after a feed's records have returned to the journal."""
        self._addresses: Final = addresses
        self._deliveries: Final = deliveries
        self._on_rewind: Final = on_rewind
        self._feeds: Final[dict[str, ServerFeed]] = {}  # by consumer name
        self._new: Final[dict[str, _NewAddress]] = {}  # by consumer name

    def attach(self, consumer: str, feed: ServerFeed) -> None:
        """Watch the feed of a starting or continuing server."""
        self._feeds[consumer] = feed
        feed.on_start = partial(self._on_start, consumer)

    def detach(self, consumer: str) -> None:
        """Forget the feed of a server that has stopped. Its outboxes are replaced."""
        self._feeds.pop(consumer, None)
        self._new.pop(consumer, None)

    def each_second(self) -> None:
        """Count the time for which each queue is kept, and pass it on after that."""
        for consumer, new in list(self._new.items()):
            owner = self._owner(consumer)
            new.seconds += 1
            if owner.kept_hours < KEEP_HOURS:
                if not new.seconds % _HOUR_S:
                    self._set_owner(consumer, QueueOwner(owner.host, owner.kept_hours + 1))
            elif self._feeds[consumer].host == new.host:
                self._take_over(consumer, new)

    def notices(self) -> Iterator[str]:
        """Yield a sentence for each queue that is kept for an address which is away."""
        for consumer, new in self._new.items():
            server = " ".join(consumer.split(" ")[:2])
            yield (
                f"{server} keeps the events that {new.host} has confirmed for {self._owner(consumer).host}, "
                f"for {KEEP_HOURS} hours: if both are the same client, list them in the link"
            )

    def _on_start(self, consumer: str, host: str) -> bool:
        """Prepare a feed for the client at `host`, and return whether it was rewound."""
        owner, before = self._owner(consumer), self._new.get(consumer)
        is_rewound = before is not None and before.host != host
        if before is not None and is_rewound:
            del self._new[consumer]
            for outbox, (_, own) in before.cursors.items():
                outbox.swap_cursor(own)
            is_rewound = self._deliveries.rewind(consumer)
        if is_rewound:
            self._on_rewind(consumer, self._feeds[consumer])
        if owner.host in {"", host}:
            self._set_owner(consumer, QueueOwner(host))
        elif consumer not in self._new:
            self._defer(consumer, _NewAddress(host, 0 if before is None else before.seconds))
            facts = {"group": consumer, "client": host, "kept_for": owner.host}
            _log.info("a client has a new address; its events also stay queued", extra=facts)
        return is_rewound

    def _defer(self, consumer: str, new: _NewAddress) -> None:
        self._new[consumer] = new
        for delivery in self._deliveries.for_consumer(consumer):
            deferred = DeferredCursor(delivery.cursor)
            new.cursors[delivery.outbox] = deferred, delivery.outbox.swap_cursor(deferred)

    def _take_over(self, consumer: str, new: _NewAddress) -> None:
        for outbox, (deferred, own) in list(new.cursors.items()):
            if deferred.commit(outbox.waiting):
                outbox.swap_cursor(own)
                del new.cursors[outbox]
        if not new.cursors:
            del self._new[consumer]
            facts = {"group": consumer, "client": new.host, "before": self._owner(consumer).host}
            _log.info("a client's new address has taken over its events", extra=facts)
            self._set_owner(consumer, QueueOwner(new.host))

    def _owner(self, consumer: str) -> QueueOwner:
        return self._addresses.stored.owners.get(self._deliveries.stream_of(consumer), QueueOwner(""))

    def _set_owner(self, consumer: str, owner: QueueOwner) -> None:
        self._addresses.set_owner(self._deliveries.stream_of(consumer), owner)
