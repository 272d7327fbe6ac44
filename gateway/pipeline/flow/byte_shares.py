"""Who sends next, so that each gets its share of the bytes: start-time fair queueing (Goyal, 1996).

A share that nobody uses goes to the others, and whoever had nothing to send has no claim for that time.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Protocol

from gateway.pipeline.flow.outbox import Entry, Outbox


class Sender(Protocol):
    """Something that has records, and counts the bytes of what was sent of them."""

    @property
    def sent_bytes(self) -> int:
        """Ever."""
        ...

    def take(self) -> Entry | None:
        """The next record; None where there is none now."""
        ...


class _Turn:
    """One sender, and when its turn is: in bytes for each unit of its weight."""

    __slots__ = ("due", "sender", "sent_bytes", "weight")

    def __init__(self, sender: Sender, weight: float) -> None:
        self.sender = sender
        self.weight = weight
        self.due = 0.0
        self.sent_bytes = sender.sent_bytes


class ByteShares:
    """Implements `Sender` for several."""

    def __init__(self, senders: Sequence[tuple[Sender, float]]) -> None:
        """With their weights: those of two say how many bytes one may send for each of the other."""
        self._turns: Final = [_Turn(sender, weight) for sender, weight in senders]
        self._now = 0.0
        self._last: _Turn | None = None

    @property
    def sent_bytes(self) -> int:
        """Of all of them."""
        return sum([turn.sender.sent_bytes for turn in self._turns])

    def take(self) -> Entry | None:
        """From the one whose turn it is and that has something."""
        turns = self._turns
        if len(turns) == 1:  # it shares with nobody
            return turns[0].sender.take()
        if self._last is not None:
            self._charge(self._last)
            self._last = None
        turns.sort(key=lambda turn: turn.due)
        for place, turn in enumerate(turns):
            entry = turn.sender.take()
            if entry is not None:
                self._now = turn.due = max(turn.due, self._now)
                self._last = turn
                turns.append(turns.pop(place))  # among equals, who just had a turn is the last
                return entry
        return None

    def _charge(self, turn: _Turn) -> None:
        """What became of the last record is sent by now. Receivers that count no bytes get turns."""
        sent = turn.sender.sent_bytes
        turn.due += max(1, sent - turn.sent_bytes) / turn.weight
        turn.sent_bytes = sent


def shares_of(outboxes: Sequence[Outbox]) -> Sender:
    """Classes of traffic share as configured, the outboxes of one class alike."""
    if len(outboxes) == 1:
        return outboxes[0]
    classes: dict[str, list[Outbox]] = {}
    weights: dict[str, float] = {}
    for box in outboxes:
        name, weight = box.traffic
        classes.setdefault(name, []).append(box)
        weights[name] = weight
    groups = [(ByteShares([(box, 1.0) for box in boxes]), weights[name]) for name, boxes in classes.items()]
    return groups[0][0] if len(groups) == 1 else ByteShares(groups)
