"""PBFT state recovered from a member's log, including the stage that each slot reached."""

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
    """The data of a member's `Kind.STATE` record. The view is stored in the record itself."""

    is_active: bool  # False while a view change to that view is in progress
    reserved: int  # timestamps up to this one may have been used
    stable: int
    proof: tuple[Checkpoint, ...]
    origin: int  # slot after which the group started: 0, or the index of its initial snapshot
    wanted: int  # the lowest view that this member has said it wants to be in
    voters: tuple[NodeId, ...]
    ended: tuple[Checkpoint, ...]  # final state of the previous era, signed by its members


class Saved:
    """PBFT state recovered from a member's log. Implements `LogReplay`."""

    def __init__(self, members: Members, *, window: int) -> None:
        self.members: Final = members
        self.view = 0
        self.promise: Promise | None = None
        self.new_view: NewView | None = None  # the message that started the most recent view, if known
        self.slots: Final = Slots(window)
        self.executed = 0
        self.clients = Clients()
        self.snapshot_members: Members = members  # membership in the newest snapshot

    def first_promise(self) -> Promise:
        """Return the initial state record for a new group, whose members all start from the
        same known state.
        """
        voters = tuple(sorted(self.members.voters))
        return Promise(True, 0, self.executed, (), self.executed, 0, voters, ())

    def start_era(
        self, executed: int, clients: Clients, *, reserved: int, ended: tuple[Checkpoint, ...]
    ) -> None:
        """Initialise the state for a new era, from its first state or a later one."""
        self.view, self.executed, self.clients = first_view(clients.roll.era), executed, clients
        voters, origin = tuple(sorted(self.members.voters)), clients.roll.origin
        self.promise = Promise(True, reserved, origin, (), origin, self.view, voters, ended)
        self.slots.discard(origin)

    def add(self, record: Record) -> None:
        """Replay one record, oldest first. Raise `InvariantError` if it is not a PBFT record."""
        if record.kind == Kind.STATE:
            if era_of(record.term) > era_of(self.view):
                self.slots.clear()
            self.view = record.term
            self.promise = msgspec.msgpack.decode(record.data, type=Promise)
            self.slots.discard(self.promise.stable)
        elif record.kind == Kind.VIEW:
            self.new_view = msgspec.msgpack.decode(record.data, type=NewView)
        elif record.kind not in {Kind.BATCH, Kind.STAGE}:
            raise InvariantError(f"pbft log: unexpected record of kind {record.kind} in slot {record.index}")
        elif record.index > self.slots.stable and era_of(record.term) == era_of(self.view):
            self._replay_slot_record(record)

    def _replay_slot_record(self, record: Record) -> None:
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
        slot.accept()

    def apply_snapshot(self, snapshot: Snapshot) -> None:
        """Apply the newest durable snapshot to the recovered state."""
        self.executed, self.snapshot_members = snapshot.index, snapshot.members
        self.clients = Clients(snapshot.data)
        if self.promise is None:  # the group starts from this snapshot
            self.slots.discard(snapshot.index)


def new_view_record(new_view: NewView) -> Record:
    """Return the log record for the start of a view, kept so that it can be resent after a restart."""
    return Record(Kind.VIEW, 0, new_view.view, ENCODER.encode(new_view))


def seen_record(claim: Claim) -> Record:
    """Return the log record for a new view's proposal of a batch that is already in the log."""
    return Record(Kind.STAGE, claim.slot, claim.view, _SEEN + claim.digest)


def prepared_record(claim: Claim) -> Record:
    """Return the log record that marks a slot as prepared."""
    return Record(Kind.STAGE, claim.slot, claim.view, _PREPARED + claim.digest)
