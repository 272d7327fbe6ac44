"""How patient a Multi-Paxos member is, and how much it carries at once."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Times in ns. Another member tries to lead after one to two `election_ns` without a leader."""

    heartbeat_ns: int = 100_000_000
    election_ns: int = 1_000_000_000
    window: int = 512  # slots proposed ahead of what is decided; new members hold so many slots later
    message_bytes: int = 1 << 20  # entries of one message, about; a larger one goes alone
    undecided_bytes: int = 64 << 20  # above it nothing is taken until some of it is decided
    apply_entries: int = 10_000  # handed out at once
    reads_max: int = 10_000  # that wait for an answer
