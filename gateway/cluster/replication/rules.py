"""Lookup of the first rule that matches a key."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

ANY: Final = "*"  # at the end of a pattern: matches all keys with that prefix


class RuleFinder:
    """Finds the first rule that matches a key, efficiently for any number of rules."""

    def __init__(self, matches: Sequence[str]) -> None:
        """Index the rules' patterns, each either a prefix such as `recipes/*` or an exact key."""
        self._exact: Final[dict[bytes, int]] = {}
        self._prefixes: Final[dict[bytes, int]] = {}
        for at, match in enumerate(matches):
            table = self._prefixes if match.endswith(ANY) else self._exact
            table.setdefault(match.removesuffix(ANY).encode(), at)
        self._sizes: Final = sorted({len(prefix) for prefix in self._prefixes})
        self._none: Final = len(matches)

    def find(self, key: bytes) -> int | None:
        """Return the index of the first rule that matches `key`, or None."""
        index = self._exact.get(key, self._none)
        for size in self._sizes:
            if size > len(key):
                break
            index = min(index, self._prefixes.get(key[:size], self._none))
        return None if index == self._none else index
