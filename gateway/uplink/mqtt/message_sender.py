"""Sends the single messages of an MQTT uplink, which go before values: status, replies, announcements."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from gateway.core.bounded import QueueLimit
from gateway.uplink.mqtt.announcements import Announcements
from gateway.uplink.mqtt.broker import BrokerConnection
from gateway.uplink.mqtt.document_messages import DocumentMessage, DocumentMessages
from gateway.uplink.mqtt.flow import FlowControl
from gateway.uplink.mqtt.record_sender import OVERHEAD_BYTES
from gateway.uplink.mqtt.rejections import RejectionHandler
from gateway.uplink.mqtt.subscriptions import Subscriptions

# Queued replies: three for each command in progress. The oldest is dropped, but remains in the audit log.
REPLIES_MAX: Final = 12_288
# how long to wait for half of the broker's window to be free, to send in a batch
GATHER_NS: Final = 5_000_000

REPLIES: Final = QueueLimit(
    noun="uplink_replies",
    unit="messages",
    what="command responses waiting to be sent to the broker",
    beyond="the oldest is dropped; it remains in the audit log",
    labels=("uplink",),
    holds=("MessageSender.replies",),
)


class StatusSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of an uplink's status message."""

    topic: bytes  # empty: no status is published
    fields: Callable[[], Mapping[str, Any]]  # returns additional fields for the message
    every_ns: int


NO_STATUS: Final = StatusSettings(topic=b"", fields=dict, every_ns=0)


class MessageSender:
    """Sends the status, command replies, announcements and documents.

    The status and replies bypass the rate limit, because commands wait for replies.
    """

    def __init__(
        self,
        connection: BrokerConnection,
        status: StatusSettings,
        *,
        flow: FlowControl,
        rejections: RejectionHandler,
        announcements: Announcements,
        documents: DocumentMessages,
        rule_counts: Mapping[int, int],
        later: Callable[[int], None],
        subscriptions: Subscriptions,
    ) -> None:
        """`later(at_ns)` schedules the next attempt to send."""
        self.replies: deque[tuple[bytes, bytes, int]] = deque(maxlen=REPLIES_MAX)
        self.status_topic: Final = status.topic
        self._announcements: Final = announcements
        self._documents: Final = documents
        self._session: Final = connection.session
        self._clock: Final = connection.clock
        self._flow: Final = flow
        self._rejections: Final = rejections
        self._hangups: Final = rejections.hangups
        self._subscriptions: Final = subscriptions
        self._status: Final = status.fields
        self._status_every_ns: Final = status.every_ns
        self._status_due_ns: int | None = None
        self.rule_counts = rule_counts
        self._later: Final = later

    def on_connected(self, now_ns: int) -> None:
        """Make the status and all announcements due on a new connection."""
        self._announcements.queue_all()
        self._status_due_ns = now_ns if self.status_topic else None

    def repeat_status(self, at_ns: int) -> None:
        """Publish the status again, at the latest at this time."""
        self._status_due_ns = min(at_ns, self._status_due_ns or at_ns)
        self._later(at_ns)

    def publish_status(self, state: str, *, reason: str = "") -> bool:
        """Publish the retained status, and return whether the session accepted it."""
        status: dict[str, Any] = {"state": state, "t": self._clock.wall_ns() // 1_000_000}
        if reason:
            status["reason"] = reason
        status.update(self._status())
        status["rules"] = {str(rule): count for rule, count in sorted(self.rule_counts.items())}
        payload = msgspec.json.encode(status)
        if self._rejections.withhold(self.status_topic, payload, retain=True):
            return True
        return self._session.publish(self.status_topic, payload, qos=1, retain=True, token=None)

    @property
    def must_wait(self) -> bool:
        """Whether packets go one at a time, to find the cause of a hang-up, and one is in flight."""
        return self._hangups.is_one_at_a_time and (
            self._subscriptions.is_pending or self._session.in_flight > self._session.waiting
        )

    @property
    def _is_document_waiting(self) -> bool:
        """Whether a document waits while `must_wait`. At first it may accompany the status."""
        return self._hangups.is_persistent or self._subscriptions.is_pending

    def send_due(self, now_ns: int) -> bool:
        """Send the status, replies, announcements and documents. Return whether all were sent."""
        if self._status_due_ns is not None and now_ns >= self._status_due_ns and not self.must_wait:
            if not self.publish_status("online"):
                return False
            self._status_due_ns = now_ns + self._status_every_ns
        replies = self.replies
        while replies:
            topic, payload, qos = replies[0]
            if not self.publish(topic, payload, qos=qos, retain=False, token=None):
                return False
            replies.popleft()
        return self._announcements.publish_pending(self.publish_paced) and self._documents.publish_pending(
            self.publish_paced
        )

    def publish(self, topic: bytes, payload: bytes, *, qos: int, retain: bool, token: object) -> bool:
        """Publish a single message within the limits of the broker. Return False if it must wait."""
        if token is None and self._rejections.withhold(topic, payload, retain=retain):
            return True
        if self.must_wait and (token.__class__ is not DocumentMessage or self._is_document_waiting):
            return False
        server = self._session.server
        qos, retain = min(qos, server.maximum_qos), retain and server.retain_available
        if not self._session.publish(topic, payload, qos=qos, retain=retain, token=token):
            return False
        size_bytes = len(topic) + len(payload) + OVERHEAD_BYTES
        self._flow.sent(1, size_bytes, self._clock.monotonic_ns(), is_confirmed=qos > 0)
        return True

    def publish_paced(self, topic: bytes, payload: bytes, *, qos: int, retain: bool, token: object) -> bool:
        """Publish within the rate and window limits, because there may be thousands of these messages."""
        now_ns = self._clock.monotonic_ns()
        if min(self._flow.budget(now_ns)) <= 0 or self._flow.quota <= 0:
            self._later(now_ns + max(GATHER_NS, self._flow.rate_limiter.wait_ns()))
            return False
        return self.publish(topic, payload, qos=qos, retain=retain, token=token)
