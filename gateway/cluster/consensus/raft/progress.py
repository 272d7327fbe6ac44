"""What a leader knows of one member: figure 2's nextIndex and matchIndex, and what is on its way."""

from __future__ import annotations

import enum
from collections import deque
from typing import Final

from gateway.cluster.consensus.raft.messages import Appended


class Pace(enum.Enum):
    """How entries go to a member."""

    PROBE = "probe"  # one message at a time, until the logs agree
    STREAM = "stream"  # one behind the other
    LOAD = "load"  # the entries come from disk first
    SNAPSHOT = "snapshot"  # it gets a snapshot


class Progress:
    """One member. `match` is what it said; `next` is a guess while probing."""

    def __init__(self, next_index: int, *, in_flight_max: int) -> None:
        self.match = 0  # durable there, and equal
        self.next = next_index
        self.pace = Pace.PROBE
        self.heard_ns: int | None = None
        self.round = 0  # the newest heartbeat it answered
        self.losses = 0  # how often it had lost a part of its log
        self._in_flight_max: Final = in_flight_max
        self._in_flight: deque[int] = deque()  # the last entry of each message
        self._is_probe_out = False
        self._taken_at = 0  # the round after which a refusal shows that a snapshot did not help; 0: not known

    def may_send(self) -> bool:
        """Whether entries may go to it now."""
        if self.pace is Pace.PROBE:
            return not self._is_probe_out
        return self.pace is Pace.STREAM and len(self._in_flight) < self._in_flight_max

    def sent(self, last: int) -> None:
        """Entries up to `last` are on their way."""
        if self.pace is Pace.PROBE:
            self._is_probe_out = True
            return
        self._in_flight.append(last)
        self.next = last + 1

    def answered(self, answer: Appended, agreed: int) -> None:
        """`agreed`: of a refusal, the last entry where both logs may be equal."""
        self.round = max(self.round, answer.round)
        if answer.losses < self.losses:
            return  # what it had then is gone
        if answer.losses > self.losses:
            self.losses = answer.losses
            self.match = 0
        if answer.is_refused:
            if self.pace is Pace.SNAPSHOT and self._taken_at and answer.round > self._taken_at:
                self.probe(agreed + 1)  # it was taken, and lost again
            elif self.pace in {Pace.PROBE, Pace.STREAM} and agreed >= self.match:
                self.probe(agreed + 1)
            return
        self.match = max(self.match, answer.index)
        self.next = max(self.next, self.match + 1)
        while self._in_flight and self._in_flight[0] <= self.match:
            self._in_flight.popleft()
        if self.pace is Pace.PROBE or (self.pace is Pace.SNAPSHOT and self.match):
            self.pace = Pace.STREAM
            self.next = self.match + 1

    def wait_for_snapshot(self) -> None:
        """What it needs is no longer in the log."""
        self.pace = Pace.SNAPSHOT
        self._taken_at = 0

    def snapshot_taken(self, round_: int) -> None:
        """It has one; what it answers to later heartbeats shows that."""
        self._taken_at = round_

    def probe(self, next_index: int | None = None) -> None:
        """What was on its way may be lost: find out again where the logs agree."""
        self.pace = Pace.PROBE
        self.next = max(self.match + 1, self.next if next_index is None else next_index)
        self._in_flight.clear()
        self._is_probe_out = False

    def beat(self) -> None:
        """A heartbeat went out: a probe that was lost may be repeated."""
        self._is_probe_out = False
