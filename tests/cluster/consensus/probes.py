"""Probe messages that reveal whether a member remembers its earlier promises.

A probe need not occur in the run under test. It could arrive at any moment, so the response must never
contradict an earlier message.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final, TypeAlias

import msgspec

from gateway.cluster.consensus.paxos import messages as paxos
from gateway.cluster.consensus.paxos.slots import ballot_of, round_of
from gateway.cluster.consensus.raft import messages as raft
from gateway.cluster.consensus.strategy import Audit, NodeId, Record
from gateway.cluster.consensus.zab import messages as zab

Probe: TypeAlias = tuple[NodeId, Any]
"""The sender and the message."""

FAR: Final = 1 << 40
WORST: Final = {"is_granted": True, "is_promise": True, "is_refused": False, "is_behind": False}
TERMS: Final = ("epoch", "ballot", "term")  # order matters: in Zab, `term` is the term of an entry


def raft_probes(audit: Audit, others: list[NodeId], newest_term: int) -> Iterator[Probe]:
    """Yield a vote request from every other member for each term in which the member may have voted."""
    for term in range(max(audit.term, 1), newest_term + 1):
        for other in others:
            yield other, raft.Vote(term, FAR, FAR, False, is_transfer=True)


def paxos_probes(audit: Audit, others: list[NodeId], newest_term: int) -> Iterator[Probe]:
    """Yield prepares with ballots below and above the promised one; the latter reveal all accepted values."""
    for round_ in range(max(1, round_of(newest_term) - 2), round_of(newest_term) + 2):
        for other in others:
            yield other, paxos.Prepare(ballot_of(round_, other), audit.committed + 1, is_transfer=True)
    record = Record(0, audit.committed + 1, ballot_of(1, others[0]), b"late")
    yield others[0], paxos.Accept(record.term, 0, 0, (record,))


def zab_probes(audit: Audit, others: list[NodeId], newest_term: int) -> Iterator[Probe]:
    """Yield messages in which every other member claims leadership and proposes an epoch."""
    for other in others:
        vote = zab.Vote(FAR, FAR, other)
        for epoch in range(max(1, audit.term - 1), newest_term + 1):
            yield other, zab.Notification(FAR, vote, zab.PeerState.LEADING)
            yield other, zab.NewEpoch(epoch)


PROBES: Final[dict[str, Callable[[Audit, list[NodeId], int], Iterator[Probe]]]] = {
    "raft": raft_probes,
    "paxos": paxos_probes,
    "zab": zab_probes,
}


def stale_variant(message: Any, term: int, last: int) -> Any | None:
    """Return the worst-case variant of `message` from an earlier term, or None if it has no term.

    The recipient must ignore such a stale message. `last` is the highest index that any member has.
    """
    name = next((name for name in TERMS if hasattr(message, name)), "")
    if not name or getattr(message, "is_trial", False):
        return None
    changed: dict[str, Any] = {name: term}
    if hasattr(message, "entries"):
        previous = getattr(message, "previous_index", getattr(message, "committed", 0))
        indexes = [entry.index for entry in message.entries] or [previous + 1]
        changed["entries"] = tuple(Record(0, index, term, b"past") for index in indexes)
        changed["committed"] = indexes[-1]
    elif hasattr(message, "slots"):
        changed["slots"] = tuple(range(max(1, last - 3), last + 1))
    elif hasattr(message, "round") and hasattr(message, "index"):
        changed["index"] = last
    changed |= {field: worst for field, worst in WORST.items() if hasattr(message, field)}
    return msgspec.structs.replace(message, **changed)


def term_in(message: Any) -> int:
    """Return the term, ballot or epoch of a message, or 0 if it has none."""
    for name in TERMS:
        if (term := getattr(message, name, None)) is not None:
            return int(term)
    return 0
