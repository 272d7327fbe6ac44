"""A blocking socket around the kit's MQTT session, with which the demo observes the broker."""

from __future__ import annotations

import select
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from gateway.core.errors import LinkError
from gateway.kit.mqtt.wire import events, properties
from gateway.kit.mqtt.wire.packets import Subscription
from gateway.kit.mqtt.wire.reasons import FAILURE, describe
from gateway.kit.mqtt.wire.session import ClientSession, State
from gateway.kit.mqtt.wire.settings import Settings
from gateway.kit.mqtt.wire.terms import PACKET_ID_MAX, Version

KEEP_ALIVE_S: Final = 30


class MqttClient:
    """One connection to a broker at `host:port`, opened by `connect`.

    Methods raise `LinkError` if the connection is lost, times out or a request is rejected, and
    `RemoteProtocolError` if the broker sends an invalid packet.
    """

    def __init__(self, *, host: str, port: int, client_id: str, version: Version = Version.V5) -> None:
        self._url: Final = f"mqtt://{host}:{port}"
        self._address: Final = (host, port)
        self._session: Final = ClientSession(
            Settings(
                client_id=client_id,
                version=version,
                clean_start=True,
                keep_alive_s=KEEP_ALIVE_S,
                receive_maximum=PACKET_ID_MAX,  # a broker drops what it cannot queue
                topic_alias_maximum=0,
            )
        )
        self._socket: socket.socket | None = None
        self._messages: list[events.Message] = []

    def connect(self, *, timeout_s: float = 2.0) -> None:
        """Open the connection and wait until the broker accepts it."""
        with self._as_link_error():
            self._socket = socket.create_connection(self._address, timeout=timeout_s)
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._session.connect(time.monotonic_ns())
        self._session.pause_timeouts()  # the caller reads only now and then, and sets its own timeouts
        self._wait_for(events.Connected, "CONNECT", timeout_s)

    def subscribe(self, topic_filter: str, *, timeout_s: float = 2.0) -> None:
        """Subscribe at QoS 1 and wait for SUBACK."""
        self._session.subscribe([Subscription(filter=topic_filter, qos=1)], time.monotonic_ns())
        self._wait_for(events.Subscribed, f"the subscription to {topic_filter}", timeout_s)

    def publish(
        self, topic: str, payload: bytes, *, expiry_s: int | None = None, timeout_s: float = 2.0
    ) -> None:
        """Publish once at QoS 1, not retained, and wait for PUBACK. `expiry_s` needs MQTT 5."""
        expiry = properties.Properties(message_expiry_interval=expiry_s)
        encoded = properties.encode(expiry, properties.Carrier.PUBLISH)
        if not self._session.publish(
            topic.encode(), payload, qos=1, retain=False, token=topic, properties=encoded
        ):
            raise LinkError(f"{self._url}: not ready to publish to {topic}")
        self._wait_for(events.Acknowledged, f"the message to {topic}", timeout_s)

    def messages(self, *, wait_s: float) -> list[events.Message]:
        """Return the received messages, waiting at most `wait_s` for the first. They are acknowledged."""
        if not self._messages:
            self._exchange(wait_s)
        received, self._messages = self._messages, []
        return received

    def close(self) -> None:
        """Send DISCONNECT and close the connection. Never raises."""
        if self._socket is None:
            return
        if self._session.state is State.CONNECTED:
            self._session.disconnect()
            with suppress(LinkError):  # the socket is closed anyway
                self._flush(self._socket)
        self._socket.close()
        self._socket = None

    def _wait_for(self, response: type[events.Event], request: str, timeout_s: float) -> None:
        deadline = time.monotonic() + timeout_s
        while (left_s := deadline - time.monotonic()) > 0:
            if any(isinstance(event, response) for event in self._exchange(left_s)):
                return
        raise LinkError(f"{self._url}: no response to {request} within {timeout_s:g} s")

    def _exchange(self, wait_s: float) -> list[events.Event]:
        """Send what is queued, read once, and return the events."""
        if self._socket is None:
            raise LinkError(f"{self._url}: not connected")
        session = self._session
        received = session.on_deadline(time.monotonic_ns()) if session.state is State.CONNECTED else []
        self._flush(self._socket)
        with self._as_link_error():
            if not received and select.select([self._socket], [], [], wait_s)[0]:
                if not (data := self._socket.recv(65536)):
                    raise LinkError(f"{self._url}: the broker closed the connection")
                received = session.receive(data, time.monotonic_ns())
        for event in received:
            if isinstance(event, events.Message):
                self._messages.append(event)
                session.acknowledge(event)
            elif failure := _failure(event):
                raise LinkError(f"{self._url}: {failure}")
        self._flush(self._socket)
        return received

    def _flush(self, connection: socket.socket) -> None:
        with self._as_link_error():
            for data in self._session.to_send(time.monotonic_ns()):
                connection.sendall(data)

    @contextmanager
    def _as_link_error(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise LinkError(f"{self._url}: {error.strerror or error}") from error


def _failure(event: events.Event) -> str | None:
    match event:
        case events.ConnectRejected(reason=reason):
            return f"the broker rejected the connection: {describe(reason)}"
        case events.Subscribed(results=[reason]) if reason >= FAILURE:
            return f"the broker rejected a subscription: {describe(reason)}"
        case events.Rejected(token=topic, reason=reason):
            return f"the broker rejected the message to {topic}: {describe(reason)}"
        case events.TooLarge(token=topic, limit_bytes=limit_bytes):
            return f"the message to {topic} exceeds the broker's limit of {limit_bytes} bytes"
        case events.Disconnected(reason=reason):
            return f"disconnected by the broker: {describe(reason)}"
    return None
