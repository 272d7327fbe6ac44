"""Transcript formatting for each algorithm, in the terminology of its paper."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import msgspec

from gateway.cluster.algorithm import Algorithm
from gateway.cluster.algorithms.raft import RaftAlgorithm
from gateway.cluster.consensus.paxos import messages as paxos_messages
from gateway.cluster.consensus.paxos.slots import ENDLESS, leader_of, round_of
from gateway.cluster.consensus.raft.messages import Append, Appended, TimeoutNow, Vote, Voted
from gateway.cluster.consensus.raft.saved import Promise
from gateway.cluster.consensus.raft.settings import Settings
from gateway.cluster.consensus.strategy import ENTRY_KIND_MAX, Kind, Members, NodeId, Record
from gateway.cluster.consensus.zab import messages as zab_messages
from gateway.cluster.consensus.zab.saved import Accepted
from tests.cluster.consensus.invariants import Invariants, RaftInvariants
from tests.cluster.consensus.paxos_invariants import PaxosInvariants
from tests.cluster.consensus.zab_invariants import ZabInvariants
from tests.simulation.algorithms import paxos, zab


class Dialect(NamedTuple):
    """The algorithm-specific parts of a `Stage`."""

    algorithm: Callable[..., Algorithm]
    laws: Callable[..., Invariants]  # builds the invariant checker from a name and the settings
    say: Callable[[Any], str]  # formats a message
    state: Callable[[Record], str]  # formats a `Kind.STATE` record
    election: tuple[type, ...]  # message types used in leader election
    term: Callable[[int], str] = str

    def entry(self, record: Record) -> str:
        """Format an entry's position and content."""
        return entry_text(record, self.term)


def entry_text(entry: Record, term: Callable[[int], str] = str) -> str:
    """Format an entry's index, term and content."""
    position = f"{entry.index}/{term(entry.term)}"
    if entry.kind == Kind.MEMBERS:
        members = msgspec.msgpack.decode(entry.data, type=Members)
        parts = [f"voters {_numbers(members.voters)}"]
        parts += [f"before {_numbers(members.outgoing)}"] * bool(members.outgoing)
        parts += [f"learners {_numbers(members.learners)}"] * bool(members.learners)
        return f"{position} {', '.join(parts)}"
    return f"{position} {entry.data.decode() or '-'}" if entry.kind <= ENTRY_KIND_MAX else f"{position} ?"


def _numbers(numbers: Iterable[NodeId]) -> str:
    return " ".join(map(str, numbers))


def raft_text(message: Any) -> str:
    """Format a Raft message briefly, in the paper's terminology."""
    if isinstance(message, Vote):
        kind = "would you vote" if message.is_trial else "vote"
        return f"{kind} in term {message.term}, my log ends at {message.last_index}/{message.last_term}"
    if isinstance(message, Voted):
        return f"{'yes' if message.is_granted else 'no'}, term {message.term}"
    if isinstance(message, Append):
        entries = ", ".join(map(entry_text, message.entries))
        action = f"append {entries}" if entries else "heartbeat"
        position = f"behind {message.previous_index}/{message.previous_term}"
        return f"{action} {position}, decided {message.committed}, term {message.term}"
    if isinstance(message, Appended):
        if message.is_refused:
            return f"refused, perhaps behind {message.index}/{message.hint_term}, term {message.term}"
        return f"have {message.index}, term {message.term}"
    if isinstance(message, TimeoutNow):
        return f"take over, term {message.term}"
    return str(message)


def _laws(kind: Callable[..., Invariants], *keys: str) -> Callable[..., Invariants]:
    """Return a factory for `kind` that passes on only the settings named in `keys`."""
    return lambda name, **given: kind(name, **{key: given[key] for key in keys if key in given})


def _raft_state(record: Record) -> str:
    promise = msgspec.msgpack.decode(record.data, type=Promise)
    vote = f", voted for {promise.voted_for}" if promise.voted_for else ""
    quarantine = ", votes for nobody" if promise.is_quarantined else ""
    return f"term {record.term}{vote}{quarantine}"


RAFT = Dialect(
    lambda **settings: RaftAlgorithm(Settings(**settings)),
    _laws(RaftInvariants),
    raft_text,
    _raft_state,
    (Vote, Voted),
)


def ballot_text(ballot: int) -> str:
    """Format a ballot as its round and its owner."""
    return f"{round_of(ballot)}.{leader_of(ballot)}"


def _slot(record: Record) -> str:
    return entry_text(record, ballot_text)


def paxos_text(message: Any) -> str:
    """Format a Multi-Paxos message (phases 1a to 2b, for many slots at once)."""
    ballot = ballot_text(message.ballot)
    if isinstance(message, paxos_messages.Prepare):
        return f"prepare {ballot} from slot {message.first}"
    if isinstance(message, paxos_messages.Promise):
        upto = "" if message.upto == ENDLESS else f" up to {message.upto}"
        accepted = ", ".join(map(_slot, message.accepted)) or "nothing"
        return f"promise {ballot}, accepted{upto}: {accepted}"
    if isinstance(message, paxos_messages.Accept):
        action = ", ".join(map(_slot, message.entries))
        return f"accept {action}" if action else f"heartbeat of {ballot}, decided {message.committed}"
    if isinstance(message, paxos_messages.Accepted):
        slots = f"accepted {_numbers(message.slots)} in" if message.slots else "follow"
        return f"{slots} {ballot}, decided {message.committed}"
    if isinstance(message, paxos_messages.Outbid):
        return f"no, {ballot} is higher"
    return f"{type(message).__name__.lower()} {ballot}"


PAXOS = Dialect(
    paxos,
    _laws(PaxosInvariants, "window"),
    paxos_text,
    lambda record: f"ballot {ballot_text(record.term)}",
    (paxos_messages.Prepare, paxos_messages.Promise),
    ballot_text,
)


def zab_text(message: Any) -> str:
    """Format a Zab message (phases 0 to 3)."""
    if isinstance(message, zab_messages.Notification):
        vote = message.vote
        if message.standing is not zab_messages.PeerState.LOOKING:
            return f"{message.standing.name.lower()}, leader is {vote.leader}"
        return f"round {message.round}: {vote.leader} should lead, who has {vote.index}/{vote.epoch}"
    if isinstance(message, zab_messages.FollowerInfo):
        return f"CEPOCH {message.accepted}"
    if isinstance(message, zab_messages.NewEpoch):
        return f"NEWEPOCH {message.epoch}"
    if isinstance(message, zab_messages.AckEpoch):
        promise = "" if message.is_promise else ", promised to another"
        return f"ACK-E {message.epoch}, my history ends at {message.last_index}/{message.last_term}{promise}"
    if isinstance(message, zab_messages.HandOver):
        return f"epoch {message.epoch} ends, {message.to} goes on"
    if isinstance(message, zab_messages.Propose):
        entries = ", ".join(map(entry_text, message.entries))
        action = f"propose {entries}" if entries else "heartbeat"
        return (
            f"{action} behind {message.previous_index}/{message.previous_term}, decided {message.committed}"
        )
    if isinstance(message, zab_messages.Ack):
        return f"{'differ, perhaps behind' if message.is_behind else 'ack'} {message.index}"
    return f"{type(message).__name__.lower()} {message.epoch}"


def _zab_state(record: Record) -> str:
    accepted = msgspec.msgpack.decode(record.data, type=Accepted)
    return f"epoch {record.term} of {accepted.leader}"


ZAB = Dialect(
    zab,
    _laws(ZabInvariants, "counter_max"),
    zab_text,
    _zab_state,
    (zab_messages.Notification, zab_messages.FollowerInfo, zab_messages.NewEpoch, zab_messages.AckEpoch),
)
