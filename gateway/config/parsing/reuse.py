"""Saves memory after a reload by reusing the previous objects that equal the new ones."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

K = TypeVar("K")
V = TypeVar("V")


def reuse_equal(new: Mapping[K, V], before: Mapping[K, V]) -> dict[K, V]:
    """Return a copy of `new` that uses the key and value objects of `before` wherever they are equal.

    Keys are reused too, because one surviving string among a million freed ones keeps a whole memory block
    allocated.
    """
    previous = {key: (key, value) for key, value in before.items()}
    result: dict[K, V] = {}
    for key, value in new.items():
        old_key, old_value = previous.get(key, (key, value))
        result[old_key] = old_value if old_value == value else value
    return result
