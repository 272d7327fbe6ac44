"""What Multi-Paxos members say: phase 1 for all slots at once, phase 2 for many of them in one message."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import Record


class Prepare(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Phase 1a for every slot from `first` on."""

    ballot: int
    first: int
    is_transfer: bool = False  # the leader wants it: to have heard of a leader is no reason to be silent


class Promise(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Phase 1b: what was accepted in slots `first` to `upto`; what comes behind is asked for next.

    `committed`: decided here, so that nobody falls behind it.
    """

    ballot: int
    committed: int
    first: int
    upto: int  # `slots.ENDLESS`: in all that there are
    accepted: tuple[Record, ...]


class Accept(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Phase 2a for each of `entries`, all of this ballot; without any it is a heartbeat.

    Up to `committed` everything is decided. `round` comes back, and so proves when this leader still was one.
    """

    ballot: int
    committed: int
    round: int
    entries: tuple[Record, ...] = ()


class Accepted(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Phase 2b: these slots, durably. `committed`: applied in order up to there."""

    ballot: int
    slots: tuple[int, ...]
    committed: int
    round: int


class Outbid(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """A higher ballot was promised."""

    ballot: int


class TakeOver(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Begin phase 1 at once."""

    ballot: int


class AskRead(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """A member asks the leader for an index to read at."""

    ballot: int
    id: int


class ReadAt(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Answer to `AskRead`; index 0: not now."""

    ballot: int
    id: int
    index: int


Message: TypeAlias = Prepare | Promise | Accept | Accepted | Outbid | TakeOver | AskRead | ReadAt
