"""Acknowledges stored rows in the journal, and sets refused ones aside."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Generic, TypeVar

from gateway.pipeline.flow.outboxes.rejected import RejectedMessage, RejectedStore, Rejection
from gateway.pipeline.flow.uplink import Counters
from gateway.uplink.batching.pending import Item, Origin
from gateway.uplink.batching.sink import Row, Sink

T = TypeVar("T")

REASON_CHARACTERS_MAX: Final = 400  # a receiver may quote the whole request


def shorten(reason: str) -> str:
    """Return a receiver's text as one line of limited length."""
    line = " ".join(reason[: 4 * REASON_CHARACTERS_MAX].split())
    return line if len(line) <= REASON_CHARACTERS_MAX else f"{line[: REASON_CHARACTERS_MAX - 1]}…"


class JournalOutcomes(Generic[T]):
    """Implements `Outcomes`. An entry is acknowledged once each of its rows is stored or safely on disk."""

    def __init__(self, sink: Sink[T], store: RejectedStore, counters: Counters) -> None:
        self._sink: Final = sink
        self._store: Final = store
        self._counters: Final = counters

    def stored(self, items: Sequence[Item[T]]) -> None:
        """Record that the receiver has stored these rows."""
        count = 0
        for row, origin in items:
            count += row.count
            if isinstance(origin, RejectedMessage):
                self._store.accepted(origin)
                continue
            origin.waiting -= 1
            if not origin.waiting:
                origin.delivered()
        self._counters.acknowledged += count

    def refused(self, row: Row[T], origin: Origin, reason: str) -> None:
        """Set a row aside, or keep it there if it was refused before."""
        rejection = Rejection(shorten(reason))
        if isinstance(origin, RejectedMessage):
            self._store.rejected(origin, rejection)
        else:
            self._counters.quarantined += row.count
            self._store.keep(origin, row.target, self._sink.dump(row), rejection)
