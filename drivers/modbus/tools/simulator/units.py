"""Build the simulated units of a configuration, with one data model per link."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from fractions import Fraction
from typing import Final

import msgspec

from drivers.modbus.address import Address
from drivers.modbus.config import ModbusDevice
from drivers.modbus.encode import raw_span
from drivers.modbus.field import DataType, Family, Field
from drivers.modbus.polling.scan_parts import tag_model
from drivers.modbus.scale import ScalePower
from drivers.modbus.tag import ModbusTag
from drivers.modbus.tools.simulator.registers import Item, Registers
from drivers.modbus.wire.line import BROADCAST
from drivers.modbus.wire.pdu import ExceptionCode, Table
from gateway.config.site import DeviceSpec
from gateway.core.encoding.text_codec import is_wide
from gateway.core.errors import ConfigError
from gateway.core.point import Point, Value, ValueType
from gateway.core.values.scale import Scale, ScaleTable
from gateway.kit.simulate.simulated_values import (
    FLOAT_MAX,
    ValueGenerator,
    ValueLimits,
    ValueShape,
    generator_for,
)

_POWERS: Final = (-2, -1, 0, 1, 2, 3)  # powers of ten that SunSpec devices typically use
# times, in seconds, at which a motion is sampled to choose its scale
_PROBES: Final = (0.0, 17.0, 61.0, 113.0)

_SHAPES: Final = {
    Family.STRING: ValueShape.TEXT,
    Family.TIME: ValueShape.TIME,
    Family.BOOL: ValueShape.SWITCH,
    Family.BITS: ValueShape.BITS,
}
_FLOAT16_MAX: Final = 60_000.0
_BITS_MAX: Final = 63  # maximum bits of a simulated number


class Units:
    """The data model of a link: its units and their device names."""

    def __init__(self, units: dict[int, Registers], names: dict[int, str]) -> None:
        self.units: Final = units
        self.names: Final = names

    # drivers.modbus.wire.model.DataModel

    def has_unit(self, unit: int) -> bool:
        """Return whether a device has this unit identifier."""
        return unit in self.units

    def read_bits(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        """Return the current bits, or an exception code."""
        return self.units[unit].read(table, start, count)

    def read_registers(self, unit: int, table: Table, start: int, count: int) -> bytes | ExceptionCode:
        """Return the current registers, or an exception code."""
        return self.units[unit].read(table, start, count)

    def write_bits(self, unit: int, start: int, count: int, data: bytes) -> ExceptionCode | None:
        """Write coils. The written values are kept."""
        return self.units[unit].write_bits(start, count, data)

    def write_registers(self, unit: int, start: int, data: bytes) -> ExceptionCode | None:
        """Write holding registers. The written values are kept."""
        return self.units[unit].write_registers(start, data)

    # Manual control

    def hold(self, name: str, value: Value) -> None:
        """Fix `device/tag` at a value. Raises ValueError or KeyError."""
        self._registers_of(name).hold(name, value)

    def release(self, name: str) -> None:
        """Let `device/tag` change again. Raises KeyError."""
        self._registers_of(name).release(name)

    def _registers_of(self, name: str) -> Registers:
        for registers in self.units.values():
            if name in registers.items:
                return registers
        raise KeyError(name)


def make_units(
    devices: Iterable[DeviceSpec],
    *,
    seed: int,
    start_ns: int,
    second: Callable[[], float],
    fills_holes: bool = False,
) -> Units:
    """Build the units for the devices of one link. Raises `ConfigError` if two devices share a unit.

    `start_ns` is the wall-clock time at second 0. With `fills_holes`, addresses between values read as 0.
    """
    units: dict[int, Registers] = {}
    names: dict[int, str] = {}
    for device in (spec.as_read() for spec in devices):  # a calculated tag has no registers
        model = device.model
        assert isinstance(model, ModbusDevice)
        if model.unit == BROADCAST and all(tag_model(tag).is_written for tag in device.tags.values()):
            continue  # the broadcast address is not a device
        if model.unit in units:
            actual = f"unit {model.unit} for both {names[model.unit]} and {device.name}"
            raise ConfigError(f"{device.name}: found {actual}, expected one device per unit on a link")
        units[model.unit] = Registers(
            _items(device, model, seed=seed, start_ns=start_ns),
            second=second,
            fills_holes=fills_holes,
            filled=_read_together(device),
            shift=model.shift,
        )
        names[model.unit] = device.name
    return Units(units, names)


def _items(device: DeviceSpec, model: ModbusDevice, *, seed: int, start_ns: int) -> list[Item]:
    watched = "" if model.watch is None else model.watch.tag
    powers: dict[tuple[Table, int], int] = {}
    entries: list[tuple[Table, Point, Field]] = []
    for spec in device.tags.values():
        tag = tag_model(spec)
        point, field = _with_default_range(spec.point, tag), tag.field()
        if isinstance(field.scale, ScalePower):
            key = (tag.at.table, field.scale.register)
            powers[key] = max(powers.get(key, _POWERS[0]), _power(point, field, seed=seed))
        entries.append((tag.at.table, point, field))
    expected = {
        (entry.at.table, entry.at.offset + index): allowed[-1]
        for entry in filter(None, model.expect.values())
        for index, allowed in enumerate(entry.allowed)
    }
    for key in expected.keys() & powers.keys():
        powers[key] = int.from_bytes(expected.pop(key).to_bytes(2), signed=True)
    items: list[Item] = []
    tagged_factors: set[tuple[Table, int]] = set()
    for table, point, field in entries:
        if field.type is DataType.UINT16 and field.scale is None and (table, field.start) in expected:
            items.append(Item(point, table, field, _constant(expected.pop((table, field.start)))))
            continue
        power = powers.get((table, field.start))
        if power is not None:  # the tag is itself a scale factor
            tagged_factors.add((table, field.start))
            items.append(Item(point, table, field, _constant(power)))
            continue
        if isinstance(field.scale, ScalePower):
            field = _with_power(field, powers[table, field.scale.register])
        is_watched = point.tag == watched
        motion = generator_for(
            point, value_limits(field), seed=seed, start_ns=start_ns, is_watched=is_watched
        )
        items.append(Item(point, table, field, motion))
        items[-1].is_readable = not device.tags[point.tag].model.may_be_write_only()
    for table, register in powers.keys() - tagged_factors:
        items.append(_scale_factor_item(device.name, table, register, powers[table, register]))
    for (table, register), word in expected.items():
        point = Point(device=device.name, tag=f"expected at {Address(table, register)}", type=ValueType.INT)
        items.append(Item(point, table, Field(type=DataType.UINT16, start=register), _constant(word)))
    return items


def _read_together(device: DeviceSpec) -> Iterable[tuple[Table, int, int]]:
    """Yield the ranges from each value to its scale factor, and those of the atomic groups.

    They are read in one request, so all addresses in between must exist.
    """
    groups: dict[tuple[Table, str], list[int]] = {}
    for spec in device.tags.values():
        tag = tag_model(spec)
        field = tag.field()
        if tag.atomic is not None:
            groups.setdefault((tag.at.table, tag.atomic), []).extend(
                (field.first, field.first + field.extent)
            )
        if isinstance(field.scale, ScalePower):
            yield tag.at.table, field.first, field.first + field.extent
    yield from ((table, min(ends), max(ends)) for (table, _), ends in groups.items())


def _with_default_range(point: Point, tag: ModbusTag) -> Point:
    """Return the point with its write limits as the range, for any end that has none."""
    write = tag.write
    if write is None:
        return point
    low = write.min if point.low is None else point.low
    high = write.max if point.high is None else point.high
    return msgspec.structs.replace(point, low=low, high=high)


def _constant(value: Value) -> ValueGenerator:
    return lambda _second: value


def _with_power(field: Field, power: int) -> Field:
    return msgspec.structs.replace(field, scale=Scale.from_factor(float(f"1e{power}")))


def _power(point: Point, field: Field, *, seed: int) -> int:
    """Return the smallest power of ten at which the value's natural range fits its registers."""
    free = msgspec.structs.replace(field, scale=Scale.from_factor(1e9))
    motion = generator_for(point, value_limits(free), seed=seed, start_ns=0)
    values = [value for probe in _PROBES if isinstance(value := motion(probe), int | float)]
    for power in _POWERS:
        limits = value_limits(_with_power(field, power))
        if all(limits.low <= value <= limits.high for value in values):
            return power
    return _POWERS[-1]


def _scale_factor_item(device: str, table: Table, register: int, power: int) -> Item:
    point = Point(device=device, tag=f"power of ten at {register}", type=ValueType.INT)
    return Item(point, table, Field(type=DataType.INT16, start=register), _constant(power))


def value_limits(field: Field) -> ValueLimits:
    """Return the shape of a field's values and, for numbers, the range of engineering values that its
    registers can hold.
    """
    shape = _SHAPES.get(field.type.family, ValueShape.NUMBER)
    if shape is ValueShape.TEXT:
        has_wide = is_wide(field.charset)
        return ValueLimits(shape=shape, characters=field.length * (1 if has_wide else 2))
    if shape is ValueShape.TIME:
        return ValueLimits(shape=shape, zone="Z" if field.type is DataType.UNIX32 else "")
    if field.type.is_float:
        limit = _FLOAT16_MAX if field.type is DataType.FLOAT16 else FLOAT_MAX
        return ValueLimits(low=-limit, high=limit)
    raw = raw_span(field)
    ends = [float(_engineering(field, raw_limit)) for raw_limit in raw]
    return ValueLimits(
        shape=shape,
        low=min(ends),
        high=max(ends),
        is_whole=field.scale is None or field.scale.is_integral,
        is_float=False,
        bits=min(raw[1].bit_length(), _BITS_MAX),
    )


def _engineering(field: Field, raw: int) -> Fraction | float:
    match field.scale:
        case Scale(numerator=numerator, shift=shift, denominator=denominator):
            return Fraction(raw * numerator + shift, denominator)
        case ScaleTable() as table:
            return table.value(raw)
    return raw
