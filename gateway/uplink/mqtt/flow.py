"""Flow control and retransmission for an MQTT session."""

from __future__ import annotations

import logging
from typing import Final, TypeAlias

from gateway.core.clock import NS_PER_S
from gateway.pipeline.flow.refused import RefusalScope, Rejection
from gateway.uplink.line import Line
from gateway.uplink.mqtt.wire.outgoing import Entry
from gateway.uplink.mqtt.wire.reasons import UNCLEAR, describe
from gateway.uplink.mqtt.wire.session import ClientSession, State
from gateway.uplink.pace import Pace

_log = logging.getLogger("gateway.uplink")

LOOK_EVERY_NS: Final = NS_PER_S
# acknowledgement timeout, counted from when the broker has read the message
PATIENCE_NS: Final = 5 * NS_PER_S
PATIENCE_MAX_NS: Final = 120 * NS_PER_S
RESERVED_MAX: Final = 8  # in-flight slots reserved for command responses and the status
GIVEN_UP_MAX: Final = 4_096  # retransmissions on one connection before reconnecting
REFUSED_AFTER: Final = 10  # timeouts after which a message counts as rejected, if others are acknowledged
REFUSED_AGAIN_AFTER: Final = 2  # the limit instead of `REFUSED_AFTER` for a topic that was rejected before
NOT_FOR_THE_RATE: Final = 3  # timeouts after which the topic is assumed to be the cause, not the send rate
UNCLEAR_NS: Final = 300 * NS_PER_S  # how long to retry a message rejected without a clear reason
NEVER_ACKNOWLEDGED: Final = (
    "never acknowledged, although other messages are: check that this client may publish to the topic"
)
Refused: TypeAlias = tuple[Entry, Rejection]
"""A message that was removed from the session, and the reason for its rejection."""


class Flow:
    """Flow control of one uplink, across all its connections.

    Messages that the broker reads but does not acknowledge are resent, because some brokers silently drop
    messages above a rate limit (AWS IoT Core). A message counts as read once a later PINGREQ is answered, so
    that a slow link does not cause retransmissions.
    """

    def __init__(self, uplink: str, session: ClientSession, rate_limiter: Pace) -> None:
        self.pace: Final = rate_limiter
        self.line: Final = Line()
        self.sent_again = 0  # number of messages resent
        self._uplink = uplink
        self._session = session
        self._patience_ns = PATIENCE_NS
        self._late = 0  # count of late acknowledgements at the last check
        self._oldest: Entry | None = None  # oldest message in flight at the last check
        self._suspects: dict[int, Entry] = {}
        self._suspected_ns = 0
        self._read_ns: int | None = None  # when the broker was known to have read the suspects
        # by topic: the oldest unacknowledged message and its number of timeouts
        self._silent: dict[bytes, tuple[object, int]] = {}
        self._refused: set[bytes] = set()  # topics whose messages were never acknowledged
        self._refused_since: dict[bytes, int] = {}  # by topic: when a possibly temporary rejection began
        self._acknowledged = 0  # acknowledgements since the current series of drops began
        self._has_unconfirmed = False  # QoS 0 messages are in flight; only a round trip confirms them
        self._has_told = False

    def connected(self, latency_ns: int) -> None:
        """Reset the state for a new connection that the broker accepted after `latency_ns`."""
        self.line.begin(latency_ns)
        self._suspects, self._oldest = {}, None
        self._silent.clear()
        self._refused.clear()

    def budget(self, now_ns: int) -> tuple[int, int]:
        """Return how many messages and bytes may be sent now."""
        messages, size_bytes = self.pace.allowance(now_ns)
        return messages, min(size_bytes, self.line.room_bytes())

    @property
    def quota(self) -> int:
        """The number of in-flight slots free for values, excluding those reserved for responses."""
        limit = self._session.quota + self._session.in_flight
        return self._session.quota - min(RESERVED_MAX, limit // 4)

    @property
    def is_used_up(self) -> bool:
        """Whether to reconnect because abandoned messages may be using up the broker's receive window."""
        return self._session.given_up > GIVEN_UP_MAX or self._session.is_narrowed

    def sent(self, messages: int, size_bytes: int, now_ns: int, *, is_confirmed: bool = True) -> None:
        """Record messages passed to the session. `is_confirmed` means that each will be acknowledged."""
        self.pace.spend(messages, size_bytes, now_ns)
        self.line.sent(size_bytes, now_ns, messages=messages if is_confirmed else 0)
        self._has_unconfirmed |= not is_confirmed
        if self.line.wants_mark:
            self._mark(now_ns)

    def acknowledged(self, messages: int, now_ns: int) -> None:
        """Record that the broker acknowledged `messages` messages."""
        self._acknowledged += messages
        self.pace.taken(messages, now_ns)
        self.line.bandwidth.acknowledged(self._session.in_flight - self._session.waiting, now_ns)
        if not self._session.in_flight and not self._has_unconfirmed:
            self.line.all_read()

    def returned(self, now_ns: int) -> None:
        """Record a completed round trip, which shows that the broker has read everything sent before it."""
        started_ns = self.line.returned(now_ns)
        self._has_unconfirmed = self.line.under_way_bytes > 0 and self._has_unconfirmed
        if self._suspects and self._read_ns is None and started_ns >= self._suspected_ns:
            self._read_ns = now_ns

    def _mark(self, now_ns: int) -> None:
        if self._session.state is State.CONNECTED and self._session.round_trip(self, now_ns):
            self.line.mark(now_ns)

    def look(self, now_ns: int) -> list[Refused]:
        """Resend dropped messages and return those that are permanently rejected. Call it every second."""
        self._learn_patience()
        rejected = self._retry(self._session.refused_for_now(), now_ns)
        if not self._suspects:
            self._suspect(now_ns)
            return rejected
        if self._read_ns is None:
            self._mark(now_ns)  # the probe could not be sent, or has been outstanding for a second
            return rejected
        if now_ns - self._read_ns < self._patience_ns:
            return rejected
        unacknowledged = self._session.unacknowledged()
        dropped = {key: entry for key, entry in self._suspects.items() if unacknowledged.get(key) is entry}
        self._suspects, self._oldest = {}, None
        return rejected + (self._send_again(dropped, now_ns) if dropped else [])

    def _retry(self, reason_codes: dict[int, int], now_ns: int) -> list[Refused]:
        """Resend temporarily rejected messages. Abandon and return those whose unclear rejection persists."""
        if not reason_codes:
            self._refused_since.clear()
            return []
        unacknowledged = self._session.unacknowledged()
        ended = []
        for key, reason in reason_codes.items():
            since_ns = self._refused_since.setdefault(unacknowledged[key][2], now_ns)
            if reason in UNCLEAR and now_ns - since_ns >= UNCLEAR_NS:
                self._session.give_up(key)
                ended.append((unacknowledged[key], Rejection(describe(reason))))
        self.pace.dropped(now_ns)
        self._session.doubt(self._session.refused_for_now())
        return ended

    def _suspect(self, now_ns: int) -> None:
        """Probe whether the broker has read the oldest message, if it was already in flight a second ago."""
        unacknowledged = self._session.unacknowledged()
        oldest = next(iter(unacknowledged.values()), None)
        if oldest is None or oldest is not self._oldest:
            self._oldest = oldest
            return
        self._suspects, self._suspected_ns, self._read_ns = unacknowledged, now_ns, None
        self._mark(now_ns)

    def _learn_patience(self) -> None:
        late, self._late = self._session.late - self._late, self._session.late
        if late:  # the broker is slow, not dropping messages: avoid further duplicates
            self._patience_ns = min(PATIENCE_MAX_NS, 2 * self._patience_ns)
            self.pace.forgive()

    def _send_again(self, dropped: dict[int, Entry], now_ns: int) -> list[Refused]:
        if not self._silent:
            self._acknowledged = 0
        times = self._count_silence(dropped)
        are_others_acknowledged = self._acknowledged >= REFUSED_AFTER
        ended: list[Refused] = []
        to_resend = []
        for key, entry in dropped.items():
            limit = REFUSED_AGAIN_AFTER if entry[2] in self._refused else REFUSED_AFTER
            if are_others_acknowledged and times[entry[2]] >= limit:
                self._refused.add(entry[2])
                self._session.give_up(key)
                ended.append((entry, Rejection(NEVER_ACKNOWLEDGED, RefusalScope.TOPIC, is_disruptive=True)))
            else:
                to_resend.append(key)
        if to_resend:
            if any(times[topic] < NOT_FOR_THE_RATE for topic in times.keys() - self._refused):
                self.pace.dropped(now_ns)
            else:
                self.pace.forgive()
            self._session.doubt(to_resend)
            self.sent_again += len(to_resend)
            self._tell(len(to_resend))
        return ended

    def _count_silence(self, dropped: dict[int, Entry]) -> dict[bytes, int]:
        """Return the number of acknowledgement timeouts of the oldest message of each topic."""
        times: dict[bytes, int] = {}
        for token, _, topic, _, payload, _ in dropped.values():  # in the order they were sent
            if topic not in times:
                message = token, payload
                before, count = self._silent.get(topic, (message, 0))
                is_same = before == message and not self._session.has_taken_later(topic)
                times[topic] = count + 1 if is_same else 1
                self._silent[topic] = message, times[topic]
        self._silent = {topic: timeouts for topic, timeouts in self._silent.items() if topic in times}
        return times

    def _tell(self, messages: int) -> None:
        if not self._has_told:
            self._has_told = True
            _log.warning(
                "broker does not acknowledge all messages; resending the rest and reducing the send rate",
                extra={
                    "uplink": self._uplink,
                    "messages": messages,
                    "per_second": round(self.pace.messages_per_s, 1),
                },
            )
