"""When messages go out over an MQTT session, and which of them go again."""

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
PATIENCE_NS: Final = 5 * NS_PER_S  # for an acknowledgement, once the broker has read the message
PATIENCE_MAX_NS: Final = 120 * NS_PER_S
RESERVED_MAX: Final = 8  # messages in flight that values leave to answers and the status
GIVEN_UP_MAX: Final = 4_096  # messages sent anew on one link, before a new link is better
REFUSED_AFTER: Final = 10  # times that a message was read and not acknowledged, while others were
REFUSED_AGAIN_AFTER: Final = 2  # the same, for a topic where that was so before
NOT_FOR_THE_RATE: Final = 3  # times after which it is the topic, and not that too much is sent
UNCLEAR_NS: Final = 300 * NS_PER_S  # how long a message is refused without a clear reason before it is ended
NEVER_ACKNOWLEDGED: Final = "never acknowledged, though others are: may this client publish to its topic?"
Refused: TypeAlias = tuple[Entry, Rejection]
"""A message that has left the session, and why."""


class Flow:
    """Of one uplink, over all its links.

    What the broker read and does not acknowledge is sent anew: some drop what is above a rate and say nothing
    (AWS IoT Core). It counts as read when a PINGREQ behind it was answered, so that a slow line is no reason.
    """

    def __init__(self, uplink: str, session: ClientSession, pace: Pace) -> None:
        self.pace: Final = pace
        self.line: Final = Line()
        self.sent_again = 0  # messages
        self._uplink = uplink
        self._session = session
        self._patience_ns = PATIENCE_NS
        self._late = 0  # acknowledgements that came after all, when last looked
        self._oldest: Entry | None = None  # in flight when last looked
        self._suspects: dict[int, Entry] = {}
        self._suspected_ns = 0
        self._read_ns: int | None = None  # when it was certain that the broker has read them
        # by topic: a message there, and how often nothing came for it
        self._silent: dict[bytes, tuple[object, int]] = {}
        self._refused: set[bytes] = set()  # topics for whose messages nothing ever came
        self._refused_since: dict[bytes, int] = {}  # by topic, for a reason that may pass
        self._acknowledged = 0  # since the first message was dropped of those that still are
        self._has_unconfirmed = False  # of QoS 0, whose only answer is a round trip
        self._has_told = False

    def connected(self, latency_ns: int) -> None:
        """The broker accepted us, so long after it was asked."""
        self.line.begin(latency_ns)
        self._suspects, self._oldest = {}, None
        self._silent.clear()
        self._refused.clear()

    def budget(self, now_ns: int) -> tuple[int, int]:
        """How many messages and bytes may go now."""
        messages, size_bytes = self.pace.allowance(now_ns)
        return messages, min(size_bytes, self.line.room_bytes())

    @property
    def quota(self) -> int:
        """How many values the broker's window takes: some of it is left to answers."""
        limit = self._session.quota + self._session.in_flight
        return self._session.quota - min(RESERVED_MAX, limit // 4)

    @property
    def is_used_up(self) -> bool:
        """Whether so much was given up that the broker may count it against its window: a new link is due."""
        return self._session.given_up > GIVEN_UP_MAX or self._session.is_narrowed

    def sent(self, messages: int, size_bytes: int, now_ns: int, *, is_confirmed: bool = True) -> None:
        """So many went to the session. `is_confirmed`: each will be acknowledged."""
        self.pace.spend(messages, size_bytes, now_ns)
        self.line.sent(size_bytes, now_ns, messages=messages if is_confirmed else 0)
        self._has_unconfirmed |= not is_confirmed
        if self.line.wants_mark:
            self._mark(now_ns)

    def acknowledged(self, messages: int, now_ns: int) -> None:
        """The broker took so many."""
        self._acknowledged += messages
        self.pace.taken(messages, now_ns)
        self.line.bandwidth.acknowledged(self._session.in_flight - self._session.waiting, now_ns)
        if not self._session.in_flight and not self._has_unconfirmed:
            self.line.all_read()

    def returned(self, now_ns: int) -> None:
        """A round trip is back: the broker has read all that was sent before it."""
        begun_ns = self.line.returned(now_ns)
        self._has_unconfirmed = self.line.under_way_bytes > 0 and self._has_unconfirmed
        if self._suspects and self._read_ns is None and begun_ns >= self._suspected_ns:
            self._read_ns = now_ns

    def _mark(self, now_ns: int) -> None:
        if self._session.state is State.CONNECTED and self._session.round_trip(self, now_ns):
            self.line.mark(now_ns)

    def look(self, now_ns: int) -> list[Refused]:
        """Every second: have sent again what was dropped. What the broker never takes, and why."""
        self._learn_patience()
        refused = self._retry(self._session.refused_for_now(), now_ns)
        if not self._suspects:
            self._suspect(now_ns)
            return refused
        if self._read_ns is None:
            self._mark(now_ns)  # where there was no place for one, or it has not come back for a second
            return refused
        if now_ns - self._read_ns < self._patience_ns:
            return refused
        there = self._session.unacknowledged()
        dropped = {key: entry for key, entry in self._suspects.items() if there.get(key) is entry}
        self._suspects, self._oldest = {}, None
        return refused + (self._send_again(dropped, now_ns) if dropped else [])

    def _retry(self, refused: dict[int, int], now_ns: int) -> list[Refused]:
        """Send again what was refused for now; to end it where the reason does not pass."""
        if not refused:
            self._refused_since.clear()
            return []
        there = self._session.unacknowledged()
        ended = []
        for key, reason in refused.items():
            since_ns = self._refused_since.setdefault(there[key][2], now_ns)
            if reason in UNCLEAR and now_ns - since_ns >= UNCLEAR_NS:
                self._session.give_up(key)
                ended.append((there[key], Rejection(describe(reason))))
        self.pace.dropped(now_ns)
        self._session.doubt(self._session.refused_for_now())
        return ended

    def _suspect(self, now_ns: int) -> None:
        """The oldest message was there a second ago already: see whether the broker has read it."""
        there = self._session.unacknowledged()
        oldest = next(iter(there.values()), None)
        if oldest is None or oldest is not self._oldest:
            self._oldest = oldest
            return
        self._suspects, self._suspected_ns, self._read_ns = there, now_ns, None
        self._mark(now_ns)

    def _learn_patience(self) -> None:
        late, self._late = self._session.late - self._late, self._session.late
        if late:  # slow is not lost: what came twice for it is the last
            self._patience_ns = min(PATIENCE_MAX_NS, 2 * self._patience_ns)
            self.pace.forgive()

    def _send_again(self, dropped: dict[int, Entry], now_ns: int) -> list[Refused]:
        if not self._silent:
            self._acknowledged = 0
        times = self._count_silence(dropped)
        are_others_taken = self._acknowledged >= REFUSED_AFTER
        ended: list[Refused] = []
        again = []
        for key, entry in dropped.items():
            limit = REFUSED_AGAIN_AFTER if entry[2] in self._refused else REFUSED_AFTER
            if are_others_taken and times[entry[2]] >= limit:
                self._refused.add(entry[2])
                self._session.give_up(key)
                ended.append((entry, Rejection(NEVER_ACKNOWLEDGED, RefusalScope.TOPIC, is_disruptive=True)))
            else:
                again.append(key)
        if again:
            if any(times[topic] < NOT_FOR_THE_RATE for topic in times.keys() - self._refused):
                self.pace.dropped(now_ns)
            else:
                self.pace.forgive()
            self._session.doubt(again)
            self.sent_again += len(again)
            self._tell(len(again))
        return ended

    def _count_silence(self, dropped: dict[int, Entry]) -> dict[bytes, int]:
        """By topic: how often nothing came for the oldest message there."""
        times: dict[bytes, int] = {}
        for token, _, topic, _, payload, _ in dropped.values():  # in the order they were sent
            if topic not in times:
                message = token, payload
                before, count = self._silent.get(topic, (message, 0))
                is_same = before == message and not self._session.has_taken_later(topic)
                times[topic] = count + 1 if is_same else 1
                self._silent[topic] = message, times[topic]
        self._silent = {topic: known for topic, known in self._silent.items() if topic in times}
        return times

    def _tell(self, messages: int) -> None:
        if not self._has_told:
            self._has_told = True
            _log.warning(
                "broker does not acknowledge all it gets: the rest is sent again, and slower from now on",
                extra={
                    "uplink": self._uplink,
                    "messages": messages,
                    "per_second": round(self.pace.messages_per_s, 1),
                },
            )
