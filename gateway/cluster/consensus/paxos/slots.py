"""What one acceptor has accepted, slot by slot, and which members hold in which slot."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Kind, Members, NodeId, Record, Snapshot
from gateway.core.errors import InvariantError

OVERHEAD_BYTES: Final = 64  # that an entry takes besides its data, about
ENDLESS: Final = (1 << 63) - 1  # behind every slot
_NODE_BITS: Final = 32
_MEMBERS: Final = msgspec.msgpack.Decoder(Members)
_CHANGES: Final = msgspec.msgpack.Decoder(tuple[tuple[int, Members], ...])


def ballot_of(round_: int, node: int) -> int:
    """Unique to a member: rounds are compared first, then members."""
    return round_ << _NODE_BITS | node


def size_of(record: Record) -> int:
    """Bytes it takes, about."""
    return OVERHEAD_BYTES + len(record.data)


def round_of(ballot: int) -> int:
    """Its round."""
    return ballot >> _NODE_BITS


def leader_of(ballot: int) -> int:
    """Whose it is; 0 of none."""
    return ballot & ((1 << _NODE_BITS) - 1)


class SlotMemberships:
    """Members decided in slot s hold from slot s + window on.

    So whoever has decided all slots up to some point knows the members of the next `window` ones ("Paxos Made
    Simple", section 3: a server can get alpha commands ahead).
    """

    def __init__(self, members: Members, window: int) -> None:
        self.window: Final = window
        self._changes: list[tuple[int, Members]] = [(0, members)]  # (the first slot that they hold in, who)

    def at(self, slot: int) -> Members:
        """Who decides in that slot."""
        return next(members for start, members in reversed(self._changes) if start <= slot)

    def start(self, slot: int) -> int:
        """The first slot of those that decide in that slot."""
        return next(start for start, _ in reversed(self._changes) if start <= slot)

    def may_lead(self, node: NodeId, slot: int) -> bool:
        """Whether it decides in that slot, or did before the last change.

        New members may not have heard yet that they are some: then it is for an old one to tell them.
        """
        held = [members for start, members in self._changes if start <= slot]
        return any(node in members.voters for members in held[-2:])

    @property
    def newest(self) -> Members:
        """The last that were decided, whether they hold yet or not."""
        return self._changes[-1][1]

    def newest_from(self) -> int:
        """The first slot that the newest hold in."""
        return self._changes[-1][0]

    def decide(self, record: Record) -> None:
        """New members were decided."""
        self._changes.append((record.index + self.window, _MEMBERS.decode(record.data)))

    def save(self, slot: int) -> bytes:
        """What a snapshot after `slot` must know: the last change, and those to come."""
        known = [change for change in self._changes if change[0] <= slot + self.window]
        held = sum(start <= slot + 1 for start, _ in known)
        return msgspec.msgpack.encode(known[max(0, held - 2) :])

    def load(self, snapshot: Snapshot) -> None:
        """The other way."""
        self._changes = list(_CHANGES.decode(snapshot.data)) if snapshot.data else [(0, snapshot.members)]


class Slots:
    """Accepted proposals above `base`. Up to `committed` all are decided, without a gap."""

    def __init__(self) -> None:
        self.base = 0
        self.committed = 0
        self.last = 0  # the highest slot with a proposal
        self._accepted: dict[int, Record] = {}

    def get(self, slot: int) -> Record | None:
        """The proposal accepted last."""
        return self._accepted.get(slot)

    def accept(self, record: Record) -> None:
        """A proposal takes the place of what was accepted in its slot. Raises where that was decided."""
        before = self._accepted.get(record.index)
        if before is not None:
            is_same = (before.kind, before.data) == (record.kind, record.data)
            if record.index <= self.committed and not is_same:
                raise InvariantError(f"paxos: slot {record.index} is decided, and would be changed")
        self._accepted[record.index] = record
        self.last = max(self.last, record.index)

    def since(self, first: int) -> Iterator[Record]:
        """What was accepted from there on, gaps left out."""
        return (self._accepted[slot] for slot in self._between(first, self.last) if slot in self._accepted)

    def _between(self, first: int, last: int) -> Iterable[int]:
        """Return ascending slots that include all accepted ones in a range, without walking a wide gap."""
        if last - first <= len(self._accepted):
            return range(first, last + 1)
        return sorted(slot for slot in self._accepted if first <= slot <= last)

    def part(self, first: int, bytes_max: int) -> tuple[tuple[Record, ...], int]:
        """The first of them, at least one, up to so many bytes.

        With the slot up to which that is all.
        """
        found: list[Record] = []
        for record in self.since(first):
            bytes_max -= size_of(record)
            if bytes_max < 0 and found:
                return tuple(found), record.index - 1
            found.append(record)
        return tuple(found), ENDLESS

    def compact(self, upto: int) -> None:
        """A snapshot has them."""
        for slot in self._between(self.base + 1, min(upto, self.last)):
            self._accepted.pop(slot, None)
        self.base = max(self.base, upto)
        self.committed = max(self.committed, upto)
        self.last = max(self.last, upto)


class Saved:
    """What a member finds in its log: implements `Fold`."""

    def __init__(self, members: Members, *, window: int) -> None:
        self.promised = 0
        self.slots = Slots()
        self.rosters = SlotMemberships(members, window)

    def add(self, record: Record) -> None:
        """One more, oldest first. Raises `InvariantError` for one that is none of Paxos'."""
        if record.kind <= ENTRY_KIND_MAX:
            self.promised = max(self.promised, record.term)
            if record.index > self.slots.base:
                self.slots.accept(record)
        elif record.kind == Kind.STATE:
            self.promised = max(self.promised, record.term)
        elif record.kind == Kind.BASE:
            self.slots.compact(record.index)
        else:
            raise InvariantError(f"paxos log: a record of kind {record.kind} in slot {record.index}")

    def settle(self, snapshot: Snapshot) -> None:
        """The newest durable snapshot."""
        self.slots.compact(snapshot.index)
        self.rosters.load(snapshot)
