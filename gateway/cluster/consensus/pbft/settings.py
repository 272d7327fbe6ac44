"""How patient a PBFT member is, and how much it carries at once."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Times in ns. A primary that lets a request wait for `election_ns` is given up.

    `interval`, `window`, `memory_bytes` and `skew_ms` must be the same on every member.
    """

    heartbeat_ns: int = 100_000_000  # how often members tell where they stand, and send again what is missing
    election_ns: int = 1_000_000_000  # doubled with each view that decides nothing, up to 64 times
    interval: int = 128  # slots from checkpoint to checkpoint (section 4.3: for example 100)
    window: int = 256  # slots above the last stable checkpoint that are taken: `k` of section 4.3
    skew_ms: int = 10_000  # how far the time that a primary gives a batch may be from a member's own clock
    batch_bytes: int = 1 << 20  # requests of one slot, about; a larger one goes alone
    request_bytes: int = 4 << 20  # commands of one request; a larger one is not taken
    requests_max: int = 1_000  # of one client, waiting to be executed
    client_bytes: int = 16 << 20  # commands of these: what goes beyond is not taken
    flight: int = 8  # requests of a member and slots of a primary under way: then the next ones gather
    waiting_max: int = 10_000  # commands that wait to be put into a request
    memory_bytes: int = 64 << 20  # of batches above the last stable checkpoint: a primary waits there
