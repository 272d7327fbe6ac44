"""The state of one device: its readers, its availability, and the commands that wait for its reports."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Final

from drivers.mqtt.availability import reports_offline
from drivers.mqtt.duplicates import Duplicates
from drivers.mqtt.gateway_format import GatewayReader
from drivers.mqtt.gateway_payload import GATEWAY, parse_message, parse_status
from drivers.mqtt.link_plan import DevicePlan, Feed
from drivers.mqtt.taken_messages import TakenMessages
from gateway.core.batch import Batch
from gateway.core.driver import DeviceState
from gateway.core.quality import COMM_LOST, Quality, is_awaited, is_bad
from gateway.kit.messages.dry_run import has_field, read_case
from gateway.kit.messages.models import STALE_AFTER_NS
from gateway.kit.messages.reader import Age, MessageReader
from gateway.kit.messages.redeliveries import Redeliveries, mark_possible_repeats
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.watches import Watches

_PROBLEMS_SHOWN: Final = 3
_LIVE: Final = Age.LIVE  # in Python 3.11, looking up a member of an enum is slow
_RECENT_NS: Final = 2 * 10**9  # an older reading in a list does not verify a command


def _is_older(batch: Batch, wall_ns: int) -> bool:
    """Return whether all values of a batch are dated before a time."""
    return all(source_ns is not None and source_ns < wall_ns for _, _, _, source_ns in batch.rows())


class Input:
    """Reads one feed of a device."""

    __slots__ = ("device", "feed", "payload", "reader")

    def __init__(self, device: Device, feed: Feed, reader: MessageReader) -> None:
        self.device: Final = device
        self.feed: Final = feed
        self.reader: Final = reader
        self.payload: bytes | None = None  # the last one, for `gateway explain`

    def read(self, decoded: Any, delivery: Delivery, *, is_listed: bool) -> list[Batch]:
        """Return the batches of one record of a message."""
        device = self.device
        device.scan_count += 1
        self.payload = delivery.payload
        if device.unreadable:
            device.unreadable.pop(delivery.topic, None)
        if delivery.is_retained:
            if device.is_offline:
                return []
            age = Age.RETAINED
        elif delivery.is_queued or delivery.is_duplicate or device.offline_ns:
            age = Age.QUEUED  # a bridge may repeat the last state of an offline device
        else:
            age = Age.LISTED if is_listed else _LIVE
        is_taken = delivery.is_duplicate and delivery in device.taken
        if is_taken and self.reader.has_own_time(decoded, delivery.received_ns):
            device.duplicates.count += 1
            return []
        batches = self.reader.read_decoded(
            decoded, received_ns=delivery.received_ns, monotonic_ns=delivery.monotonic_ns, age=age
        )
        if is_taken or (delivery.is_duplicate and not device.taken.is_complete):
            device.redeliveries.mark(batches)
            mark_possible_repeats(batches)
        if device.offline_ns:
            if batches and _is_older(batches[-1], max(device.offline_ns.values())):
                batches += self.reader.lose(
                    received_ns=delivery.received_ns, monotonic_ns=delivery.monotonic_ns
                )
        elif device.watches and (
            age is _LIVE
            or (
                age is Age.LISTED
                and batches
                and not _is_older(batches[-1], delivery.received_ns - _RECENT_NS)
            )
        ):
            self._notify_commands(decoded)
        return batches

    def _notify_commands(self, decoded: Any) -> None:
        """Report the watched fields of a live message, including those that a deadband suppresses."""
        plan, watches = self.device.plan, self.device.watches
        tags = [tag for tag in self.feed.tags if plan.layout.index[tag] in watches]
        for tag, (value, quality) in read_case(plan.spec, decoded, tags).items() if tags else ():
            # the reader's result differs if the message's own time shows that it is old
            if not is_bad(quality) and self.reader.current(tag) == (value, quality):
                watches.notify([plan.layout.index[tag]], [value], [quality])


class GatewayInput:
    """Reads all topics of a device with `format: gateway`, and drops duplicates."""

    def __init__(self, device: Device, feed: Feed, now_ns: int, duplicates: Duplicates) -> None:
        self.device: Final = device
        self.feed: Final = feed
        self.reader: Final = GatewayReader(device.plan.spec, device.plan.layout, now_ns=now_ns)
        self.payload: bytes | None = None  # the last one that had values, for `gateway explain`
        self.columns: tuple[int, ...] = ()  # of those values
        self._tags_by_topic: Final = dict(device.plan.tags_by_topic())
        self._duplicates: Final = duplicates

    def read(self, decoded: Any, delivery: Delivery, *, is_listed: bool) -> list[Batch]:  # noqa: ARG002
        """Return the batches of a message. Raises `PayloadError`."""
        device, topic, age = self.device, delivery.topic, _age_of(delivery)
        message = parse_message(decoded, is_device_topic=topic == device.plan.topic)
        device.scan_count += 1
        device.unreadable.pop(topic, None)
        received_ns: int | None = delivery.received_ns
        if age is not Age.RETAINED:  # the original of a retained copy may still be in the broker's queue
            received_ns = self._duplicates.accept(
                device.name, message.identity(topic), delivery.received_ns, has_alarms=self.reader.has_alarms
            )
        if received_ns is None or (age is Age.RETAINED and device.is_offline):
            return []
        batches = self.reader.read_message(
            message,
            self._tags_by_topic[topic],
            received_ns=received_ns,
            monotonic_ns=delivery.monotonic_ns,
            age=age,
        )
        if before_ns := self._duplicates.unknown_before_ns:
            older = [batch for batch in batches if _is_older(batch, before_ns)]
            device.redeliveries.mark(older)
            mark_possible_repeats(older)
        for batch in batches:
            self.payload, self.columns = delivery.payload, batch.columns or ()
            if device.watches and age is Age.LIVE and not message.historical:
                device.watches.notify(self.columns, batch.values, batch.quality_column())
        return batches

    def read_status(self, delivery: Delivery) -> list[Batch]:
        """Return the batches that an `online` message of the sending gateway restores."""
        if (status := parse_status(delivery.payload)) is None:
            return []
        return self.reader.read_status(
            status,
            received_ns=delivery.received_ns,
            monotonic_ns=delivery.monotonic_ns,
            age=_age_of(delivery),
        )


def _age_of(delivery: Delivery) -> Age:
    if delivery.is_retained:
        return Age.RETAINED
    return Age.QUEUED if delivery.is_queued or delivery.is_duplicate else Age.LIVE


class Device:
    """One device on a link. Implements `ReportedDevice`."""

    identity: Final[Mapping[str, str]] = {}

    def __init__(
        self,
        plan: DevicePlan,
        *,
        now_ns: int,
        timestamps: str,
        duplicates: Duplicates | None = None,
        taken: TakenMessages | None = None,
    ) -> None:
        """`now_ns` is the monotonic time. `timestamps`, `duplicates` and `taken` are the link's."""
        self.plan: Final = plan
        self.name: Final = plan.spec.name
        self.duplicates: Final = duplicates or Duplicates(plan.spec.link)
        self.taken: Final = taken or TakenMessages(plan.spec.link)
        self.inputs: Final = [
            GatewayInput(self, feed, now_ns, self.duplicates)
            if feed.format == GATEWAY
            else Input(self, feed, self._make_reader(feed, now_ns, timestamps))
            for feed in plan.feeds
        ]
        self.gateway_input: Final = next(
            (source for source in self.inputs if isinstance(source, GatewayInput)), None
        )
        self.watches: Final = Watches()
        self.redeliveries: Final = Redeliveries()  # of the current connection
        self.unreadable: Final[dict[str, str]] = {}  # topic → why its last message was unreadable
        self.offline_ns: Final[dict[str, int]] = {}  # availability topic → when it reported offline
        self.lost_reason = ""  # set while there is no connection to the broker
        self.reachable_ns = now_ns  # when the broker or the device last came online
        self._is_loss_recent = True  # `stale_after` has not passed since `reachable_ns`
        self.scan_count = 0  # messages that were read
        self.failure_count = 0  # messages that were unreadable

    def _make_reader(self, feed: Feed, now_ns: int, timestamps: str) -> MessageReader:
        return MessageReader(
            self.plan.spec,
            self.plan.layout,
            now_ns=now_ns,
            tags=feed.tags,
            payload_format=feed.format,
            timestamps=timestamps,
        )

    def adopt(self, old: Device, tags: Collection[str]) -> None:
        """Keep the readings of `tags` after a reload, and stay offline, since no message may be retained."""
        old_inputs = {tag: source for source in old.inputs for tag in source.feed.tags if tag in tags}
        for source in self.inputs:
            for old_source in {old_inputs[tag] for tag in source.feed.tags if tag in old_inputs}:
                source.reader.adopt(old_source.reader, tags)  # type: ignore[arg-type]  # of the same format
                self.scan_count = old.scan_count
        for topic, wall_ns in old.offline_ns.items():
            if self.plan.availability.get(topic) == old.plan.availability[topic]:
                self.offline_ns[topic] = wall_ns

    @property
    def is_offline(self) -> bool:
        """Whether one of the availability topics reports offline."""
        return bool(self.offline_ns)

    def read_availability(self, delivery: Delivery) -> list[Batch]:
        """Apply a message on an availability topic. Raises `PayloadError`."""
        if reports_offline(self.plan.availability[delivery.topic], delivery.payload):
            self.offline_ns.setdefault(delivery.topic, delivery.received_ns)
        elif self.offline_ns.pop(delivery.topic, None) is not None:
            self.reachable_ns = delivery.monotonic_ns
        self.unreadable.pop(delivery.topic, None)
        if self.is_offline:
            return self.lose(delivery.received_ns, delivery.monotonic_ns)
        return self.gateway_input.read_status(delivery) if self.gateway_input and delivery.payload else []

    def lose(self, received_ns: int, monotonic_ns: int) -> list[Batch]:
        """Return the batches that mark all tags as `bad/comm-lost`."""
        return [
            batch
            for source in self.inputs
            for batch in source.reader.lose(received_ns=received_ns, monotonic_ns=monotonic_ns)
        ]

    def check_overdue(self, now_ns: int) -> None:
        """Decide whether the status still waits for the first message after an outage."""
        limit_ns = self.plan.model.stale_after_ns or STALE_AFTER_NS
        self._is_loss_recent = now_ns - self.reachable_ns < limit_ns

    def last_payload(self, tag: str) -> bytes | None:
        """Return the last payload of a tag's feed, or None if the tag's value does not come from it."""
        source = next(source for source in self.inputs if tag in source.feed.tags)
        if source.payload is None:
            return None
        if isinstance(source, GatewayInput):
            return source.payload if self.plan.layout.index[tag] in source.columns else None
        selector = self.plan.selector(source.feed)
        return source.payload if has_field(selector, self.plan.tags[tag], source.payload) else None

    @property
    def offline_reason(self) -> str:
        """Why the device cannot accept commands, or "". A silent device can: it may only report changes."""
        if self.is_offline and not self.lost_reason:
            return f"{next(iter(self.offline_ns))} reports that the device is offline"
        return self.lost_reason

    @property
    def state(self) -> DeviceState:
        """The device's state for the status."""
        return self._status()[0]

    @property
    def reason(self) -> str:
        """Why the state is not `ok`."""
        return self._status()[1]

    def _is_awaited(self, quality: Quality) -> bool:
        """Return whether a tag waits for its first message, also after an outage, within `stale_after`."""
        return is_awaited(quality) or (self._is_loss_recent and bool(quality & COMM_LOST))

    def _status(self) -> tuple[DeviceState, str]:
        if self.offline_reason:
            return "demoted", self.offline_reason
        problems = [f"unreadable message on {topic}: {why}" for topic, why in self.unreadable.items()]
        problems += [problem for source in self.inputs for problem in source.reader.problems]
        silent = [source for source in self.inputs if source.reader.is_silent]
        overdue = [
            source
            for source in silent
            if not all(self._is_awaited(source.reader.current(tag)[1]) for tag in source.feed.tags)
        ]
        if topics := [
            topic for source in overdue if not source.reader.problems for topic in source.feed.topics
        ]:
            topics = topics[:1] if self.gateway_input else topics  # without the topic of each tag
            kind = "no recent message" if self.scan_count else "no message yet"
            condition = " that matches `where`" if self.plan.model.where else ""
            problems.append(f"{kind}{condition} on {', '.join(dict.fromkeys(topics))}")
        if not problems:
            is_waiting = not self.scan_count or (silent and len(silent) == len(self.inputs))
            return ("unknown", "waiting for a message") if is_waiting else ("ok", "")
        more = len(problems) - _PROBLEMS_SHOWN
        reason = "; ".join(problems[:_PROBLEMS_SHOWN]) + (f"; and {more} more" if more > 0 else "")
        if len(silent) < len(self.inputs) or self.unreadable:
            return "degraded", reason
        return "demoted", reason
