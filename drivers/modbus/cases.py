"""Support for device map test cases: decode registers and encode writes as the running driver does."""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from drivers.modbus.address import Address, parse
from drivers.modbus.assemble import LinkParts
from drivers.modbus.polling.guards import Expectation, factor_address
from drivers.modbus.polling.output import Output, OutputWriter, Step
from drivers.modbus.polling.scan import BlockRead
from drivers.modbus.polling.scan_parts import ScanParts
from drivers.modbus.polling.write import WriteTarget
from drivers.modbus.polling.write_targets import WriteTargets
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import Response
from drivers.modbus.wire.pdu import FunctionCode, Table
from gateway.aio.clock import SystemClock
from gateway.config.mapfiles.maps import RawData, TagReadings
from gateway.core.command import Command, Outcome
from gateway.core.driver import CompiledLink
from gateway.core.errors import FoundExpectedError
from gateway.core.point import Value
from gateway.kit.expectations import MISMATCH

MODEL: Final = {"driver": "modbus", "host": "127.0.0.1"}
"""Link settings for the site that runs test cases. No connection is opened."""
DEVICE: Final = {"unit": 1}
"""Settings that a test case device needs in addition to its link."""
_WRITES: Final = frozenset(
    {
        FunctionCode.WRITE_SINGLE_COIL,
        FunctionCode.WRITE_SINGLE_REGISTER,
        FunctionCode.WRITE_MULTIPLE_COILS,
        FunctionCode.WRITE_MULTIPLE_REGISTERS,
        FunctionCode.MASK_WRITE_REGISTER,
        FunctionCode.READ_WRITE_MULTIPLE_REGISTERS,
    }
)


class Registers:
    """The registers and bits of a test case.

    Raises ValueError with a user-facing message for invalid data.
    """

    def __init__(self, contents: Mapping[str | int, RawData]) -> None:
        self._items: dict[tuple[Table, int], int] = {}
        for key, data in contents.items():
            address = parse(key)
            for index, item in enumerate(_items(address, data)):
                location = (address.table, address.offset + index)
                if location in self._items:
                    raise FoundExpectedError(f"{Address(*location)} twice", "it once")
                self._items[location] = item

    def has(self, table: Table, start: int, count: int) -> bool:
        """Return whether every address in the range has a value."""
        return all((table, start + index) in self._items for index in range(count))

    def data(self, table: Table, start: int, count: int) -> bytes:
        """Return the range encoded as in a read response, with zero for addresses without a value."""
        items = [self._items.get((table, start + index), 0) for index in range(count)]
        if table.has_bits:
            return pdu.pack_bits(bool(item) for item in items)
        return b"".join(item.to_bytes(2, "big") for item in items)


def _items(address: Address, data: RawData) -> tuple[int, ...]:
    if not isinstance(data, bytes):
        if address.table.has_bits and any(item > 1 for item in data):
            raise FoundExpectedError(f"{max(data)} at {address}", "0 or 1")
        return data
    if address.table.has_bits:
        raise FoundExpectedError(f"bytes at {address}", "a list of bits such as [1, 0, 0]")
    if len(data) % 2:
        raise FoundExpectedError(f"{len(data)} bytes at {address}", "two for each register")
    return tuple(int.from_bytes(data[at : at + 2], "big") for at in range(0, len(data), 2))


def read_case(parts: CompiledLink, contents: Mapping[str | int, RawData]) -> TagReadings:
    """Return tag → (value, quality) for every tag whose registers are all provided.

    Raises ValueError with a user-facing message.
    """
    assert isinstance(parts, LinkParts)
    registers = Registers(contents)
    reading: TagReadings = {}
    for part in parts.scans:
        for block in part.plan.blocks:
            read = BlockRead.deferred(block, pdu=b"", get_decoder=part.get_decoder)
            read.decode_response(registers.data(block.table, block.start, block.count))
            quality = read.quality
            for position, column in enumerate(block.columns):
                value_field = part.block_fields[column]
                if registers.has(block.table, value_field.first, value_field.extent):
                    name = part.layout.points[column].tag
                    reading[name] = (
                        read.values[position],
                        quality if isinstance(quality, int) else quality[position],
                    )
        _apply_guards(part, registers, reading)
    return reading


def _apply_guards(part: ScanParts, registers: Registers, reading: TagReadings) -> None:
    """Apply distant scale factors, and the expectations whose registers the case provides."""
    for guard in part.guards:
        table, start, count = guard.span.table, guard.span.start, guard.span.count
        data = registers.data(table, start, count)
        for column in guard.columns:
            name, field = part.layout.points[column].tag, part.fields[column]
            if name not in reading:
                continue
            if isinstance(guard, Expectation):
                if registers.has(table, start, count) and guard.mismatch(data):
                    reading[name] = None, MISMATCH
            elif registers.has(table, factor_address(field), 1):
                reading[name] = guard.decode(column, registers.data(table, field.start, field.count), data)
            else:
                del reading[name]


def write_case(
    parts: CompiledLink, tag: str, value: Value, contents: Mapping[str | int, RawData]
) -> tuple[bytes, ...]:
    """Return the request PDUs that write a value to a tag.

    Raises ValueError with a user-facing message if the write is rejected.
    """
    assert isinstance(parts, LinkParts)
    writes = WriteTargets(parts.scans)
    targets = {
        name: target
        for layout in parts.layouts
        for name in layout.index
        if (target := writes.get(layout.device, name)) is not None
    }
    if tag not in targets:
        raise FoundExpectedError(f"no writable tag {tag}", f"one of {', '.join(targets) or 'none'}")
    registers = Registers(contents)
    requests = write_request_pdus(targets[tag], tag, value, registers.data)
    return tuple(request for request in requests if request[0] in _WRITES)


def write_request_pdus(
    target: WriteTarget, tag: str, value: Value, data_of: Callable[[Table, int, int], bytes]
) -> list[bytes]:
    """Return all request PDUs of one write, without the readback. `data_of` serves any preceding reads.

    Raises ValueError with a user-facing message if the write is rejected.
    """
    target = msgspec.structs.replace(target, verify_within_ns=0, attempts=1, expectations=())
    sent: list[bytes] = []

    async def send_request(step: Step) -> Response:
        sent.append(step.pdu)
        if step.pdu[0] in _WRITES:
            return Response(None, b"", 0)
        function, start, count = struct.unpack(">BHH", step.pdu)
        return Response(None, data_of(Table(function), start, count), 0)

    writer = OutputWriter(send_request, SystemClock())

    async def pulse(_command: Command, output: Output, _duration_ns: int) -> None:
        for is_on in (True, False):
            await writer.write(output, output.state(is_on=is_on), 0)

    command = Command(
        id="", device="", tag=tag, value=value, issuer="", received_ns=0, deadline_monotonic_ns=0
    )
    steps = target.steps(value).execute(command, writer, pulse, lambda: None)
    try:
        # the coroutine never suspends: `send_request` returns immediately and there is no readback
        steps.send(None)
    except StopIteration as done:
        if done.value.outcome is Outcome.REJECTED:
            raise ValueError(done.value.reason) from None
        return sent
    raise AssertionError("a write without read-back was suspended")
