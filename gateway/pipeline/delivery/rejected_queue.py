"""The in-memory state of an uplink's rejected messages: their topics, and the next messages to resend."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

from gateway.core.clock import Clock
from gateway.pipeline.delivery.rejected_changes import Read
from gateway.pipeline.delivery.rejected_topics import RejectedTopic, RetrySchedule
from gateway.pipeline.flow.outboxes.rejected import RejectedMessage, Rejection, RejectionScope

_log = logging.getLogger("gateway.uplink")

LOGGED_MAX: Final = 20  # topics that are named in the log each minute


class RetryQueue:
    """The queue of messages to resend.

    It does no I/O: `RejectedMessages` fills it and saves changed topics.
    """

    def __init__(self, uplink: str, ready: deque[RejectedMessage], clock: Clock) -> None:
        self.topics: Final[dict[bytes, RejectedTopic]] = {}
        self.ready: Final = ready
        self.schedule: Final = RetrySchedule()
        self.changed: Final[set[bytes]] = set()  # topics whose state is not saved
        self.loaded: Final[set[int]] = set()  # ids of messages that are ready or in flight
        self.logged = 0  # topics logged in this minute
        self.uplink = uplink
        self._clock: Final = clock

    def reset(self) -> None:
        """Unload all messages, including those in flight, and make every topic due for a retry."""
        self.ready.clear()
        self.loaded.clear()
        for topic in self.topics.values():
            topic.ready = topic.taken = topic.due_ns = 0
            self.close(topic)
        self.schedule.reset_backoff()

    def take(self) -> RejectedMessage:
        """Remove and return the next message, which must exist."""
        message = self.ready.popleft()
        topic = self.topics[message.topic]
        topic.ready -= 1
        topic.taken += 1
        if topic.is_cached and not topic.ready:  # new messages can follow directly now
            topic.is_held = False
        return message

    def topic(self, name: bytes, reason: str) -> RejectedTopic:
        """Return a topic, and create it with this reason if it is new."""
        topic = self.topics.get(name)
        if topic is None:
            topic = self.topics[name] = RejectedTopic(name, reason, self._clock.wall_ns())
            self.changed.add(name)
        return topic

    def record_rejection(
        self, topic: RejectedTopic, rejection: Rejection, *, holds_if_unknown: bool, was_probe: bool = False
    ) -> None:
        """Record a rejection, and schedule the next probe."""
        before = topic.to_saved()
        if not topic.reason and self.logged < LOGGED_MAX:
            self.logged += 1
            _log.error(
                "messages on a topic were rejected; they stay on disk and will be retried",
                extra={"uplink": self.uplink, "topic": topic.text, "reason": rejection.reason},
            )
        is_unknown = rejection.scope is RejectionScope.UNKNOWN
        topic.is_held = rejection.scope is RejectionScope.TOPIC or (is_unknown and holds_if_unknown)
        topic.reason, topic.is_disruptive = rejection.reason, rejection.is_disruptive
        if topic.to_saved() != before:
            self.changed.add(topic.name)
        # A stream of oversized messages must not postpone the retry of the others for ever.
        if was_probe or topic.is_open or topic.is_disruptive or not topic.due_ns:
            self.schedule.schedule_probe(topic, self._clock.monotonic_ns(), was_probe=was_probe)
        self.close(topic)

    def close(self, topic: RejectedTopic) -> None:
        """Stop resending a topic until a probe is accepted."""
        topic.closings += topic.is_open
        topic.is_open = topic.is_cached = False
        if topic.ready:
            self.loaded.difference_update(message.id for message in self.ready if message.topic == topic.name)
            others = [message for message in self.ready if message.topic != topic.name]
            self.ready.clear()
            self.ready.extend(others)
            topic.ready = 0

    def append(self, topic: RejectedTopic, messages: Sequence[RejectedMessage]) -> None:
        """Make messages of a topic ready to be sent."""
        self.ready.extend(messages)
        self.loaded.update(message.id for message in messages)
        topic.ready += len(messages)

    def complete(self, message: RejectedMessage) -> RejectedTopic | None:
        """Mark a message as no longer in flight.

        Return its topic, or None if the queue was reset meanwhile.
        """
        if message.id not in self.loaded:
            return None
        self.loaded.remove(message.id)
        topic = self.topics[message.topic]
        topic.taken -= 1
        return topic

    def add_read(
        self, read: Read, messages: list[RejectedMessage], unsaved: Iterable[RejectedMessage], *, is_all: bool
    ) -> None:
        """Queue the result of a read. If the file has no more, queue the topic's `unsaved` messages too."""
        topic = self.topics[read.topic]
        for message in messages:
            message.is_probe, message.is_disruptive = read.is_probe, topic.is_disruptive
        if is_all and not read.is_probe:
            topic.is_cached = True
            messages += [new for new in unsaved if new.topic == topic.name and new.id not in self.loaded]
        self.append(topic, messages)
        if topic.is_cached and not topic.ready:
            topic.is_held = False

    def update_topics(self, stored: Mapping[bytes, object], unsaved: Collection[bytes]) -> None:
        """Add the topics found in the file, and remove those that have no messages left."""
        for name in sorted(stored.keys() - self.topics.keys()):
            self.topic(name, "rejected before the last restart")
        for name in self.topics.keys() - stored.keys():
            topic = self.topics[name]
            if name in unsaved or topic.ready or topic.taken:
                self.changed.add(name)  # the file has no row for it any more
                continue
            del self.topics[name]
            self.changed.discard(name)
            if topic.is_open and self.logged < LOGGED_MAX:
                self.logged += 1
                _log.info(
                    "the rejected messages of a topic have been delivered",
                    extra={"uplink": self.uplink, "topic": topic.text},
                )
