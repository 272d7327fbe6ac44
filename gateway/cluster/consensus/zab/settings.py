"""Timeouts and size limits of a Zab member."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Zab settings. Times are in nanoseconds.

    A member starts an election after `election_ns` without contact from its leader or followers.
    """

    heartbeat_ns: int = 100_000_000
    election_ns: int = 1_000_000_000
    settle_ns: int = 200_000_000  # time to wait for a better vote once a majority agrees
    counter_max: int = (1 << 32) - 1  # maximum number of entries per epoch; then a new epoch starts
    # approximate size of the entries in one message; a larger entry is sent alone
    message_bytes: int = 1 << 20
    in_flight_max: int = 64  # maximum number of unacknowledged messages with entries per member
    memory_bytes: int = 32 << 20  # size of the entries kept in memory for slightly lagging members
    undecided_bytes: int = 64 << 20  # proposals are rejected while more than this is uncommitted
    apply_bytes: int = 4 << 20  # maximum size of the entries handed out for applying at once
    reads_max: int = 10_000  # maximum number of pending reads
