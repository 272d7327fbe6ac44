"""Lets messages wait for the decoders of plug-in files, while those of other devices go on."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Final

import msgspec

from drivers.mqtt.link_plan import DevicePlan
from drivers.mqtt.wildcards import wildcard_levels
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.core.ports import Receipt, Sink
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.messages.decoders import Decoders
from gateway.kit.mqtt.backlog import LAG_MAX_NS
from gateway.kit.mqtt.subscriber import Delivery
from gateway.pipeline.flow.streams.receipts import ManualReceipt, joint_receipt

# Limit (Plug-in files): Bytes of the MQTT messages of a link that wait for one decoder.
# Beyond: Further ones with QoS 0 are dropped and counted. The others wait at the broker.
WAITING_BYTES_MAX: Final = 16 << 20
WAITING: Final = QueueLimit(
    noun="mqtt_undecoded",
    unit="bytes",
    what="messages that wait for a decoder",
    beyond="further messages with QoS 0 are dropped",
    labels=("link",),
    holds=("_Lane.waiting",),
)
_MESSAGE_BYTES: Final = 400  # the memory of a waiting message without its payload
_AT_ONCE: Final = 200
_RETRY_S: Final = 2.0
_BLOCKED_S: Final = 0.05
_DROPPED: Final = "dropped QoS 0 messages for a decoder"

_Names = tuple[str, ...]


class _Lane:
    """The waiting messages of the topics that have the same decoders, in order."""

    def __init__(self) -> None:
        self.waiting: Final[deque[tuple[Delivery, ManualReceipt]]] = deque()
        self.size_bytes = 0
        self.error = ""  # why its decoders cannot be called


class Decoding:
    """The messages of one link that wait for decoders. None is acknowledged before its values are stored."""

    def __init__(
        self,
        read: Callable[[Sequence[Delivery]], list[Receipt]],
        *,
        sink: Sink,
        clock: Clock,
        ignored: IgnoredInput,
    ) -> None:
        """`read(deliveries)` stores the values of decoded messages."""
        self._read: Final = read
        self._sink: Final = sink
        self._clock: Final = clock
        self._ignored: Final = ignored
        self._decoders: Final = Decoders()
        self._by_topic: dict[str, _Names] = {}  # all topics of the devices that have a decoder
        self._by_filter: dict[str, _Names] = {}  # likewise for patterns
        self._undecoded: set[str] = set()  # their topics that only keep their order, such as availability
        self._lanes: dict[_Names, _Lane] = {}
        self._tasks = asyncio.TaskGroup()
        self._is_running = False

    def set_plans(self, devices: Iterable[DevicePlan], patterns: Iterable[DevicePlan]) -> None:
        """Switch to these devices and patterns."""
        devices = [plan for plan in devices if plan.model.decoder]
        self._by_topic, self._by_filter = _decoders_by_topic(devices), _decoders_by_topic(patterns)
        decoded = {
            topic
            for plan in devices
            for feed in plan.feeds
            if feed.format == plan.model.decoder
            for topic in feed.topics
        }
        self._undecoded = self._by_topic.keys() - decoded
        lanes, self._lanes = self._lanes, {}
        for lane in lanes.values():  # an edit may have changed or removed their decoder
            for delivery, receipt in lane.waiting:
                self._enter(self._names(delivery.topic), delivery, receipt)

    def hold(self, deliveries: Sequence[Delivery]) -> tuple[Sequence[Delivery], list[Receipt]]:
        """Keep the messages that must wait. Return the others, and a receipt for each kept one."""
        if not (self._by_topic or self._by_filter or self._lanes):
            return deliveries, []
        others, receipts = [], list[Receipt]()
        for delivery in deliveries:
            if (names := self._names(delivery.topic)) or names in self._lanes:
                receipts.append(receipt := ManualReceipt())
                self._enter(names, delivery, receipt)
            else:
                others.append(delivery)
        return others, receipts

    async def decoded(self, delivery: Delivery) -> Delivery:
        """Return a message with the results of its decoders, as soon as they can be called."""
        while True:
            try:
                return (await self._decode(self._names(delivery.topic), [delivery]))[0]
            except LinkError as error:
                self._ignored.add("failed starts of a decoder", f"messages wait for a decoder: {error}")
                await asyncio.sleep(_RETRY_S)

    def discard(self) -> None:
        """Forget the waiting messages, because the connection has ended. The broker sends them again."""
        lanes, self._lanes = self._lanes, {}
        if lost := sum(not delivery.qos for lane in lanes.values() for delivery, _ in lane.waiting):
            self._ignored.add(_DROPPED, "the connection ended while messages waited for a decoder", lost)

    @property
    def warning(self) -> str:
        """Why messages wait, if a decoder cannot be called."""
        errors = [lane.error for lane in self._lanes.values() if lane.error]
        return f"messages wait for a decoder: {errors[0]}" if errors else ""

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the size of the fullest lane, and its limit."""
        size = max((lane.size_bytes for lane in self._lanes.values()), default=0)
        level = WAITING.at(size, WAITING_BYTES_MAX, self._ignored.counts.get(_DROPPED, 0))
        return (level,) if self._by_topic or self._by_filter else ()

    async def run(self) -> None:
        """Decode and store messages until cancelled."""
        self._tasks = asyncio.TaskGroup()
        try:
            async with self._tasks:
                self._is_running = True
                try:
                    await asyncio.Event().wait()
                finally:
                    self._is_running = False
        finally:
            self.discard()
            self._decoders.close()

    def _names(self, topic: str) -> _Names:
        if (names := self._by_topic.get(topic)) is not None or not self._by_filter:
            return names or ()
        matches = (item for key, item in self._by_filter.items() if wildcard_levels(key, topic) is not None)
        return tuple(sorted({name for names in matches for name in names}))

    def _enter(self, names: _Names, delivery: Delivery, receipt: ManualReceipt) -> None:
        if (lane := self._lanes.get(names)) is None:
            lane = self._lanes[names] = _Lane()
            if self._is_running:  # otherwise the link is stopping
                self._tasks.create_task(self._drain(names, lane))
        if lane.size_bytes >= WAITING_BYTES_MAX and not delivery.qos:
            self._ignored.add(_DROPPED, f"too many messages wait for {', '.join(names)}")
            receipt.commit()
            return
        lane.waiting.append((delivery, receipt))
        lane.size_bytes += len(delivery.payload) + _MESSAGE_BYTES

    async def _drain(self, names: _Names, lane: _Lane) -> None:
        while lane.waiting and self._lanes.get(names) is lane:
            try:
                deliveries = await self._decode(names, [item for item, _ in islice(lane.waiting, _AT_ONCE)])
            except LinkError as error:
                lane.error = str(error)
                await asyncio.sleep(_RETRY_S)
                continue
            lane.error = ""
            while self._sink.is_blocked():  # noqa: ASYNC110 - a sink has no event
                await asyncio.sleep(_BLOCKED_S)
            if self._lanes.get(names) is lane:
                self._store(lane, deliveries)
        if self._lanes.get(names) is lane:
            del self._lanes[names]

    async def _decode(self, names: _Names, deliveries: list[Delivery]) -> list[Delivery]:
        rows = [
            row for row, item in enumerate(deliveries) if item.payload and item.topic not in self._undecoded
        ]
        for name in names if rows else ():
            payloads = await self._decoders.decode_all(name, [deliveries[row].payload for row in rows])
            for row, payload in zip(rows, payloads, strict=True):
                deliveries[row] = msgspec.structs.replace(deliveries[row], payload=payload)
        return deliveries

    def _store(self, lane: _Lane, deliveries: list[Delivery]) -> None:
        fresh_ns = self._clock.monotonic_ns() - LAG_MAX_NS
        deliveries = [
            item if item.monotonic_ns >= fresh_ns else msgspec.structs.replace(item, is_queued=True)
            for item in deliveries
        ]
        stored = joint_receipt(self._read(deliveries))
        for delivery in deliveries:
            stored.on_commit(lane.waiting.popleft()[1].commit)
            lane.size_bytes -= len(delivery.payload) + _MESSAGE_BYTES
        if any(delivery.qos for delivery in deliveries):
            self._sink.commit_soon()


def _decoders_by_topic(plans: Iterable[DevicePlan]) -> dict[str, _Names]:
    names: dict[str, set[str]] = {}
    for plan in plans:
        if (decoder := plan.model.decoder) is not None:
            for topic in plan.topics():
                names.setdefault(topic, set()).add(decoder)
    return {topic: tuple(sorted(decoders)) for topic, decoders in names.items()}
