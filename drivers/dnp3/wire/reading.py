"""Building the response to a READ request, fragment by fragment, from events and static data."""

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
_HEADER_SIZE: Final = 7  # object header with 2-octet start and stop indexes
_COUNTS: Final = frozenset({7, 8, 9})  # range codes (low nibble of the qualifier) that specify a count
# Limit (DNP3): Values in one READ request from a master.
# Beyond: Further object headers are ignored, and the response indicates a parameter error.
# per READ; once exceeded, further headers are ignored, but the first is always served
VALUES_MAX: Final = 100_000


class Database(Protocol):
    """The static data of an outstation, maintained by its owner."""

    def read(self, group: int, variation: int, indexes: Sequence[int] | None) -> list[Objects] | Indications:
        """Return the current values. Group 60 variation 1 requests all points of class 0.

        `variation` 0 lets the outstation choose. `indexes` is None for all points. Return OBJECT_UNKNOWN if
        the group does not exist, or PARAMETER_ERROR if none of the points does. Use `points.static_objects`
        to build the result.
        """
        ...


class FragmentContents(NamedTuple):
    """The objects of one response fragment. If `has_events` is true, the fragment needs a CONFIRM."""

    octets: bytes
    is_final: bool
    has_events: bool


class ReadResponseBuilder:
    """The data still to be sent in response to a READ.

    Status events that occur meanwhile join the response's events. Static values are a snapshot that is not
    older than any of these.
    """

    def __init__(self, request: Sequence[Objects], database: Database) -> None:
        self.error_bits = Indications(0)
        self._choices: list[Choice] = []
        self._blocks: deque[Objects] = deque()  # bounded by the size of the database
        self._database: Final = database
        self._static: Final[list[Objects]] = []
        self._is_first = True
        self._is_outdated = False  # the response has events that may be newer than `_blocks`
        for header in request:
            if header.group == CLASS_GROUP and header.variation != 1:
                self._choose_class(header)
            elif header.group in _EVENT_GROUPS:
                self._choose_group(header)
            else:
                self._static.append(header)
        self._read_static()

    def _read_static(self) -> None:
        self._blocks.clear()
        count = 0
        for header in self._static:
            if count > VALUES_MAX:
                self.error_bits |= Indications.PARAMETER_ERROR
                break
            everything = header.qualifier == Qualifier.ALL or header.group == CLASS_GROUP
            if not everything and not header.indexes:  # a count of zero
                self.error_bits |= Indications.PARAMETER_ERROR
                continue
            result = self._database.read(
                header.group, header.variation, None if everything else header.indexes
            )
            if isinstance(result, Indications):
                self.error_bits |= result
            else:
                self._blocks += result
                count += sum(len(block.indexes) for block in result)

    def fill(self, buffer: EventBuffer, room: int) -> FragmentContents:
        """Return the objects of the next fragment, events first. `room` is the space available in octets."""
        # Only after the earlier status events, so that other events get room too and the response ends.
        if self._choices and not self._is_first and not buffer.has_status(self._choices[0].classes):
            buffer.refill_status()
            self._is_outdated |= buffer.has_status(CLASSES)
        self._is_first = False
        out, all_events_fit = buffer.report(self._choices, room)
        events = bool(out)
        if all_events_fit:
            if self._is_outdated:
                self._is_outdated = False
                self._read_static()
            room -= sum(map(len, out))
            fits = True
            while self._blocks and fits:
                fits = self._fill_block(room, out)
                room -= len(out[-1]) if fits or out else 0
        octets = b"".join(out)
        if not octets and (self._blocks or self._choices):
            raise LocalProtocolError(f"a response of {room} octets is too small for a single object")
        return FragmentContents(octets, not self._blocks and not self._choices, events)

    def _choose_class(self, header: Objects) -> None:
        if header.variation - 1 not in CLASSES:
            self.error_bits |= Indications.OBJECT_UNKNOWN
            return
        chosen = frozenset({header.variation - 1})
        limit = len(header.indexes) if header.qualifier & 0x0F in _COUNTS else None
        last = self._choices[-1] if self._choices else None
        if limit is None and last is not None and last.left is None and not last.group:
            last.classes |= chosen  # merge the classes, so that the buffer decides the order
        else:
            self._choices.append(Choice(chosen, left=limit))

    def _choose_group(self, header: Objects) -> None:
        is_known = (
            header.group in OCTETS_BY_VARIATION
            or not header.variation
            or (header.group, header.variation) in LAYOUTS
        )
        limited = header.qualifier & 0x0F in _COUNTS
        if not is_known or not (limited or header.qualifier == Qualifier.ALL):
            self.error_bits |= Indications.PARAMETER_ERROR if is_known else Indications.OBJECT_UNKNOWN
            return
        variation = 0 if header.group in OCTETS_BY_VARIATION else header.variation
        left = len(header.indexes) if limited else None
        self._choices.append(Choice(frozenset(CLASSES), header.group, variation, left))

    def _fill_block(self, space: int, out: list[bytes]) -> bool:
        """Append as much of the first block as fits to `out`, and return whether all of it did."""
        block = self._blocks[0]
        count = _count_fitting(block, space)
        if count >= len(block.indexes):
            octets = codec.encode_one(block)
            if len(octets) > space:
                return False
            out.append(octets)
            self._blocks.popleft()
            return True
        if count > 0:
            out.append(codec.encode_one(_slice_block(block, 0, count)))
            self._blocks[0] = _slice_block(block, count, len(block.indexes))
        return False


def _count_fitting(block: Objects, space: int) -> int:
    """Return how many objects of a block fit, or all of them if they have no fixed size."""
    space -= _HEADER_SIZE
    key = (block.group, block.variation)
    width = BITS.get(key)
    if width is not None:
        return max(0, space) * 8 // width
    layout = LAYOUTS.get(key)
    size = layout.size if layout is not None else block.variation if block.group in OCTETS_BY_VARIATION else 0
    if not size:
        return len(block.indexes)
    return max(0, space) // (size + (0 if isinstance(block.indexes, range) else 2))


def _slice_block(block: Objects, start: int, stop: int) -> Objects:
    cut: tuple[tuple[Any, ...], ...] = tuple(column[start:stop] for column in block.columns)
    return msgspec.structs.replace(block, indexes=block.indexes[start:stop], columns=cut)
