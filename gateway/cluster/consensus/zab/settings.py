"""How patient a Zab member is, and how much it carries at once."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Times in ns. Without word of its leader or followers for `election_ns`, a member looks for one."""

    heartbeat_ns: int = 100_000_000
    election_ns: int = 1_000_000_000
    settle_ns: int = 200_000_000  # that a better vote may still come, once a majority agrees
    counter_max: int = (1 << 32) - 1  # entries of one epoch; then a new one begins
    message_bytes: int = 1 << 20  # entries of one message, about; a larger one goes alone
    in_flight_max: int = 64  # messages with entries on their way to one member
    memory_bytes: int = 32 << 20  # entries kept in memory for members that are a little behind
    undecided_bytes: int = 64 << 20  # above it nothing is taken until some of it is decided
    apply_bytes: int = 4 << 20  # entries handed out at once
    reads_max: int = 10_000  # that wait for an answer
