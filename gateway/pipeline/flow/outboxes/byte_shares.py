"""Shares bandwidth between senders by weight, with start-time fair queueing (Goyal, 1996).

An unused share goes to the other senders. An idle sender accumulates no credit.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Sequence
from functools import partial
from typing import Final, Protocol

from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Outbox


class Sender(Protocol):
    """A source of records that counts the bytes sent for them."""

    @property
    def sent_bytes(self) -> int:
        """Total number of bytes sent."""
        ...

    def take(self) -> DeliveryEntry | None:
        """Return the next record, or None if none is available."""
        ...


class _Share:
    """A sender and its virtual start time, in bytes per unit of weight."""

    __slots__ = ("due", "sender", "sent_bytes", "weight")

    def __init__(self, sender: Sender, weight: float) -> None:
        self.sender = sender
        self.weight = weight
        self.due = 0.0
        self.sent_bytes = sender.sent_bytes


class ByteShares:
    """A `Sender` that combines several weighted senders.

    Empty outboxes leave the queue until they have a record, so idle rules cost nothing.
    """

    def __init__(self, senders: Sequence[tuple[Sender, float]]) -> None:
        """Initialise from (sender, weight) pairs. Bytes are shared in proportion to the weights."""
        self._shares: Final = [_Share(sender, weight) for sender, weight in senders]
        # (due, turn, share), sorted. The turn is unique; on a tie, the sender served most recently goes last.
        self._queue: Final = [(0.0, turn, share) for turn, share in enumerate(self._shares)]
        self._filled: Final[list[tuple[float, int, _Share]]] = []  # outboxes that return to the queue
        self._turns = len(self._shares)
        self._now = 0.0
        self._last: _Share | None = None  # not in the queue until it has been charged

    @property
    def sent_bytes(self) -> int:
        """Total number of bytes sent by all senders."""
        return sum([share.sender.sent_bytes for share in self._shares])

    def take(self) -> DeliveryEntry | None:
        """Return a record from the first sender in fair-queueing order that has one."""
        shares = self._shares
        if len(shares) == 1:  # a single sender needs no scheduling
            return shares[0].sender.take()
        queue, last = self._queue, self._last
        if last is not None:
            self._charge(last)
            self._turns += 1
            insort(queue, (last.due, self._turns, last))
            self._last = None
        while self._filled:
            insort(queue, self._filled.pop())
        index = 0
        while index < len(queue):
            queued = queue[index]
            share = queued[2]
            sender = share.sender
            entry = sender.take()
            if entry is not None:
                self._now = share.due = max(share.due, self._now)
                self._last = share
                del queue[index]
                return entry
            if isinstance(sender, Outbox) and sender.notify_when_filled(partial(self._filled.append, queued)):
                del queue[index]
            else:
                index += 1
        return None

    def _charge(self, share: _Share) -> None:
        """Charge a sender for its last record, which has been sent by now.

        The charge is at least one byte, so senders that count no bytes are served round-robin.
        """
        sent = share.sender.sent_bytes
        share.due += max(1, sent - share.sent_bytes) / share.weight
        share.sent_bytes = sent


def weighted_sender(outboxes: Sequence[Outbox]) -> Sender:
    """Return a sender that shares bytes between traffic classes by weight, and equally within a class."""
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
