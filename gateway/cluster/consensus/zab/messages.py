"""What Zab members say: to find a leader, to agree on an epoch, to become equal, and to broadcast.

Names in quotes are those of Junqueira, Reed and Serafini, "Zab: High-performance broadcast for primary-backup
systems" (2011).
"""

from __future__ import annotations

import enum
from typing import TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import Record


class Standing(enum.IntEnum):
    """What a member is doing."""

    LOOKING = 0
    FOLLOWING = 1
    LEADING = 2


class Vote(msgspec.Struct, frozen=True, array_like=True, order=True):
    """Who should lead: the one with the newest history, then the highest number."""

    epoch: int  # of his last entry
    index: int
    leader: int


class Notification(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A vote in a round of the election, or word of whom one follows already."""

    round: int
    vote: Vote
    standing: Standing


class FollowerInfo(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """The last epoch that a follower accepted: "CEPOCH"."""

    accepted: int


class NewEpoch(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """The epoch that is to begin: "NEWEPOCH"."""

    epoch: int


class AckEpoch(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Nothing of a lower epoch will be accepted, and my history ends there: "ACK-E".

    An epoch is acknowledged to one leader only. To another one that uses the same number, `is_promise` is
    false: it may make this follower equal, and not count it.
    """

    epoch: int
    last_term: int
    last_index: int
    is_promise: bool = True


class HandOver(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """The leader of this epoch ends it, and says who goes on: follow him, without an election."""

    epoch: int
    to: int


class Propose(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """History for a follower that is to become equal, and proposals after that; without entries a heartbeat.

    The first entry of an epoch is its "NEWLEADER": whoever acknowledges it has the whole history before it.
    """

    epoch: int
    previous_index: int
    previous_term: int
    committed: int
    round: int
    entries: tuple[Record, ...] = ()


class Ack(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Durable up to `index`. `is_behind`: the message began later than that; `term` is that of `index`."""

    epoch: int
    index: int
    round: int
    is_behind: bool = False
    term: int = 0


class AskRead(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """A member asks the leader for an index to read at."""

    epoch: int
    id: int


class ReadAt(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Answer to `AskRead`; index 0: not now."""

    epoch: int
    id: int
    index: int


Message: TypeAlias = (
    Notification | FollowerInfo | NewEpoch | AckEpoch | HandOver | Propose | Ack | AskRead | ReadAt
)
