"""The register maps of a server unit, which expose the current values of gateway points.

Values are encoded when they change, so a read request only takes a slice of bytes. Each register or bit also
has a state: it has data, or an exception code that explains why not.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from drivers.modbus.encode import wire_mask
from drivers.modbus.field import Field
from drivers.modbus.serving.held_values import HeldValues
from drivers.modbus.serving.pack import Pack, compile_pack
from drivers.modbus.wire.pdu import ExceptionCode, Table
from gateway.core.point import Layout, Point, Value
from gateway.core.quality import (
    BAD,
    COMM_LOST,
    LEVEL_MASK,
    NOT_YET_READ,
    STALE,
    UNCERTAIN,
    Quality,
    of_value,
    worst,
)
from gateway.core.snapshot import Snapshot
from gateway.core.values.conversion import Conversion, is_current
from gateway.core.values.point_kind import PointKind
from gateway.pipeline.flow.values.point_in_time import SnapshotGetter

_PAGE_SHIFT: Final = 7  # pages of 128 items, so that a request checks only a few
_HAS_DATA: Final = 1  # state of an item with data; higher states are shifted exception codes
_CODE_SHIFT: Final = 1


class Served(msgspec.Struct, frozen=True, kw_only=True):
    """A point exposed in one table of a server."""

    point: Point
    layout: Layout
    column: int
    table: Table
    field: Field  # without a scale, which is part of `conversion`
    conversion: Conversion | None = None  # None: the value is encoded as it is
    source: Point | None = None  # the tag from which the entry's `expr` calculates `point`
    sentinel: bytes | None = None  # returned instead of a bad value; None: respond with an exception
    holds: bool = False  # keep the last good value when it turns bad; the quality register indicates this
    quality_at: int | None = None  # a register of the same table: 0 good, 1 uncertain, 2 bad
    is_writable: bool = False
    is_command_only: bool = False  # reads as its sentinel or as 0

    @property
    def tag(self) -> tuple[str, str]:
        """The device and the tag that a write ends up in."""
        point = self.source or self.point
        return point.device, point.tag

    @property
    def takes_steps(self) -> bool:
        """Whether the point shows a position, but is written with the codes for lower and raise."""
        return self.conversion is not None and self.conversion.point.command_kind is PointKind.STEP

    @property
    def shows_writes(self) -> bool:
        """Whether a reading can show what was written, which it cannot after a pulse or a step."""
        return self.conversion is None or self.conversion.point.is_repeatable

    @property
    def start(self) -> int:
        """The address of the point's first register or bit."""
        return self.field.start

    @property
    def end(self) -> int:
        """The first address after the point."""
        return self.field.start + self.field.count


class Write(NamedTuple):
    """A client's request to write one value to a point."""

    served: Served
    value: Value  # in the wire form; None for NaN or a sentinel
    is_shown: bool  # it is part of a register, and equals the current reading
    is_shared: bool  # its register has other points too
    is_alone: bool  # the request affects no other point of its register
    is_current: bool  # the server shows its current value, not a held value, a sentinel or an exception


class _Item:
    __slots__ = ("code", "convert", "exposed", "held", "is_current", "mask", "pack", "served")

    def __init__(self, served: Served) -> None:
        self.served = served
        conversion = served.conversion
        self.convert = None if conversion is None or conversion.keeps_values() else conversion.to_wire
        self.pack: Pack = compile_pack(served.field)
        self.mask = wire_mask(served.field)
        self.code = ExceptionCode.SERVER_DEVICE_FAILURE << _CODE_SHIFT  # no value has been read yet
        self.exposed = b""
        self.held = b""  # the last value that could be served
        self.is_current = False  # whether `exposed` is the current value, not a held value or sentinel

    def hold(self, value: Value, quality: Quality) -> bool:
        """Encode a value into `held`. Return False if it is bad or does not fit."""
        if self.convert is not None:
            value, quality = self.convert(value, quality)
        if quality & BAD or value is None:
            return False
        try:
            self.held = self.pack(value)
        except ValueError:
            return False
        return True


class _Group:
    """The items of one layout in one table."""

    __slots__ = ("change", "held", "is_old", "items", "layout", "quality", "stale_ns", "values")

    def __init__(self, layout: Layout, stale_ns: int) -> None:
        self.layout = layout
        self.stale_ns = stale_ns  # maximum age of the values; 0: unlimited
        self.is_old = False
        self.items: list[_Item] = []
        self.held: HeldValues | None = None
        self.change = -1
        self.values: tuple[Value, ...] = ()
        self.quality: Quality | tuple[Quality, ...] = 0


class RegisterMap:
    """One table of one server unit.

    Access to unserved addresses returns an exception code rather than raising.
    """

    def __init__(
        self,
        table: Table,
        served: Iterable[Served],
        *,
        fills_gaps: bool = False,
        stale_ns: Mapping[Layout, int] | None = None,
    ) -> None:
        """Build the map.

        With `fills_gaps`, addresses between served items read as 0, for clients that read in blocks.
        `stale_ns` is the age per layout after which its values are stale, regardless of their quality.
        """
        self._stale_ns: Final = stale_ns or {}
        self._table: Final = table
        items = sorted((_Item(entry) for entry in served), key=lambda item: item.served.start)
        self._items: Final = items
        ends = [item.served.end for item in items]
        ends += [at + 1 for item in items if (at := item.served.quality_at) is not None]
        self._size: Final = max(ends, default=0)
        self._width: Final = 1 if table.has_bits else 2
        self._data: Final = bytearray(self._size * self._width)
        self._states: Final = bytearray(self._size)  # state of each register or bit
        self._owners: dict[int, list[_Item]] = {}  # address → the items that share this register
        self._pages: dict[int, list[_Group]] = {}
        self._held: Final[dict[Layout, HeldValues]] = {}
        self._holders: Final[dict[int, _Item]] = {}  # items with `holds`, by their quality register
        if fills_gaps and items:
            first = items[0].served.start
            self._states[first:] = bytes((_HAS_DATA,)) * (self._size - first)
        self._build_index()

    def __len__(self) -> int:
        """Return the number of points in the map."""
        return len(self._items)

    def points(self) -> list[Served]:
        """Return the served points in address order."""
        return [item.served for item in self._items]

    def tags_in(self, addresses: range) -> set[tuple[str, str]]:
        """Return the tags whose values a read of `addresses` shows."""
        pages = range(addresses.start >> _PAGE_SHIFT, (addresses.stop - 1 >> _PAGE_SHIFT) + 1)
        return {
            item.served.tag
            for page in pages
            for group in self._pages.get(page, ())
            for item in group.items
            if item.served.start < addresses.stop and addresses.start < item.served.end
        }

    def watch(self, get_snapshot: SnapshotGetter | None) -> None:
        """Follow the values of points with `holds` between requests. None stops that."""
        for layout, held in self._held.items():
            held.watch(None if get_snapshot is None else get_snapshot(layout))

    def _build_index(self) -> None:
        groups: dict[Layout, _Group] = {}
        for item in self._items:
            served = item.served
            if served.is_command_only:
                item.code = _HAS_DATA
                self._put(item, served.sentinel or b"")
                self._mark(item)
                continue
            stale_ns = self._stale_ns.get(served.layout, 0)
            group = groups.setdefault(served.layout, _Group(served.layout, stale_ns))
            group.items.append(item)
            if served.holds and served.quality_at is not None:
                group.held = self._held.setdefault(served.layout, HeldValues())
                group.held.points.append((served.column, item.hold))
                self._holders[served.quality_at] = item
            if item.mask:
                self._owners.setdefault(served.start, []).append(item)
            self._mark(item)
            addresses = [served.start, served.end - 1]
            if served.quality_at is not None:
                self._states[served.quality_at] = _HAS_DATA
                addresses.append(served.quality_at)
            for page in {address >> _PAGE_SHIFT for address in addresses}:
                of_page = self._pages.setdefault(page, [])
                if group not in of_page:
                    of_page.append(group)

    # Reading

    def read(
        self, start: int, count: int, get_snapshot: SnapshotGetter, now_ns: int
    ) -> bytes | bytearray | ExceptionCode:
        """Return the current data, two bytes per register or one (0 or 1) per coil, or an exception code."""
        end = start + count
        if end > self._size:
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        self._refresh_range(start, end, get_snapshot, now_ns)
        if self._states.count(_HAS_DATA, start, end) != count:
            states = self._states[start:end]
            if not min(states):
                return ExceptionCode.ILLEGAL_DATA_ADDRESS
            if self._holders:
                self._admit_marked(states, start)
            if max(states) != _HAS_DATA:
                return ExceptionCode(max(states) >> _CODE_SHIFT)
        return self._data[start * self._width : end * self._width]

    def _admit_marked(self, states: bytearray, start: int) -> None:
        """Let points that have no value to hold read as 0, if the request includes their quality."""
        end = start + len(states)
        marked = {self._holders[at] for at in range(start, end) if at in self._holders}
        for item in marked:
            served = item.served
            if all(
                owner in marked or owner.code == _HAS_DATA for owner in self._owners.get(served.start, ())
            ):
                for at in range(max(start, served.start), min(end, served.end)):
                    states[at - start] = _HAS_DATA

    def _refresh_range(self, start: int, end: int, get_snapshot: SnapshotGetter, now_ns: int) -> None:
        for page in range(start >> _PAGE_SHIFT, (end - 1 >> _PAGE_SHIFT) + 1):
            for group in self._pages.get(page, ()):
                snapshot = get_snapshot(group.layout)
                is_old = _is_old(group, snapshot, now_ns)
                if snapshot.change != group.change or is_old is not group.is_old:
                    self._refresh(group, snapshot, is_old=is_old)

    def _refresh(self, group: _Group, snapshot: Snapshot, *, is_old: bool) -> None:
        values, quality = snapshot.values, snapshot.quality
        before, quality_before = group.values, group.quality
        is_new = not before or is_old is not group.is_old
        group.is_old = is_old
        if group.held is not None:
            group.held.flush()
        for item in group.items:
            column = item.served.column
            value = values[column]
            now = quality[column] if isinstance(quality, tuple) else quality
            previous = quality_before[column] if isinstance(quality_before, tuple) else quality_before
            if is_new or now != previous or value is not before[column] or item.served.holds:
                self._expose(item, value, worst(now, UNCERTAIN | STALE) if is_old else now)
        group.change, group.values, group.quality = snapshot.change, values, quality

    def _expose(self, item: _Item, value: Value, quality: Quality) -> None:
        served = item.served
        item.is_current = not quality or is_current(quality)
        if not item.is_current and served.quality_at is None:  # it would look current
            self._expose_bad(item, quality)
        elif item.hold(value, quality):
            item.code = _HAS_DATA
            self._put(item, item.held)
        else:
            quality = quality if quality & BAD else BAD
            self._expose_bad(item, quality)
        self._mark(item)
        if served.quality_at is not None:
            level = min(2, (of_value(quality) & LEVEL_MASK) // UNCERTAIN)
            at = served.quality_at * 2
            self._data[at : at + 2] = bytes((0, level))

    def _expose_bad(self, item: _Item, quality: Quality) -> None:
        served = item.served
        item.is_current = False
        if served.holds and item.held:
            item.code = _HAS_DATA
            self._put(item, item.held)
        elif served.sentinel is not None:
            item.code = _HAS_DATA
            self._put(item, served.sentinel)
        else:
            is_unreachable = quality & (COMM_LOST | NOT_YET_READ | STALE)
            code = (
                ExceptionCode.GATEWAY_TARGET_DEVICE_FAILED_TO_RESPOND
                if is_unreachable
                else ExceptionCode.SERVER_DEVICE_FAILURE
            )
            item.code = code << _CODE_SHIFT

    def _put(self, item: _Item, data: bytes) -> None:
        item.exposed = data
        served = item.served
        if self._table.has_bits:
            bits = int.from_bytes(data, "little")
            self._data[served.start : served.end] = bytes(
                [bits >> position & 1 for position in range(served.field.count)]
            )
            return
        at = served.start * 2
        if item.mask:
            mask = item.mask
            word = int.from_bytes(self._data[at : at + 2], "big") & ~mask | int.from_bytes(data, "big")
            data = word.to_bytes(2, "big")
        self._data[at : at + len(data)] = data

    def _mark(self, item: _Item) -> None:
        served = item.served
        code = item.code
        if item.mask:
            code = max(owner.code for owner in self._owners[served.start])
        self._states[served.start : served.end] = bytes((code,)) * (served.end - served.start)

    # Writing

    def writes(
        self,
        start: int,
        data: bytes,
        decode: Callable[[Served, bytes], Value],
        get_snapshot: SnapshotGetter,
        now_ns: int,
        *,
        named: int = 0xFFFF,
    ) -> list[Write] | ExceptionCode:
        """Convert a client's write to point writes, or return an exception code. `data` is in `read` format.

        All affected points must be writable and completely covered. Only points with bits in `named` are
        affected. A sentinel becomes None, so that a client that reads, modifies and writes back a block
        cannot turn it into a real value.
        """
        end = start + len(data) // self._width
        self._refresh_range(start, min(end, self._size), get_snapshot, now_ns)
        point_writes: list[Write] = []
        covered = start
        for item in self._items:
            served = item.served
            if served.end <= start or served.start >= end:
                continue
            if item.mask and not item.mask & named:
                covered = served.end
                continue
            if served.start < start or served.end > end or served.start > covered or not served.is_writable:
                return ExceptionCode.ILLEGAL_DATA_ADDRESS
            covered = served.end
            item_data = data[(served.start - start) * self._width : (served.end - start) * self._width]
            if item.mask:
                item_data = (int.from_bytes(item_data, "big") & item.mask).to_bytes(2, "big")
            value = None if item_data == served.sentinel else decode(served, item_data)
            is_shown = bool(item.mask) and item.is_current and item_data == item.exposed
            others = [owner for owner in self._owners.get(served.start, ()) if owner is not item]
            is_alone = not any(other.mask & named for other in others)
            point_writes.append(Write(served, value, is_shown, bool(others), is_alone, item.is_current))
        return point_writes if covered == end else ExceptionCode.ILLEGAL_DATA_ADDRESS


def _is_old(group: _Group, snapshot: Snapshot, now_ns: int) -> bool:
    read_ns = snapshot.monotonic_ns
    return bool(group.stale_ns) and isinstance(read_ns, int) and now_ns - read_ns > group.stale_ns


def overlap(served: Sequence[Served]) -> tuple[Served, Served] | None:
    """Return two points that occupy the same register bits or coil, or None if there is no overlap."""
    occupied: dict[tuple[Table, int], list[tuple[int, Served]]] = {}
    for entry in served:
        mask = entry.field.mask or 0xFFFF
        addresses = [(at, mask) for at in range(entry.start, entry.end)]
        if entry.quality_at is not None:
            addresses.append((entry.quality_at, 0xFFFF))
        for at, bits in addresses:
            others = occupied.setdefault((entry.table, at), [])
            for other_bits, other in others:
                if other_bits & bits:
                    return other, entry
            others.append((bits, entry))
    return None
