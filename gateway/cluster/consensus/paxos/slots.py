"""An acceptor's accepted proposals by slot, and the membership in effect for each slot."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Kind, Members, NodeId, Record, Snapshot
from gateway.core.errors import InvariantError

OVERHEAD_BYTES: Final = 64  # approximate size of an entry excluding its data
ENDLESS: Final = (1 << 63) - 1  # greater than any slot number
_NODE_BITS: Final = 32
_MEMBERS: Final = msgspec.msgpack.Decoder(Members)
_CHANGES: Final = msgspec.msgpack.Decoder(tuple[tuple[int, Members], ...])


def ballot_of(round_: int, node: int) -> int:
    """Return the ballot of `node` in a round. Ballots are unique and ordered by round, then by member."""
    return round_ << _NODE_BITS | node


def size_of(record: Record) -> int:
    """Return the approximate size of `record` in bytes."""
    return OVERHEAD_BYTES + len(record.data)


def round_of(ballot: int) -> int:
    """Return the round number of `ballot`."""
    return ballot >> _NODE_BITS


def leader_of(ballot: int) -> int:
    """Return the member that owns `ballot`, or 0 for no ballot."""
    return ballot & ((1 << _NODE_BITS) - 1)


class SlotMemberships:
    """Membership history by slot. A membership decided in slot s takes effect at slot s + window.

    A member that has decided all slots up to some point therefore knows the membership of the next `window`
    slots ("Paxos Made Simple", section 3: a server can get alpha commands ahead).
    """

    def __init__(self, members: Members, window: int) -> None:
        self.window: Final = window
        self._changes: list[tuple[int, Members]] = [(0, members)]  # (first slot in effect, membership)

    def at(self, slot: int) -> Members:
        """Return the membership in effect for `slot`."""
        return next(members for start, members in reversed(self._changes) if start <= slot)

    def start(self, slot: int) -> int:
        """Return the slot at which the membership in effect for `slot` started."""
        return next(start for start, _ in reversed(self._changes) if start <= slot)

    def may_lead(self, node: NodeId, slot: int) -> bool:
        """Return whether `node` is a voter for `slot`, or was one before the last change.

        New members may not know yet that they were added, in which case an old member has to inform them.
        """
        memberships = [members for start, members in self._changes if start <= slot]
        return any(node in members.voters for members in memberships[-2:])

    @property
    def newest(self) -> Members:
        """The most recently decided membership, whether or not it is in effect yet."""
        return self._changes[-1][1]

    def newest_from(self) -> int:
        """Return the slot at which the newest membership takes effect."""
        return self._changes[-1][0]

    def decide(self, record: Record) -> None:
        """Record a decided membership change."""
        self._changes.append((record.index + self.window, _MEMBERS.decode(record.data)))

    def save(self, slot: int) -> bytes:
        """Encode the membership history for a snapshot taken after `slot`: the last change and
        pending ones.
        """
        decided = [change for change in self._changes if change[0] <= slot + self.window]
        in_effect = sum(start <= slot + 1 for start, _ in decided)
        return msgspec.msgpack.encode(decided[max(0, in_effect - 2) :])

    def load(self, snapshot: Snapshot) -> None:
        """Restore the membership history from `snapshot`. The inverse of `save`."""
        self._changes = list(_CHANGES.decode(snapshot.data)) if snapshot.data else [(0, snapshot.members)]


class Slots:
    """Accepted proposals for the slots above `base`. All slots up to `committed` are decided."""

    def __init__(self) -> None:
        self.base = 0
        self.committed = 0
        self.last = 0  # the highest slot with a proposal
        self._accepted: dict[int, Record] = {}

    def get(self, slot: int) -> Record | None:
        """Return the proposal most recently accepted in `slot`, or None."""
        return self._accepted.get(slot)

    def accept(self, record: Record) -> None:
        """Store a proposal, replacing the one in its slot.

        Raise `InvariantError` if a decided value would change.
        """
        before = self._accepted.get(record.index)
        if before is not None:
            is_same = (before.kind, before.data) == (record.kind, record.data)
            if record.index <= self.committed and not is_same:
                raise InvariantError(f"paxos: attempt to change decided slot {record.index}")
        self._accepted[record.index] = record
        self.last = max(self.last, record.index)

    def since(self, first: int) -> Iterator[Record]:
        """Iterate over the accepted proposals from slot `first` onwards, skipping gaps."""
        return (self._accepted[slot] for slot in self._between(first, self.last) if slot in self._accepted)

    def _between(self, first: int, last: int) -> Iterable[int]:
        """Return ascending slots that include all accepted ones in a range, without walking a wide gap."""
        if last - first <= len(self._accepted):
            return range(first, last + 1)
        return sorted(slot for slot in self._accepted if first <= slot <= last)

    def chunk(self, first: int, bytes_max: int) -> tuple[tuple[Record, ...], int]:
        """Return accepted proposals from slot `first`, up to `bytes_max` bytes but at least one.

        Also return the last slot that the result covers completely.
        """
        records: list[Record] = []
        for record in self.since(first):
            bytes_max -= size_of(record)
            if bytes_max < 0 and records:
                return tuple(records), record.index - 1
            records.append(record)
        return tuple(records), ENDLESS

    def compact(self, upto: int) -> None:
        """Discard the slots up to `upto`, which a snapshot covers."""
        for slot in self._between(self.base + 1, min(upto, self.last)):
            self._accepted.pop(slot, None)
        self.base = max(self.base, upto)
        self.committed = max(self.committed, upto)
        self.last = max(self.last, upto)


class Saved:
    """Paxos state recovered from a member's log. Implements `LogReplay`."""

    def __init__(self, members: Members, *, window: int) -> None:
        self.promised = 0
        self.slots = Slots()
        self.memberships = SlotMemberships(members, window)

    def add(self, record: Record) -> None:
        """Replay one record, oldest first. Raise `InvariantError` if it is not a Paxos record."""
        if record.kind <= ENTRY_KIND_MAX:
            self.promised = max(self.promised, record.term)
            if record.index > self.slots.base:
                self.slots.accept(record)
        elif record.kind == Kind.STATE:
            self.promised = max(self.promised, record.term)
        elif record.kind == Kind.BASE:
            self.slots.compact(record.index)
        else:
            raise InvariantError(f"paxos log: unexpected record of kind {record.kind} in slot {record.index}")

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Apply the newest durable snapshot to the recovered state."""
        self.slots.compact(snapshot.index)
        self.memberships.load(snapshot)
