"""Encodes records with the publish rules and passes the messages to the session in blocks."""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Sequence
from itertools import groupby, islice, takewhile
from typing import Final

import msgspec

from gateway.core.batch import BatchCause
from gateway.core.health.accounting import DropReason
from gateway.core.point import Layout
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Position
from gateway.pipeline.flow.outboxes.rejected import RejectedStore, Rejection
from gateway.pipeline.flow.uplink import Route, Routes
from gateway.uplink.mqtt.retain_pacer import RetainPacer
from gateway.uplink.mqtt.retained import RetainedTopics
from gateway.uplink.undeliverable import UndeliverableRecords, drop_unrouted

_HISTORY: Final = BatchCause.HISTORY  # looking up an enum member is slow in Python 3.11
OVERHEAD_BYTES: Final = 10  # overhead per message, in addition to topic and payload


def compress_if_smaller(payload: bytes) -> bytes:
    """Return the payload gzipped if that is smaller. The output has no timestamp, so it is deterministic."""
    import gzip

    packed = gzip.compress(payload, mtime=0)
    return packed if len(packed) < len(payload) else payload


class _Block(msgspec.Struct, eq=False, gc=False):
    """The messages that one rule produces for one record, and how many have been sent."""

    entry: DeliveryEntry
    route: Route
    messages: Sequence[tuple[bytes, bytes]]
    is_urgent: bool
    sent: int = 0


def _no_routes(_stream: str, _layout: Layout) -> Sequence[Route]:
    return ()


class RecordSender:
    """Sends the records of one uplink. Messages of one record and rule share the token `(entry, rule)`."""

    def __init__(
        self,
        session: ClientSession,
        feed: DeliveryQueue,
        undeliverable: UndeliverableRecords,
        store: RejectedStore | None,
        retained: RetainedTopics | None = None,
        *,
        pacer: RetainPacer | None = None,
    ) -> None:
        self.pacer: Final = pacer
        self._retained: Final = retained
        self.routes: Routes = _no_routes
        self.qos_min = 0  # 1 during the search for the cause of hang-ups, which needs acknowledgements
        self.refused_topics: Final[Collection[bytes]] = () if store is None else store.topics
        self.store: Final = store
        # see `_historical_payloads`
        self._past: tuple[DeliveryEntry, Route, dict[tuple[bytes, bytes], bytes]] | None = None
        self._session: Final = session
        self.feed: Final = feed
        self._undeliverable: Final = undeliverable
        self._blocks: deque[_Block] = deque()  # blocks of the records being sent
        self._last = (0, 1, 1)  # value, message and byte counts of the last blocks sent in one call
        self._overtaking: Final[dict[bytes, Position]] = {}  # by topic: position of the newest live value

    @property
    def is_idle(self) -> bool:
        """Whether all messages of the current records have been sent."""
        return not self._blocks

    @property
    def is_urgent(self) -> bool:
        """Whether alarms are sent next."""
        return bool(self._blocks) and self._blocks[0].is_urgent

    def estimate_values(self, messages: int, room_bytes: int) -> int:
        """Estimate how many values fit in the given message and byte budget. Return at least 1."""
        values, of_messages, of_bytes = self._last
        return max(1, min(messages * values // of_messages, room_bytes * values // of_bytes))

    def enqueue(self, entries: Sequence[DeliveryEntry]) -> None:
        """Encode records and queue their messages ahead of any partly sent record.

        A record without a route is dropped at once.
        """
        blocks: list[_Block] = []
        for entry in entries:
            before, batch, is_urgent = len(blocks), entry.batch, self.feed.is_urgent(entry)
            is_past = entry.is_historical or batch.cause is _HISTORY
            try:
                routes = self.routes(entry.stream, batch.layout)
                if not routes:  # spares most records the call
                    drop_unrouted(entry, routes)
                for route in routes:
                    if messages := route.messages(batch, historical=is_past):
                        if entry.outbox.is_compressing:
                            messages = [(topic, compress_if_smaller(payload)) for topic, payload in messages]
                        blocks.append(_Block(entry, route, messages, is_urgent))
                        entry.waiting += len(messages)
            # a record that cannot be encoded must not block the next
            except Exception as error:  # noqa: BLE001
                del blocks[before:]
                entry.waiting = 0
                self._undeliverable.encoding_failed(entry, error)
            if not entry.waiting:
                entry.delivered()
        self._blocks.extendleft(reversed(blocks))

    def send(self, messages: int, room_bytes: int) -> tuple[int, int, bool]:
        """Send queued messages within the given limits.

        Return the number sent, their size in bytes, and whether they will be acknowledged.
        """
        block, server = self._blocks[0], self._session.server
        entry, route = block.entry, block.route
        qos = route.qos if route.qos <= server.maximum_qos else server.maximum_qos  # noqa: FURB136 - quicker
        qos = qos or min(self.qos_min, server.maximum_qos)
        if len(block.messages) == 1 and len(self._blocks) > 1 and not (route.retain or self.refused_topics):
            return self._send_single_messages(messages, room_bytes, qos)
        # A retained message must be the current value, so history is not retained.
        retain = route.retain and server.retain_available and entry.batch.cause is not _HISTORY
        waiting = block.messages[block.sent : block.sent + messages]
        store = self.store if self.refused_topics else None
        if store is not None:
            waiting = list(takewhile(lambda message: not store.holds(message[0]), waiting))
        if retain and waiting and self._retained is not None and entry.position <= self._retained.since:
            is_current = self._retained.is_current  # a backlog must not bring back a topic that is cleared
            retain, same = next(groupby(waiting, lambda message: is_current(message[0])))
            waiting = list(same)
        if retain and route.live_first and (entry.is_historical or self.feed.is_behind):
            waiting = waiting[:1]
            retain = self._is_newest(waiting[0][0], entry)
        pacer = self.pacer if retain and waiting else None
        if pacer is not None:
            waiting = waiting[:1]
            retain = pacer.may_retain(waiting[0][0])
        count, size_bytes = self._session.publish_block(
            waiting, qos=qos, retain=retain, token=(entry, route.rule), size_bytes_max=room_bytes
        )
        if pacer is not None and count:
            pacer.record_sent(*waiting[0], (entry, route.rule), is_retained=retain)
        if store is not None:
            for topic, _ in waiting[:count]:
                store.count_sent(topic)
        size_bytes += count * OVERHEAD_BYTES
        if count == len(block.messages):
            self._last = (len(entry.batch.values), count, size_bytes)
        block.sent += count
        if block.sent == len(block.messages):
            self._blocks.popleft()
        entry.outbox.sent_bytes += size_bytes
        return count, size_bytes, qos > 0

    def _send_single_messages(self, messages: int, room_bytes: int, qos: int) -> tuple[int, int, bool]:
        """Like `send`, for consecutive blocks of one message each, which share a call of the session."""
        blocks, left_bytes = self._blocks, room_bytes
        outbox, route_qos = blocks[0].entry.outbox, blocks[0].route.qos
        waiting, tokens = [], []
        for block in islice(blocks, messages):
            entry, route = block.entry, block.route
            is_alike = entry.outbox is outbox and route.qos == route_qos and not route.retain
            if not is_alike or len(block.messages) != 1 or left_bytes <= 0:
                break
            topic, payload = message = block.messages[0]
            left_bytes -= len(topic) + len(payload) + OVERHEAD_BYTES
            waiting.append(message)
            tokens.append((entry, route.rule))
        count, size_bytes = self._session.publish_block(
            waiting, qos=qos, retain=False, token=None, tokens=tokens, size_bytes_max=room_bytes
        )
        size_bytes += count * OVERHEAD_BYTES
        if count:
            values = sum([len(blocks.popleft().entry.batch.values) for _ in range(count)])
            self._last = (values, count, size_bytes)
        outbox.sent_bytes += size_bytes
        return count, size_bytes, qos > 0

    def divert(self) -> bool:
        """Move the next messages to the store while their topics are paused.

        Return whether any were moved.
        """
        assert self.store is not None
        block = self._blocks[0]
        before = block.sent
        while block.sent < len(block.messages) and self.store.holds(block.messages[block.sent][0]):
            self._keep(block.entry, block.route, block.messages[block.sent], None)
            block.sent += 1
        if block.sent == len(block.messages):
            self._blocks.popleft()
        return block.sent > before

    def store_rejected(
        self,
        entry: DeliveryEntry,
        rule: int,
        message: tuple[bytes, bytes],
        rejection: Rejection | None,
        *,
        in_flight: int,
    ) -> None:
        """Store a message that the broker rejected. See `RejectedStore.keep`."""
        if self.store is None:
            self._undeliverable.rejected(entry, "" if rejection is None else rejection.reason, rule=rule)
            entry.waiting -= 1
            if not entry.waiting:
                entry.drop(DropReason.REJECTED)
            return
        routes = self.routes(entry.stream, entry.batch.layout)
        route = next((route for route in routes if route.rule == rule), None)  # a reload may have removed it
        self._keep(entry, route, message, rejection, in_flight)

    def _keep(
        self,
        entry: DeliveryEntry,
        route: Route | None,
        message: tuple[bytes, bytes],
        rejection: Rejection | None,
        in_flight: int = 1,
    ) -> None:
        assert self.store is not None
        self._undeliverable.count()
        topic, payload = message
        qos, retain = (1, False) if route is None else (route.qos, route.retain)
        if route is not None and not entry.is_historical:
            payload = self._historical_payloads(entry, route).get(message, payload)
        self.store.keep(entry, topic, payload, rejection, qos=qos, retain=retain, in_flight=in_flight)

    def _historical_payloads(self, entry: DeliveryEntry, route: Route) -> dict[tuple[bytes, bytes], bytes]:
        """Map the live messages of a record to the payloads that they have in a backlog."""
        if self._past is None or self._past[0] is not entry or self._past[1] is not route:
            live, past = (route.messages(entry.batch, historical=flag) for flag in (False, True))
            pack = compress_if_smaller if entry.outbox.is_compressing else bytes
            pairs = zip(live, past, strict=True) if len(live) == len(past) else ()
            self._past = entry, route, {(new[0], pack(new[1])): pack(old[1]) for new, old in pairs}
        return self._past[2]

    def is_retained(self, topic: bytes) -> bool:
        """Return whether a configured rule still retains a topic."""
        return self._retained is None or self._retained.is_current(topic)

    def discard(self, entry: DeliveryEntry) -> None:
        """Discard the queued messages of a record that will be resent from its start."""
        self._blocks = deque(block for block in self._blocks if block.entry is not entry)

    def _is_newest(self, topic: bytes, entry: DeliveryEntry) -> bool:
        """Return whether no newer value was sent to `topic`.

        Live values overtake the backlog, which may nevertheless hold the latest change. After a restart this
        state is lost, and every point is published again.
        """
        if entry.is_historical:
            return self._overtaking.get(topic, entry.position) <= entry.position
        if self.feed.is_behind:
            self._overtaking[topic] = entry.position
        return True
