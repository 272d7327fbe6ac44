"""Encodes and sends writes. No write is ever sent twice."""

from __future__ import annotations

import math
import struct
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from drivers.logix.access import Access, builtin_template
from drivers.logix.client import LogixClient
from drivers.logix.variable import Variable
from drivers.logix.wire import messages
from drivers.logix.wire.status import EMBEDDED_ERROR, PARTIAL, CipError
from drivers.logix.wire.templates import Template
from drivers.logix.wire.types import BY_CODE, BY_NAME, Atomic, split_type
from gateway.core.encoding.float32 import SINGLE_OVER
from gateway.core.encoding.text_codec import encode_text
from gateway.core.point import Value, ValueType

_WRITE_OVERHEAD_BYTES: Final = 8  # in a packet: the offset, service, size of the path, type and count


def encode(variable: Variable, value: Value) -> bytes:
    """Return the bytes of a value, or the characters of a string. Raises ValueError."""
    name, dimensions = variable.type
    if name == "STRING" and not dimensions:
        if not isinstance(value, str):
            raise ValueError(f"found {value!r}, expected text")
        return encode_text(value, variable.encoding)
    if name not in BY_NAME or (name == "BOOL" and dimensions):
        raise ValueError(f"found a write to {variable.type}, expected one to a member or element")
    return b"".join(_number(BY_NAME[name], element) for element in _flatten(value, dimensions))


def write_requests(
    access: Access, value: Value, field: bytes, template: Template | None, size_max: int
) -> list[bytes]:
    """Return the requests that write `value` to a tag with this type field. Raises ValueError."""
    variable = access.variable
    data = encode(variable, value)
    bit = variable.path.bit if access.first_bit is None else access.first_bit
    if bit is not None:
        return [messages.write_bit(access.path, BY_CODE[field[0]].size, bit, value=bool(value))]
    if variable.type.name == "STRING":
        capacity = 255 if template is None else template.members[1].elements
        if len(data) > capacity:
            raise ValueError(f"found text of {len(data):,} bytes, expected at most {capacity:,}")
        if template is None:
            data = bytes([len(data)]) + data
        else:
            data = (struct.pack("<I", len(data)) + data).ljust(template.size, b"\0")
    # the second byte of a BOOL's type field is its position in the controller's memory
    return messages.write(
        access.path, field if template else field[:1] + b"\0", access.elements, data, size_max
    )


async def prepare(client: LogixClient, variable: Variable, value: Value) -> list[bytes]:
    """Read the tag to check its current type, and return the requests that write it.

    The value read is never written back. Raises ValueError, `LinkError` and other `GatewayError`s.
    """
    access = Access.of(variable, in_words=not client.is_micro800)
    field, data = split_type((await client.read(access.path, access.elements)).checked())
    if not client.is_micro800 and (corrected := access.corrected(field)) is not access:
        access = corrected
        field, data = split_type((await client.read(access.path, access.elements)).checked())
    template = None
    if (handle := access.handle(field)) is not None and (template := builtin_template(field)) is None:
        await client.catalog.check()
        template = await client.catalog.structure(variable.path, handle)
    access.decoder(field, len(data), template)  # raises `TypeMismatchError`
    return write_requests(access, value, field, template, client.message_bytes_max)


async def write(
    client: LogixClient, variable: Variable, value: Value, sending: Callable[[], None] | None = None
) -> None:
    """Write a value. `sending` is called before each request that changes the tag. Raises as `prepare`."""
    *fragments, last = await prepare(client, variable, value)
    for request in fragments:
        (await client.send(request, sending)).checked(PARTIAL)
    (await client.send(last, sending)).checked()


def writes_per_packet(variables: Iterable[Variable], size_max: int) -> int:
    """Return how many of the first variables are numbers that one Multiple Service Packet can write.

    The packet that reads their types is smaller, and so is its response.
    """
    size, count = messages.MULTIPLE_BYTES, 0
    for variable in variables:
        if variable.type.value_type not in {ValueType.INT, ValueType.FLOAT}:
            break
        size += _WRITE_OVERHEAD_BYTES + len(variable.path.encode()) + BY_NAME[variable.type.name].size
        if size > size_max:
            break
        count += 1
    return count


async def write_together(
    client: LogixClient, values: Sequence[tuple[Variable, Value]], sending: Callable[[], None]
) -> list[CipError | None]:
    """Check the types of numbers with one packet, and write them with another. Return the error of each.

    Raises as `prepare`, for a failed check of any of them, or for the whole packet.
    """
    accesses = [Access.of(variable) for variable, _ in values]
    reads = await _send_packet(client, [messages.read(access.path, 1) for access in accesses])
    requests = []
    for access, (_, value), reply in zip(accesses, values, reads, strict=True):
        field, data = split_type(reply.checked())
        access.decoder(field, len(data), None)  # raises `TypeMismatchError`
        requests += write_requests(access, value, field, None, client.message_bytes_max)
    replies = await _send_packet(client, requests, sending)
    return [CipError(reply.status, reply.extended) if reply.status else None for reply in replies]


async def _send_packet(
    client: LogixClient, requests: Sequence[bytes], sending: Callable[[], None] | None = None
) -> list[messages.Reply]:
    data = (await client.send(messages.multiple(requests), sending)).checked(EMBEDDED_ERROR)
    with client.parsing():
        spans = messages.split_multiple(data, len(requests))
        return [
            messages.parse_reply(data[start:end], request[0])
            for request, (start, end) in zip(requests, spans, strict=True)
        ]


def _flatten(value: Value, dimensions: Sequence[int]) -> list[Value]:
    if not dimensions:
        return [value]
    if not isinstance(value, list) or len(value) != dimensions[0]:
        found = f"{len(value):,} elements" if isinstance(value, list) else repr(value)
        raise ValueError(f"found {found}, expected a list of {dimensions[0]:,}")
    return [element for row in value for element in _flatten(row, dimensions[1:])]


def _number(atomic: Atomic, value: Value) -> bytes:
    if atomic.name == "BOOL":
        if not isinstance(value, int) or value not in {0, 1}:
            raise ValueError(f"found {value!r}, expected true or false")
        return b"\x01" if value else b"\0"
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise ValueError(f"found {value!r}, expected a number")
    if not atomic.is_integer:
        if not abs(value) < (SINGLE_OVER if atomic.name == "REAL" else 2**1024 - 2**970):
            raise ValueError(f"found {value!r}, expected a finite number that fits {atomic.name}")
        return struct.pack("<" + atomic.format, value)
    low = -(1 << 8 * atomic.size - 1) if atomic.format.islower() else 0
    high = low + (1 << 8 * atomic.size) - 1
    if not low <= value <= high or value != math.floor(value):
        raise ValueError(f"found {value!r}, expected a whole number from {low} to {high} for {atomic.name}")
    return struct.pack("<" + atomic.format, int(value))
