"""Tracks the cluster's membership as recorded in the log."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import Kind, Members, Record
from gateway.core.encoding.decoding import DECODE_ERRORS

_MEMBERS_KIND: Final = int(Kind.MEMBERS)
_OTHER_ENTRY_KINDS: Final = frozenset({int(Kind.COMMAND), int(Kind.NOTHING)})
_MEMBERS: Final = msgspec.msgpack.Decoder(Members)


def encode_members(members: Members) -> bytes:
    """Encode a membership as the data of a MEMBERS or BASE record."""
    return msgspec.msgpack.encode(members)


def decode_members(data: bytes) -> Members:
    """Decode the data of a MEMBERS or BASE record."""
    return _MEMBERS.decode(data)


def has_invalid_entries(entries: tuple[Record, ...]) -> bool:
    """Return whether any entry has an unknown kind or undecodable members.

    Such an entry must never reach the log.
    """
    try:
        for entry in entries:
            if entry.kind not in _OTHER_ENTRY_KINDS:
                if entry.kind != _MEMBERS_KIND:
                    return True
                _MEMBERS.decode(entry.data)
    except DECODE_ERRORS:
        return True
    return False


class Membership:
    """The membership at each log index.

    A change takes effect at its index, whether or not it is committed.
    """

    def __init__(self, members: Members, index: int = 0) -> None:
        self.now = members  # the newest membership, committed or not
        self._history: list[tuple[int, Members]] = [(index, members)]

    @property
    def changed_at(self) -> int:
        """The index of the newest membership change."""
        return self._history[-1][0]

    def before(self, committed: int) -> Members:
        """Return the membership that would apply if the newest change, if still uncommitted, were
        overwritten.
        """
        return self._history[-2 if self.changed_at > committed and len(self._history) > 1 else -1][1]

    def at(self, index: int) -> Members:
        """Return the membership in effect at the entry `index`."""
        return next(members for start, members in reversed(self._history) if start <= index)

    def add(self, index: int, members: Members) -> None:
        """Record a membership change at `index`."""
        self._history.append((index, members))
        self.now = members

    def truncate(self, index: int) -> None:
        """Undo the changes in the entries from `index` onwards."""
        while len(self._history) > 1 and self._history[-1][0] >= index:
            self._history.pop()
        self.now = self._history[-1][1]

    def restore_at(self, index: int, members: Members) -> None:
        """Set the membership at `index` from a snapshot, keeping later changes."""
        self._history = [(index, members), *(change for change in self._history if change[0] > index)]
        self.now = self._history[-1][1]
