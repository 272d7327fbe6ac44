"""What a PBFT member finds in its log: each slot in the stages that it reached."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.messages import ENCODER, Checkpoint, Claim, NewView, digest_of
from gateway.cluster.consensus.pbft.slots import Slots
from gateway.cluster.consensus.pbft.views import era_of, first_view
from gateway.cluster.consensus.strategy import Kind, Members, NodeId, Record, Snapshot
from gateway.core.errors import InvariantError

_SEEN: Final = b"s"
_PREPARED: Final = b"p"


class Promise(msgspec.Struct, frozen=True, array_like=True):
    """`Kind.STATE` of a member, beside its view."""

    is_active: bool  # in that view; else it was given up for
    reserved: int  # timestamps up to here may have been used
    stable: int
    proof: tuple[Checkpoint, ...]
    origin: int  # the slot that the group began behind: 0, or that of the snapshot which it was made from
    wanted: int  # the earliest view that we said we are content with
    voters: tuple[NodeId, ...]
    ended: tuple[Checkpoint, ...]  # the state that the era before ended with, as its members signed it


class Saved:
    """Implements `Fold`."""

    def __init__(self, members: Members, *, window: int) -> None:
        self.members: Final = members
        self.view = 0
        self.promise: Promise | None = None
        self.new_view: NewView | None = None  # how the last view began that did, where we know
        self.slots: Final = Slots(window)
        self.executed = 0
        self.clients = Clients()
        self.found: Members = members  # in the newest snapshot

    def first_promise(self) -> Promise:
        """Of a group that begins: all have the same state, and know it."""
        voters = tuple(sorted(self.members.voters))
        return Promise(True, 0, self.executed, (), self.executed, 0, voters, ())

    def begin(self, executed: int, clients: Clients, *, reserved: int, ended: tuple[Checkpoint, ...]) -> None:
        """An era, behind its first state or a later one."""
        self.view, self.executed, self.clients = first_view(clients.roll.era), executed, clients
        voters, origin = tuple(sorted(self.members.voters)), clients.roll.origin
        self.promise = Promise(True, reserved, origin, (), origin, self.view, voters, ended)
        self.slots.discard(origin)

    def add(self, record: Record) -> None:
        """One more, oldest first. Raises `InvariantError` for one that is none of PBFT's."""
        if record.kind == Kind.STATE:
            if era_of(record.term) > era_of(self.view):
                self.slots.void()
            self.view = record.term
            self.promise = msgspec.msgpack.decode(record.data, type=Promise)
            self.slots.discard(self.promise.stable)
        elif record.kind == Kind.VIEW:
            self.new_view = msgspec.msgpack.decode(record.data, type=NewView)
        elif record.kind not in {Kind.BATCH, Kind.STAGE}:
            raise InvariantError(f"pbft log: a record of kind {record.kind} in slot {record.index}")
        elif record.index > self.slots.stable and era_of(record.term) == era_of(self.view):
            self._recall(record)

    def _recall(self, record: Record) -> None:
        slot = self.slots.at(record.index)
        if record.kind == Kind.BATCH:
            digest = digest_of(record.data)
            slot.batches[digest] = record.data
        else:
            digest = record.data[1:]
            if record.data[:1] == _PREPARED:
                slot.prepared = Claim(record.index, record.term, digest)
                return
        slot.propose(record.term, digest)
        slot.take()

    def settle(self, snapshot: Snapshot) -> None:
        """The newest durable snapshot."""
        self.executed, self.found = snapshot.index, snapshot.members
        self.clients = Clients(snapshot.data)
        if self.promise is None:  # the group begins with it
            self.slots.discard(snapshot.index)


def began(new_view: NewView) -> Record:
    """A view begins: whoever missed that is told so after a restart, too."""
    return Record(Kind.VIEW, 0, new_view.view, ENCODER.encode(new_view))


def seen(claim: Claim) -> Record:
    """A view proposes again what is in the log."""
    return Record(Kind.STAGE, claim.slot, claim.view, _SEEN + claim.digest)


def prepared(claim: Claim) -> Record:
    """A slot is prepared."""
    return Record(Kind.STAGE, claim.slot, claim.view, _PREPARED + claim.digest)
