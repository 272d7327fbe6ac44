"""Step-by-step traces of how registers become a tag's value and a value becomes requests.

See `explain_steps.py`. Each step uses the production decoder on a field with only the rules up to that
step.
"""

from __future__ import annotations

from typing import Final

import msgspec

from drivers.modbus.address import Address
from drivers.modbus.assemble import LinkParts
from drivers.modbus.cases import write_request_pdus
from drivers.modbus.config import ModbusDevice
from drivers.modbus.decode import compile_block
from drivers.modbus.field import ORDERS, DataType, Field, Half
from drivers.modbus.polling.driver import ModbusDriver
from drivers.modbus.polling.guarded_scan import GuardedScan
from drivers.modbus.polling.guards import factor_address
from drivers.modbus.polling.scan import BlockRead
from drivers.modbus.polling.scan_parts import ScanParts
from drivers.modbus.polling.write_targets import WriteTargets
from drivers.modbus.scale import AnyScale, ScalePower
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.describe import describe_request
from drivers.modbus.wire.pdu import FunctionCode, Table, pack_bits, unpack_bits
from gateway.core.contracts.explain_steps import Read, Step, StepValue
from gateway.core.driver import CompiledLink, LinkDriver
from gateway.core.point import Value, ValueType
from gateway.core.quality import GOOD, Quality
from gateway.core.values.scale import Scale, ScaleTable

_ORDER_NAMES: Final = {order: name for name, order in ORDERS.items()}
TIMES: Final = "\N{MULTIPLICATION SIGN}"
_READS: Final = frozenset({FunctionCode.READ_COILS, FunctionCode.READ_HOLDING_REGISTERS})


class _TagLocation(msgspec.Struct, frozen=True):
    """The location of one tag in its device."""

    part: ScanParts
    column: int
    field: Field  # a distant scale factor is moved to the end of the value
    table: Table
    unit: int
    distant_factor: int | None = None  # the real address of such a scale factor

    @property
    def size(self) -> int:
        """The number of bytes that are read for the tag."""
        extent = self.field.extent
        return (extent + 7) // 8 if self.table.has_bits else 2 * extent


def read_steps(parts: CompiledLink, device: str, tag: str, data: bytes) -> Read:
    """Trace the decoding of `data`, the registers or packed bits; see `Explainer.read_steps`."""
    location = _locate(parts, device, tag)
    value_field = location.field
    if len(data) != location.size:
        extent_text = f"{value_field.extent} {'bits' if location.table.has_bits else 'registers'}"
        raise ValueError(
            f"found {len(data)} bytes, expected {location.size} for the {extent_text} of {device}/{tag}"
        )
    steps = [Step(name=_items(location), how=_describe_location(location), value=_hex(data))]
    if not location.table.has_bits:
        raw = _decode_value(location, _raw_field(value_field), data)[0]
        steps.append(Step(name="raw", how=_describe_type(value_field), value=_displayable(raw)))
    value, quality = _decode_value(location, value_field, data)
    if value_field.scale is not None:
        scaled = value
        if value is None:
            scaled = _decode_value(
                location,
                msgspec.structs.replace(value_field, invalid=(), invalid_from=None, low=None, high=None),
                data,
            )[0]
        steps.append(
            Step(name="scale", how=_describe_scale(value_field.scale, location), value=_displayable(scaled))
        )
    if quality != GOOD and value_field.invalid:
        listed = ", ".join(_number(number) for number in value_field.invalid)
        steps.append(Step(name="invalid", how=f'the raw values {listed} mean "no value"'))
    if quality != GOOD and value_field.invalid_from is not None:
        steps.append(Step(name="invalid", how="the high word 7FFFh means an overflow"))
    return Read(steps, value, quality)


def held(parts: CompiledLink, driver: LinkDriver, device: str, tag: str) -> bytes | None:
    """Return the tag's bytes from the last response, or None; see `Explainer.held`."""
    location = _locate(parts, device, tag)
    assert isinstance(driver, ModbusDriver)
    owner = driver.units.get(device)
    for scan in owner.scans if owner is not None else ():
        if scan.layout is not location.part.layout:
            continue
        for read in scan.assembly.blocks:
            if location.column in read.columns and read.raw:
                data = _extract(read, location)
                return scan.guarded_data(location.column, data) if isinstance(scan, GuardedScan) else data
    return None


def write_steps(parts: CompiledLink, device: str, tag: str, value: Value, data: bytes | None) -> list[Step]:
    """Trace a write: the raw register value, then each request; see `Explainer.write_steps`."""
    location = _locate(parts, device, tag)
    target = WriteTargets([location.part]).get(device, tag)
    if target is None:
        raise ValueError(f"found no write: for {device}/{tag}, expected a writable tag")
    first = location.field.first

    def data_of(table: Table, start: int, count: int) -> bytes:
        if data is not None and start == location.distant_factor:
            return data[-2:]
        if data is None or table is not location.table or not 0 <= start - first < location.field.extent:
            raise ValueError(f"this write depends on {Address(table, start)}, which has not been read yet")
        if table.has_bits:
            return data
        return data[2 * (start - first) : 2 * (start - first + count)]

    steps: list[Step] = []
    requests = write_request_pdus(target, tag, value, data_of)
    if target.by_power is None and not location.table.has_bits:
        raw = _decode_value(location, _raw_field(location.field), _padded(location, target.encode(value)))[0]
        description = _describe_type(location.field)
        if location.field.scale is not None:
            description = f"{_describe_scale(location.field.scale, location)}, reversed; {description}"
        steps.append(Step(name="raw", how=description, value=_displayable(raw)))
    for request in requests:
        name = "read first" if request[0] in _READS else "request"
        description = f"function {request[0]:02d}: {describe_request(request)}"
        steps.append(Step(name=name, how=description, value=_hex(request)))
    if target.verify_within_ns:
        description = f"until it matches the written value, at most {target.verify_within_ns / 1e9:g} s"
        steps.append(Step(name="read back", how=description))
    return steps


def _locate(parts: CompiledLink, device: str, tag: str) -> _TagLocation:
    assert isinstance(parts, LinkParts)
    for part in parts.scans:
        column = part.layout.index.get(tag)
        if part.layout.device == device and column is not None:
            model, owner = part.device.tags[tag].model, part.device.model
            assert isinstance(model, ModbusTag)
            assert isinstance(owner, ModbusDevice)
            field, factor = part.fields[column], None
            if field != part.block_fields[column]:
                factor = factor_address(field)
                field = msgspec.structs.replace(field, scale=ScalePower(field.start + field.count))
            return _TagLocation(part, column, field, model.at.table, owner.unit, factor)
    raise ValueError(f"found no tag {device}/{tag}, expected a tag of link {parts.link.name}")


def _raw_field(value_field: Field) -> Field:
    """Return a copy of the field without scaling, sentinels or range limits."""
    return msgspec.structs.replace(
        value_field, scale=None, invalid=(), invalid_from=None, low=None, high=None, empty_is_invalid=False
    )


def _decode_value(location: _TagLocation, value_field: Field, data: bytes) -> tuple[Value, Quality]:
    full_field = location.field
    decode = compile_block(
        [value_field], table=location.table, start=full_field.first, count=full_field.extent
    )
    is_single = value_field.type is DataType.FLOAT32 and value_field.scale is None
    read = BlockRead(block=None, pdu=b"", decode=decode, columns=(0,), singles=(0,) if is_single else ())
    read.decode_response(data)
    quality = read.quality
    return read.values[0], quality if isinstance(quality, int) else quality[0]


def _padded(location: _TagLocation, data: bytes) -> bytes:
    """Pad the written bytes with zeros to the full range that is read for the tag."""
    before = 2 * (location.field.start - location.field.first)
    return (bytes(before) + data).ljust(location.size, b"\0")


def _extract(read: BlockRead, location: _TagLocation) -> bytes:
    offset, extent = location.field.first - read.block.start, location.field.extent
    if location.table.has_bits:
        return pack_bits(unpack_bits(read.raw, read.block.count)[offset : offset + extent])
    return read.raw[2 * offset : 2 * (offset + extent)]


# Descriptions


def _items(location: _TagLocation) -> str:
    noun = "bit" if location.table.has_bits else "register"
    return noun if location.field.extent == 1 else f"{noun}s"


def _describe_location(location: _TagLocation) -> str:
    value_field = location.field
    first = Address(location.table, value_field.first)
    extent = location.part.block_fields[location.column].extent
    last = f" to {value_field.first + extent - 1}" if extent > 1 else ""
    if location.distant_factor is not None:
        last += f" and {location.distant_factor}"
    return f"{first}{last} of unit {location.unit}"


def _describe_type(value_field: Field) -> str:
    terms = [value_field.type.value]
    if value_field.bit is not None:
        terms.append(f"bit {value_field.bit}")
    if value_field.bits is not None:
        terms.append(f"bits {value_field.bits[0]}-{value_field.bits[1]}")
    if value_field.mask in {0xFF, 0xFF00} and value_field.bits is None:
        terms.append(f"{'high' if value_field.half is Half.HIGH else 'low'} byte")
    # strings have no word order
    has_word_order = value_field.count > 1 and value_field.value_type is not ValueType.STRING
    if has_word_order or value_field.order.byte is not ORDERS["ABCD"].byte:
        terms.append(_ORDER_NAMES[value_field.order])
    return " ".join(terms)


def _describe_scale(scale: AnyScale, location: _TagLocation) -> str:
    if isinstance(scale, Scale):
        factor = f"{TIMES} {scale.numerator / scale.denominator:.7g}"
        shift = scale.shift / scale.denominator
        return f"{factor} {'+' if shift > 0 else '-'} {abs(shift):.7g}" if shift else factor
    if isinstance(scale, ScaleTable):
        return f"a table of {len(scale.raw)} points"
    register = factor_address(location.part.fields[location.column])
    return f"{TIMES} 10 to the power stored in {Address(location.table, register)}"


def _number(number: float) -> str:
    return f"{number:#x}" if isinstance(number, int) else f"{number:g}"


def _hex(data: bytes) -> str:
    return data.hex(" ").upper()


def _displayable(value: Value) -> StepValue:
    return _hex(value) if isinstance(value, bytes) else value
