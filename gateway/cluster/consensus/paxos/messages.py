"""Multi-Paxos messages. Phase 1 covers all slots at once; a phase 2 message can carry many slots."""

from __future__ import annotations

from typing import TypeAlias

import msgspec

from gateway.cluster.consensus.strategy import Record


class Prepare(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Phase 1a request for all slots from `first` onwards."""

    ballot: int
    first: int
    is_transfer: bool = False  # leadership transfer: respond even if the current leader is still alive


class Promise(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Phase 1b response: the proposals accepted in slots `first` to `upto`.

    Later slots are requested next. `committed` is the sender's commit index, so that no member falls behind
    it.
    """

    ballot: int
    committed: int
    first: int
    upto: int  # `slots.ENDLESS` means all remaining slots
    accepted: tuple[Record, ...]


class Accept(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Phase 2a request for `entries`, all in this ballot. Without entries it is a heartbeat.

    All slots up to `committed` are decided. `round` is echoed in the response, which proves that the sender
    was still the leader at that time.
    """

    ballot: int
    committed: int
    round: int
    entries: tuple[Record, ...] = ()


class Accepted(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Phase 2b response: `slots` are durably accepted. `committed` is the sender's gap-free commit index."""

    ballot: int
    slots: tuple[int, ...]
    committed: int
    round: int


class Outbid(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Rejection: the sender has promised a higher ballot."""

    ballot: int


class TransferLeadership(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """Leadership transfer: the receiver should start phase 1 immediately."""

    ballot: int


class ReadIndexRequest(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """A member's request to the leader for a read index."""

    ballot: int
    id: int


class ReadIndexResponse(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Response to `ReadIndexRequest`. Index 0 means that the read cannot be served now."""

    ballot: int
    id: int
    index: int


Message: TypeAlias = (
    Prepare | Promise | Accept | Accepted | Outbid | TransferLeadership | ReadIndexRequest | ReadIndexResponse
)
