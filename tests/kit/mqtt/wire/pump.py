"""A `ClientSession` on a blocking socket, and paho as an independent peer."""

from __future__ import annotations

import select
import socket
import struct
import time
from collections.abc import Callable
from typing import Any, TypeVar

from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion

from gateway.kit.mqtt.wire.events import Acknowledged, Connected, Event, Message
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.kit.mqtt.wire.settings import Settings
from tests.support.timeouts import Deadline

WAIT_S = 10.0
EventT = TypeVar("EventT")


class Pump:
    """Moves bytes between a session and a broker. The test can advance the clock that the session sees."""

    def __init__(self, port: int, settings: Settings) -> None:
        self.session = ClientSession(settings)
        self.events: list[Event] = []
        self.forward_ns = 0
        self._port = port
        self._socket: socket.socket | None = None
        self.is_closed_by_peer = False

    def now_ns(self) -> int:
        return time.monotonic_ns() + self.forward_ns

    def open(self) -> Connected:
        """Open a new connection and wait for CONNACK."""
        self.link()
        return self.until_event(Connected)

    def link(self) -> None:
        self._socket = socket.create_connection(("127.0.0.1", self._port))
        self.is_closed_by_peer = False
        self.session.connect(self.now_ns())

    def step(self, wait_s: float = 0.05) -> None:
        """Run one iteration: send the queued data and process the received data."""
        assert self._socket is not None
        deadline_ns = self.session.deadline_ns()
        if deadline_ns is not None and deadline_ns <= self.now_ns():
            self.events += self.session.on_deadline(self.now_ns())
        for chunk in self.session.to_send(self.now_ns()):
            self._socket.sendall(chunk)
        self.events += self.session.sent(self.now_ns())
        readable, _, _ = select.select([self._socket], [], [], wait_s)
        if readable:
            data = self._socket.recv(65_536)
            self.is_closed_by_peer = not data
            if data:
                self.events += self.session.receive(data, self.now_ns())

    def until(self, is_done: Callable[[], bool]) -> None:
        limit = Deadline(WAIT_S)
        while not is_done():
            assert not limit.has_expired(), self.events
            assert not self.is_closed_by_peer, self.events
            self.step()

    def until_event(self, kind: type[EventT]) -> EventT:
        """Wait for the next event of this type, remove it from the list and return it."""

        def matching() -> list[EventT]:
            return [event for event in self.events if isinstance(event, kind)]

        self.until(lambda: bool(matching()))
        event = matching()[0]
        self.events.remove(event)  # type: ignore[arg-type]  # it came from this list
        return event

    def send_raw(self, stream: bytes) -> None:
        """Send raw bytes, bypassing the session."""
        assert self._socket is not None
        self._socket.sendall(stream)

    def cut(self) -> None:
        """Reset the connection, discarding data in flight."""
        assert self._socket is not None
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.close()

    def close(self) -> None:
        """Close the connection."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None
            self.events += self.session.lost(self.now_ns())

    def done(self) -> list[object]:
        return [token for event in self.events if isinstance(event, Acknowledged) for token in event.tokens]

    def messages(self) -> list[Message]:
        return [event for event in self.events if isinstance(event, Message)]


class Paho:
    """An independent client whose network loop the test runs."""

    def __init__(self, port: int, client_id: str, **options: Any) -> None:
        self.messages: list[paho.MQTTMessage] = []
        self._is_ready = 0
        self.client = paho.Client(CallbackAPIVersion.VERSION2, client_id=client_id, **options)
        self.client.on_message = lambda _client, _data, message: self.messages.append(message)
        self.client.on_connect = self._ready
        self.client.on_subscribe = self._ready
        self.client.on_publish = self._ready
        self.client.connect("127.0.0.1", port)
        self._until_ready(1)

    def _ready(self, *_arguments: object) -> None:
        self._is_ready += 1

    def _until_ready(self, count: int) -> None:
        self.until(lambda: self._is_ready >= count)
        self._is_ready = 0

    def until(self, is_done: Callable[[], bool]) -> None:
        limit = Deadline(WAIT_S)
        while not is_done():
            assert not limit.has_expired(), [message.payload for message in self.messages]
            self.client.loop(0.05)

    def subscribe(self, topic_filter: str, qos: int) -> None:
        self.client.subscribe(topic_filter, qos)
        self._until_ready(1)

    def publish(self, topic: str, payload: bytes, **options: Any) -> None:
        self.client.publish(topic, payload, **options)
        self._until_ready(1)

    def payloads(self) -> list[bytes]:
        return [message.payload for message in self.messages]

    def close(self) -> None:
        self.client.disconnect()
        while self.client.loop(0.05) == paho.MQTT_ERR_SUCCESS:
            pass
