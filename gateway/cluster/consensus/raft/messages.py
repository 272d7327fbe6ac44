"""Raft messages: the RPCs in figure 2 of the extended paper."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import Record


class Vote(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """RequestVote.

    With `is_trial` it is a pre-vote for `term`, which changes no state (dissertation, 9.6).
    """

    term: int
    last_index: int
    last_term: int
    is_trial: bool = False
    is_transfer: bool = False  # leadership transfer: vote even if the current leader is still alive


class Voted(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Response to `Vote`. A granted pre-vote carries the requested term."""

    term: int
    is_granted: bool
    is_trial: bool = False


class Append(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """AppendEntries. Without entries it is a heartbeat."""

    term: int
    previous_index: int
    previous_term: int
    committed: int
    round: int  # heartbeat round, echoed in the response to prove when the sender was still the leader
    entries: tuple[Record, ...] = ()
    losses: int = 0  # the receiver's log loss count, as known to the leader; see `Appended`


class Appended(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Response to `Append`. If accepted, the entries up to `index` are durable and match the leader's.

    If rejected, the follower's log may match at `index`, where it has `hint_term`, but not after it.
    """

    term: int
    index: int
    round: int
    is_refused: bool = False
    hint_term: int = 0
    # number of times the follower lost part of its log; responses from before a loss are void
    losses: int = 0


class TimeoutNow(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """TimeoutNow (dissertation, 3.10): the receiver should start an election immediately."""

    term: int


class ReadIndexRequest(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """A member's request to the leader for a read index."""

    term: int
    id: int


class ReadIndexResponse(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Response to `ReadIndexRequest`. Index 0 means that the read cannot be served now."""

    term: int
    id: int
    index: int


Message: TypeAlias = Vote | Voted | Append | Appended | TimeoutNow | ReadIndexRequest | ReadIndexResponse
