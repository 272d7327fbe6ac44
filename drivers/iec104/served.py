"""The gateway's points as information objects of stations: which there are, and what they look like."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from drivers.iec104.information import Family
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.elements import LAYOUTS
from drivers.iec104.wire.terms import TypeId
from gateway.core import quality as q
from gateway.core.point import Layout, Point, Value
from gateway.core.quality import Quality

_WITH_TIME: Final = frozenset(
    type_id for type_id, layout in LAYOUTS.items() if layout.fields[-1:] == ("time",)
)
_FIELD_COUNTS: Final = {
    type_id: len(layout.fields) - (type_id in _WITH_TIME) for type_id, layout in LAYOUTS.items()
}
_DOES_NOT_FIT: Final = q.BAD | q.OVERFLOW


class Send(enum.Enum):
    """When a value is sent without being asked for."""

    SPONTANEOUS = "spontaneous"
    BACKGROUND = "background"  # as events, and again in a period
    CYCLIC = "cyclic"
    REQUEST = "request"


class ServedObject(msgspec.Struct, frozen=True, kw_only=True):
    """One point as one information object."""

    point: Point
    layout: Layout
    column: int
    common_address: int
    address: int
    family: Family
    event_type: int  # of events: with a time where the family has such a type
    plain_type: int | None  # of answers, which have no time; None: it shows in events only
    send: Send = Send.SPONTANEOUS
    group: int = 0  # of interrogations; of a counter, of counter interrogations
    scale: float = 1.0  # what one on the wire is worth in the point's unit
    has_native: bool = False  # its native flags are those of IEC 60870-5
    command_address: int = 0  # 0: it cannot be written
    needs_select: bool = False

    @property
    def is_counter(self) -> bool:
        """Whether counter interrogations ask for it, and general ones do not."""
        return self.family.name == "counter"

    def on_wire(self, value: Value) -> Value:
        """In the wire's unit."""
        return value / self.scale if self.scale != 1.0 and isinstance(value, int | float) else value

    def elements(self, type_id: int, value: Value, quality: Quality, native: int | None) -> tuple[Any, ...]:
        """The fields of one object, without a time.

        What the type cannot hold is no value: IV and OV where it has them, never another number.
        """
        own = native if native and self.has_native else 0
        try:
            fields = self.family.write(self.on_wire(value), quality, own)
        except ValueError:
            fields = self.family.write(None, q.worst(quality, _DOES_NOT_FIT), own)
        return fields[: field_count(type_id)]


def field_count(type_id: int) -> int:
    """Fields of an object besides its time."""
    return _FIELD_COUNTS[type_id]


class Chunk(msgspec.Struct, frozen=True):
    """Objects that go into one ASDU of an answer."""

    type_id: int
    served: tuple[ServedObject, ...]
    is_sequence: bool  # SQ: their addresses count up by one


SEQUENCE_MIN: Final = 4  # fewer in a row do not make up for an ASDU of their own


class ServedStation:
    """All objects under one common address, no two of them at one address."""

    def __init__(self, common_address: int, served: Iterable[ServedObject], codec: Codec):
        self.common_address: Final = common_address
        everything = sorted(served, key=lambda one: one.address)
        self.objects: Final = {one.address: one for one in everything}
        self.commands: Final = {one.command_address: one for one in everything if one.command_address}
        everything = list(self.objects.values())
        shown = [one for one in everything if one.plain_type is not None and not one.is_counter]
        counters = [one for one in everything if one.is_counter]
        self.layouts: Final = tuple(dict.fromkeys(one.layout for one in everything))
        self.general: Final = chunks(shown, codec)
        self.counters: Final = chunks(counters, codec)
        self.groups: Final = _by_group(shown, codec)
        self.counter_groups: Final = _by_group(counters, codec)
        self.cyclic: Final = chunks([one for one in shown if one.send is Send.CYCLIC], codec)
        self.background: Final = chunks([one for one in shown if one.send is Send.BACKGROUND], codec)


def _by_group(served: Sequence[ServedObject], codec: Codec) -> dict[int, tuple[Chunk, ...]]:
    groups = sorted({one.group for one in served if one.group})
    return {group: chunks([one for one in served if one.group == group], codec) for group in groups}


def chunks(served: Sequence[ServedObject], codec: Codec) -> tuple[Chunk, ...]:
    """ASDUs for objects in the order of their addresses: one type each, rows of neighbours with SQ."""
    found: list[Chunk] = []
    by_type: dict[int, list[ServedObject]] = {}
    for one in served:
        if one.plain_type is not None:
            by_type.setdefault(one.plain_type, []).append(one)
    for type_id, own in by_type.items():
        single: list[ServedObject] = []
        for row in _rows(own):
            if len(row) < SEQUENCE_MIN:
                single += row
                continue
            found += [Chunk(type_id, part, True) for part in _parts(row, codec.room(type_id, sequence=True))]
        found += [Chunk(type_id, part, False) for part in _parts(single, codec.room(type_id))]
    return tuple(found)


def _rows(served: Sequence[ServedObject]) -> list[list[ServedObject]]:
    rows: list[list[ServedObject]] = []
    for one in served:
        if rows and rows[-1][-1].address + 1 == one.address:
            rows[-1].append(one)
        else:
            rows.append([one])
    return rows


def _parts(served: Sequence[ServedObject], size: int) -> list[tuple[ServedObject, ...]]:
    return [tuple(served[at : at + size]) for at in range(0, len(served), size)]


def event_type_of(family: Family, type_id: int | None) -> int:
    """What events of a point are sent as: the type that was asked for, else the one with CP56Time2a."""
    if type_id is not None:
        return type_id
    found = family.long if family.long is not None else family.plain
    if found is None:
        raise ValueError(f"{family.name} has no type")  # every family has one of them
    return found


def plain_type_of(family: Family, type_id: int | None) -> int | None:
    """What a point is in answers: the type that was asked for, where it has no time, else the family's."""
    return type_id if type_id is not None and type_id in family.others else family.plain


def has_time(type_id: int) -> bool:
    """Whether its objects end in a time, short or long."""
    return type_id in _WITH_TIME


def tells(type_id: int, quality: Quality) -> bool:
    """Whether the type can say how good the value is: M_ME_ND_1 has no descriptor, so its values are good."""
    return type_id != TypeId.M_ME_ND_1 or q.is_good(q.of_value(quality))
