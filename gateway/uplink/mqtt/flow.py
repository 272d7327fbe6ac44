"""Flow control and retransmission for an MQTT session."""

from __future__ import annotations

import logging
from typing import Final, TypeAlias

from gateway.core.clock import NS_PER_S
from gateway.kit.mqtt.wire.publisher import PendingPublish
from gateway.kit.mqtt.wire.reasons import UNCLEAR, describe
from gateway.kit.mqtt.wire.session import ClientSession, State
from gateway.pipeline.flow.outboxes.rejected import Rejection, RejectionScope
from gateway.uplink.congestion_window import CongestionWindow
from gateway.uplink.rate_limiter import RateLimiter

_log = logging.getLogger("gateway.uplink")

CHECK_INTERVAL_NS: Final = NS_PER_S
# acknowledgement timeout, counted from when the broker has read the message
ACK_TIMEOUT_NS: Final = 5 * NS_PER_S
ACK_TIMEOUT_MAX_NS: Final = 120 * NS_PER_S
RESERVED_MAX: Final = 8  # in-flight slots reserved for command responses and the status
ABANDONED_MAX: Final = 4_096  # retransmissions on one connection before reconnecting
REJECTED_AFTER: Final = 10  # timeouts after which a message counts as rejected, if others are acknowledged
REJECTED_AGAIN_AFTER: Final = 2  # the limit instead of `REJECTED_AFTER` for a topic that was rejected before
BLAME_TOPIC_AFTER: Final = 3  # timeouts after which the topic is assumed to be the cause, not the send rate
UNCLEAR_NS: Final = 300 * NS_PER_S  # how long to retry a message rejected without a clear reason
NEVER_ACKNOWLEDGED: Final = (
    "never acknowledged, although other messages are: check that this client may publish to the topic"
)
RejectedPublish: TypeAlias = tuple[PendingPublish, Rejection]
"""A message that was removed from the session, and the reason for its rejection."""


class FlowControl:
    """Flow control of one uplink, across all its connections.

    Messages that the broker reads but does not acknowledge are resent, because some brokers silently drop
    messages above a rate limit (AWS IoT Core). A message counts as read once a later PINGREQ is answered, so
    that a slow link does not cause retransmissions.
    """

    def __init__(self, uplink: str, session: ClientSession, rate_limiter: RateLimiter) -> None:
        self.rate_limiter: Final = rate_limiter
        self.congestion_window: Final = CongestionWindow()
        self.sent_again = 0  # number of messages resent
        self._uplink = uplink
        self._session = session
        self._ack_timeout_ns = ACK_TIMEOUT_NS
        self._late = 0  # count of late acknowledgements at the last check
        self._oldest: PendingPublish | None = None  # oldest message in flight at the last check
        self._suspects: dict[int, PendingPublish] = {}
        self._suspected_ns = 0
        self._probed_ns = 0  # when the last probe was sent
        self._read_ns: int | None = None  # when the broker was known to have read the suspects
        # by topic: the oldest unacknowledged message and its number of timeouts
        self._timeouts: dict[bytes, tuple[object, int]] = {}
        self._rejected_topics: set[bytes] = set()  # topics whose messages were never acknowledged
        self._rejected_since: dict[bytes, int] = {}  # by topic: when a possibly temporary rejection began
        self._acknowledged = 0  # acknowledgements since the current series of drops began
        self._has_unconfirmed = False  # QoS 0 messages are in flight; only a round trip confirms them
        self._has_warned = False

    def on_connected(self, latency_ns: int) -> None:
        """Reset the state for a new connection that the broker accepted after `latency_ns`."""
        self.congestion_window.reset(latency_ns)
        self._suspects, self._oldest = {}, None
        self._timeouts.clear()
        self._rejected_topics.clear()

    def budget(self, now_ns: int) -> tuple[int, int]:
        """Return how many messages and bytes may be sent now."""
        messages, size_bytes = self.rate_limiter.allowance(now_ns)
        return messages, min(size_bytes, self.congestion_window.available_bytes())

    @property
    def quota(self) -> int:
        """The number of in-flight slots free for values, excluding those reserved for responses."""
        limit = self._session.quota + self._session.in_flight
        return self._session.quota - min(RESERVED_MAX, limit // 4)

    @property
    def needs_reconnect(self) -> bool:
        """Whether to reconnect because abandoned messages may be using up the broker's receive window."""
        return self._session.abandoned > ABANDONED_MAX or self._session.is_narrowed

    def sent(self, messages: int, size_bytes: int, now_ns: int, *, is_confirmed: bool = True) -> None:
        """Record messages passed to the session. `is_confirmed` means that each will be acknowledged."""
        self.rate_limiter.spend(messages, size_bytes, now_ns)
        self.congestion_window.sent(size_bytes, now_ns, messages=messages if is_confirmed else 0)
        self._has_unconfirmed |= not is_confirmed
        if self.congestion_window.needs_probe:
            self._start_probe(now_ns)

    def on_acknowledged(self, messages: int, now_ns: int) -> None:
        """Record that the broker acknowledged `messages` messages."""
        self._acknowledged += messages
        self.rate_limiter.acknowledged(messages, now_ns)
        self.congestion_window.bandwidth.on_acknowledged(
            self._session.in_flight - self._session.waiting, now_ns
        )
        if not self._session.in_flight and not self._has_unconfirmed:
            self.congestion_window.all_read()

    def round_trip_completed(self, now_ns: int) -> None:
        """Record a completed round trip, which shows that the broker has read everything sent before it."""
        started_ns = self.congestion_window.complete_probe(now_ns)
        self._has_unconfirmed = self.congestion_window.in_flight_bytes > 0 and self._has_unconfirmed
        if self._suspects and self._read_ns is None and started_ns >= self._suspected_ns:
            self._read_ns = now_ns

    def _start_probe(self, now_ns: int) -> None:
        if self._session.state is State.CONNECTED and self._session.round_trip(self, now_ns):
            self.congestion_window.start_probe(now_ns)
            self._probed_ns = now_ns

    def check_timeouts(self, now_ns: int) -> list[RejectedPublish]:
        """Resend dropped messages and return those that are permanently rejected. Call it every second."""
        self._adapt_timeout()
        rejected = self._retry(self._session.temporary_rejections(), now_ns)
        if not self._suspects:
            self._suspect(now_ns)
            return rejected
        if self._read_ns is None:
            if self._probed_ns < self._suspected_ns:  # the probe could not be sent
                self._start_probe(now_ns)
            return rejected
        if now_ns - self._read_ns < self._ack_timeout_ns:
            return rejected
        unacknowledged = self._session.unacknowledged()
        dropped = {key: entry for key, entry in self._suspects.items() if unacknowledged.get(key) is entry}
        self._suspects, self._oldest = {}, None
        return rejected + (self._resend(dropped, now_ns) if dropped else [])

    def _retry(self, reason_codes: dict[int, int], now_ns: int) -> list[RejectedPublish]:
        """Resend temporarily rejected messages. Abandon and return those whose unclear rejection persists."""
        if not reason_codes:
            self._rejected_since.clear()
            return []
        unacknowledged = self._session.unacknowledged()
        ended = []
        for key, reason in reason_codes.items():
            since_ns = self._rejected_since.setdefault(unacknowledged[key][2], now_ns)
            if reason in UNCLEAR and now_ns - since_ns >= UNCLEAR_NS:
                self._session.abandon(key)
                ended.append((unacknowledged[key], Rejection(describe(reason))))
        self.rate_limiter.on_dropped(now_ns)
        self._session.queue_retransmission(self._session.temporary_rejections())
        return ended

    def _suspect(self, now_ns: int) -> None:
        """Probe whether the broker has read the oldest message, if it was already in flight a second ago."""
        unacknowledged = self._session.unacknowledged()
        oldest = next(iter(unacknowledged.values()), None)
        if oldest is None or oldest is not self._oldest:
            self._oldest = oldest
            return
        self._suspects, self._suspected_ns, self._read_ns = unacknowledged, now_ns, None
        self._start_probe(now_ns)

    def _adapt_timeout(self) -> None:
        late, self._late = self._session.late - self._late, self._session.late
        if late:  # the broker is slow, not dropping messages: avoid further duplicates
            self._ack_timeout_ns = min(ACK_TIMEOUT_MAX_NS, 2 * self._ack_timeout_ns)
            self.rate_limiter.remove_adaptive_limit()

    def _resend(self, dropped: dict[int, PendingPublish], now_ns: int) -> list[RejectedPublish]:
        if not self._timeouts:
            self._acknowledged = 0
        times = self._count_timeouts(dropped)
        are_others_acknowledged = self._acknowledged >= REJECTED_AFTER
        ended: list[RejectedPublish] = []
        to_resend = []
        for key, entry in dropped.items():
            limit = REJECTED_AGAIN_AFTER if entry[2] in self._rejected_topics else REJECTED_AFTER
            if are_others_acknowledged and times[entry[2]] >= limit:
                self._rejected_topics.add(entry[2])
                self._session.abandon(key)
                ended.append((entry, Rejection(NEVER_ACKNOWLEDGED, RejectionScope.TOPIC, is_disruptive=True)))
            else:
                to_resend.append(key)
        if to_resend:
            if any(times[topic] < BLAME_TOPIC_AFTER for topic in times.keys() - self._rejected_topics):
                self.rate_limiter.on_dropped(now_ns)
            else:
                self.rate_limiter.remove_adaptive_limit()
            self._session.queue_retransmission(to_resend)
            self.sent_again += len(to_resend)
            self._warn_once(len(to_resend))
        return ended

    def _count_timeouts(self, dropped: dict[int, PendingPublish]) -> dict[bytes, int]:
        """Return the number of acknowledgement timeouts of the oldest message of each topic."""
        times: dict[bytes, int] = {}
        for token, _, topic, _, payload, _ in dropped.values():  # in the order they were sent
            if topic not in times:
                message = token, payload
                before, count = self._timeouts.get(topic, (message, 0))
                is_same = before == message and not self._session.has_acknowledged_later(topic)
                times[topic] = count + 1 if is_same else 1
                self._timeouts[topic] = message, times[topic]
        self._timeouts = {topic: timeouts for topic, timeouts in self._timeouts.items() if topic in times}
        return times

    def _warn_once(self, messages: int) -> None:
        if not self._has_warned:
            self._has_warned = True
            _log.warning(
                "broker does not acknowledge all messages; resending the rest and reducing the send rate",
                extra={
                    "uplink": self._uplink,
                    "messages": messages,
                    "per_second": round(self.rate_limiter.messages_per_s, 1),
                },
            )
