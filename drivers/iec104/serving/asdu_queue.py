"""Packs events into ASDUs, in order, with as many objects per ASDU as fit.

One ASDU holds consecutive objects of the same station and type, even from several entries.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import Any, Final, TypeAlias

import msgspec

from drivers.iec104.information import FAMILY_OF
from drivers.iec104.wire.asdu import Asdu, Codec
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry

Header: TypeAlias = tuple[int, int, int]
"""(common address, type, cause), which all objects of an ASDU share"""
Fields: TypeAlias = tuple[Any, ...]
"""An information object's address followed by its fields"""


class EventAsdu(msgspec.Struct, eq=False, gc=False):
    """An ASDU of events, used as the session's token."""

    asdu: Asdu
    entries: list[DeliveryEntry]
    queue: AsduQueue

    def confirm(self) -> None:
        """Record that the client has confirmed it, and acknowledge the entries that are now complete."""
        for entry in self.entries:
            _count_down(entry)

    def requeue(self) -> None:
        """Put it back at the front of its queue."""
        self.queue.ready.appendleft(self)


class AsduQueue:
    """The unsent ASDUs of one lane: at most the windows of one session plus the remainder of one entry."""

    def __init__(self, codec: Codec) -> None:
        self.ready: Final[deque[EventAsdu]] = deque()
        self.taken = 0  # number of entries added
        self._capacity: Final = {type_id: codec.capacity(type_id) for type_id in FAMILY_OF}
        self._header: Header = (0, 0, 0)  # of the ASDU that is being filled
        self._rows: list[Fields] = []
        self._entries: list[DeliveryEntry] = []

    @property
    def is_empty(self) -> bool:
        """Whether no event remains to be sent."""
        return not (self.ready or self._rows)

    def add(self, entry: DeliveryEntry, groups: Iterable[tuple[Header, list[Fields]]]) -> None:
        """Add the objects of an entry. It is finished once all their ASDUs are confirmed."""
        self.taken += 1
        entry.waiting = 1  # prevents acknowledgement until the whole entry is encoded
        for header, rows in groups:
            capacity, at = self._capacity[header[1]], 0
            while at < len(rows):
                if header != self._header or len(self._rows) >= capacity:
                    self.close()
                    self._header = header
                part = rows[at : at + capacity - len(self._rows)]
                at += len(part)
                self._rows += part
                if not self._entries or self._entries[-1] is not entry:
                    self._entries.append(entry)
                    entry.waiting += 1
        _count_down(entry)

    def close(self) -> None:
        """Finish the ASDU that is being filled and make it ready to send."""
        if not self._rows:
            return
        common_address, type_id, cause = self._header
        columns = tuple(zip(*self._rows, strict=True))
        asdu = Asdu(type_id, cause, common_address, columns[0], columns[1:])
        self.ready.append(EventAsdu(asdu, self._entries, self))
        self._rows, self._entries = [], []

    def clear(self) -> None:
        """Discard all events without finishing their entries."""
        self.close()
        self.ready.clear()


def _count_down(entry: DeliveryEntry) -> None:
    entry.waiting -= 1
    if not entry.waiting:
        entry.delivered()
