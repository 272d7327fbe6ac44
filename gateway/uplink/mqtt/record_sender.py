"""Records as messages: written by the publish rules, and given to the session in blocks."""

from __future__ import annotations

import gzip
from collections import deque
from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.core.batch import Cause
from gateway.core.point import Layout
from gateway.flow.delivery_queue import DeliveryQueue
from gateway.flow.outbox import Entry, Position
from gateway.flow.uplink import Route, Routes
from gateway.uplink.mqtt.wire.session import ClientSession
from gateway.uplink.set_aside import SetAside

AROUND_BYTES: Final = 10  # of a message beside its topic and payload


def compressed(payload: bytes) -> bytes:
    """As gzip, where that is smaller. Equal payloads stay equal: there is no time in it."""
    packed = gzip.compress(payload, mtime=0)
    return packed if len(packed) < len(payload) else payload


class _Block(msgspec.Struct, eq=False, gc=False):
    """Messages that one rule makes of one record, and how many of them went."""

    entry: Entry
    route: Route
    messages: Sequence[tuple[bytes, bytes]]
    is_urgent: bool
    sent: int = 0


def _no_routes(_stream: str, _layout: Layout) -> Sequence[Route]:
    return ()


class RecordSender:
    """Of one uplink. Messages of a record and a rule have one token: `(entry, rule)`."""

    def __init__(self, session: ClientSession, feed: DeliveryQueue, set_aside: SetAside) -> None:
        self.routes: Routes = _no_routes
        self._session: Final = session
        self._feed: Final = feed
        self._set_aside: Final = set_aside
        self._blocks: deque[_Block] = deque()  # of the records being sent
        self._last = (0, 1, 1)  # values of a record that went at once, its messages and bytes
        self._overtaking: Final[dict[bytes, Position]] = {}  # by topic: the newest live value

    @property
    def is_idle(self) -> bool:
        """Whether all messages of the last record went."""
        return not self._blocks

    @property
    def is_urgent(self) -> bool:
        """Whether alarms are sent next."""
        return bool(self._blocks) and self._blocks[0].is_urgent

    def fitting(self, messages: int, room_bytes: int) -> int:
        """How many values are likely to go with so many messages and bytes; at least one."""
        values, of_messages, of_bytes = self._last
        return max(1, min(messages * values // of_messages, room_bytes * values // of_bytes))

    def begin(self, entries: Sequence[Entry]) -> None:
        """Write the messages of records, to be sent next: the rest of another one comes behind them.

        A record that no rule wants any more is done.
        """
        blocks: list[_Block] = []
        for entry in entries:
            before, batch, is_urgent = len(blocks), entry.batch, self._feed.is_urgent(entry)
            is_past = entry.is_historical or batch.cause is Cause.HISTORY
            try:
                for route in self.routes(entry.stream, batch.layout):
                    if messages := route.messages(batch, historical=is_past):
                        if entry.outbox.is_compressing:
                            messages = [(topic, compressed(payload)) for topic, payload in messages]
                        blocks.append(_Block(entry, route, messages, is_urgent))
                        entry.waiting += len(messages)
            except Exception as error:  # noqa: BLE001 - one record that cannot be said must not silence the next
                del blocks[before:]
                entry.waiting = 0
                self._set_aside.unsaid(entry, error)
            if not entry.waiting:
                entry.acknowledge()
        self._blocks.extendleft(reversed(blocks))

    def send(self, messages: int, room_bytes: int) -> tuple[int, int, bool]:
        """Send at most so many of what is begun. How many went, their bytes, whether they are confirmed."""
        block, server = self._blocks[0], self._session.server
        entry, route = block.entry, block.route
        qos = route.qos if route.qos <= server.maximum_qos else server.maximum_qos  # noqa: FURB136 - quicker
        # What is kept is what is true now.
        retain = route.retain and server.retain_available and entry.batch.cause is not Cause.HISTORY
        waiting = block.messages[block.sent : block.sent + messages]
        if retain and route.live_first and (entry.is_historical or self._feed.is_behind):
            waiting = waiting[:1]
            retain = self._is_newest(waiting[0][0], entry)
        count, size_bytes = self._session.publish_block(
            waiting, qos=qos, retain=retain, token=(entry, route.rule), size_bytes_max=room_bytes
        )
        size_bytes += count * AROUND_BYTES
        if count == len(block.messages):
            self._last = (len(entry.batch.values), count, size_bytes)
        block.sent += count
        if block.sent == len(block.messages):
            self._blocks.popleft()
        entry.outbox.sent_bytes += size_bytes
        return count, size_bytes, qos > 0

    def forget(self, entry: Entry) -> None:
        """Nothing more of it: the record is sent again from its beginning."""
        self._blocks = deque(block for block in self._blocks if block.entry is not entry)

    def _is_newest(self, topic: bytes, entry: Entry) -> bool:
        """Whether nothing newer went there: live values overtake a backlog that may have the last change.

        After a restart nothing is known, and each point is told anew.
        """
        if entry.is_historical:
            return self._overtaking.get(topic, entry.position) <= entry.position
        if self._feed.is_behind:
            self._overtaking[topic] = entry.position
        return True
