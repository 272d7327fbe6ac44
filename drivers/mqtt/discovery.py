"""Discovers the devices of patterns, which are entries of `devices` with wildcards in their topic."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import Final

from drivers.mqtt.availability import LastAvailability
from drivers.mqtt.gateway_payload import GATEWAY
from drivers.mqtt.link_plan import DevicePlan, LinkPlan
from drivers.mqtt.routing import best_fit_first, has_values
from drivers.mqtt.wildcards import fill_wildcards, is_within, wildcard_levels
from gateway.config.parsing.scalars import format_value
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.driver import AddDevices, DiscoveredDevice, DiscoveryDeferredError
from gateway.core.ports import Receipt, Sink
from gateway.kit.ignored_input import IgnoredInput
from gateway.kit.messages.paths import ABSENT
from gateway.kit.messages.payloads import PayloadError
from gateway.kit.mqtt.held_messages import HeldMessage, HeldMessages
from gateway.kit.mqtt.subscriber import Delivery
from gateway.kit.mqtt.wire.topics import has_wildcard

NO_DEVICE: Final = "messages that discovered no device"
_NO_READER: Final = "messages for no enabled device"
_RETRY_S: Final = 1.0
_log = logging.getLogger("gateway.mqtt")


def _pattern_filters(parts: LinkPlan) -> list[tuple[DevicePlan, str]]:
    return [
        (plan, topic)
        for plan in parts.patterns.values()
        for topic in plan.own_topics()
        if has_wildcard(topic)
    ]


def _describe_misfit(pattern: DevicePlan, topic_filter: str, delivery: Delivery) -> str:
    """Return why a message without values is unexpected, or "" if the pattern does not ask for it."""
    for feed in (feed for feed in pattern.feeds if topic_filter in feed.topics):
        try:
            if (
                feed.format == pattern.model.decoder
                and pattern.selector(feed).decode(delivery.payload) is ABSENT
            ):
                continue
            if not pattern.model.where or (
                feed.format != GATEWAY and pattern.selector(feed).select(delivery.payload)
            ):
                return f"it lacks the fields of {pattern.spec.name}"
        except PayloadError as error:
            return str(error)
    return ""


class Discovery:
    """Adds the unknown devices of one link to the configuration, and holds their messages meanwhile."""

    def __init__(
        self,
        parts: LinkPlan,
        *,
        sink: Sink,
        clock: Clock,
        read: Callable[[list[Delivery]], Iterable[Receipt]],
        read_availability: Callable[[str, Delivery], list[Batch]],
    ) -> None:
        """`read(deliveries)` processes the held messages of devices that have been added.

        `read_availability(name, delivery)` applies an availability message to one of these devices.
        """
        self._sink: Final = sink
        self._clock: Final = clock
        self._read: Final = read
        self._read_availability: Final = read_availability
        self._link: Final = parts.link.name
        self.patterns = parts.patterns
        self._filters = _pattern_filters(parts)
        self._command_topics: set[str] = set()
        self._ignored_topics = parts.ignored_topics
        self.availability: Final = LastAvailability()
        # by held message: the `topic` of its device, and the last availability messages when it arrived
        self._context: Final[dict[HeldMessage, tuple[str, dict[str, Delivery]]]] = {}
        self._held: HeldMessages | None = None
        self._known: dict[str, DevicePlan] = {}  # every device, by its `topic`
        self._counts = Counter[str]()  # by pattern: its devices, including waiting and rejected ones
        # by `topic`: the pattern and label of each device that waits to be added, or that was rejected
        self._pending: Final[dict[str, tuple[str, str]]] = {}
        self._rejected: Final[dict[str, tuple[str, str]]] = {}
        self._waiting: list[tuple[str, HeldMessage]] = []  # with the `topic` of their device
        self._ready: list[HeldMessage] = []  # their devices have been added
        self._warnings: Final[dict[str, str]] = {}  # by cause
        self._has_work: Final = asyncio.Event()
        self.add_devices: AddDevices | None = None
        self.ignored: Final = IgnoredInput(self._link, clock)
        self._misfit = ""  # the `topic` of the last device whose message fitted no pattern

    def set_state_dir(self, state: Path) -> None:
        """Set the gateway's state directory."""
        self._held = HeldMessages(state / "mqtt" / f"{self._link}.held", self._clock)

    def adapt(self, parts: LinkPlan) -> None:
        """Take note of the link's current devices. `release` then processes the messages of new ones."""
        self._known = {plan.topic: plan for plan in parts.devices.values()}
        self._command_topics = {target.topic for target in parts.targets.values()}
        self._ignored_topics = parts.ignored_topics
        undecided: list[HeldMessage] = []
        if parts.patterns != self.patterns or self._misfit in self._known:
            self.ignored.clear_warning(NO_DEVICE)
        if parts.patterns != self.patterns:  # the earlier decisions no longer apply
            self.patterns, self._filters = parts.patterns, _pattern_filters(parts)
            undecided, self._waiting = [message for _, message in self._waiting], []
            for decisions in (self._pending, self._rejected, self._warnings):
                decisions.clear()
        for topic in self._pending.keys() & self._known.keys():
            del self._pending[topic]
        self._counts = Counter(plan.spec.pattern for plan in parts.devices.values())
        self._counts.update(pattern for pattern, _ in (*self._pending.values(), *self._rejected.values()))
        for name, plan in self.patterns.items():
            if self._counts[name] < plan.model.max_devices:
                self._warnings.pop(f"limit {name}", None)
        self._ready += [message for topic, message in self._waiting if topic in self._known]
        self._waiting = [entry for entry in self._waiting if entry[0] not in self._known]
        self._assign(undecided)

    def offer(self, delivery: Delivery) -> Receipt | None:
        """Hold a message that no device has read if it belongs to a new device, and return its receipt."""
        if self._held is None or (topic := self._admit(delivery)) is None:
            if self.patterns:
                self._count_ignored(delivery)
            else:  # for example, the broker queued it before its device was disabled or removed
                self.ignored.add_expected(_NO_READER)
            return None
        message = self._held.add(delivery)
        if message is None:
            example = "messages of new devices were dropped, because too many were waiting"
            self.ignored.add("messages that could not wait", example)
        else:
            self._wait(topic, message)
        return message

    def _count_ignored(self, delivery: Delivery) -> None:
        """Count a message that adds no device. Warn unless it is excluded, or `warnings` has the reason."""
        misfits: list[tuple[str, str]] = []
        for plan, topic_filter in self._filters if delivery.payload else ():
            if (levels := wildcard_levels(topic_filter, delivery.topic)) is None:
                continue
            topic = fill_wildcards(plan.topic, levels)
            if self._is_excluded(plan, topic, topic_filter, delivery) or has_values(
                plan, topic_filter, delivery
            ):
                misfits.clear()
                break
            if reason := _describe_misfit(plan, topic_filter, delivery):
                misfits.append((topic, reason))
        if not misfits:
            self.ignored.add_expected(NO_DEVICE)
            return
        self._misfit, reason = misfits[0]
        example = f"a message on {format_value(delivery.topic)} fits no device ({reason})"
        self.ignored.add(NO_DEVICE, f"{example}: add an entry for it, or use exclude")

    def _wait(self, topic: str, message: HeldMessage) -> None:
        plan = self.patterns[self._pending[topic][0]]
        last = self.availability.get(plan.availability_at(topic))
        self._waiting.append((topic, message))
        if self._context.get(message, ("",))[0] != topic:  # a reload assigns the messages again
            self._context[message] = topic, last

    def release(self) -> None:
        """Process the held messages of added devices. Call it before newer messages are processed."""
        if not self._ready or self._sink.is_blocked():
            return
        held, messages, self._ready = self._held, self._ready, []
        assert held is not None
        receipts: list[Receipt] = []
        plans = [
            self._known.get(self._context[held_message][0])
            for held_message in messages
            if held_message in self._context
        ]
        newest = {plan: self.availability.get(plan.availability) for plan in plans if plan}
        applied: dict[tuple[DevicePlan, str], Delivery | None] = {}

        def catch_up(plan: DevicePlan, last: dict[str, Delivery]) -> None:
            """Give a device the availability that a configured one would have."""
            for topic in plan.availability:
                if last.get(topic) is not applied.get((plan, topic)):
                    applied[plan, topic] = last.get(topic)
                    state = last.get(topic) or Delivery(topic, b"")  # forgotten with the connection
                    receipts.append(self._sink.put_all(self._read_availability(plan.spec.name, state)))

        for message in messages:
            try:
                topic, last = self._context.pop(message, ("", {}))
                if plan := self._known.get(topic):
                    catch_up(plan, last)
                receipts += self._read([message.delivery])
            # one message must not crash the link at every start; the traceback is logged
            except Exception:  # noqa: BLE001
                _log.exception("cannot read a held message", extra={"topic": message.delivery.topic})
        for plan, last in newest.items():
            catch_up(plan, last)
        held.remove_after(messages, receipts)
        self._sink.commit_soon()

    @property
    def warnings(self) -> list[str]:
        """The reasons why devices are not added."""
        errors = self._held.error if self._held else "", self.availability.warning
        return [*self._warnings.values(), *filter(None, errors)]

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the number of held messages and its limit."""
        return (self._held.level(),) if self._held and self.patterns else ()

    async def restore(self, decoded: Callable[[Delivery], Awaitable[Delivery]]) -> None:
        """Load the messages that were held when the gateway stopped. Call it before subscribing.

        `decoded(delivery)` adds the results of decoders, which are not stored.
        """
        if self._held is None:
            return
        messages = await self._held.load()
        for message in messages:
            message.delivery = await decoded(message.delivery)
        self._assign(messages)

    def _assign(self, messages: Iterable[HeldMessage]) -> None:
        """Decide for each held message whether it waits for a new device."""
        for message in messages:
            if (topic := self._admit(message.delivery)) is None:  # the device exists by now, or is unwanted
                self._ready.append(message)
            else:
                self._wait(topic, message)
        self._has_work.set()

    async def run(self) -> None:
        """Add the waiting devices and save their messages, until cancelled."""
        if self._held is None:
            return
        async with asyncio.TaskGroup() as group:
            group.create_task(self._held.run())
            while True:
                await self._has_work.wait()
                self._has_work.clear()
                started_ns = self._clock.monotonic_ns()
                is_deferred = not await self._add_pending()
                self.release()
                if is_deferred or self._ready:
                    self._has_work.set()
                    await asyncio.sleep(_RETRY_S)
                # a stream of new devices may keep the configuration loading for only half of the time
                await asyncio.sleep((self._clock.monotonic_ns() - started_ns) / 1e9)

    def _admit(self, delivery: Delivery) -> str | None:
        """Return the `topic` of the waiting device to which a message belongs, adding the device if new."""
        for plan, topic_filter in best_fit_first(self._filters, delivery):
            if (levels := wildcard_levels(topic_filter, delivery.topic)) is None:
                continue
            topic = fill_wildcards(plan.topic, levels)
            if topic in self._pending:
                return topic
            if self._is_excluded(plan, topic, topic_filter, delivery):
                continue
            if not delivery.payload or not has_values(plan, topic_filter, delivery):
                continue
            if not plan.model.accepts({"topic": topic}):
                self._warn(
                    "topic",
                    f"{format_value(topic)} cannot become a device of {plan.spec.name}, because a device's "
                    "topic must have 1 to 1,024 printable characters and no {: rename it, or use exclude",
                )
                continue
            name, limit = plan.spec.name, plan.model.max_devices
            if self._counts[name] >= limit:
                self._warn(
                    f"limit {name}",
                    f"{name} has reached max_devices: {limit}, so {format_value(topic)} and further devices "
                    "are ignored: raise it, or use exclude",
                )
                return None
            self._counts[name] += 1
            # with `format: gateway`, the filter has a further wildcard for the tag
            wildcards = sum(map(has_wildcard, plan.topic.split("/")))
            self._pending[topic] = name, "/".join(levels[:wildcards])
            self._has_work.set()
            return topic
        return None

    def _is_excluded(self, plan: DevicePlan, topic: str, topic_filter: str, delivery: Delivery) -> bool:
        """Return whether a message cannot add the device `topic` to a pattern, whatever its payload."""
        return (
            topic in self._known
            or topic in self._rejected
            or topic in self._ignored_topics
            or any(is_within(excluded, topic) for excluded in plan.model.exclude)
            or self._is_reserved(delivery.topic, topic_filter)
        )

    def _is_reserved(self, topic: str, topic_filter: str) -> bool:
        """Return whether a topic that `topic_filter` matches is for commands or availability, not values."""
        plans = self.patterns.values()
        reserved = {state for plan in plans for state in plan.availability} - {topic_filter}
        reserved.update(target.topic for plan in plans for target in plan.targets.values())
        return topic in self._command_topics or any(
            wildcard_levels(reserved_filter, topic) is not None for reserved_filter in reserved
        )

    async def _add_pending(self) -> bool:
        """Add the waiting devices to the configuration. Return False if that must be retried."""
        for name in self.patterns:
            topics = [topic for topic, (pattern, _) in self._pending.items() if pattern == name]
            if not topics or self.add_devices is None:
                continue
            devices = [
                DiscoveredDevice(label=self._pending[device_topic][1], keys={"topic": device_topic})
                for device_topic in topics
            ]
            try:
                reasons = await self.add_devices(name, devices)
            except DiscoveryDeferredError as error:
                self._warn("deferred", f"new devices of {name} wait, because {error}")
                return False
            self._reject(topics, reasons)
        self._warnings.pop("deferred", None)
        return True

    def _reject(self, topics: Sequence[str], reasons: Sequence[str]) -> None:
        """Ignore the devices that were not added, until a pattern changes or the link restarts."""
        assert self._held is not None
        for topic, reason in zip(topics, reasons, strict=True):
            if topic in self._pending:
                self._rejected[topic] = self._pending.pop(topic)
                _log.error("device not added", extra={"link": self._link, "topic": topic, "reason": reason})
                self._warnings["rejected"] = f"the device on {format_value(topic)} cannot be added: {reason}"
        discarded = [message for topic, message in self._waiting if topic in self._rejected]
        self._waiting = [entry for entry in self._waiting if entry[0] not in self._rejected]
        for message in discarded:
            del self._context[message]
        if discarded:
            self.ignored.add_expected(NO_DEVICE, len(discarded))  # `warnings` reports it
        self._held.remove(discarded)

    def _warn(self, cause: str, text: str) -> None:
        """Show a warning in the link's status and log it, unless its cause is already shown."""
        if cause not in self._warnings:
            self._warnings[cause] = text
            _log.warning("device discovery is limited", extra={"link": self._link, "reason": text})
