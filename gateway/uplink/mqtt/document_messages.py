"""Publishes documents as MQTT messages. Each stays in its own journal until the broker acknowledges it."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Final

from gateway.aio.transport.close_cause import CloseCause
from gateway.core.errors import LinkError
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.uplink.mqtt.hangups import REJECTED_AFTER


class DocumentMessage:
    """A document to publish. The object also serves as the message's token in the session."""

    def __init__(self, topic: bytes, payload: bytes, *, retain: bool = False) -> None:
        self.retain: Final = retain
        self.topic: Final = topic
        self.payload: Final = payload
        self.done: Final[asyncio.Future[str | None]] = asyncio.get_running_loop().create_future()

    def complete(self, rejection: str | None = None) -> None:
        """Complete the message as acknowledged or, if a reason is given, as permanently rejected."""
        if not self.done.done():
            self.done.set_result(rejection)

    def fail(self, reason: str) -> None:
        """Fail the message with `LinkError`, so that the sender retries it."""
        if not self.done.done():
            self.done.set_exception(LinkError(reason))


class DocumentMessages:
    """The pending document messages of one uplink.

    They are dropped on disconnect, so that the session and the sender do not both resend them.
    """

    def __init__(self) -> None:
        self._waiting: Final[deque[DocumentMessage]] = deque()
        self._suspect: tuple[bytes, bytes] | None = None  # topic and payload in flight at the last disconnect
        self._disconnects = 0  # consecutive disconnects with that message in flight

    def add(self, topic: bytes, payload: bytes, *, retain: bool = False) -> DocumentMessage:
        """Queue a document for publishing and return its message."""
        message = DocumentMessage(topic, payload, retain=retain)
        self._waiting.append(message)
        return message

    def publish_pending(self, publish: Callable[..., bool]) -> bool:
        """Publish queued documents until `publish` declines. Return whether all were published."""
        while self._waiting:
            message = self._waiting[0]
            if not message.done.done() and not publish(
                message.topic, message.payload, qos=1, retain=message.retain, token=message
            ):
                return False
            self._waiting.popleft()
        return True

    def link_down(self, reason: str, cause: CloseCause, session: ClientSession) -> None:
        """Withdraw unacknowledged documents. In MQTT 3.1.1 a broker rejects a message by disconnecting."""
        for packet_id, entry in session.unacknowledged().items():
            message = entry[0]
            if not isinstance(message, DocumentMessage):
                continue
            session.abandon(packet_id)
            content = message.topic, message.payload
            self._disconnects = self._disconnects + 1 if content == self._suspect else 1
            self._suspect = content
            if cause.is_by_peer and self._disconnects >= REJECTED_AFTER:
                self._suspect = None
                message.complete("the broker closes the connection each time it receives this message")
            else:
                message.fail(reason)
        self.fail_all(reason)

    def fail_all(self, reason: str) -> None:
        """Fail all queued documents with `reason`."""
        while self._waiting:
            self._waiting.popleft().fail(reason)
