"""The `Browser` of an MQTT device: topics with their last message, and the fields of each.

It listens in a clean session of its own, so a running link keeps its connection and its queued messages.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections import deque
from typing import Any, Final

import msgspec

from drivers.mqtt.browse_gateway import GatewayTags
from drivers.mqtt.driver import MqttDriver
from drivers.mqtt.gateway_payload import GATEWAY
from drivers.mqtt.link_plan import DevicePlan
from drivers.mqtt.models import MqttLink
from drivers.mqtt.observed_topics import ObservedField, ObservedTopics, guess_content, payload_text
from drivers.mqtt.topics import DEVICE_TOPIC
from gateway.core import quality as q
from gateway.core.contracts.browse import (
    BrowsePage,
    BrowseParameter,
    BrowseQuery,
    BrowseTarget,
    Candidate,
    Node,
)
from gateway.core.errors import LinkError
from gateway.kit.browsing import raise_first, select_page
from gateway.kit.messages.decoders import Decoders
from gateway.kit.messages.listing import leaves
from gateway.kit.messages.paths import format_path
from gateway.kit.messages.payloads import PayloadError, encode_payload, results_of
from gateway.kit.messages.selection import Selector
from gateway.kit.messages.text_fields import TEXT
from gateway.kit.mqtt.link import link_problems
from gateway.kit.mqtt.listen import listen
from gateway.kit.mqtt.subscriber import Delivery, Subscriber

_UNDECODED_MAX: Final = 200  # the newest messages that a decoder gets for the next page
_OPEN_TOPICS_MAX: Final = 4  # with more topics than this, their fields are shown only on request
_PREVIEW_BYTES: Final = 190
_PLAIN_BYTES_MAX: Final = 4096  # a larger payload is decoded only when its topic is opened
_SCOPE: Final = BrowseParameter(
    name="topics",
    label="Topics",
    default="device",
    choices=(("device", "Of this device"), ("all", "All on the broker")),
    help="A topic appears with its next message, or at once if the broker has retained one.",
)


class MqttBrowser:
    """Lists the topics that have had a message since browsing began."""

    can_filter: Final = True

    def __init__(self, target: BrowseTarget) -> None:
        # a running link's settings are used, so that its stored secrets go nowhere else
        link = target.live.link if isinstance(target.live, MqttDriver) else target.link
        assert isinstance(link.model, MqttLink)
        raise_first(link_problems(link))
        self._link: Final = link.model
        self._clock: Final = target.clock
        self._plan: Final = DevicePlan(target.device)
        self._selector: Final = Selector(target.device)
        self._gateway: Final = GatewayTags(self._plan) if self._plan.model.format == GATEWAY else None
        self.parameters: Final = () if self._gateway else (_SCOPE,)
        self._configured: Final = {
            (topic, format_path(self._plan.tags[name].steps)): name
            for feed in self._plan.feeds
            for topic in feed.topics
            for name in feed.tags
        }
        self._connection: Final = contextlib.AsyncExitStack()
        self._subscriber: Subscriber | None = None
        self._scope: str | int = ""
        self._observed = ObservedTopics()
        self._skipped = ""
        self._decoders: Final = Decoders()
        self._undecoded: Final[deque[Delivery]] = deque(maxlen=_UNDECODED_MAX)

    async def page(self, query: BrowseQuery) -> BrowsePage:
        """Return topics, or the fields of the topic `query.parent`; see `Browser.page`."""
        subscriber = await self._listen(query.parameters.get(_SCOPE.name, "device"))
        if reason := subscriber.offline_reason:
            await self.close()  # messages may be missed, so the next call starts afresh
            raise LinkError(f"{self._link.url}: {reason}")
        if self._gateway is not None:
            return await self._gateway.page(query, self._clock.monotonic_ns())
        while self._undecoded:
            message = self._undecoded.popleft()
            payload = await self._decoders.decode(self._selector.decoder, message.payload)
            self._record(msgspec.structs.replace(message, payload=payload))
        if query.parent:
            return await self._fields_page(query)
        recent = [messages[-1] for _, messages in sorted(self._observed.recent.items())]
        shown, total = await select_page(recent, query, _searched_text)
        nodes = [self._topic_node(message, is_open=total <= _OPEN_TOPICS_MAX) for message in shown]
        notices = [self._observed.notice, self._skipped]
        if refused := subscriber.subscriptions.refused:
            notices.append(f"The broker rejected the subscription to {', '.join(refused)}.")
        if not recent:
            notices.append(f"Connected. Waiting for a message on {' or '.join(self._filters()[:2])}.")
        return BrowsePage(nodes=nodes, total=total, notice=" ".join(filter(None, notices)))

    async def close(self) -> None:
        """Disconnect from the broker."""
        self._subscriber = None
        self._undecoded.clear()
        self._decoders.close()
        await self._connection.aclose()

    async def _listen(self, scope: str | int) -> Subscriber:
        if self._subscriber is None or scope != self._scope:
            await self.close()
            self._scope, self._observed, self._skipped = scope, ObservedTopics(), ""
            listener = listen(
                self._link,
                self._filters(),
                clock=self._clock,
                on_message=self._record if self._gateway is None else self._gateway.record,
                on_unreadable=self._record_skipped,
            )
            self._subscriber = await self._connection.enter_async_context(listener)
        return self._subscriber

    def _filters(self) -> list[str]:
        if self._scope == "all":
            return ["#"]
        topic = self._plan.topic
        prefixed = [] if "/" in topic else [f"+/{topic}/#"]  # as in Tasmota's tele/NAME/SENSOR
        return list(dict.fromkeys([f"{topic}/#", *prefixed, *self._plan.topics()]))

    def _record(self, message: Delivery) -> None:
        """Keep the device's records of a message, so that the listed paths are those that its tags need."""
        selector, payloads = self._selector, [message.payload]
        if selector.decoder and not results_of(message.payload):
            self._undecoded.append(message)
            return
        with contextlib.suppress(PayloadError):  # it is listed with the reason
            if selector.format == TEXT or selector.decoder:
                payloads = [json.dumps(record).encode() for record in selector.select(message.payload)]
            elif selector.conditions or selector.splitter.steps:
                payload_format, content = guess_content(message.payload)
                if payload_format != "plain":
                    payloads = [
                        message.payload if record is content else _encode(record, payload_format)
                        for record in selector.records_in(content)
                    ]
        for payload in payloads:
            self._observed.record(msgspec.structs.replace(message, payload=payload))

    def _record_skipped(self, topic: str, reason: str) -> None:
        self._skipped = f"A message on {topic[:200]} was skipped: {reason}."

    def _topic_node(self, message: Delivery, *, is_open: bool) -> Node:
        topic = message.topic
        if self._template(topic) is None:
            return Node(id=topic, label=topic, problem="a tag cannot name this topic")
        if len(message.payload) <= _PLAIN_BYTES_MAX:
            try:
                payload_format, content = guess_content(message.payload)
            except PayloadError as error:
                return Node(id=topic, label=topic, problem=str(error))
            if payload_format == "plain":
                field = ObservedField(leaves(content)[0], payload_format, message)
                return Node(id=topic, label=topic, candidates=(self._candidate(field),))
        preview = payload_text(message.payload, _PREVIEW_BYTES)
        return Node(id=topic, label=topic, preview=preview, has_children=True, starts_open=is_open)

    async def _fields_page(self, query: BrowseQuery) -> BrowsePage:
        topic = query.parent
        try:
            fields = await asyncio.to_thread(self._observed.fields, topic)
        except PayloadError as error:
            return BrowsePage(nodes=(), total=0, notice=str(error))
        fields, total = await select_page(
            fields, query, lambda field: f"{topic} {field.leaf.path} {field.leaf.value!s}"
        )
        nodes = [
            Node(
                id=f"{topic}#{field.leaf.path}",
                label=field.leaf.path or "(payload)",
                detail=field.leaf.keys["type"],
                candidates=(self._candidate(field),),
            )
            for field in fields
        ]
        return BrowsePage(nodes=nodes, total=total)

    def _candidate(self, field: ObservedField) -> Candidate:
        leaf, payload_format, message = field
        keys: dict[str, Any] = {}
        if (template := self._template(message.topic)) != DEVICE_TOPIC:
            keys["topic"] = template
        if payload_format != (self._plan.model.format or "json"):
            keys["format"] = payload_format
        is_retained = message.is_retained and not leaf.quality
        return Candidate(
            name=leaf.name if leaf.path else message.topic.removeprefix(f"{self._plan.topic}/"),
            keys=keys | leaf.keys,
            value=leaf.value,
            quality=q.UNCERTAIN | q.STALE if is_retained else leaf.quality,
            reason="retained, age unknown" if is_retained else leaf.problem,
            age_ns=0 if message.is_retained else self._clock.monotonic_ns() - message.monotonic_ns,
            configured=self._configured.get((message.topic, leaf.path), ""),
        )

    def _template(self, topic: str) -> str | None:
        """Return a tag's `topic` for a topic, relative to the device's if possible. None: it has none."""
        if "{" in topic or "}" in topic or topic.startswith("./") or not topic.isprintable():
            return None
        relative = f"/{topic}/".replace(f"/{self._plan.topic}/", f"/{DEVICE_TOPIC}/", 1)[1:-1]
        return (
            "." + relative.removeprefix(DEVICE_TOPIC) if relative.startswith(f"{DEVICE_TOPIC}/") else relative
        )


def _encode(record: Any, payload_format: str) -> bytes:
    """Encode a record again. JSON is escaped, because its text may not be valid UTF-8."""
    return json.dumps(record).encode() if payload_format == "json" else encode_payload(record, payload_format)


def _searched_text(message: Delivery) -> str:
    return f"{message.topic} {message.payload[:_PLAIN_BYTES_MAX].decode(errors='ignore')}"


def make_browser(target: BrowseTarget) -> MqttBrowser:
    """Create the browser of a device; see `MakeBrowser`."""
    return MqttBrowser(target)
