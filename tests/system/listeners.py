"""MQTT subscribers for tests: one uses paho, and one uses our own session to exercise its wire format."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import msgspec
import paho.mqtt.client as paho
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from gateway.aio.clock import SystemClock
from gateway.aio.endpoint import Endpoint
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.transport.tcp import TcpOpener
from gateway.kit.mqtt.wire.events import Connected, Event, Message
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import SESSION_NEVER_EXPIRES, Settings
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import LOOPBACK, READY_S, Background, until


class ReceivedMessage(NamedTuple):
    """A received message."""

    topic: str
    payload: bytes
    retain: bool

    @property
    def json(self) -> Any:
        """The payload decoded as JSON."""
        return msgspec.json.decode(self.payload)


class Listener:
    """Records received messages in order, so that tests can wait for them."""

    def __init__(self) -> None:
        self.heard: Final[list[ReceivedMessage]] = []

    def on(self, topic: str) -> list[ReceivedMessage]:
        """Return the messages received on a topic so far."""
        return [message for message in tuple(self.heard) if message.topic == topic]

    def wait_for(
        self, predicate: Callable[[ReceivedMessage], Any], description: str, *, within_s: float = READY_S
    ) -> ReceivedMessage:
        """Return the first matching message, waiting for it if necessary."""
        start = 0

        def find_match() -> ReceivedMessage | None:
            nonlocal start
            while start < len(self.heard):
                start += 1
                if predicate(self.heard[start - 1]):
                    return self.heard[start - 1]
            return None

        return until(find_match, description, within_s=within_s)  # type: ignore[return-value]  # truthy is not None

    def close(self) -> None:
        """Disconnect."""


class PahoListener(Listener):
    """A paho-mqtt client with a persistent session. It can also publish, like an operator station."""

    def __init__(
        self,
        port: int,
        *filters: str,
        name: str = "listener",
        version: int = 5,
        clean: bool = False,
        user: tuple[str, str] | None = None,
    ) -> None:
        super().__init__()
        self._filters = [(topic_filter, 1) for topic_filter in filters]
        is_v5 = version == 5
        self._is_v5 = is_v5
        self.subscribed = threading.Event()
        self._marker_topic, self._has_marker = f"$marker/{name}", threading.Event()  # `#` does not match it
        self.client = paho.Client(
            CallbackAPIVersion.VERSION2,
            client_id=name,
            protocol=paho.MQTTv5 if is_v5 else paho.MQTTv311,
            **({} if is_v5 else {"clean_session": clean}),
        )
        if user is not None:
            self.client.username_pw_set(*user)
        self.client.reconnect_delay_set(0.02, 0.1)  # type: ignore[arg-type]  # seconds; fractions work
        self.client.on_message = self._on_message
        self.client.on_connect = self._on_connect
        self.client.on_subscribe = lambda *_: self.subscribed.set()
        options: dict[str, Any] = {}
        if is_v5:
            properties = Properties(PacketTypes.CONNECT)
            properties.SessionExpiryInterval = 0 if clean else SESSION_NEVER_EXPIRES
            options = {"clean_start": clean, "properties": properties}
        self.client.connect(LOOPBACK, port, **options)
        self.client.loop_start()
        if filters:
            self.await_subscription()

    def await_subscription(self) -> None:
        """Wait for the broker to acknowledge the subscription made since `subscribed.clear()`."""
        assert self.subscribed.wait(scaled_timeout(READY_S)), "the broker does not take the subscription"

    def _on_connect(self, *_: object) -> None:
        if self._filters:
            self.client.subscribe(self._filters)

    def _on_message(self, _client: object, _data: object, message: paho.MQTTMessage) -> None:
        if message.topic == self._marker_topic:
            self._has_marker.set()
        else:
            self.heard.append(ReceivedMessage(message.topic, message.payload, message.retain))

    def catch_up(self) -> None:
        """Wait for all messages that the broker has accepted so far, by sending a marker after them."""
        self._has_marker.clear()
        self.client.subscribe(self._marker_topic, 1)
        self.publish(self._marker_topic, b"")
        assert self._has_marker.wait(scaled_timeout(READY_S)), "the broker does not return the marker"

    def publish(
        self,
        topic: str,
        payload: object,
        *,
        retain: bool = False,
        qos: int = 1,
        expiry_s: int | None = None,
    ) -> None:
        """Publish a message (objects as JSON) and wait until the broker has it."""
        data = payload if isinstance(payload, bytes) else msgspec.json.encode(payload)
        properties = None
        if expiry_s is not None:
            properties = Properties(PacketTypes.PUBLISH)
            properties.MessageExpiryInterval = expiry_s
        sent = self.client.publish(topic, data, qos=qos, retain=retain, properties=properties)
        sent.wait_for_publish(scaled_timeout(READY_S))
        assert sent.is_published(), f"the broker does not take a message to {topic}"

    def close(self) -> None:
        self.client.disconnect()
        with contextlib.suppress(AttributeError):  # paho's thread may be exiting concurrently
            self.client.loop_stop()


class WireListener(Listener):
    """A subscriber that uses our own MQTT client, with a persistent session."""

    def __init__(self, background: Background, port: int, *filters: str, name: str = "listener") -> None:
        super().__init__()
        self._filters = filters
        self._clock = SystemClock()
        # No expiry: mosquitto 2.0.11 treats a saved session with an expiry time as already expired.
        self.session = ClientSession(Settings(client_id=name, session_expiry_s=SESSION_NEVER_EXPIRES))
        self.subscribed = threading.Event()
        self._background = background
        self._endpoint = Endpoint(
            name, TcpOpener(LOOPBACK, port), clock=self._clock, backoff=Backoff(first_s=0.02, limit_s=0.1)
        )
        self._running = background.launch(self._endpoint.keep_connected(self))
        background.at_end.append(self.close)
        self.await_subscription()

    def await_subscription(self) -> None:
        """Wait for the subscription, like `PahoListener.await_subscription`."""
        assert self.subscribed.wait(scaled_timeout(READY_S)), "the broker does not take the subscription"

    def link_up(self) -> None:
        self.session.connect(self._clock.monotonic_ns())

    def link_events(self, events: list[Event]) -> None:
        for event in events:
            if isinstance(event, Connected):
                subscriptions = [Subscription(filter=topic_filter, qos=1) for topic_filter in self._filters]
                self.session.subscribe(subscriptions, self._clock.monotonic_ns())
            elif isinstance(event, Message):
                self.heard.append(ReceivedMessage(event.topic, event.payload, event.retain))
                self.session.acknowledge(event)
            elif type(event).__name__ == "Subscribed":
                self.subscribed.set()

    def link_closing(self) -> None:
        """Do nothing: the session persists."""

    def link_down(self, reason: str) -> None:
        """Do nothing: the session persists."""

    def close(self) -> None:
        self._running.cancel()


# The gateway
