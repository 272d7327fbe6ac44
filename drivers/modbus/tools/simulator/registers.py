"""The registers of one simulated unit: changing values, written values, and unmapped addresses."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable
from typing import Final

from drivers.modbus.decode import Decoder, compile_block
from drivers.modbus.encode import wire_mask
from drivers.modbus.field import Field
from drivers.modbus.serving.pack import Pack, compile_pack
from drivers.modbus.wire.pdu import ExceptionCode, Table, pack_bits, unpack_bits
from gateway.core.point import Point, Value
from gateway.kit.simulate.simulated_values import ValueGenerator

_EXTENT_MAX: Final = 128  # maximum size of one value, which bounds how far before a range to search


class Item:
    """One simulated value: its location and how it changes over time."""

    __slots__ = ("field", "is_held", "is_readable", "motion", "pack", "point", "table", "updated_s")

    def __init__(self, point: Point, table: Table, field: Field, motion: ValueGenerator) -> None:
        self.point: Final = point
        self.table: Final = table
        self.field: Final = field
        self.motion: Final = motion
        self.pack: Final[Pack] = compile_pack(field)
        self.is_readable = True
        self.is_held = False  # the value was written or set, and no longer changes
        self.updated_s = -1.0  # simulation time, in seconds, of the value in its registers

    @property
    def start(self) -> int:
        """The address of the first register or bit."""
        return self.field.start

    @property
    def end(self) -> int:
        """The first address after the value."""
        return self.field.start + self.field.count


class _TableStorage:
    """The storage of one table: one byte per bit, or two per register."""

    def __init__(self, table: Table, items: Iterable[Item], filled: Iterable[tuple[int, int]]) -> None:
        self.items: Final = sorted(items, key=lambda item: item.start)
        self.starts: Final = [item.start for item in self.items]
        self.size: Final = max((item.end for item in self.items), default=0)
        self.width: Final = 1 if table.has_bits else 2
        self.data: Final = bytearray(self.size * self.width)
        self.is_mapped: Final = bytearray(self.size)
        self.is_writable: Final = bytearray(self.size)
        for start, end in filled:
            self.is_mapped[start:end] = b"\1" * (min(end, self.size) - start)
        for item in self.items:
            flags = b"\1" * (item.end - item.start)
            self.is_mapped[item.start : item.end] = flags
            if item.point.writable:
                self.is_writable[item.start : item.end] = flags

    def within(self, start: int, end: int) -> list[Item]:
        """Return the items that overlap an address range."""
        first = bisect_right(self.starts, start - _EXTENT_MAX)
        return [item for item in self.items[first : bisect_right(self.starts, end - 1)] if item.end > start]


class Registers:
    """One simulated unit.

    Like a real device, it rejects addresses outside its map; gaps can optionally read as zero.
    """

    def __init__(
        self,
        items: Iterable[Item],
        *,
        second: Callable[[], float],
        fills_holes: bool = False,
        filled: Iterable[tuple[Table, int, int]] = (),
        shift: int = 0,
    ) -> None:
        """`second()` returns the simulation time in discrete steps, so that values read together are
        consistent.

        `filled` lists ranges (table, start, end) in which unused addresses read as 0. Clients find everything
        `shift` addresses later.
        """
        all_items, spans = list(items), list(filled)
        self.items: Final = {item.point.name: item for item in all_items}
        self._second: Final = second
        self._shift: Final = shift
        self._decoders: Final[dict[str, Decoder]] = {}  # by item name
        self._tables: Final = {
            table: _TableStorage(
                table,
                [item for item in all_items if item.table is table],
                [(start, end) for span_table, start, end in spans if span_table is table],
            )
            for table in Table
        }
        if fills_holes:
            for sheet in self._tables.values():
                sheet.is_mapped[:] = b"\1" * sheet.size

    def read(self, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        """Return registers in wire format, packed bits, or an exception code."""
        start -= self._shift
        sheet, end = self._tables[table], start + count
        if start < 0 or end > sheet.size or not all(sheet.is_mapped[start:end]):
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        second = self._second()
        for item in sheet.within(start, end):
            if not item.is_readable:
                return ExceptionCode.ILLEGAL_DATA_ADDRESS
            if not item.is_held and item.updated_s != second:
                self._update(sheet, item, second)
        data = sheet.data[start * sheet.width : end * sheet.width]
        return pack_bits(map(bool, data)) if table.has_bits else bytes(data)

    def write_registers(self, start: int, data: bytes) -> ExceptionCode | None:
        """Store a client's write to holding registers unchanged. The affected values stop changing."""
        return self._write(Table.HOLDING_REGISTERS, start, data)

    def write_bits(self, start: int, count: int, data: bytes) -> ExceptionCode | None:
        """Store a client's write to coils. The affected values stop changing."""
        return self._write(Table.COILS, start, bytes(unpack_bits(data, count)))

    def current_value(self, name: str) -> Value:
        """Return the value that was last read or written. Raises KeyError for an unknown name."""
        item = self.items[name]
        if not item.is_held:
            return item.motion(item.updated_s)
        count = item.end - item.start
        data = self.read(item.table, item.start + self._shift, count)
        assert isinstance(data, bytes)  # an item's own registers always exist
        if name not in self._decoders:
            self._decoders[name] = compile_block(
                [item.field], table=item.table, start=item.start, count=count
            )
        return self._decoders[name](data)[0][0]

    def hold(self, name: str, value: Value) -> None:
        """Fix an item at `value`. Raises ValueError if it does not fit, and KeyError for an unknown name."""
        item = self.items[name]
        self._put(self._tables[item.table], item, item.pack(value))
        item.is_held = True

    def release(self, name: str) -> None:
        """Let an item change again. Raises KeyError for an unknown name."""
        item = self.items[name]
        item.is_held, item.updated_s = False, -1.0

    def _write(self, table: Table, start: int, data: bytes) -> ExceptionCode | None:
        sheet, start = self._tables[table], start - self._shift
        end = start + len(data) // sheet.width
        if start < 0 or end > sheet.size or not all(sheet.is_writable[start:end]):
            return ExceptionCode.ILLEGAL_DATA_ADDRESS
        for item in sheet.within(start, end):
            if not item.is_held:  # the unwritten part of a value keeps its current contents
                self._update(sheet, item, self._second())
                item.is_held = True
        sheet.data[start * sheet.width : end * sheet.width] = data
        return None

    def _update(self, sheet: _TableStorage, item: Item, second: float) -> None:
        item.updated_s = second
        try:
            data = item.pack(item.motion(second))
        except ValueError:  # for example a sentinel: keep the previous value for one more step
            return
        self._put(sheet, item, data)

    def _put(self, sheet: _TableStorage, item: Item, data: bytes) -> None:
        at = item.start * sheet.width
        if item.table.has_bits:
            sheet.data[item.start : item.end] = bytes(unpack_bits(data, item.field.count))
            return
        if mask := wire_mask(item.field):  # the other bits of the register belong to other items
            word = int.from_bytes(sheet.data[at : at + 2], "big") & ~mask
            data = (word | int.from_bytes(data, "big")).to_bytes(2, "big")
        sheet.data[at : at + len(data)] = data
