"""What may be asked of a member at any moment, so that it shows whether it remembers what it said.

Nobody has to ask it in the run that is looked at: whoever could have, must have got an answer that
contradicts no word given before.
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

Question: TypeAlias = tuple[NodeId, Any]
"""Who asks, and what."""

FAR: Final = 1 << 40
WORST: Final = {"is_granted": True, "is_promise": True, "is_refused": False, "is_behind": False}
TERMS: Final = ("epoch", "ballot", "term")  # in this order: Zab's `term` is that of an entry


def of_raft(told: Audit, others: list[NodeId], known: int) -> Iterator[Question]:
    """Everybody wants its vote, in each term that it may have voted in."""
    for term in range(max(told.term, 1), known + 1):
        for other in others:
            yield other, raft.Vote(term, FAR, FAR, False, is_transfer=True)


def of_paxos(told: Audit, others: list[NodeId], known: int) -> Iterator[Question]:
    """A lower ballot than it promised, then a higher one, which wants to know all that it accepted."""
    for round_ in range(max(1, round_of(known) - 2), round_of(known) + 2):
        for other in others:
            yield other, paxos.Prepare(ballot_of(round_, other), told.committed + 1, is_transfer=True)
    record = Record(0, told.committed + 1, ballot_of(1, others[0]), b"late")
    yield others[0], paxos.Accept(record.term, 0, 0, (record,))


def of_zab(told: Audit, others: list[NodeId], known: int) -> Iterator[Question]:
    """Everybody says that he leads, and wants an epoch acknowledged."""
    for other in others:
        vote = zab.Vote(FAR, FAR, other)
        for epoch in range(max(1, told.term - 1), known + 1):
            yield other, zab.Notification(FAR, vote, zab.Standing.LEADING)
            yield other, zab.NewEpoch(epoch)


QUESTIONS: Final[dict[str, Callable[[Audit, list[NodeId], int], Iterator[Question]]]] = {
    "raft": of_raft,
    "paxos": of_paxos,
    "zab": of_zab,
}


def from_the_past(message: Any, term: int, last: int) -> Any | None:
    """What the same sender may have said in an earlier term, at its worst; None for what has no term.

    Whoever gets it late must not care what it says. `last`: the newest entry that anybody has.
    """
    name = next((name for name in TERMS if hasattr(message, name)), "")
    if not name or getattr(message, "is_trial", False):
        return None
    changed: dict[str, Any] = {name: term}
    if hasattr(message, "entries"):
        behind = getattr(message, "previous_index", getattr(message, "committed", 0))
        places = [entry.index for entry in message.entries] or [behind + 1]
        changed["entries"] = tuple(Record(0, place, term, b"past") for place in places)
        changed["committed"] = places[-1]
    elif hasattr(message, "slots"):
        changed["slots"] = tuple(range(max(1, last - 3), last + 1))
    elif hasattr(message, "round") and hasattr(message, "index"):
        changed["index"] = last
    changed |= {word: worst for word, worst in WORST.items() if hasattr(message, word)}
    return msgspec.structs.replace(message, **changed)


def term_in(message: Any) -> int:
    """Of which term, ballot or epoch a message is; 0 where it is of none."""
    for name in TERMS:
        if (term := getattr(message, name, None)) is not None:
            return int(term)
    return 0
