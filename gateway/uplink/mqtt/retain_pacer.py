"""Keeps retained messages within a broker's limit for each topic, without holding back any value."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Final, TypeAlias

from gateway.core.clock import Clock
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry

Token: TypeAlias = tuple[DeliveryEntry, int]  # a record and its rule


class RetainPacer:
    """Decides which messages of a topic are retained.

    A message that follows the last retained one too soon is sent without the flag. If it remains its topic's
    last message, it is sent once more, with the flag. Its record stays unfinished until then, so a crash
    repeats it. So do the later records, whose values that repeat would otherwise replace.
    """

    def __init__(self, interval_ns: int, clock: Clock) -> None:
        self._interval_ns: Final = interval_ns
        self._clock: Final = clock
        # Both have at most one entry for each topic, the oldest first.
        self._blocked_until_ns: Final[OrderedDict[bytes, int]] = OrderedDict()
        self._unretained: Final[OrderedDict[bytes, tuple[int, bytes, Token]]] = OrderedDict()
        self._held: Final[OrderedDict[DeliveryEntry, None]] = OrderedDict()  # each has one more `waiting`

    @property
    def is_idle(self) -> bool:
        """Whether no message waits to be repeated with the flag."""
        return not self._unretained and not self._held

    def may_retain(self, topic: bytes) -> bool:
        """Return whether the broker accepts a retained message for a topic now."""
        now_ns, blocked = self._clock.monotonic_ns(), self._blocked_until_ns
        while blocked and next(iter(blocked.values())) <= now_ns:
            blocked.popitem(last=False)
        return topic not in blocked

    def record_sent(self, topic: bytes, payload: bytes, token: Token, *, is_retained: bool) -> None:
        """Record the newest message of a topic that should be retained."""
        now_ns, entry = self._clock.monotonic_ns(), token[0]
        if (self._held or not is_retained) and entry not in self._held:
            self._held[entry] = None
            entry.waiting += 1
        if (replaced := self._unretained.pop(topic, None)) is not None:
            replaced[2][0].waiting -= 1
        if is_retained:
            self._block(topic, now_ns)
        else:  # late enough that the next scan normally makes the repeat unnecessary, and in time for a stop
            self._unretained[topic] = now_ns + self._interval_ns * 5 // 4, payload, token
            entry.waiting += 1

    def _block(self, topic: bytes, now_ns: int) -> None:
        self._blocked_until_ns.pop(topic, None)
        self._blocked_until_ns[topic] = now_ns + self._interval_ns

    def finish_records(self) -> None:
        """Finish the oldest held records, if all their messages are acknowledged."""
        while self._held and (entry := next(iter(self._held))).waiting <= 1:
            del self._held[entry]
            if entry.waiting == 1:  # otherwise it was requeued
                entry.waiting = 0
                entry.delivered()

    def send_due(self, retain: Callable[[bytes, bytes, Token], bool]) -> int | None:
        """Repeat the last messages that are due, while `retain(topic, payload, token)` returns true.

        Return the time at which the next one is due, or None if there is none or `retain` must wait.
        """
        now_ns = self._clock.monotonic_ns()
        while self._unretained:
            topic, (due_ns, payload, token) = next(iter(self._unretained.items()))
            if due_ns > now_ns:
                return due_ns
            if not retain(topic, payload, token):
                break
            del self._unretained[topic]
            self._block(topic, now_ns)
        return None
