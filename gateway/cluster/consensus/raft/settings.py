"""How patient a member is, and how much it carries at once."""

from __future__ import annotations

import msgspec


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Times in ns. Elections begin after one to two `election_ns` without a leader (section 5.2)."""

    heartbeat_ns: int = 100_000_000
    election_ns: int = 1_000_000_000
    message_bytes: int = 1 << 20  # entries of one message, about; a larger entry goes alone
    in_flight_max: int = 64  # messages with entries on their way to one member
    memory_bytes: int = 2 << 20  # entries kept in memory for members that are a little behind
    undecided_bytes: int = 64 << 20  # above it nothing is taken until some of it is decided
    apply_bytes: int = 4 << 20  # entries handed out at once
    reads_max: int = 10_000  # that wait for an answer
    lease_reads: bool = (
        False  # answer reads by time, without asking: needs clocks that keep within `drift_ppm`
    )
    drift_ppm: int = 50_000  # how much faster or slower than true time a clock may run: 5 %

    @property
    def lease_ns(self) -> int:
        """How long after a heartbeat was sent nobody else can lead, by the leader's own clock.

        A follower refuses votes for `election_ns` of its clock, which may run fast; the leader's may run
        slow.
        """
        million = 1_000_000
        return self.election_ns * (million - self.drift_ppm) // (million + self.drift_ppm)
