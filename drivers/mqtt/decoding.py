"""Lets messages wait for the decoders of plug-in files, while those of other devices go on.

A broker gets acknowledgements in order, and stops sending without them. So a message that is not decoded
at once is saved in a file, and acknowledged then.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from drivers.mqtt.link_plan import DevicePlan
from drivers.mqtt.wildcards import wildcard_levels
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import LinkError
from gateway.core.ports import Receipt, Sink
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.messages.decoders import Decoders
from gateway.kit.mqtt.held_messages import HeldMessage, HeldMessages
from gateway.kit.mqtt.subscriber import Delivery
from gateway.pipeline.flow.streams.receipts import ManualReceipt, joint_receipt

# Limit (Plug-in files): Bytes of the MQTT messages of a link that wait in memory for decoders.
# Beyond: Further ones with QoS 0 are dropped and counted. The others wait at the broker.
WAITING_BYTES_MAX: Final = 32 << 20
WAITING: Final = QueueLimit(
    noun="mqtt_undecoded",
    unit="bytes",
    what="messages that wait for a decoder",
    beyond="further messages with QoS 0 are dropped",
    labels=("link",),
    holds=("_Lane.waiting", "Decoding._unsaved"),
)
_MESSAGE_BYTES: Final = 400  # the memory of a waiting message without its payload
_AT_ONCE: Final = 200
_SAVE_AFTER_S: Final = 0.05
_CURRENT_NS: Final = 10 * NS_PER_S  # a message that has waited longer may be outdated
_RETRY_S: Final = 2.0
_DROPPED: Final = "messages that could not wait for a decoder"
_UNAVAILABLE: Final = "failed starts of a decoder"


class _Sender(NamedTuple):
    """The devices that read a topic and have a decoder. Their messages stay in order."""

    devices: tuple[str, ...] = ()  # of an undiscovered device: only its topic
    decoders: tuple[str, ...] = ()


class _Waiting(ManualReceipt):
    """A message. As a `Receipt`, it is committed once it is in the file or in the journal."""

    def __init__(self, delivery: Delivery, saved: HeldMessage | None = None) -> None:
        super().__init__()
        self.delivery = delivery
        self.saved = saved
        self.has_left = False  # its values were put into the sink, or it was dropped


class _Lane:
    """The waiting messages of one `_Sender`."""

    def __init__(self) -> None:
        self.waiting: Final[deque[_Waiting]] = deque()


class Decoding:
    """The messages of one link that wait for decoders."""

    def __init__(
        self,
        *,
        read: Callable[[Sequence[Delivery]], list[Receipt]],
        lose: Callable[[Iterable[str]], None],
        is_connected: Callable[[], bool],
        sink: Sink,
        clock: Clock,
        ignored: IgnoredInput,
    ) -> None:
        """`read(deliveries)` stores decoded messages. `lose(devices)` is for an unusable decoder."""
        self._read: Final = read
        self._lose: Final = lose
        self._is_connected: Final = is_connected
        self._sink: Final = sink
        self._clock: Final = clock
        self._ignored: Final = ignored
        self._decoders: Final = Decoders()
        self._by_topic: dict[str, _Sender] = {}
        self._by_filter: dict[str, _Sender] = {}  # for patterns
        self._undecoded: set[str] = set()  # topics that only keep their order, such as availability
        self._plain: set[str] = set()  # topics and filters of the devices without a decoder
        self._lanes: dict[_Sender, _Lane] = {}
        self._unsaved: Final[deque[_Waiting]] = deque()
        self._has_unsaved: Final = asyncio.Event()
        self._unavailable: Final[set[str]] = set()  # decoders that could not be called last time
        self._size_bytes = 0
        self._file: HeldMessages | None = None
        self._tasks: asyncio.TaskGroup | None = None  # set while it runs

    def set_file(self, path: Path) -> None:
        """Set the file for waiting messages. Call it before `restore`."""
        self._file = HeldMessages(path, self._clock)

    def set_plans(self, devices: Iterable[DevicePlan], patterns: Iterable[DevicePlan]) -> None:
        """Switch to these devices and patterns."""
        devices, patterns = list(devices), list(patterns)
        self._plain = {t for plan in (*devices, *patterns) if not plan.model.decoder for t in plan.topics()}
        devices = [plan for plan in devices if plan.model.decoder]
        self._by_topic, self._by_filter = _senders_by_topic(devices), _senders_by_topic(patterns)
        feeds = [feed for plan in devices for feed in plan.feeds if feed.format == plan.model.decoder]
        self._undecoded = self._by_topic.keys() - {topic for feed in feeds for topic in feed.topics}
        self._unavailable.clear()
        changed = [
            sender
            for sender, lane in self._lanes.items()
            if any(self._sender(entry.delivery.topic) != sender for entry in lane.waiting)
        ]
        for lane in [self._lanes.pop(sender) for sender in changed]:
            for entry in lane.waiting:
                self._enter(entry)

    def hold(self, deliveries: Sequence[Delivery]) -> tuple[Sequence[Delivery], list[Receipt]]:
        """Keep the messages that must wait. Return the others, and a receipt for each kept one."""
        if not (self._by_topic or self._by_filter or self._lanes):
            return deliveries, []
        others, kept = [], list[Receipt]()
        for delivery in deliveries:
            sender = self._sender(delivery.topic)
            if not sender.decoders and sender not in self._lanes:  # an edit may have removed its decoder
                others.append(delivery)
            elif self._size_bytes >= WAITING_BYTES_MAX and not delivery.qos:
                self._ignored.add(_DROPPED, f"dropped a message on {delivery.topic!r}: too many are waiting")
            else:
                kept.append(entry := _Waiting(delivery))
                self._size_bytes += _size(delivery)
                self._unsaved.append(entry)
                self._has_unsaved.set()
                self._enter(entry)
        return others, kept

    def has_repeats(self) -> bool:
        """Return whether a message that may have been delivered before is still waiting."""
        return any(entry.delivery.is_duplicate for lane in self._lanes.values() for entry in lane.waiting)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the size of the waiting messages, and its limit."""
        level = WAITING.at(self._size_bytes, WAITING_BYTES_MAX, self._ignored.counts.get(_DROPPED, 0))
        return (level,) if self._by_topic or self._by_filter else ()

    @property
    def warning(self) -> str:
        """Why waiting messages cannot be saved."""
        if self._file is None:
            return ""
        oldest = self._unsaved[0].delivery if self._unsaved else None
        if self._file.error or oldest is None or oldest.monotonic_ns > self._current_ns():
            return self._file.error
        return f"all messages wait at the broker, because too many on {oldest.topic!r} are not decoded yet"

    async def restore(self) -> None:
        """Load the messages that were waiting when the link stopped. Call it before `run`."""
        for saved in await self._file.load() if self._file else ():
            delivery = msgspec.structs.replace(saved.delivery, is_duplicate=True)  # the file may be behind
            self._size_bytes += _size(delivery)
            self._enter(_Waiting(delivery, saved))

    async def decoded(self, delivery: Delivery) -> Delivery:
        """Return a message with the results of its decoders, as soon as they can be called."""
        sender = self._sender(delivery.topic)
        while not (deliveries := await self._decode(sender, [delivery])):  # noqa: ASYNC110 - no event
            await asyncio.sleep(_RETRY_S)
        return deliveries[0]

    async def run(self) -> None:
        """Decode, store and save messages until cancelled."""
        try:
            async with asyncio.TaskGroup() as self._tasks:
                try:
                    for sender, lane in self._lanes.items():
                        self._tasks.create_task(self._drain(sender, lane))
                    if self._file is not None:
                        self._tasks.create_task(self._file.run())
                    await self._save_waiting()
                finally:
                    self._tasks = None
        finally:
            self._decoders.close()
            if lost := sum(not (entry.has_left or entry.delivery.qos) for entry in self._unsaved):
                self._ignored.add(_DROPPED, "the link stopped while messages with QoS 0 were waiting", lost)

    def _sender(self, topic: str) -> _Sender:
        if (sender := self._by_topic.get(topic)) is not None:
            return sender
        matches = (item for key, item in self._by_filter.items() if wildcard_levels(key, topic) is not None)
        return _Sender((topic,), tuple(sorted({name for item in matches for name in item.decoders})))

    def _enter(self, entry: _Waiting) -> None:
        sender = self._sender(entry.delivery.topic)
        if (lane := self._lanes.get(sender)) is None:
            lane = self._lanes[sender] = _Lane()
            if self._tasks is not None:
                self._tasks.create_task(self._drain(sender, lane))
        lane.waiting.append(entry)

    async def _save_waiting(self) -> None:
        while True:
            await self._has_unsaved.wait()
            await asyncio.sleep(_SAVE_AFTER_S)
            recent_ns = self._clock.monotonic_ns() - _SAVE_AFTER_S * NS_PER_S
            while self._unsaved and self._save(self._unsaved[0], recent_ns):
                self._unsaved.popleft()
            if not self._unsaved:
                self._has_unsaved.clear()

    def _save(self, entry: _Waiting, recent_ns: float) -> bool:
        """Save a message if it has waited long enough. Return False if it must be tried again."""
        if entry.has_left:
            return True
        if entry.delivery.monotonic_ns > recent_ns or self._file is None:
            return False
        delivery = msgspec.structs.replace(entry.delivery, qos=1)  # from now on, it may be delivered twice
        if (saved := self._file.add(delivery)) is not None:
            entry.delivery, entry.saved = delivery, saved
            saved.on_commit(entry.commit)
            return True
        if not self._blocks_others(sender := self._sender(delivery.topic)):
            return False
        self._lanes[sender].waiting.remove(entry)
        self._drop(entry, "its decoder hangs or is unavailable")
        return True

    def _blocks_others(self, sender: _Sender) -> bool:
        """Return whether waiting for this sender would stop devices that could be read, perhaps for ever."""
        if self._unavailable.isdisjoint(sender.decoders):
            return sender in self._decoders.hanging
        senders = (*self._by_topic.values(), *self._by_filter.values())
        return bool(self._plain) or any(self._unavailable.isdisjoint(other.decoders) for other in senders)

    def _is_read(self, topic: str) -> bool:
        return bool(self._sender(topic).decoders) or any(
            wildcard_levels(plain, topic) is not None for plain in self._plain
        )

    def _current_ns(self) -> int:
        return self._clock.monotonic_ns() - _CURRENT_NS

    def _drop(self, entry: _Waiting, reason: str) -> None:
        self._leave(entry)
        entry.commit()
        if self._file is not None and entry.saved is not None:
            self._file.remove([entry.saved])
        self._ignored.add(_DROPPED, f"dropped a message on {entry.delivery.topic!r}: {reason}")

    def _leave(self, entry: _Waiting) -> None:
        entry.has_left = True
        self._size_bytes -= _size(entry.delivery)

    async def _drain(self, sender: _Sender, lane: _Lane) -> None:
        while lane.waiting and self._lanes.get(sender) is lane:
            if not self._is_read(lane.waiting[0].delivery.topic):
                self._drop(lane.waiting.popleft(), "after an edit, no device reads this topic")
                continue
            entries = list(islice(lane.waiting, _AT_ONCE))
            deliveries = await self._decode(sender, [entry.delivery for entry in entries])
            if not deliveries:
                await asyncio.sleep(_RETRY_S)
                continue
            # Without a connection, its values would undo the mark of the loss.
            while self._sink.is_blocked() or not self._is_connected():  # noqa: ASYNC110 - no event
                await asyncio.sleep(_SAVE_AFTER_S)
            if self._lanes.get(sender) is lane:
                # the others were dropped meanwhile
                kept = [item for entry, item in zip(entries, deliveries, strict=False) if not entry.has_left]
                self._store([lane.waiting.popleft() for _ in kept], kept)
        if self._lanes.get(sender) is lane:
            del self._lanes[sender]

    async def _decode(self, sender: _Sender, deliveries: list[Delivery]) -> list[Delivery]:
        """Return the first messages with the results of decoders, or none if one of those is unavailable."""
        for name in sender.decoders:
            rows = [
                n for n, item in enumerate(deliveries) if item.payload and item.topic not in self._undecoded
            ]
            try:
                payloads = [deliveries[row].payload for row in rows]
                payloads = payloads and await self._decoders.decode_first(name, payloads, sender)
            except LinkError as error:
                self._ignored.add(_UNAVAILABLE, f"messages wait for the decoder {name}: {error}")
                self._unavailable.add(name)
                self._lose(sender.devices)
                return []
            for row, payload in zip(rows, payloads, strict=False):
                deliveries[row] = msgspec.structs.replace(deliveries[row], payload=payload)
            if len(payloads) < len(rows):
                del deliveries[rows[len(payloads)] :]
            self._unavailable.discard(name)
        if not self._unavailable:
            self._ignored.clear_warning(_UNAVAILABLE)
        return deliveries

    def _store(self, entries: list[_Waiting], decoded: list[Delivery]) -> None:
        current_ns, deliveries = self._current_ns(), []
        for entry, result in zip(entries, decoded, strict=True):
            is_queued = result.is_queued or result.monotonic_ns < current_ns
            deliveries.append(
                msgspec.structs.replace(entry.delivery, payload=result.payload, is_queued=is_queued)
            )
            self._leave(entry)
        stored = joint_receipt(self._read(deliveries))
        for entry in entries:
            stored.on_commit(entry.commit)
        if self._file is not None:
            self._file.remove_after([entry.saved for entry in entries if entry.saved], [stored])
        if any(delivery.qos for delivery in deliveries):
            self._sink.commit_soon()


def _size(delivery: Delivery) -> int:
    return len(delivery.payload) + _MESSAGE_BYTES


def _senders_by_topic(plans: Iterable[DevicePlan]) -> dict[str, _Sender]:
    decoders: dict[str, dict[str, str]] = {}  # by topic and device
    for plan in plans:
        if plan.model.decoder is not None:
            for topic in plan.topics():
                decoders.setdefault(topic, {})[plan.spec.name] = plan.model.decoder
    return {
        topic: _Sender(tuple(found), tuple(sorted({*found.values()}))) for topic, found in decoders.items()
    }
