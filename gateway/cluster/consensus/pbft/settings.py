"""Timeouts and size limits of a PBFT member."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """PBFT settings. Times are in nanoseconds.

    A primary that leaves a request pending for `election_ns` is replaced. `interval`, `window`,
    `memory_bytes` and `skew_ms` must be the same on every member.
    """

    heartbeat_ns: int = 100_000_000  # interval for status messages and retransmissions
    election_ns: int = 1_000_000_000  # doubles with each view that decides nothing, up to 64 times the value
    interval: int = 128  # slots between checkpoints (section 4.3 suggests 100)
    window: int = 256  # slots accepted above the last stable checkpoint: `k` in section 4.3
    skew_ms: int = 10_000  # maximum difference between a batch's timestamp and the local clock
    batch_bytes: int = 1 << 20  # approximate size of one batch; a larger request gets its own slot
    request_bytes: int = 4 << 20  # maximum size of one request; larger ones are rejected
    requests_max: int = 1_000  # maximum number of pending requests per client
    client_bytes: int = 16 << 20  # maximum total size of the pending requests per client
    flight: int = 8  # maximum in-flight requests per member and slots per primary; more are batched
    waiting_max: int = 10_000  # maximum number of commands waiting to be put into a request
    memory_bytes: int = 64 << 20  # size of the batches above the stable checkpoint at which a primary pauses
