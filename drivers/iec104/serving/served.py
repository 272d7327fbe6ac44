"""The gateway's points exposed as information objects of stations, and their grouping into ASDUs."""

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
from gateway.core.values.conversion import Conversion
from gateway.kit.polled_totals import PolledTotal

_WITH_TIME: Final = frozenset(
    type_id for type_id, layout in LAYOUTS.items() if layout.fields[-1:] == ("time",)
)
_FIELD_COUNTS: Final = {
    type_id: len(layout.fields) - (type_id in _WITH_TIME) for type_id, layout in LAYOUTS.items()
}
_DOES_NOT_FIT: Final = q.BAD | q.OVERFLOW


class Send(enum.Enum):
    """When a value is sent unsolicited."""

    SPONTANEOUS = "spontaneous"
    BACKGROUND = "background"  # sent as events and also repeated periodically
    CYCLIC = "cyclic"
    REQUEST = "request"


class ServedObject(msgspec.Struct, frozen=True, kw_only=True):
    """A point exposed as an information object."""

    point: Point
    layout: Layout
    column: int
    common_address: int
    address: int
    family: Family
    event_type: int  # type for events: time-tagged if the family has such a type
    plain_type: int | None  # type for responses, without a timestamp; None: sent only in events
    send: Send = Send.SPONTANEOUS
    group: int = 0  # interrogation group, or counter interrogation group for a counter
    conversion: Conversion
    divisor: float | None = None  # derived: see `Conversion.divisor`
    has_native: bool = False  # whether its native flags come from IEC 60870-5
    command_address: int = 0  # 0: read-only
    needs_select: bool = False
    is_command_only: bool = False
    source_device: str = ""  # the configured device behind `point`
    shows_position: bool = False  # as in `Tag`
    travel_ns: int = 0  # as in `Device`
    total: PolledTotal | None = None

    def __post_init__(self) -> None:
        msgspec.structs.force_setattr(self, "divisor", self.conversion.divisor())

    @property
    def is_counter(self) -> bool:
        """Whether it is a counter, which is returned by counter interrogations and not by general ones."""
        return self.family.name == "counter"

    def on_wire(self, value: Value) -> Value:
        """Convert a good value to wire units. The result is None if it has no equivalent."""
        divisor = self.divisor
        if divisor == 1.0:
            return value
        if divisor is None:
            return self.conversion.to_wire(value, q.GOOD)[0]
        return value / divisor if isinstance(value, int | float) else value

    def elements(self, type_id: int, value: Value, quality: Quality, native: int | None) -> tuple[Any, ...]:
        """Return the fields of one object, without a timestamp.

        A value that does not fit the type is never sent as a different valid number: it is flagged IV and OV,
        where the type has them.
        """
        native_flags = native if native and self.has_native else 0
        if self.divisor is None:
            value, quality = self.conversion.to_wire(value, quality)
        else:
            value = self.on_wire(value)
        try:
            fields = self.family.write(value, quality, native_flags)
        except (ValueError, OverflowError):
            fields = self.family.write(None, q.worst(quality, _DOES_NOT_FIT), native_flags)
        return fields[: field_count(type_id)]


def field_count(type_id: int) -> int:
    """Return the number of fields in an object of this type, excluding its timestamp."""
    return _FIELD_COUNTS[type_id]


class Chunk(msgspec.Struct, frozen=True):
    """The objects that go into one ASDU of a response."""

    type_id: int
    served: tuple[ServedObject, ...]
    is_sequence: bool  # SQ: the addresses are consecutive


SEQUENCE_MIN: Final = 4  # a shorter run of consecutive addresses does not justify a separate ASDU


class ServedStation:
    """All objects under one common address. Their addresses are unique."""

    def __init__(self, common_address: int, served: Iterable[ServedObject], codec: Codec):
        self.common_address: Final = common_address
        everything = sorted(served, key=lambda obj: obj.address)
        self.point_count: Final = len(everything)
        self.objects: Final = {obj.address: obj for obj in everything if not obj.is_command_only}
        self.commands: Final = {obj.command_address: obj for obj in everything if obj.command_address}
        everything = list(self.objects.values())
        interrogated = [obj for obj in everything if obj.plain_type is not None and not obj.is_counter]
        counters = [obj for obj in everything if obj.is_counter]
        self.layouts: Final = tuple(dict.fromkeys(obj.layout for obj in everything))
        self.general: Final = chunks(interrogated, codec)
        self.groups: Final = _by_group([obj for obj in interrogated if obj.group], codec)
        self.counter_groups: Final = _by_group(counters, codec)  # 0: those without a group
        self.cyclic: Final = chunks([obj for obj in interrogated if obj.send is Send.CYCLIC], codec)
        self.background: Final = chunks([obj for obj in interrogated if obj.send is Send.BACKGROUND], codec)


def _by_group(served: Sequence[ServedObject], codec: Codec) -> dict[int, tuple[Chunk, ...]]:
    groups = sorted({obj.group for obj in served})
    return {group: chunks([obj for obj in served if obj.group == group], codec) for group in groups}


def chunks(served: Sequence[ServedObject], codec: Codec) -> tuple[Chunk, ...]:
    """Split objects, sorted by address, into ASDUs of one type each. Runs of consecutive addresses use SQ."""
    result: list[Chunk] = []
    by_type: dict[int, list[ServedObject]] = {}
    for obj in served:
        if obj.plain_type is not None:
            by_type.setdefault(obj.plain_type, []).append(obj)
    for type_id, same_type in by_type.items():
        single: list[ServedObject] = []
        for row in _consecutive_runs(same_type):
            if len(row) < SEQUENCE_MIN:
                single += row
                continue
            result += [
                Chunk(type_id, part, True) for part in _parts(row, codec.capacity(type_id, sequence=True))
            ]
        result += [Chunk(type_id, part, False) for part in _parts(single, codec.capacity(type_id))]
    return tuple(result)


def _consecutive_runs(served: Sequence[ServedObject]) -> list[list[ServedObject]]:
    rows: list[list[ServedObject]] = []
    for obj in served:
        if rows and rows[-1][-1].address + 1 == obj.address:
            rows[-1].append(obj)
        else:
            rows.append([obj])
    return rows


def _parts(served: Sequence[ServedObject], size: int) -> list[tuple[ServedObject, ...]]:
    return [tuple(served[at : at + size]) for at in range(0, len(served), size)]


def event_type_of(family: Family, type_id: int | None) -> int:
    """Return the type for a point's events: the configured type, or else the family's type
    with CP56Time2a.
    """
    if type_id is not None:
        return type_id
    default = family.long if family.long is not None else family.plain
    if default is None:
        raise ValueError(f"{family.name} has no type")  # every family has one of the two
    return default


def type_without_timestamp(family: Family, type_id: int | None) -> int | None:
    """Return the type for a point in responses: the configured type if it has no timestamp, or else the
    family's plain type.
    """
    return type_id if type_id is not None and type_id in family.others else family.plain


def has_time(type_id: int) -> bool:
    """Return whether objects of this type end with a short or long timestamp."""
    return type_id in _WITH_TIME


def can_carry_quality(type_id: int, quality: Quality) -> bool:
    """Return whether a value of this quality can be sent in the type.

    M_ME_ND_1 has no descriptor, so it carries only good values.
    """
    return type_id != TypeId.M_ME_ND_1 or q.is_good(q.of_value(quality))
