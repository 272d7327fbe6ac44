"""The titles and notations that a protocol's signal lists use instead of the keys of the configuration."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Final, Literal

Cells = dict[str, str]  # by key; an empty text removes its key
OctetOrder = Literal["", "high-first", "low-first"]
COMMAND_AT: Final = "command_at"  # a column of all servers, also of those whose points lack this key


class CellError(ValueError):
    """A cell has no unambiguous value. `key` is that of its column, if known."""

    def __init__(self, text: str, key: str = "") -> None:
        super().__init__(text)
        self.key: Final = key


class OctetOrderError(CellError):
    """An address is written as octets, and the user has not stated their order."""

    def __init__(self, cell: str, key: str) -> None:
        expected = "their order too: add --octets high-first or --octets low-first"
        super().__init__(f"found the octets {cell}, expected {expected}", key)


class Dialect:
    """The base class reads only keys. Titles are in lower case, with `_` between words."""

    titles: ClassVar[Mapping[str, str]] = {}
    template: ClassVar[tuple[str, ...]] = ("address", "expr", "write")  # the columns of a new server
    implied_keys: ClassVar[frozenset[str]] = frozenset()  # `Exposure.signal` shows them in other cells

    def key_of(self, title: str) -> str:
        """Return the key that a title stands for."""
        return {"address": "at", "command_address": COMMAND_AT, **self.titles}.get(title, title)

    def read(self, cells: Cells, octets: OctetOrder) -> Cells:  # noqa: ARG002 - used by subclasses
        """Return the cells of one row in the notation of the configuration. Raises `CellError`."""
        return cells

    def classify(self, type_name: object) -> tuple[object, bool]:
        """Return what a type has in common with the type of its commands, and whether it is a command."""
        return type_name, False

    def state_count(self, type_name: object) -> int:  # noqa: ARG002 - used by subclasses
        """Return 2 for the type of a single point, 4 for that of a double point, and otherwise 0."""
        return 0
