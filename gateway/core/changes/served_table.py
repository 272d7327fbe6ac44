"""The table of served addresses: which field point each address of each server stands for."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, TypeAlias

import msgspec

from gateway.core.changes.outline import Outline
from gateway.core.point import INTERNAL_PREFIX, ValueType

HELD_PREFIX: Final = f"{INTERNAL_PREFIX}held "
"""Starts the device name of the placeholder that is served at an address whose move is not accepted."""

Cell: TypeAlias = tuple[str, int]
"""One address: its space and its number."""


class Span(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Consecutive addresses of a server. This is a stored format."""

    space: str  # the text before the number, in the protocol's terms: "unit 1 hr:"
    start: int
    count: int = 1
    bits: int = -1  # mask of the bits that it uses, if points can share an address

    def __str__(self) -> str:
        return f"{self.space}{self.start}"

    def cells(self, shift: int = 0) -> Iterator[Cell]:
        """Yield each address, increased by `shift`."""
        return ((self.space, self.start + shift + offset) for offset in range(self.count))


class EventSource(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One kind of event of a served point. This is a stored format."""

    kind: str  # one of `Exposed.notes`; empty for changes of the value
    point: str  # its name in the journal
    occurrence: int  # counts the addresses at which one station sends this point
    groups: tuple[str, ...]  # the consumers that receive it


class Row(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One served point. This is a stored format."""

    tag: str  # device/tag; for an `expr`, the tag that it is calculated from
    spans: tuple[Span, ...]  # the first is that of `at`
    step: int | None  # its position among the matches of a pattern; None if the user wrote the address
    stride: int
    type: ValueType
    form: str = ""  # the settings that give its events their meaning, for comparison
    events: tuple[EventSource, ...] = ()
    is_urgent: bool = False  # its changes wait in the journal's lane for alarms


class ServedTable(msgspec.Struct, frozen=True, kw_only=True):
    """The numbered addresses of one configuration. This is a stored format."""

    outline: Outline = Outline()  # only the devices that are served have their tags
    servers: dict[str, tuple[Row, ...]] = {}  # by link name
    accepted: dict[str, tuple[str, ...]] = {}  # `accept_moves`, by link name
