"""What Raft members say to each other: the calls of figure 2 of the extended paper, as messages."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import Record


class Vote(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """RequestVote. A trial (dissertation, 9.6) asks who would vote for us in `term`, and changes nothing."""

    term: int
    last_index: int
    last_term: int
    is_trial: bool = False
    is_transfer: bool = False  # the leader asked for it: to have heard of a leader is no reason to refuse


class Voted(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Answer to `Vote`. Of a trial that is granted: the term asked for."""

    term: int
    is_granted: bool
    is_trial: bool = False


class Append(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """AppendEntries; without entries it is a heartbeat."""

    term: int
    previous_index: int
    previous_term: int
    committed: int
    round: int  # of heartbeats: the answer names it, and so proves when the leader was still one
    entries: tuple[Record, ...] = ()
    losses: int = 0  # of the receiver's log, as the leader knows; see `Appended`


class Appended(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Answer to `Append`. Accepted: entries up to `index` are durable and equal.

    Refused: the receiver's log may agree at `index`, where it has `hint_term`, and does not after it.
    """

    term: int
    index: int
    round: int
    is_refused: bool = False
    hint_term: int = 0
    losses: int = 0  # how often the receiver lost a part of its log: answers from before a loss are void


class TakeOver(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """TimeoutNow (dissertation, 3.10): begin an election at once."""

    term: int


class AskRead(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """A member asks the leader for an index to read at."""

    term: int
    id: int


class ReadAt(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Answer to `AskRead`; index 0: not now."""

    term: int
    id: int
    index: int


Message: TypeAlias = Vote | Voted | Append | Appended | TakeOver | AskRead | ReadAt
