"""What goes first on a full line: urgent messages, and now and then one of the others: nothing starves."""

from __future__ import annotations

from collections import deque
from typing import Final

from gateway.cluster.replication.priority import Turns
from gateway.cluster.storage.sites.wire.frames import SLICE_BYTES_MAX, Kind, Slice


class Outgoing:
    """A message, and how much of it has left."""

    __slots__ = ("at", "data", "kind", "number", "urgency")

    def __init__(self, kind: Kind, number: int, data: bytes, urgency: int) -> None:
        self.kind: Final = kind
        self.number: Final = number
        self.data: Final = data
        self.urgency: Final = urgency
        self.at = 0


class SendQueue:
    """Messages in, slices out. Within an urgency they keep their order."""

    def __init__(self) -> None:
        self._waiting: Final[tuple[deque[Outgoing], ...]] = (deque(), deque(), deque())
        self._turns: Final = Turns()

    def __bool__(self) -> bool:
        return any(self._waiting)

    def add(self, message: Outgoing) -> None:
        """To be sent when it is its turn."""
        self._waiting[message.urgency].append(message)

    def next(self, size: int) -> Slice | None:
        """The next piece, of so many bytes at most."""
        waiting = self._waiting
        turn = self._turns.next(waiting)
        if turn is None:
            return None
        queue = waiting[turn]
        message = queue[0]
        end = message.at + min(size, SLICE_BYTES_MAX)
        data = message.data[message.at : end]
        message.at = end
        is_last = end >= len(message.data)
        if is_last:
            queue.popleft()
        return Slice(message.kind, message.urgency, message.number, data, is_last=is_last)

    def remove(self, kind: Kind, number: int) -> bool | None:
        """Whether a part of it has left; None where it is not here any more."""
        for queue in self._waiting:
            for message in queue:
                if (message.kind, message.number) == (kind, number):
                    queue.remove(message)
                    return message.at > 0
        return None

    @property
    def waiting_bytes(self) -> int:
        """That have not left."""
        return sum([len(one.data) - one.at for queue in self._waiting for one in queue])
