"""The topics that have rejected messages, and their retry schedule."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.pipeline.delivery.rejected_changes import Read, SavedTopic

RETRY_NS: Final = 5 * NS_PER_S
DISRUPTIVE_RETRY_NS: Final = 10 * NS_PER_S  # doubles after each failure, for all topics of the uplink
DISRUPTIVE_RETRY_MAX_NS: Final = 300 * NS_PER_S
PROBES_PER_S: Final = 20
NEWEST_EVERY: Final = 4  # every nth probe uses the newest message, as only the oldest may cause disconnects


class RejectedTopic(msgspec.Struct, eq=False):
    """The state of one topic. It is probed with one message at a time until one is accepted."""

    name: bytes
    reason: str
    since_ns: int  # wall clock
    is_held: bool = False  # new messages queue behind the stored ones
    is_disruptive: bool = False
    is_open: bool = False  # the last retry was accepted, so the rest is being sent
    is_cached: bool = False  # all its messages are in memory, so new ones need not be read back
    due_ns: int = 0  # monotonic time of the next probe
    probes: int = 0
    closings: int = 0  # a read that was requested before the last closing is obsolete
    ready: int = 0  # messages queued for resending
    taken: int = 0  # messages in flight
    sent: int = 0  # new messages sent since the last rejection

    @property
    def text(self) -> str:
        """The topic name, decoded for display."""
        return self.name.decode(errors="replace")

    def to_saved(self) -> SavedTopic:
        """Return the state to save."""
        return SavedTopic(self.name, self.reason, self.since_ns, self.is_held, self.is_disruptive)


class RetrySchedule:
    """Chooses the messages to read next. Disruptive probes share one backoff and go one at a time."""

    def __init__(self) -> None:
        self._probes = PROBES_PER_S  # probes left in this second
        self._backoff_ns = DISRUPTIVE_RETRY_NS
        self._disruptive_due_ns = 0

    def each_second(self) -> None:
        """Reset the per-second allowance of probes."""
        self._probes = PROBES_PER_S

    def schedule_probe(self, topic: RejectedTopic, now_ns: int, *, was_probe: bool) -> None:
        """Schedule the next probe of a topic."""
        topic.due_ns = now_ns + RETRY_NS
        if topic.is_disruptive:
            if was_probe and now_ns >= self._disruptive_due_ns:  # probes sent together count once
                self._backoff_ns = min(DISRUPTIVE_RETRY_MAX_NS, 2 * self._backoff_ns)
            self._disruptive_due_ns = now_ns + self._backoff_ns

    def reset_backoff(self) -> None:
        """Allow the next probes at once, because one was accepted or an operator requested it."""
        self._probes += 2
        self._backoff_ns, self._disruptive_due_ns = DISRUPTIVE_RETRY_NS, 0

    def reads(self, topics: list[RejectedTopic], now_ns: int, capacity: int) -> list[Read]:
        """Return reads for the probes that are due, and for about `capacity` messages of open topics."""
        reads = []
        is_probing = any(
            topic.is_disruptive and not topic.is_open and (topic.ready or topic.taken) for topic in topics
        )
        due = [
            topic
            for topic in topics
            if not (topic.is_open or topic.ready or topic.taken) and topic.due_ns <= now_ns
        ]
        for topic in sorted(due, key=lambda topic: topic.due_ns):
            if self._probes <= 0 or capacity <= 0:
                break
            if topic.is_disruptive and (is_probing or now_ns < self._disruptive_due_ns):
                continue
            is_probing |= topic.is_disruptive
            self._probes -= 1
            topic.probes += 1
            topic.due_ns = now_ns + RETRY_NS
            is_newest = topic.is_held and topic.is_disruptive and not topic.probes % NEWEST_EVERY
            reads.append(Read(topic.name, 1, is_probe=True, is_newest=is_newest))
        draining = [topic for topic in topics if topic.is_open and not topic.is_cached][
            : max(0, capacity) // 16
        ]
        return reads + [Read(topic.name, capacity // len(draining)) for topic in draining]
