"""Lookup of the first rule that matches a key."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

ANY: Final = "*"  # at the end of a pattern: matches all keys with that prefix


class RuleFinder:
    """Finds the first rule that matches a key, efficiently for any number of rules."""

    def __init__(self, matches: Sequence[str]) -> None:
        """Index the rules' patterns, each either a prefix such as `recipes/*` or an exact key."""
        self._whole: Final[dict[bytes, int]] = {}
        self._begins: Final[dict[bytes, int]] = {}
        for at, match in enumerate(matches):
            table = self._begins if match.endswith(ANY) else self._whole
            table.setdefault(match.removesuffix(ANY).encode(), at)
        self._sizes: Final = sorted({len(prefix) for prefix in self._begins})
        self._none: Final = len(matches)

    def find(self, key: bytes) -> int | None:
        """Return the index of the first rule that matches `key`, or None."""
        index = self._whole.get(key, self._none)
        for size in self._sizes:
            if size > len(key):
                break
            index = min(index, self._begins.get(key[:size], self._none))
        return None if index == self._none else index
