"""Handles messages that a broker rejects by a reason code, by not acknowledging or by disconnecting."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

import msgspec

from gateway.aio.transport.close_cause import CloseCause
from gateway.core.clock import Clock
from gateway.kit.mqtt.wire.events import Rejected, TooLarge
from gateway.kit.mqtt.wire.publisher import REPEATED, PendingPublish
from gateway.kit.mqtt.wire.reasons import ReasonCode, describe
from gateway.kit.mqtt.wire.session import ClientSession
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage, RejectedStore, Rejection, RejectionScope
from gateway.uplink.mqtt.document_messages import DocumentMessage
from gateway.uplink.mqtt.hangups import HANG_UP, Denials, Hangups, hang_up_reason
from gateway.uplink.mqtt.record_sender import RecordSender
from gateway.uplink.mqtt.subscriptions import Subscriptions

_log = logging.getLogger("gateway.uplink")

INTERNAL_TOPICS_MAX: Final = 1_000  # maximum rejected internal topics tracked; the oldest is evicted
_TOPIC_REASON_CODES: Final = frozenset({ReasonCode.NOT_AUTHORIZED, ReasonCode.TOPIC_NAME_INVALID})


class InternalRetry(msgspec.Struct, frozen=True):
    """The token of an internal message (status, announcement, reply) whose topic was rejected before."""

    topic: bytes


class RejectionHandler:
    """Handles rejected messages.

    Values and alarms go to the store of rejected messages, and documents back to their queue. For the
    uplink's internal messages, the last retained one of each topic is kept in memory and retried. Replies to
    commands are not retried: they would be out of date, and their results are in the audit file.
    """

    def __init__(
        self,
        uplink: str,
        *,
        session: ClientSession,
        clock: Clock,
        records: RecordSender,
        subscriptions: Subscriptions,
        store: RejectedStore | None,
        hang_up_cause: str = "",
    ) -> None:
        self._hang_up_cause: Final = hang_up_cause
        self.hangups: Final = Hangups()
        self.internal_denials: Final = Denials[bytes]()
        self._uplink: Final = uplink
        self._session: Final = session
        self._clock: Final = clock
        self._records: Final = records
        self._subscriptions: Final = subscriptions
        self._store: Final = store
        self._refused: Final = session.record_rejections()
        # last retained payload of each rejected internal topic
        self._retained: Final[dict[bytes, bytes]] = {}

    def describe(self) -> str:
        """Describe the rejected subscriptions and internal topics for the status, or
        return an empty string.
        """
        topics = self.internal_denials.describe("the topic", lambda topic: topic.decode(errors="replace"))
        return "; ".join(filter(None, (self._subscriptions.describe(), topics)))

    def handle(self, event: Rejected | TooLarge) -> None:
        """Handle a rejection that the session reports."""
        if isinstance(event, TooLarge):
            detail = f"{event.size_bytes} bytes, the broker's limit is {event.limit_bytes}"
            rejection = Rejection(f"payload too large: found {detail}")
        else:
            reason = describe(event.reason)
            if not isinstance(event.token, DocumentMessage):  # the broker may quote a patient's data
                reason = f"{reason} {event.reason_string[:200]}".strip()
            scope = RejectionScope.TOPIC if event.reason in _TOPIC_REASON_CODES else RejectionScope.MESSAGE
            rejection = Rejection(reason, scope)
        self.handle_rejected(self._refused.popleft(), rejection)

    def handle_rejected(
        self, message: PendingPublish, rejection: Rejection | None, *, in_flight: int = 1
    ) -> None:
        """Handle a message that was removed from the session. `rejection` is None if its topic is paused."""
        token, first, topic, _, payload, _ = message
        if isinstance(token, tuple):
            entry, rule = token
            self._records.store_rejected(entry, rule, (topic, payload), rejection, in_flight=in_flight)
        elif isinstance(token, RejectedMessage):
            assert self._store is not None
            self._store.rejected(token, rejection)
        elif isinstance(token, DocumentMessage):
            token.complete(HANG_UP if rejection is None else rejection.reason)
        elif token is not REPEATED:
            if first & 1:
                self._retained[topic] = payload
            if rejection is not None:
                self._deny_internal(topic, rejection)

    def lost(self, cause: CloseCause) -> bool:
        """Handle the end of a connection.

        Return whether a subscription or message is assumed to be its cause.
        """
        if not cause.is_by_peer:
            return False
        session, hangups, now_ns = self._session, self.hangups, self._clock.monotonic_ns()
        messages = session.publishes()
        alone = next((message for message in messages if message is hangups.alone), None)
        was_alone = not messages or (hangups.is_one_at_a_time and alone is None)
        if self._subscriptions.hung_up(now_ns, was_alone=was_alone):
            hangups.is_one_at_a_time = True
            return True
        culprit = next(filter(self._is_probe, messages), None)
        if culprit is None:
            if alone is not None and isinstance(alone[0], DocumentMessage):
                return False  # `DocumentMessages` counts these
            is_known = alone is not None and self._store is not None and alone[2] in self._store.topics
            if not hangups.hung_up(alone, is_known=is_known):
                return alone is not None
            culprit = alone
        assert culprit is not None
        self._withdraw(culprit, [message for message in messages if message[2] == culprit[2]])
        return True

    # Internal messages: status, announcements and replies

    def withhold(self, topic: bytes, payload: bytes, *, retain: bool) -> bool:
        """Return whether an internal message must be withheld because its topic is rejected."""
        if topic not in self._retained and not self.internal_denials.is_disruptive(topic):
            return False
        if retain:
            self._retained[topic] = payload
        return True

    def retry_internal(self, publish: Callable[..., bool], now_ns: int) -> None:
        """Retry one rejected internal topic if it is due. Call it every second while connected."""
        topic = self.internal_denials.next_due(now_ns) if self.internal_denials.reasons else None
        if topic is None:
            return
        if topic in self._retained:
            publish(topic, self._retained[topic], qos=1, retain=True, token=InternalRetry(topic))
        else:  # no retained payload to retry with: the next reply shows whether the topic is still rejected
            self.internal_denials.allow(topic)

    def internal_accepted(self, topic: bytes) -> None:
        """Resume normal publishing to an internal topic that the broker accepts again."""
        self._retained.pop(topic, None)
        if self.internal_denials.allow(topic):
            name = topic.decode(errors="replace")
            _log.info("broker now accepts the topic", extra={"uplink": self._uplink, "topic": name})

    def _deny_internal(self, topic: bytes, rejection: Rejection) -> None:
        now_ns = self._clock.monotonic_ns()
        is_new = self.internal_denials.deny(
            topic, rejection.reason, now_ns, is_disruptive=rejection.is_disruptive
        )
        if len(self.internal_denials.reasons) > INTERNAL_TOPICS_MAX:
            oldest = next(iter(self.internal_denials.reasons))
            self.internal_denials.allow(oldest)
            self._retained.pop(oldest, None)
        elif is_new and len(self.internal_denials.reasons) <= 20:
            name = topic.decode(errors="replace")
            _log.error(
                "broker rejected a message",
                extra={"uplink": self._uplink, "topic": name, "reason": rejection.reason},
            )

    def _is_probe(self, message: PendingPublish) -> bool:
        """Return whether a message is the retry of a topic at which the broker hung up before."""
        token = message[0]
        if isinstance(token, InternalRetry):
            return self.internal_denials.is_disruptive(token.topic)
        return isinstance(token, RejectedMessage) and token.is_probe and token.is_disruptive

    def _withdraw(self, culprit: PendingPublish, same_topic: list[PendingPublish]) -> None:
        """Remove the cause of a hang-up from the session, and the messages that have to wait behind it."""
        self._session.withdraw([culprit])
        _, _, topic, _, payload, _ = culprit
        reason = "; ".join(filter(None, (hang_up_reason(len(topic) + len(payload)), self._hang_up_cause)))
        rejection = Rejection(reason, RejectionScope.UNKNOWN, is_disruptive=True)
        self.handle_rejected(culprit, rejection, in_flight=len(same_topic))
        is_held = self.internal_denials.is_disruptive(topic) or (
            self._store is not None and self._store.holds(topic)
        )
        others = [
            message
            for message in same_topic
            if message is not culprit
            and not isinstance(message[0], DocumentMessage)
            and (is_held or message[0] is REPEATED or isinstance(message[0], RejectedMessage))
        ]
        self._session.withdraw(others)
        for message in others:
            self.handle_rejected(message, None)
