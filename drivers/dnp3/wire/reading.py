"""A READ that is being answered: which events and which static data it wants, fragment by fragment."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.event_buffer import CLASSES, Choice, EventBuffer
from drivers.dnp3.wire.layouts import BITS, EVENTS_OF, LAYOUTS, OCTETS_BY_VARIATION
from drivers.dnp3.wire.layouts import CLASSES as CLASS_GROUP
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Indications, Qualifier
from gateway.core.errors import LocalProtocolError

_EVENT_GROUPS: Final = frozenset({*EVENTS_OF.values(), 13, 43})
_HEADER_SIZE: Final = 7  # with a range of two octets each
_COUNTS: Final = frozenset({7, 8, 9})  # lower half of a qualifier
# Limit (DNP3): Values in one READ of a master.
# Beyond: Further object headers are ignored, and the response indicates a parameter error.
VALUES_MAX: Final = 100_000  # of one READ; beyond it no further header is looked at, a first one always is


class Database(Protocol):
    """The static data of an outstation, kept by its owner."""

    def read(self, group: int, variation: int, indexes: Sequence[int] | None) -> list[Objects] | Indications:
        """Current values, now; group 60 variation 1 asks for class 0, that is all that is in it.

        `variation` 0: as the outstation likes. `indexes`: None for all points. Or OBJECT_UNKNOWN where
        there is no such group, PARAMETER_ERROR where none of these points is there. `points.static_objects`
        makes them.
        """
        ...


class FragmentContents(NamedTuple):
    """Objects of one fragment. `has_events`: it needs a CONFIRM."""

    octets: bytes
    is_final: bool
    has_events: bool


class Reading:
    """What is still to be told. Values are those of the moment of the request, however long it takes."""

    def __init__(self, request: Sequence[Objects], database: Database) -> None:
        self.refusal = Indications(0)
        self._choices: list[Choice] = []
        self._blocks: deque[Objects] = deque()  # as long as the database is
        static: list[Objects] = []
        for header in request:
            if header.group == CLASS_GROUP and header.variation != 1:
                self._choose_class(header)
            elif header.group in _EVENT_GROUPS:
                self._choose_group(header)
            else:
                static.append(header)
        count = 0
        for header in static:
            if count > VALUES_MAX:
                self.refusal |= Indications.PARAMETER_ERROR
                break
            everything = header.qualifier == Qualifier.ALL or header.group == CLASS_GROUP
            if not everything and not header.indexes:  # a count of zero
                self.refusal |= Indications.PARAMETER_ERROR
                continue
            found = database.read(header.group, header.variation, None if everything else header.indexes)
            if isinstance(found, Indications):
                self.refusal |= found
            else:
                self._blocks += found
                count += sum(len(block.indexes) for block in found)

    def fill(self, buffer: EventBuffer, room: int) -> FragmentContents:
        """The next fragment's objects, events first; `room` in octets."""
        out, all_found_room = buffer.report(self._choices, room)
        events = bool(out)
        if all_found_room:
            room -= sum(map(len, out))
            fits = True
            while self._blocks and fits:
                fits = self._fill_block(room, out)
                room -= len(out[-1]) if fits or out else 0
        octets = b"".join(out)
        if not octets and (self._blocks or self._choices):
            raise LocalProtocolError(f"a response with {room} octets has no room for a single object")
        return FragmentContents(octets, not self._blocks and not self._choices, events)

    def _choose_class(self, one: Objects) -> None:
        if one.variation - 1 not in CLASSES:
            self.refusal |= Indications.OBJECT_UNKNOWN
            return
        chosen = frozenset({one.variation - 1})
        limit = len(one.indexes) if one.qualifier & 0x0F in _COUNTS else None
        last = self._choices[-1] if self._choices else None
        if limit is None and last is not None and last.left is None and not last.group:
            last.classes |= chosen  # together, in the order they happened
        else:
            self._choices.append(Choice(chosen, left=limit))

    def _choose_group(self, one: Objects) -> None:
        known = one.group in OCTETS_BY_VARIATION or not one.variation or (one.group, one.variation) in LAYOUTS
        limited = one.qualifier & 0x0F in _COUNTS
        if not known or not (limited or one.qualifier == Qualifier.ALL):
            self.refusal |= Indications.PARAMETER_ERROR if known else Indications.OBJECT_UNKNOWN
            return
        variation = 0 if one.group in OCTETS_BY_VARIATION else one.variation
        left = len(one.indexes) if limited else None
        self._choices.append(Choice(frozenset(CLASSES), one.group, variation, left))

    def _fill_block(self, room: int, out: list[bytes]) -> bool:
        """As much of the first block as fits; whether that was all of it."""
        block = self._blocks[0]
        count = _fitting(block, room)
        if count >= len(block.indexes):
            octets = codec.encode_one(block)
            if len(octets) > room:
                return False
            out.append(octets)
            self._blocks.popleft()
            return True
        if count > 0:
            out.append(codec.encode_one(_part(block, 0, count)))
            self._blocks[0] = _part(block, count, len(block.indexes))
        return False


def _fitting(block: Objects, room: int) -> int:
    """How many objects of a block find room; all of them where they cannot be told apart by size."""
    room -= _HEADER_SIZE
    key = (block.group, block.variation)
    width = BITS.get(key)
    if width is not None:
        return max(0, room) * 8 // width
    layout = LAYOUTS.get(key)
    size = layout.size if layout is not None else block.variation if block.group in OCTETS_BY_VARIATION else 0
    if not size:
        return len(block.indexes)
    return max(0, room) // (size + (0 if isinstance(block.indexes, range) else 2))


def _part(block: Objects, start: int, stop: int) -> Objects:
    cut: tuple[tuple[Any, ...], ...] = tuple(column[start:stop] for column in block.columns)
    return msgspec.structs.replace(block, indexes=block.indexes[start:stop], columns=cut)
