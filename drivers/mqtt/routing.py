"""Passes each message to the devices that read its topic. It does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from typing import Any, Final

from drivers.mqtt.availability import LastAvailability
from drivers.mqtt.device import Device, GatewayInput, Input
from drivers.mqtt.gateway_payload import GATEWAY, decode_message, parse_message
from drivers.mqtt.link_plan import DevicePlan
from drivers.mqtt.wildcards import wildcard_levels
from gateway.core.batch import Batch
from gateway.kit.messages import selection
from gateway.kit.messages.paths import ABSENT
from gateway.kit.messages.payloads import PayloadError
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.mqtt.wire.topics import covers

_Input = Input | GatewayInput
_Record = tuple[Any, Sequence[_Input], bool]


def count_fields(pattern: DevicePlan, topic_filter: str, delivery: Delivery) -> int:
    """Return how many of a pattern's tags a message on one of its filters sets; 0 if it does not fit."""
    if pattern.model.format == GATEWAY:
        return int(_has_gateway_values(pattern, topic_filter, delivery))
    count = 0
    for feed in (feed for feed in pattern.feeds if topic_filter in feed.topics):
        if pattern.has_required and not any(pattern.tags[tag].required for tag in feed.tags):
            continue
        try:
            count += 1 if feed.format == "plain" else pattern.selector(feed).count_fields(delivery.payload)
        except PayloadError:
            continue  # discovery counts the messages that fit no pattern
    return count


def has_values(pattern: DevicePlan, topic_filter: str, delivery: Delivery) -> bool:
    """Return whether a message meets a pattern's `where`, and has its required fields and at least one."""
    return count_fields(pattern, topic_filter, delivery) > 0


def best_fit_first(
    filters: Iterable[tuple[DevicePlan, str]], delivery: Delivery
) -> list[tuple[DevicePlan, str]]:
    """Order the patterns that have required fields by how well a message fits. Others keep their places."""
    entries = [entry for entry in filters if wildcard_levels(entry[1], delivery.topic) is not None]
    rivals = [entry for entry in entries if entry[0].has_required]
    if len(rivals) > 1:
        rivals.sort(key=lambda entry: -count_fields(entry[0], entry[1], delivery))
    return [rivals.pop(0) if entry[0].has_required else entry for entry in entries]


def _has_gateway_values(pattern: DevicePlan, topic_filter: str, delivery: Delivery) -> bool:
    try:
        decoded = decode_message(delivery.payload)
        message = parse_message(decoded, is_device_topic=topic_filter == pattern.topic)
    except PayloadError:
        return False
    tags = [tag for topic, tags in pattern.tags_by_topic() if covers(topic, delivery.topic) for tag in tags]
    names = [pattern.tags[tag].at or tag for tag in tags]
    return selection.Selector(pattern.spec).matches(decoded, decoded) and any(
        message.field(name) is not ABSENT for name in names
    )


class _Route:
    """Everything that reads one topic."""

    def __init__(self) -> None:
        self.by_syntax: Final[dict[Hashable, selection.Router[_Input]]] = {}
        self.availability_of: Final[list[Device]] = []
        self.is_remembered = False  # it is also the availability topic of a pattern


class Router:
    """The routing table of a link.

    `unmatched` counts the records that no `where` selected, and `without_fields` those that set no tag.
    """

    def __init__(self, devices: Iterable[Device], *, on_unreadable: Callable[[str, str], None]) -> None:
        """`on_unreadable(topic, reason)` is called once for each message that cannot be decoded."""
        self._on_unreadable: Final = on_unreadable
        self._routes: dict[str, _Route] = {}
        self.unmatched = self.without_fields = 0
        self.last_availability = LastAvailability()  # replace it before `set_devices`
        self.set_devices(devices)

    def set_devices(self, devices: Iterable[Device]) -> None:
        """Replace the table."""
        routes: dict[str, _Route] = {}
        for device in devices:
            for source in device.inputs:
                selector = device.plan.selector(source.feed)
                decode = decode_message if selector.format == GATEWAY else selector.decode
                for topic in source.feed.topics:
                    routers = routes.setdefault(topic, _Route()).by_syntax
                    routers.setdefault(selector.syntax, selection.Router(decode)).add(selector, source)
            for topic in device.plan.availability:
                routes.setdefault(topic, _Route()).availability_of.append(device)
        for topic, route in routes.items():
            route.is_remembered = bool(self.last_availability.keys_for(topic))
        self._routes = routes

    def read(self, delivery: Delivery) -> list[Batch] | None:
        """Return the batches of a message, or None if no device has its topic."""
        route = self._routes.get(delivery.topic)
        if route is None:
            self.last_availability.note(delivery)
            return None
        if route.is_remembered:
            self.last_availability.note(delivery)
        batches: list[Batch] = []
        payload, reason = delivery.payload, ""
        for device in route.availability_of:
            try:
                batches += device.read_availability(delivery)
            except PayloadError as error:
                reason = _note_unreadable([device], delivery.topic, str(error))
        for syntax, router in route.by_syntax.items():
            if not payload and syntax != "plain":
                continue  # it only deletes the topic's retained message (MQTT 5.0 §3.3.1.3)
            try:
                records = router.route(payload, _note_missing_records)
            except PayloadError as error:
                devices = [source.device for source in router.unconditional]
                reason = _note_unreadable(devices, delivery.topic, str(error))
                continue
            for record, inputs, is_listed in _as_retained(records) if delivery.is_retained else records:
                size = len(batches)
                for source in inputs:
                    try:
                        batches += source.read(record, delivery, is_listed=is_listed)
                    except PayloadError as error:
                        reason = _note_unreadable([source.device], delivery.topic, str(error))
                if not inputs:
                    self.unmatched += 1
                elif len(batches) == size and syntax != GATEWAY and not delivery.is_retained:
                    self.without_fields += 1
        if reason:
            self._on_unreadable(delivery.topic, reason)
        return batches

    def read_availability(self, name: str, delivery: Delivery) -> list[Batch]:
        """Return the batches of an earlier availability message for one device, which has missed it."""
        devices = self._routes.get(delivery.topic, _Route()).availability_of
        for device in (candidate for candidate in devices if candidate.name == name):
            try:
                return device.read_availability(delivery)
            except PayloadError as error:
                _note_unreadable([device], delivery.topic, str(error))
        return []

    def skip(self, topic: str, reason: str) -> None:
        """Report a message whose payload was not received, because it is too large."""
        route = self._routes.get(topic, _Route())
        devices = [source.device for router in route.by_syntax.values() for source in router.unconditional]
        self._on_unreadable(topic, _note_unreadable(devices + route.availability_of, topic, reason))


def _as_retained(records: Iterable[_Record]) -> Iterator[_Record]:
    """Reverse the records for readers without times: they accept one retained value, and need the last."""
    untimed: list[_Record] = []
    for record, inputs, is_listed in records:
        if not inputs:
            yield record, inputs, is_listed
        for source in inputs:
            if isinstance(source, Input) and not source.reader.is_timed:
                untimed.append((record, (source,), is_listed))
            else:
                yield record, (source,), is_listed
    yield from reversed(untimed)


def _note_missing_records(source: _Input) -> None:
    if isinstance(source, Input):
        source.reader.note_missing_records()


def _note_unreadable(devices: list[Device], topic: str, reason: str) -> str:
    for device in dict.fromkeys(devices):
        device.failure_count += 1
        device.unreadable[topic] = reason
    return reason
