"""Registers on which other tags' values depend: a device's `expect`, and distant scale factors."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeAlias

import msgspec

from drivers.modbus.address import Address
from drivers.modbus.config import Expect, ModbusDevice
from drivers.modbus.decode import Decoder, compile_block
from drivers.modbus.field import Field
from drivers.modbus.planner import Block, Options, Span
from drivers.modbus.polling.columns import Fields
from drivers.modbus.scale import ScalePower
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.pdu import ADDRESS_COUNT, Table
from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.kit.expectations import ExpectedWords


class Expectation(msgspec.Struct, frozen=True, eq=False):
    """An entry of `expect`, after `shift`, and the columns of a scan that it covers."""

    span: Span
    columns: frozenset[int]
    words: ExpectedWords
    obstacle: str  # the reason why the registers must not be read, if any

    def mismatch(self, data: bytes) -> str:
        """Describe how the registers differ from the expected ones, or return "". Empty data never match."""
        if self.obstacle:
            return f"cannot check expect.{self.words.name}: {self.obstacle}"
        return self.words.mismatch(data, missing="no readable registers")


class DistantFactors(msgspec.Struct, frozen=True, eq=False):
    """Adjacent scale factors, and the fields that cannot be read in one request with them."""

    span: Span
    columns: dict[int, Field]

    def decode(self, column: int, value: bytes, factors: bytes) -> tuple[Value, Quality]:
        """Return the scaled value of a column from its own registers and those of `span`."""
        field = self.columns[column]
        offset = 2 * (factor_address(field) - self.span.start)
        values, quality = _joined_decoder(field)(value + factors[offset : offset + 2])
        return values[0], quality if isinstance(quality, int) else quality[0]


Guard: TypeAlias = Expectation | DistantFactors


def factor_address(field: Field) -> int:
    """Return the address of a field's scale factor."""
    assert isinstance(field.scale, ScalePower)
    return field.scale.register


@functools.lru_cache(maxsize=4096)
def _joined_decoder(field: Field) -> Decoder:
    """Return the decoder for a field's registers followed by its scale factor."""
    if field.start or factor_address(field) != field.count:  # fields at all addresses share the code
        return _joined_decoder(msgspec.structs.replace(field, start=0, scale=ScalePower(field.count)))
    return compile_block([field], table=Table.HOLDING_REGISTERS, start=0, count=field.count + 1)


def _obstacle(span: Span, options: Options) -> str:
    if span.start < 0 or span.end > ADDRESS_COUNT:
        return "its registers are outside 0 to 65535"
    if span.count > options.max_registers:
        return f"{span} is longer than max_registers"
    for other in options.forbidden:
        if other.table is span.table and other.start < span.end and span.start < other.end:
            return f"{span} is in the forbidden range {other}"
    return ""


def expectations(device: ModbusDevice, tags: Sequence[ModbusTag], options: Options) -> Iterator[Expectation]:
    """Yield the entries of `expect` that cover any of a scan's tags."""
    for name, entry in device.expect.items():
        if entry is None:
            continue
        if columns := frozenset(column for column, tag in enumerate(tags) if entry.applies_to(tag)):
            yield _expectation(device, name, entry, columns, options)


def address_expectations(device: ModbusDevice, at: Address, options: Options) -> Iterator[Expectation]:
    """Yield the entries of `expect` that cover an address to which `shift` does not apply."""
    for name, entry in device.expect.items():
        if entry is not None and entry.covers_any(Address(at.table, at.offset - device.shift), 1):
            yield _expectation(device, name, entry, frozenset(), options)


def _expectation(
    device: ModbusDevice, name: str, entry: Expect, columns: frozenset[int], options: Options
) -> Expectation:
    span = Span(entry.at.table, entry.at.offset + device.shift, len(entry.values))
    words = ExpectedWords(name, str(span), device.expected_words(name, entry))
    return Expectation(span, columns, words, _obstacle(span, options))


def distant_factors(tags: Sequence[ModbusTag], fields: Fields, options: Options) -> list[DistantFactors]:
    """Return the scale factors that need separate requests. Raises ValueError if one is forbidden."""
    distant = sorted(
        (tags[column].at.table, factor_address(fields[column]), column)
        for column, coded in enumerate(fields.codings)
        if coded.extent > options.max_registers and isinstance(coded.field.scale, ScalePower)
    )
    groups: list[DistantFactors] = []
    for table, address, column in distant:
        if obstacle := _obstacle(Span(table, address, 1), options):
            raise ValueError(f"a scale factor that cannot be read: {obstacle}")
        start, columns = address, {}
        last = groups[-1].span if groups else None
        if last and last.table is table and address <= min(last.end, last.start + options.max_registers - 1):
            start, columns = last.start, groups.pop().columns
        columns[column] = fields[column]
        groups.append(DistantFactors(Span(table, start, address - start + 1), columns))
    return groups


def is_readable(guard: Guard) -> bool:
    """Return whether the configuration allows a request for the guard."""
    return not (isinstance(guard, Expectation) and guard.obstacle)


def is_within(guard: Guard, block: Block) -> bool:
    """Return whether one request reads both the guard and all values that depend on it."""
    span = guard.span
    is_inside = block.table is span.table and block.start <= span.start and span.end <= block.span.end
    return is_inside and set(block.columns).issuperset(guard.columns)


def block_of(guard: Guard) -> Block:
    """Return the request that reads only the guard."""
    return Block(guard.span.table, guard.span.start, guard.span.count, ())


def guard_blocks(guards: Iterable[Guard], blocks: Sequence[Block]) -> Iterator[Block]:
    """Yield the requests that guards add to each scan of a matching device."""
    for guard in filter(is_readable, guards):
        if isinstance(guard, DistantFactors):
            yield block_of(guard)
        if not any(is_within(guard, block) for block in blocks):
            yield block_of(guard)
