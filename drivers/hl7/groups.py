"""Groups the segments of a message by patient and by order (HL7 v2, chapters 3, 4 and 7).

A result belongs to the patient and the order that precede it, and never to any other.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from itertools import chain
from typing import Final

from drivers.hl7.wire.message import Message

PATIENT: Final = "PID"
# either starts an order; an ORC and the OBR that follows it belong to the same one
_ORDER: Final = ("ORC", "OBR")
_REQUEST_FIRST: Final = frozenset({"OUL^R22", "OUL^R23", "OUL^R24"})  # here, the ORC follows its OBR
# In these messages, the orders follow their specimen, or their specimen and container.
_ABOVE_ORDERS: Final = {
    "OML^O33": ("SPM",),
    "OML^O35": ("SPM", "SAC"),
    "OUL^R22": ("SPM",),
    "OUL^R23": ("SPM", "SAC"),
}
_ATTACHED: Final = frozenset({"NTE", "PRT", "ROL", "CTD"})  # these annotate the preceding segment
_CONTINUED: Final = frozenset({"PD1", "PV2"})  # these may come between a segment and its annotations
_CACHE_SIZE_MAX: Final = 10_000  # cached lookups; a message may have 100,000 segments
_Span = tuple[int, int]


class SegmentGroups:
    """The segment groups of one message. Segments are identified by position; -1 means the whole message."""

    def __init__(self, message: Message) -> None:
        self.message: Final = message
        self._positions: Final[dict[str, list[int]]] = {}
        self._first: Final[dict[tuple[str, int], int | None]] = {}
        self._patients: Final[list[int]] = []
        self._orders: Final[list[int]] = []  # start position of each order
        self._annotated: list[int] | None = None  # positions of the segments that can have annotations
        message_type = _message_type(message)
        opening, joining = reversed(_ORDER) if message_type in _REQUEST_FIRST else _ORDER
        is_complete = True  # the current order already has its second segment
        for position, segment in enumerate(message.segments):
            name = segment[0]
            self._positions.setdefault(name, []).append(position)
            if name == PATIENT:
                self._patients.append(position)
                is_complete = True
            elif name == opening or (name == joining and is_complete):
                self._orders.append(position)
                is_complete = name == joining
            elif name == joining:
                is_complete = True
        # start positions of the groups within a patient, outermost first
        self._levels: Final = [*self._levels_above_orders(message_type), self._orders]
        # for each segment, the first one for which `_spans` is the same, except for annotations
        self._peers: Final[list[int]] = []
        starts = {-1, *self._patients, *chain.from_iterable(self._levels)}
        for position in range(len(message.segments)):
            is_new = position in starts or position - 1 in starts
            self._peers.append(position if is_new else self._peers[-1])

    def _levels_above_orders(self, message_type: str) -> list[list[int]]:
        """Return the positions of specimens and containers, unless the sender put them after the orders."""
        levels = [self._positions.get(name, []) for name in _ABOVE_ORDERS.get(message_type, ())]
        return [level for level in levels if level and level[:1] < self._orders[:1]]

    def number(self, position: int) -> int:
        """Return a segment's number among the segments with the same name, starting at 1."""
        name = self.message.segments[position][0]
        return bisect_right(self._positions[name], position)

    def all(self, name: str, at: int) -> Sequence[int]:
        """Return the positions of the segments with this name in the group of segment `at`, or else in an
        enclosing group.
        """
        indexes = self.indexes(name, at)
        return self._positions[name][indexes.start : indexes.stop] if indexes else ()

    def indexes(self, name: str, at: int, *, is_strict: bool = False) -> range:
        """Return the segments of `all` as indexes among those with this name, without copying them.

        With `is_strict`, enclosing groups are not searched.
        """
        positions = self._positions.get(name)
        if positions is None:
            return range(0)
        for start, stop in self._spans(name, at)[: 1 if is_strict else None]:
            if found := range(bisect_left(positions, start), bisect_left(positions, stop)):
                return found
        return range(0)

    def first(self, name: str, at: int) -> int | None:
        """Return the position of the first segment of `all`, or None."""
        key = name, at if at < 0 or name in _ATTACHED else self._peers[at]
        if key not in self._first:  # cached because it is needed for every field
            if len(self._first) > _CACHE_SIZE_MAX:
                self._first.clear()
            indexes = self.indexes(name, at)
            self._first[key] = self._positions[name][indexes.start] if indexes else None
        return self._first[key]

    def _spans(self, name: str, at: int) -> Sequence[_Span]:
        """Return the position ranges to search, nearest first."""
        count = len(self.message.segments)
        if at < 0:
            return [(0, count)]
        if name in _ATTACHED:
            return [(at + 1, self._end_of_attached(at))]
        first = self._patients[0] if self._patients else count
        header = (0, first)
        patient = _last(self._patients, at)
        if patient is None:
            start, stop = 0, first
        else:
            start, stop = patient, _next(self._patients, at, count)
        if at == patient:
            return [(start, stop), header]
        spans = [header]
        for level in self._levels:
            # the enclosing group's own segments come before its first inner group
            spans.append((start, _next(level, start, stop)))
            inner = _last(level, at)
            if inner is None or inner < start:
                return spans[::-1]
            start, stop = inner, _next(level, at, stop)
            if at == inner:
                break
        return [(start, stop), *spans[::-1]]

    def _end_of_attached(self, at: int) -> int:
        segments = self.message.segments
        if self._annotated is None:
            skipped = _ATTACHED | _CONTINUED
            self._annotated = [
                position for position, segment in enumerate(segments) if segment[0] not in skipped
            ]
        return _next(self._annotated, at, len(segments))


def _message_type(message: Message) -> str:
    """Return the message code and trigger event, such as `OML^O33`."""
    field = "".join(message.first("MSH")[9:10])
    return "^".join(field.split(message.delimiters.component)[:2])


def _last(positions: Sequence[int], at: int) -> int | None:
    """Return the last position at or before `at`, or None."""
    count = bisect_right(positions, at)
    return positions[count - 1] if count else None


def _next(positions: Sequence[int], at: int, stop: int) -> int:
    """Return the first position after `at`, but at most `stop`."""
    count = bisect_right(positions, at)
    return min(positions[count], stop) if count < len(positions) else stop
