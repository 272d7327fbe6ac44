"""A set whose order is the same in every process."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, MutableSet
from typing import Final, TypeVar

T = TypeVar("T")


class OrderedSet(MutableSet[T]):
    """A set that iterates in the order of insertion. That of `set` depends on addresses and the hash seed."""

    __slots__ = ("_items",)

    def __init__(self, items: Iterable[T] = ()) -> None:
        self._items: Final = dict.fromkeys(items)

    def __contains__(self, value: object) -> bool:
        return value in self._items

    def __iter__(self) -> Iterator[T]:
        return iter(self._items)

    def __len__(self) -> int:
        return len(self._items)

    def add(self, value: T) -> None:
        """Append a value, unless it is present."""
        self._items[value] = None

    def discard(self, value: T) -> None:
        """Remove a value if it is present."""
        self._items.pop(value, None)

    def clear(self) -> None:
        """Remove all values."""
        self._items.clear()
