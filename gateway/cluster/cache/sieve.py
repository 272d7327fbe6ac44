"""Which entries of a cache go first: SIEVE.

A hand goes from the oldest to the newest, and takes the first that nobody asked for since it last came by.

https://junchengyang.com/publication/nsdi24-SIEVE.pdf, algorithm 1.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final


class Entry:
    """One key. `is_held`: it stays whatever happens."""

    __slots__ = ("is_held", "is_visited", "key", "newer", "older", "revision", "size")

    def __init__(self, key: bytes, size: int, revision: int) -> None:
        self.key = key
        self.size = size
        self.revision = revision  # as of which the value is known
        self.is_visited = False
        self.is_held = False
        self.newer: Entry | None = None
        self.older: Entry | None = None


class Sieve:
    """Entries in the order in which they came, at most so many bytes."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.size = 0
        self.evicted = 0
        self._entries: Final[dict[bytes, Entry]] = {}
        self._newest: Entry | None = None
        self._oldest: Entry | None = None
        self._hand: Entry | None = None

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[Entry]:
        return iter(self._entries.values())

    def get(self, key: bytes) -> Entry | None:
        """Without a visit."""
        return self._entries.get(key)

    def put(self, key: bytes, size: int, revision: int) -> Entry:
        """A new entry, or a known one with another size."""
        entry = self._entries.get(key)
        if entry is None:
            entry = self._entries[key] = Entry(key, 0, revision)
            entry.older, self._newest = self._newest, entry
            if entry.older is None:
                self._oldest = entry
            else:
                entry.older.newer = entry
        self.size += size - entry.size
        entry.size, entry.revision = size, revision
        return entry

    def remove(self, key: bytes) -> None:
        """It is gone."""
        entry = self._entries.pop(key, None)
        if entry is None:
            return
        self.size -= entry.size
        if self._hand is entry:
            self._hand = entry.newer
        if entry.newer is None:
            self._newest = entry.older
        else:
            entry.newer.older = entry.older
        if entry.older is None:
            self._oldest = entry.newer
        else:
            entry.older.newer = entry.newer

    def make_room(self) -> list[bytes]:
        """Take out what is too much; those that went."""
        gone: list[bytes] = []
        passed = 0  # without finding any
        while self.size > self.bytes_max and passed <= 2 * len(self._entries):
            entry = self._hand or self._oldest
            if entry is None:
                break
            self._hand = entry.newer
            if entry.is_held or entry.is_visited:
                entry.is_visited = False
                passed += 1
                continue
            self.remove(entry.key)
            gone.append(entry.key)
            passed = 0
        self.evicted += len(gone)
        return gone
