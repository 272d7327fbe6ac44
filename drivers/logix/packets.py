"""Groups reads into packets, and decodes a response whose shape is the same as that of the last one."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Final

from drivers.logix.access import Access, Fault, fault_of
from drivers.logix.variable import Variable
from drivers.logix.wire import messages
from drivers.logix.wire.types import Atomic
from drivers.logix.wire.values import Decode, InvalidValueError, clean_floats
from gateway.core.point import Value
from gateway.kit.reading import picker

_REPLY_BYTES: Final = 4  # the header of a response; an error adds up to 4 bytes


class Read:
    """One Read Tag service, shared by all columns that need the same elements."""

    __slots__ = ("columns", "elements", "path", "request", "size")

    def __init__(self, access: Access) -> None:
        self.path, self.elements = access.path, access.elements
        self.request = messages.read(access.path, access.elements)
        self.size = access.expected_bytes()  # corrected by each response that does not fit
        self.columns: list[int] = []


class Shape:
    """Everything in a response except the values: its length, offsets, statuses and types.

    `matches` compares all of these at once, so every response is checked in full, at little cost.
    """

    def __init__(self, data: bytes) -> None:
        self.faults: Final[dict[int, Fault]] = {}
        self.deferred: Final[list[Read]] = []  # reads whose responses did not fit into the packet
        self.spans: Final[dict[int, tuple[int, int]]] = {}  # by column: the type field and the data
        self.has_templates = False
        self.expires_ns: int | None = None
        self._data: Final = data
        self._mask_bytes: Final = bytearray(b"\xff" * len(data))
        self._mask = self._expected = self._end = 0
        self._format = ["<"]
        self._struct = struct.Struct("")
        self._columns: Final[list[int]] = []
        self._floats: Final[dict[str, list[int]]] = {}  # columns by format
        self._others: Final[list[tuple[int, Variable, Decode, int]]] = []

    def add_value(self, start: int, end: int) -> None:
        """Declare a range of bytes that may differ between responses."""
        self._mask_bytes[start:end] = bytes(end - start)

    def add_plain(self, column: int, atomic: Atomic, at: int) -> bool:
        """Add an elementary value to those that are unpacked together, unless its bytes are already taken."""
        if at < self._end:
            return False
        self._format.append(f"{at - self._end}x{atomic.format}")
        self._end = at + atomic.size
        self._columns.append(column)
        if atomic.format in "fd":
            self._floats.setdefault(atomic.format, []).append(column)
        return True

    def add_other(self, column: int, variable: Variable, decode: Decode, at: int) -> None:
        """Add a value that has its own decoder."""
        self._others.append((column, variable, decode, at))

    def finish(self) -> None:
        """Prepare `matches` and `decode` after the last value was added."""
        self._mask = int.from_bytes(self._mask_bytes, "little")
        self._expected = int.from_bytes(self._data, "little") & self._mask
        self._struct = struct.Struct("".join(self._format))

    def matches(self, data: bytes) -> bool:
        """Return whether a response differs from the first one only in its values."""
        return len(data) == len(self._data) and int.from_bytes(data, "little") & self._mask == self._expected

    def decode(self, data: bytes, values: list[Value], faults: dict[int, Fault]) -> None:
        """Store the values and faults of a matching response by column."""
        for column, value in zip(self._columns, self._struct.unpack_from(data), strict=True):
            values[column] = value
        for form, columns in self._floats.items():
            floats: list[float] = [values[column] for column in columns]  # type: ignore[misc]  # see add_plain
            for column, value in zip(columns, clean_floats(floats, is_single=form == "f"), strict=True):
                values[column] = value
        for column, variable, decode, at in self._others:
            try:
                values[column] = decode(data, at)
            except InvalidValueError as error:
                faults[column] = fault_of(variable, error)
        faults.update(self.faults)


class Packet:
    """The reads of one request. A single read is sent on its own, and may take several fragments."""

    def __init__(self, reads: Sequence[Read]) -> None:
        self.reads: Final = reads
        self.request: Final = messages.multiple([read.request for read in reads]) if len(reads) > 1 else b""
        self.shape: Shape | None = None
        self.data = b""  # the last response
        self.received_ns = 0  # its monotonic time
        self.columns: Final = [column for read in reads for column in read.columns]
        self.pick: Final = picker(self.columns)


def plan_reads(accesses: Iterable[Access]) -> list[Read]:
    """Return the reads for the columns, without duplicates."""
    reads: dict[tuple[bytes, int], Read] = {}
    for column, access in enumerate(accesses):
        key = access.path, access.elements
        if key not in reads:
            reads[key] = Read(access)
        reads[key].columns.append(column)
    return list(reads.values())


def plan_packets(reads: Iterable[Read], size_max: int) -> list[Packet]:
    """Group reads so that no request or expected response exceeds `size_max` bytes; 0 groups none."""
    groups: list[list[Read]] = []
    current: list[Read] = []
    sent = received = size_max
    for read in reads:
        request_bytes, response_bytes = 2 + len(read.request), 2 + _REPLY_BYTES + max(read.size, 4)
        if messages.MULTIPLE_BYTES + response_bytes > size_max:
            groups.append([read])
            continue
        if sent + request_bytes > size_max or received + response_bytes > size_max:
            current, sent, received = [], messages.MULTIPLE_BYTES, messages.MULTIPLE_BYTES
            groups.append(current)
        current.append(read)
        sent, received = sent + request_bytes, received + response_bytes
    return [Packet(group) for group in groups]
