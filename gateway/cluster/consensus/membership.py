"""Which members take part, as the log says."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import Kind, Members, Record
from gateway.core.decoding import DECODE_ERRORS

_MEMBERS_KIND: Final = int(Kind.MEMBERS)
_OTHER_ENTRY_KINDS: Final = frozenset({int(Kind.COMMAND), int(Kind.NOTHING)})
_MEMBERS: Final = msgspec.msgpack.Decoder(Members)


def encode_members(members: Members) -> bytes:
    """The data of MEMBERS and BASE records."""
    return msgspec.msgpack.encode(members)


def decode_members(data: bytes) -> Members:
    """The other way."""
    return _MEMBERS.decode(data)


def has_invalid_entries(entries: tuple[Record, ...]) -> bool:
    """Return whether an entry has an unknown kind or unreadable members. It must never reach the log."""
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
    """Which members hold at which entry: a change holds from where it stands in the log, decided or not."""

    def __init__(self, members: Members, index: int = 0) -> None:
        self.now = members  # the newest, decided or not
        self._known: list[tuple[int, Members]] = [(index, members)]

    @property
    def changed_at(self) -> int:
        """The entry that made them so."""
        return self._known[-1][0]

    def before(self, committed: int) -> Members:
        """Those that hold again if the newest change, not decided yet, is written over."""
        return self._known[-2 if self.changed_at > committed and len(self._known) > 1 else -1][1]

    def at(self, index: int) -> Members:
        """Those that the entry `index` and the ones before it say."""
        return next(members for start, members in reversed(self._known) if start <= index)

    def add(self, index: int, members: Members) -> None:
        """An entry changes them."""
        self._known.append((index, members))
        self.now = members

    def truncate(self, index: int) -> None:
        """Entries from `index` on are void, and so are their changes."""
        while len(self._known) > 1 and self._known[-1][0] >= index:
            self._known.pop()
        self.now = self._known[-1][1]

    def begin_at(self, index: int, members: Members) -> None:
        """A snapshot tells those of `index`; changes after it stay."""
        self._known = [(index, members), *(known for known in self._known if known[0] > index)]
        self.now = self._known[-1][1]
