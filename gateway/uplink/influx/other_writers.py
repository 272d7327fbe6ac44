"""Bounds the timestamps that a crashed run, or the partner in a pair, may have written.

After a gap in what the uplink knows, the times of each tag up to a bound count as used. An event with such a
time gets an offset from a range that no other writer uses, and a mark if it may be stored already.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S

_RANGE_NS: Final = 10_000  # the offsets of one writer
_RANGES: Final = 98  # all within a millisecond; even, so that the gateways of a pair never share one
_OVERLAP_NS: Final = 60 * NS_PER_S  # after a takeover, a new event may be one that the partner has had too
_NEVER_NS: Final = 2**63 - 1
_LEAD_SLACK_NS: Final = 60 * NS_PER_S

PairRole: TypeAlias = tuple[int, int, bool]  # the epoch, the term, and whether the gateway is active


class Gap(msgspec.Struct, frozen=True):
    """The state after the last crash or change of role."""

    crashes: int = 0
    first_unsent: tuple[int, int] = (0, 0)  # epoch and seq; a crashed run may have sent earlier records
    role: PairRole | None = None
    shared_until_ns: int = 0  # the partner may also send the events that arrive until then

    @property
    def offset_ns(self) -> int:
        """The start of this writer's range."""
        parity = 0 if self.role is None else self.role[0] % 2  # of the epoch, which differs in a pair
        return _RANGE_NS * (1 + (2 * self.crashes + parity) % _RANGES)

    def is_resent(self, batch: Batch) -> bool:
        """Return whether a crashed run may have sent a record."""
        return (batch.epoch, batch.seq) < self.first_unsent

    def may_be_stored(self, batch: Batch, offset_ns: int) -> bool:
        """Return whether an event with this offset may also be stored with another."""
        return offset_ns >= _RANGE_NS and (self.is_resent(batch) or batch.time_ns() < self.shared_until_ns)


class OtherWriters:
    """The last gap, and the times that it has made unknown."""

    def __init__(self) -> None:
        self.gap: Gap | None = None
        self.bounds_ns: Final[dict[tuple[str, str, str], int]] = {}  # by stream, device and tag
        # By stream and device: no event was dated further ahead of its arrival.
        self.leads_ns: Final[dict[tuple[str, str], int]] = {}
        self._newest_ns: Final[dict[tuple[str, str], int]] = {}  # of the devices that have had a lead

    def on_crash(self, first_unsent: tuple[int, int]) -> None:
        """Begin a gap because the previous uplink has not saved its times."""
        gap = self.gap or Gap()
        self.gap = msgspec.structs.replace(gap, crashes=gap.crashes + 1, first_unsent=first_unsent)
        self.bounds_ns.clear()

    def on_role(self, role: PairRole | None, now_ns: int) -> None:
        """Begin a gap because the partner may have written."""
        until_ns = now_ns + _OVERLAP_NS if role is None or role[2] else _NEVER_NS
        self.gap = msgspec.structs.replace(self.gap or Gap(), role=role, shared_until_ns=until_ns)
        self.bounds_ns.clear()

    def bound_ns(self, series: tuple[str, str, str], time_ns: int, arrival_ns: int) -> int:
        """Return the newest time that a series may have had before the gap. Its first event decides."""
        return self.bounds_ns.setdefault(series, max(time_ns, arrival_ns + self.leads_ns.get(series[:2], 0)))

    def note_time(self, key: tuple[str, str], time_ns: int, arrival_ns: int) -> None:
        """Keep a device's lead above its times. It has a margin, because each change is written to disk."""
        lead_ns = self.leads_ns.get(key, 0)
        if lead_ns or time_ns > arrival_ns:
            newest_ns = self._newest_ns[key] = max(time_ns, self._newest_ns.get(key, arrival_ns + lead_ns))
            needed_ns = max(0, newest_ns - arrival_ns)
            if time_ns > arrival_ns + lead_ns or lead_ns > 2 * needed_ns + _LEAD_SLACK_NS:
                self.leads_ns[key] = needed_ns + min(needed_ns, NS_PER_S)
