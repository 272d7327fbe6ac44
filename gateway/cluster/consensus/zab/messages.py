"""Zab messages for leader election, discovery, synchronisation and broadcast.

Names in quotes are from Junqueira, Reed and Serafini, "Zab: High-performance broadcast for primary-backup
systems" (2011).
"""

from __future__ import annotations

import enum
from typing import TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import Record


class PeerState(enum.IntEnum):
    """A member's role: looking for a leader, following or leading."""

    LOOKING = 0
    FOLLOWING = 1
    LEADING = 2


class Vote(msgspec.Struct, frozen=True, array_like=True, order=True):
    """A vote for a leader. Votes are ordered by the candidate's newest history, then by its ID."""

    epoch: int  # epoch of the candidate's last entry
    index: int
    leader: int


class Notification(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A vote in an election round, or a report of the sender's current leader."""

    round: int
    vote: Vote
    standing: PeerState


class FollowerInfo(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The last epoch that a follower accepted: "CEPOCH"."""

    accepted: int


class NewEpoch(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """The new epoch that the leader proposes: "NEWEPOCH"."""

    epoch: int


class AckEpoch(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """A follower's promise to accept no lower epoch, with the end of its history: "ACK-E".

    An epoch is promised to one leader only. For another leader that uses the same number, `is_promise` is
    false: that leader may synchronise the follower but must not count it.
    """

    epoch: int
    last_term: int
    last_index: int
    is_promise: bool = True


class HandOver(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """Notice that the leader is ending its epoch, and that followers should follow `to`
    without an election.
    """

    epoch: int
    to: int


class Propose(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """History entries to synchronise a follower, then new proposals. Without entries it is a heartbeat.

    The first entry of an epoch is its "NEWLEADER": a follower that acknowledges it has the complete earlier
    history.
    """

    epoch: int
    previous_index: int
    previous_term: int
    committed: int
    round: int
    entries: tuple[Record, ...] = ()


class Ack(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Acknowledgement that the entries up to `index` are durable.

    `is_behind` means that the `Propose` started after `index`; `term` is then the term of `index`.
    """

    epoch: int
    index: int
    round: int
    is_behind: bool = False
    term: int = 0


class ReadIndexRequest(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """A member's request to the leader for a read index."""

    epoch: int
    id: int


class ReadIndexResponse(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Response to `ReadIndexRequest`. Index 0 means that the read cannot be served now."""

    epoch: int
    id: int
    index: int


Message: TypeAlias = (
    Notification
    | FollowerInfo
    | NewEpoch
    | AckEpoch
    | HandOver
    | Propose
    | Ack
    | ReadIndexRequest
    | ReadIndexResponse
)
