"""The fields of a scan's tags, stored compactly: a shared coding and an address for each column."""

from __future__ import annotations

import functools
from array import array
from collections.abc import Hashable, Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final

import msgspec

from drivers.modbus.address import Address
from drivers.modbus.field import Field
from drivers.modbus.scale import ScalePower
from drivers.modbus.tag import ModbusTag

# everything that `Coding.field` reads, except for the address and the limits
_SETTINGS: Final = attrgetter(
    "type", "length", "byte", "bits", "encoding", "padding", "bit", "order", "scale", "invalid"
)


class Coded(msgspec.Struct, frozen=True, eq=False, gc=False):
    """A field that starts at address 0, shared by all tags that differ only in their address."""

    field: Field
    extent: int  # `field.extent`, computed once


@functools.lru_cache(maxsize=4096)
def _coded(field: Field) -> Coded:
    """Return one object for equal fields, so that different links can share decoders."""
    return Coded(field, field.extent)


def moved(field: Field, distance: int) -> Field:
    """Return the field with `distance` added to its address and to that of its scale factor."""
    if not distance:
        return field
    scale = field.scale
    if isinstance(scale, ScalePower):
        scale = ScalePower(scale.register + distance)
    return msgspec.structs.replace(field, start=field.start + distance, scale=scale)


class Fields:
    """The fields of a scan, by column. A `Field` with its address is created on access."""

    __slots__ = ("codings", "firsts")

    def __init__(self, codings: tuple[Coded, ...], firsts: Iterable[int]) -> None:
        """`firsts` has the lowest address that each column reads."""
        self.codings: Final = codings
        self.firsts: Final[Sequence[int]] = array("i", firsts)

    def __len__(self) -> int:
        return len(self.codings)

    def __getitem__(self, column: int) -> Field:
        return moved(self.codings[column].field, self.firsts[column])

    def __iter__(self) -> Iterator[Field]:
        return map(self.__getitem__, range(len(self)))

    def unscaled(self, columns: Iterable[int]) -> Fields:
        """Return a copy in which these columns do not include their scale factors."""
        codings, firsts = list(self.codings), list(self.firsts)
        for column in columns:
            field = self[column]
            codings[column] = _coded(msgspec.structs.replace(field, start=0, scale=None))
            firsts[column] = field.start
        return Fields(tuple(codings), firsts)


class Codings:
    """Converts tags to fields, and builds and validates each distinct coding once."""

    def __init__(self) -> None:
        self._cache: Final[dict[Hashable, Coded]] = {}

    def fields_of(self, tags: Iterable[ModbusTag], *, shift: int = 0) -> Fields:
        """Return the tags' fields, moved by `shift`. Raises ValueError if a tag's settings conflict."""
        codings: list[Coded] = []
        firsts: list[int] = []
        for tag in tags:
            table, first = tag.at
            key: Hashable = (table, _SETTINGS(tag), None if tag.range is None else tag.limits())
            if isinstance(tag.scale, Address):  # the distance to the scale factor is part of the coding
                key, first = (key, first), min(first, tag.scale.offset)
            coded = self._cache.get(key)
            if coded is None:
                coded = self._cache[key] = _coded(moved(tag.field(), -first))
            codings.append(coded)
            firsts.append(first + shift)
        return Fields(tuple(codings), firsts)
