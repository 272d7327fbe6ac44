"""Process data objects (PDOs): which frames carry which objects. CiA 301 §7.2.2, §7.5.2.33 to §7.5.2.38.

PDO parameters are objects too. `find_pdos` yields the ones that it needs one at a time, so that they can be
read from a data sheet or from the node itself.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Mapping
from typing import Final, TypeAlias

import msgspec

from drivers.can.canopen.eds import DataSheet
from drivers.can.database.model import Message, Signal
from drivers.can.wire.canopen.data_types import DataType
from drivers.can.wire.frame import EXTENDED, EXTENDED_MASK, STANDARD_MASK

ObjectKey: TypeAlias = tuple[int, int]
"""The index and subindex of an object."""

Search: TypeAlias = Generator[ObjectKey, int | None, "list[Pdo]"]
"""A generator that yields the objects to read and is sent their values, or None for a missing object."""

SENT: Final = 0x1800  # first indices of the transmit PDOs, their mappings, and the same for receive PDOs
SENT_MAPPING: Final = 0x1A00
RECEIVED: Final = 0x1400
RECEIVED_MAPPING: Final = 0x1600
PDOS_MAX: Final = 64
_PREDEFINED_PDOS: Final = 4  # size of the predefined connection set, in which there may be gaps
_ENTRIES_MAX: Final = 64  # per PDO, if each is a single bit
_DUMMY_LAST: Final = 0x1F  # last index of the data types that are mapped as padding
_DISABLED: Final = 1 << 31
_LONG: Final = 1 << 29
_SYNC_LAST: Final = 240  # transmission types from 1 up to this mean every nth SYNC
_PREDEFINED: Final = {SENT: 0x180, RECEIVED: 0x200}


class MappedObject(msgspec.Struct, frozen=True):
    """An object and its bit range within a PDO."""

    place: ObjectKey
    start: int
    length: int


class Pdo(msgspec.Struct, frozen=True):
    """An enabled PDO with its mapped objects."""

    number: int  # starts at 1
    identifier: int  # frame identifier, including flags
    objects: tuple[MappedObject, ...]
    is_cyclic: bool = False  # sent even without changes: on SYNC or by a timer
    timer_ns: int = 0  # its event timer according to the data sheet

    @property
    def length(self) -> int:
        """The length of the PDO's frames in bytes."""
        return max([(mapped.start + mapped.length + 7) // 8 for mapped in self.objects], default=0)


def find_pdos(first: int, mapping: int) -> Search:
    """Discover the enabled PDOs whose parameters start at index `first` and whose mappings start at
    `mapping`.
    """
    pdos: list[Pdo] = []
    for number in range(PDOS_MAX):
        identifier = yield first + number, 1
        if identifier is None:
            if number >= _PREDEFINED_PDOS:
                break
            continue
        if identifier & _DISABLED:
            continue
        count = (yield mapping + number, 0) or 0
        objects: list[MappedObject] = []
        start = 0
        for subindex in range(1, min(count, _ENTRIES_MAX) + 1):
            entry = (yield mapping + number, subindex) or 0
            index, length = entry >> 16, entry & 0xFF
            if index > _DUMMY_LAST:
                objects.append(MappedObject((index, entry >> 8 & 0xFF), start, length))
            start += length
        if objects:
            number_of_frame = identifier & (EXTENDED_MASK if identifier & _LONG else STANDARD_MASK)
            flag = EXTENDED if identifier & _LONG else 0
            pdos.append(Pdo(number + 1, number_of_frame | flag, tuple(objects)))
    return pdos


def pdos_of_sheet(sheet: DataSheet, node: int, first: int, mapping: int) -> list[Pdo]:
    """Return the PDOs that a data sheet defines."""
    search = find_pdos(first, mapping)
    try:
        key = next(search)
        while True:
            value = sheet.number(*key, node)
            key = search.send(_default_value(sheet, key, first, mapping, node) if value is None else value)
    except StopIteration as end:
        return [_with_timing(pdo, sheet, node, first + pdo.number - 1) for pdo in end.value]


def _default_value(sheet: DataSheet, key: ObjectKey, first: int, mapping: int, node: int) -> int | None:
    """Return the default for a value that a data sheet may omit: the predefined identifier or the entry
    count.
    """
    index, subindex = key
    if index >= mapping:
        entries = range(1, _ENTRIES_MAX + 1)
        missing = (position - 1 for position in entries if not sheet.number(index, position, node))
        return next(missing, _ENTRIES_MAX) if subindex == 0 else None
    number = index - first
    is_there = key in sheet.objects or (mapping + number, 1) in sheet.objects
    return _PREDEFINED[first] + 0x100 * number + node if is_there and number < _PREDEFINED_PDOS else None


def _with_timing(pdo: Pdo, sheet: DataSheet, node: int, index: int) -> Pdo:
    timer_ms = sheet.number(index, 5, node) or 0
    # the event timer does not apply to synchronous PDOs
    if 1 <= (sheet.number(index, 2, node) or 0) <= _SYNC_LAST:
        return msgspec.structs.replace(pdo, is_cyclic=True)
    return msgspec.structs.replace(pdo, is_cyclic=timer_ms > 0, timer_ns=max(timer_ms, 0) * 1_000_000)


class PdoSearch:
    """Discovers a node's PDOs by reading its objects."""

    def __init__(self, *, with_received: bool) -> None:
        """Start the search. With `with_received`, also discover the PDOs that the node receives."""
        self.sent: list[Pdo] = []
        self.received: list[Pdo] = []
        self._searches: Final = [(find_pdos(SENT, SENT_MAPPING), self.sent)]
        if with_received:
            self._searches.append((find_pdos(RECEIVED, RECEIVED_MAPPING), self.received))
        # the next object to read; None when finished
        self.next_object: ObjectKey | None = next(self._searches[0][0])

    def handle_value(self, value: int | None) -> None:
        """Continue with the value of the object at `place`, which is None if the node does not have it."""
        search, pdos = self._searches[0]
        try:
            self.next_object = search.send(value)
        except StopIteration as end:
            pdos += end.value
            del self._searches[0]
            self.next_object = next(self._searches[0][0]) if self._searches else None


def pdo_to_message(
    pdo: Pdo, types: Callable[[ObjectKey], DataType | None]
) -> tuple[Message, Mapping[ObjectKey, str]]:
    """Convert a PDO into a database message, and return it with its signal names by object.

    Objects of unknown type are omitted, as are strings, which few devices map into PDOs. They are read by
    SDO.
    """
    signals, names = [], {}
    for mapped in pdo.objects:
        data_type = types(mapped.place)
        if data_type is None or not data_type.bits or not mapped.length or mapped.place in names:
            continue
        if data_type.kind == "float" and mapped.length != data_type.bits:
            continue
        name = names[mapped.place] = f"0x{mapped.place[0]:04X}/{mapped.place[1]}"
        signals.append(
            Signal(
                name=name,
                start=mapped.start,
                length=mapped.length,
                is_signed=data_type.kind == "int",
                is_float=data_type.kind == "float",
            )
        )
    message = Message(
        name=f"PDO {pdo.number}", identifier=pdo.identifier, length=pdo.length, signals=tuple(signals)
    )
    return message, names
