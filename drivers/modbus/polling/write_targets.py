"""Builds the write targets of a link's tags on first use, because few tags ever receive a command."""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

import msgspec

from drivers.modbus import decode, encode, field
from drivers.modbus.address import Address
from drivers.modbus.config import ModbusDevice
from drivers.modbus.planner import Options
from drivers.modbus.polling.columns import moved
from drivers.modbus.polling.guards import Expectation, address_expectations
from drivers.modbus.polling.output import BitWrite, Output, WriteFunction
from drivers.modbus.polling.scan_parts import ScanParts, device_model, tag_model
from drivers.modbus.polling.write import ByPower, WriteTarget
from drivers.modbus.scale import POWER_MAX, ScalePower
from drivers.modbus.tag import ModbusTag, ModbusWrite
from drivers.modbus.wire.pdu import Table
from gateway.config.section_models.heartbeat import OWN_ADDRESS
from gateway.core.point import Value
from gateway.core.values.scale import Scale

_FUNCTIONS: Final = {function.value: function for function in WriteFunction}
_BIT_WRITES: Final = {mode.value: mode for mode in BitWrite}


class WriteTargets:
    """The write targets of a link, by device and tag."""

    def __init__(
        self, scans: Iterable[ScanParts], heartbeats: Mapping[str, WriteTarget] | None = None
    ) -> None:
        """`heartbeats` has the results of `heartbeat_target`, by device."""
        self._scans: Final[dict[str, list[ScanParts]]] = {}
        for part in scans:
            self._scans.setdefault(part.device.name, []).append(part)
        self._cache: Final[dict[tuple[str, str], WriteTarget]] = {}  # at most one entry per writable tag
        self._cache.update(((device, OWN_ADDRESS), target) for device, target in (heartbeats or {}).items())
        self._by_register: Final[dict[int, dict[int, list[Output]]]] = {}  # by unit and address

    @property
    def read_modify_write_units(self) -> set[int]:
        """The units with a device that writes parts of a register by read-modify-write."""
        models = (device_model(parts[0].device) for parts in self._scans.values())
        return {model.unit for model in models if _BIT_WRITES[model.bit_write] is BitWrite.READ_MODIFY_WRITE}

    def neighbours_within_ns(self, output: Output) -> int:
        """Return the longest `within` of the tags that write other bits of an output's register, or 0."""
        if output.unit not in self._by_register:
            registers = self._by_register[output.unit] = {}
            for other in self._register_outputs(output.unit):
                for address in range(other.start, other.start + other.count):
                    registers.setdefault(address, []).append(other)
        others = self._by_register[output.unit].get(output.start, ())
        return max((other.within_ns for other in others if other.mask != output.mask), default=0)

    def _register_outputs(self, unit: int) -> Iterator[Output]:
        for part in chain.from_iterable(self._scans.values()):
            model = device_model(part.device)
            if model.unit != unit:
                continue
            for name, column in part.layout.index.items():
                tag = tag_model(part.device.tags[name])
                if tag.write is not None:
                    outputs = _outputs(model, tag, tag.write, part.fields[column])
                    yield from (output for output in outputs if output.table is not Table.COILS)

    def get(self, device: str, tag: str) -> WriteTarget | None:
        """Return the target of a tag, or None if the tag does not exist or is read-only."""
        target = self._cache.get((device, tag))
        if target is not None:
            return target
        part = next((part for part in self._scans.get(device, ()) if tag in part.layout.index), None)
        if part is None:
            return None
        model = tag_model(part.device.tags[tag])
        if model.write is None:
            return None
        column = part.layout.index[tag]
        target = msgspec.structs.replace(
            _target(device_model(part.device), model, part.fields[column]),
            expectations=tuple(
                guard for guard in part.guards if isinstance(guard, Expectation) and column in guard.columns
            ),
        )
        self._cache[device, tag] = target
        return target


def heartbeat_target(model: ModbusDevice, at: Address, options: Options) -> WriteTarget:
    """Return the target of a heartbeat that has an address instead of a tag."""
    data_type = field.DataType.BOOL if at.table.has_bits else field.DataType.UINT16
    value_field = field.Field(type=data_type, start=at.offset)
    function = WriteFunction.READ_WRITE if model.write_function == "read_write" else WriteFunction.SINGLE
    return WriteTarget(
        unit=model.unit,
        table=at.table,
        start=at.offset,
        count=1,
        encode=_encoder(value_field, low=None, high=None),
        decode=_single_decoder(value_field, at.table),
        outputs=(Output(unit=model.unit, table=at.table, start=at.offset, count=1, function=function),),
        expectations=tuple(address_expectations(model, at, options)),
    )


def _target(model: ModbusDevice, tag: ModbusTag, value_field: field.Field) -> WriteTarget:
    write, table = tag.write, tag.at.table
    assert write is not None  # only called for writable tags
    by_power = None
    if isinstance(value_field.scale, ScalePower):
        by_power = _by_power(model, tag, value_field, value_field.scale)
        # only the location is needed here, not the scaling
        value_field = msgspec.structs.replace(value_field, scale=None)
    low, high = tag.write_limits()
    return WriteTarget(
        unit=model.unit,
        table=table,
        start=value_field.start,
        count=value_field.count,
        encode=_encoder(value_field, low=low, high=high),
        decode=_single_decoder(value_field, table),
        outputs=_outputs(model, tag, write, value_field),
        mask=encode.wire_mask(value_field),
        pulse=write.pulse_settings(),
        verify_within_ns=write.within_ns if write.verify == "readback" else 0,
        by_power=by_power,
        attempts=write.attempts,
    )


def _outputs(
    model: ModbusDevice, tag: ModbusTag, write: ModbusWrite, value_field: field.Field
) -> tuple[Output, ...]:
    if write.at is not None and value_field.type is field.DataType.BOOL:
        value_field = msgspec.structs.replace(value_field, bit=write.bit)
    function = _FUNCTIONS[write.function or model.write_function]
    # A device may reject reads of a command address.
    reads_tag = function is WriteFunction.READ_WRITE and tag.at.table is Table.HOLDING_REGISTERS
    return tuple(
        Output(
            unit=model.unit,
            table=address.table,
            start=address.offset + model.shift,
            count=value_field.count,
            mask=encode.wire_mask(value_field),
            function=function,
            bit_write=_BIT_WRITES[model.bit_write],
            within_ns=write.within_ns,
            read_start=value_field.start if reads_tag else None,
        )
        for address in write.addresses.values() or (tag.at,)
    )


def _by_power(model: ModbusDevice, tag: ModbusTag, value_field: field.Field, scale: ScalePower) -> ByPower:
    targets: dict[int, WriteTarget] = {}  # cache with at most one entry per power of ten

    def target(power: int) -> WriteTarget:
        cached = targets.get(power)
        if cached is None:
            line = Scale.from_factor(10.0**power)
            scaled = _target(model, tag, msgspec.structs.replace(value_field, scale=line))
            cached = targets[power] = _with_rounding_check(scaled, *tag.write_limits())
        return cached

    factor = field.Field(type=field.DataType.INT16, start=scale.register, order=value_field.order)
    read = _single_decoder(factor, tag.at.table)

    def power(data: bytes) -> int | None:
        exponent = read(data)
        return exponent if isinstance(exponent, int) and abs(exponent) <= POWER_MAX else None

    return ByPower(scale.register, power, target)


def _with_rounding_check(target: WriteTarget, low: float | None, high: float | None) -> WriteTarget:
    """Return a target that rejects a value that it would round past a limit.

    The gatekeeper checks this for other scales, but it cannot know a scale factor stored in the device.
    """

    def checked(value: Value) -> bytes:
        data = target.encode(value)
        rounded = target.decode(data)
        if isinstance(rounded, int | float):
            if low is not None and rounded < low:
                raise ValueError(f"found {value!r}, which is rounded to {rounded}, expected at least {low}")
            if high is not None and rounded > high:
                raise ValueError(f"found {value!r}, which is rounded to {rounded}, expected at most {high}")
        return data

    return msgspec.structs.replace(target, encode=checked)


def _encoder(value_field: field.Field, *, low: float | None, high: float | None) -> Callable[[Value], bytes]:
    return lambda value: encode.encode(value_field, value, low=low, high=high)


def _single_decoder(value_field: field.Field, table: Table) -> Callable[[bytes], Value]:
    return _shared_single_decoder(moved(value_field, -value_field.start), table)


@functools.lru_cache(maxsize=1024)
def _shared_single_decoder(value_field: field.Field, table: Table) -> Callable[[bytes], Value]:
    decoder = decode.compile_block([value_field], table=table, start=0, count=value_field.count)
    return lambda data: decoder(data)[0][0]
