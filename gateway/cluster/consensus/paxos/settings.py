"""Timeouts and size limits of a Multi-Paxos member."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Multi-Paxos settings. Times are in nanoseconds.

    A member starts an election after one to two times `election_ns` without a leader.
    """

    heartbeat_ns: int = 100_000_000
    election_ns: int = 1_000_000_000
    # slots that may be proposed ahead of the commit index; also the delay of a membership change
    window: int = 512
    # approximate size of the entries in one message; a larger entry is sent alone
    message_bytes: int = 1 << 20
    undecided_bytes: int = 64 << 20  # proposals are rejected while more than this is undecided
    apply_entries: int = 10_000  # maximum number of entries handed out for applying at once
    reads_max: int = 10_000  # maximum number of pending reads
