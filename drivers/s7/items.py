"""The Read Var and Write Var jobs, without I/O. python-snap7's asyncio client has only one item per job."""

from __future__ import annotations

import math
import struct
from collections.abc import Iterable, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from drivers.s7.variable import NUMBERED_AREAS, Area, Variable, format_address

READ: Final = 4
WRITE: Final = 5
SUCCESS: Final = 0xFF
READ_OVERHEAD_BYTES: Final = 18  # of a response with one item
WRITE_OVERHEAD_BYTES: Final = 28  # of a request with one item
ITEM_HEADER_BYTES: Final = 4  # before the data of each item
WRITE_ITEMS_MAX: Final = 20  # as in Snap7's client, so that no CPU gets a request that is unusual for it
JOB: Final = struct.Struct(">BB2xHHH")  # protocol id, message type, reference, parameter and data sizes
ITEM: Final = struct.Struct(">3sBHHB3s")  # S7ANY mark, transport size, count, data block, area, address
_S7ANY: Final = b"\x12\x0a\x10"
_BIT, _BYTE = 1, 2  # transport sizes in an address
_DATA_BIT, _DATA_BYTES, _DATA_INTEGER, _DATA_OCTETS = 3, 4, 5, 9  # transport sizes of data


class Item(NamedTuple):
    """A range of bytes in one area, or one bit."""

    area: Area
    db: int
    byte: int
    size: int
    bit: int | None = None

    def __str__(self) -> str:
        start = format_address(self.area, self.db, self.byte, self.bit or 0)
        return start if self.bit is not None else f"{start} ({self.size} B)"

    def encode(self) -> bytes:
        """Return the item's S7ANY address. Timers and counters are addressed by number."""
        if self.area in NUMBERED_AREAS:
            unit, count, start = int(self.area), self.size // 2, self.byte // 2
        else:
            unit, count, start = (
                _BYTE if self.bit is None else _BIT,
                self.size,
                8 * self.byte + (self.bit or 0),
            )
        return ITEM.pack(_S7ANY, unit, count, self.db, self.area, start.to_bytes(3))

    @classmethod
    def decode(cls, data: bytes) -> Item:
        """Reverse `encode`. Raises `ValueError` or `struct.error`."""
        _, unit, count, db, code, address = ITEM.unpack(data)
        area, start = Area(code), int.from_bytes(address)
        if area in NUMBERED_AREAS:
            return cls(area, db, 2 * start, 2 * count)
        return cls(area, db, start // 8, count, start % 8 if unit == _BIT else None)


def items_per_request(pdu_bytes: int) -> int:
    """Return how many addresses fit into one read request."""
    return (pdu_bytes - JOB.size - 2) // ITEM.size


def _job(reference: int, parameters: bytes, data: bytes = b"") -> bytes:
    return JOB.pack(0x32, 1, reference, len(parameters), len(data)) + parameters + data


def read_request(reference: int, items: Sequence[Item]) -> bytes:
    """Return the PDU that reads the items."""
    return _job(reference, bytes([READ, len(items)]) + b"".join(item.encode() for item in items))


def write_request(reference: int, writes: Sequence[tuple[Item, bytes]]) -> bytes:
    """Return the PDU that writes the data of each item."""
    parameters, body = bytes([WRITE, len(writes)]), b""
    for item, data in writes:
        header = (_DATA_OCTETS, len(data)) if item.area in NUMBERED_AREAS else (_DATA_BYTES, 8 * len(data))
        header = header if item.bit is None else (_DATA_BIT, 1)
        parameters += item.encode()
        body += bytes(len(body) % 2) + struct.pack(">xBH", *header) + data  # each starts at an even offset
    return _job(reference, parameters, body)


def writes_per_request(sizes: Iterable[int], pdu_bytes: int) -> int:
    """Return how many of the first items with these sizes fit into one write request."""
    needed = accumulate(ITEM.size + ITEM_HEADER_BYTES + size + size % 2 for size in sizes)
    return sum(JOB.size + 2 + total <= pdu_bytes for total in needed)


def split_results(data: bytes, count: int) -> list[bytes | int]:
    """Split the data of a read response into the bytes or the return code of each item.

    Raises `ValueError` if the data does not consist of `count` items.
    """
    results: list[bytes | int] = []
    at = 0
    for _ in range(count):
        at += at % 2  # each item starts at an even offset
        header, at = data[at : at + ITEM_HEADER_BYTES], at + ITEM_HEADER_BYTES
        if header and header[0] != SUCCESS:  # it has no data, although Snap7's server gives a length
            results.append(header[0])
            at = min(at, len(data))
            continue
        size = int.from_bytes(header[2:])
        if len(header) > 1 and header[1] in {_DATA_BYTES, _DATA_INTEGER}:  # their length is in bits
            size //= 8
        if at + size > len(data):
            raise ValueError(f"found a response that ends in item {len(results) + 1}, expected {count} items")
        results.append(data[at : at + size])
        at += size
    if len(data) > at + at % 2:
        raise ValueError(f"found {len(data) - at} bytes after the last item of a response, expected none")
    return results


def step_of(variable: Variable, bytes_max: int) -> int:
    """Return the bytes per request for a large variable. No element that fits a request is split."""
    return bytes_max - bytes_max % (variable.stride if variable.stride <= bytes_max else 2)


def write_items(variable: Variable, data: bytes, pdu_bytes: int) -> list[tuple[Item, bytes]]:
    """Return the item and the data of each request that writes `variable.encode(value)`.

    Bits that share a byte with other variables are written individually. Data that does not fit one request
    is written from its end, so that the length of a string changes last.
    """
    area, db, byte = variable.area, variable.db, variable.byte
    start, end, bits = 0, len(data), []
    if variable.type == "bool":
        last = variable.bit + math.prod(variable.shape)
        start, end = (variable.bit + 7) // 8, last // 8
        memory = int.from_bytes(data, "little") if variable.shape else data[0] << variable.bit
        bits = [
            (Item(area, db, byte + at // 8, 1, at % 8), bytes([memory >> at & 1]))
            for at in range(variable.bit, last)
            if not start <= at // 8 < end
        ]
    step = step_of(variable, pdu_bytes - WRITE_OVERHEAD_BYTES)
    parts = [(at, data[at : min(at + step, end)]) for at in reversed(range(start, end, step))]
    return bits + [(Item(area, db, byte + at, len(part)), part) for at, part in parts]
