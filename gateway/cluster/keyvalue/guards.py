"""Guards restrict who may change a key.

A guard is itself a key, and a transaction that changes the guarded key must check it.

So an ordinary write on any member cannot bypass what one site has promised to another.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable, Sequence
from typing import Final

from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put

GUARDS: Final = b"\x00sites/guards/"
GUARDS_END: Final = end_of(GUARDS)
_KEY: Final = GUARDS + b"="
_PREFIX: Final = GUARDS + b"*"
_FIRST: Final = b"\x01"  # lower keys are internal, and no prefix guard covers them
LOCKED: Final = " is locked: "  # separates the key from the guard text in an error message


def guard_key(key: bytes) -> bytes:
    """Return the key of a key's guard.

    The guard's value is readable text that says who locked the key and why.
    """
    return _KEY + key


def guard_of_prefix(prefix: bytes) -> bytes:
    """Return the key of the guard for all keys with a prefix, except internal keys, which begin with a zero
    byte.
    """
    return _PREFIX + prefix


class Guards:
    """An index of all guards in the store. It is false if there are none."""

    def __init__(self, guards: Iterable[bytes] = ()) -> None:
        self._keys: Final[list[bytes]] = []  # the guarded keys, sorted
        self._prefixes: Final[list[bytes]] = []
        for guard in guards:
            self.add(guard)

    def __bool__(self) -> bool:
        return bool(self._keys or self._prefixes)

    def add(self, guard: bytes) -> None:
        """Add a guard, given as its key under `GUARDS`."""
        if guard.startswith(_PREFIX):
            insort(self._prefixes, guard[len(_PREFIX) :])
        else:
            insort(self._keys, guard[len(_KEY) :])

    def remove(self, guard: bytes) -> None:
        """Remove a guard, given as its key under `GUARDS`."""
        guarded = self._prefixes if guard.startswith(_PREFIX) else self._keys
        del guarded[bisect_left(guarded, guard[len(_KEY) :])]

    def for_change(self, change: Put | Delete) -> list[bytes]:
        """Return the guards of the keys that a change affects."""
        first = change.key
        end = isinstance(change, Delete) and change.end
        if not end:
            is_own = first < _FIRST
            guards = [
                _PREFIX + prefix for prefix in self._prefixes if first.startswith(prefix) and not is_own
            ]
            at = bisect_left(self._keys, first)
            if at < len(self._keys) and self._keys[at] == first:
                guards.append(_KEY + first)
            return guards
        guards = [
            _PREFIX + prefix
            for prefix in self._prefixes
            if (prefix or _FIRST) < end and first < end_of(prefix)
        ]
        return guards + [_KEY + key for key in self._keys if first <= key < end]

    def first_violation(
        self, changes: Sequence[Put | Delete], checks: Iterable[Check]
    ) -> tuple[bytes, bytes] | None:
        """Return the first changed key whose guard is not among `checks`, and that guard, or None."""
        checked = {check.key for check in checks if check.revision}
        for change in changes:
            for guard in self.for_change(change):
                if guard not in checked:
                    return guard[len(_KEY) :] if guard.startswith(_KEY) else change.key, guard
        return None


def locked_message(key: bytes, text: bytes) -> str:
    """Format the error message for a locked key. `text` is the guard's value."""
    return f"{key.decode(errors='backslashreplace')}{LOCKED}{text.decode(errors='backslashreplace')}"
