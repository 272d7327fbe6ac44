"""Tracks the machine's boots, to correct timestamps that were recorded before the clock was set.

A machine without a clock battery starts in the wrong year. Each record has the monotonic time of its boot,
and the boot is anchored to the wall clock once that is synchronised, so the record can be dated afterwards.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from gateway.core.batch import Batch
from gateway.core.clock_grace import GRACE_NS, NO_GRACE, NOT_STARTED
from gateway.core.quality import CLOCK_NOT_SYNCHRONISED, DATED_LATER, SPAN_START, Quality

# Limit (Journal): Boots for which the journal can correct timestamps.
# Beyond: Values of older boots are no longer corrected.
BOOTS_MAX: Final = 64  # records of older boots are no longer corrected
# Suffixes of `Boot.boot_id`, which releases up to 0.3.0 do not write: see `Boots.entry_id`.
_QUERIED: Final = "+"
_UNDETERMINED: Final = "?"


class Boot(msgspec.Struct, array_like=True, frozen=True):
    """One boot: its journal epochs and its clock anchor. `wall_ns` is 0 until it is anchored."""

    boot_id: str
    first_epoch: int
    last_epoch: int
    monotonic_ns: int = 0
    wall_ns: int = 0


class Boots:
    """The known boots.

    `merge`, `start_epoch` and `anchor` must run on the owner's thread; `correct_time` is thread-safe.
    """

    def __init__(self) -> None:
        self.known: tuple[Boot, ...] = ()  # oldest first

    def merge(self, recorded: Iterable[Boot]) -> None:
        """Add the earlier boots that are recorded in a log."""
        boots = {boot.boot_id: boot for boot in self.known}
        for boot in recorded:
            other = boots.get(boot.boot_id, boot)
            anchored = other if other.wall_ns else boot
            boots[boot.boot_id] = msgspec.structs.replace(
                anchored,
                first_epoch=min(boot.first_epoch, other.first_epoch),
                last_epoch=max(boot.last_epoch, other.last_epoch),
            )
        self.known = tuple(sorted(boots.values(), key=lambda boot: boot.first_epoch))[-BOOTS_MAX:]

    def entry_id(self, boot_id: str, *, can_query_clock: bool) -> str:
        """Return the id under which a new run is recorded.

        Runs that cannot query the clock's state, and those of earlier releases, do not share the anchor of
        later runs. Their times were probably right, and any pause of the machine since then would move them.
        """
        if can_query_clock:
            return boot_id + _QUERIED
        # An old unit may outlast `BOOTS_MAX` boots, and the evidence of the upgrade must too.
        return boot_id if grace_end_ns(self.known) == NOT_STARTED else boot_id + _UNDETERMINED

    def start_epoch(self, boot_id: str, epoch: int) -> None:
        """Record that an epoch starts in this boot."""
        self.merge([Boot(boot_id, epoch, epoch)])

    def is_anchored(self, boot_id: str) -> bool:
        """Return whether the boot has a clock anchor, so that its records can be dated."""
        return any(boot.boot_id == boot_id and boot.wall_ns for boot in self.known)

    def anchor(self, boot_id: str, *, monotonic_ns: int, wall_ns: int) -> None:
        """Anchor a boot to the synchronised wall clock. Only the first anchor is kept."""
        self.known = tuple(
            msgspec.structs.replace(boot, monotonic_ns=monotonic_ns, wall_ns=wall_ns)
            if boot.boot_id == boot_id and not boot.wall_ns
            else boot
            for boot in self.known
        )

    def started_ns(self, epoch: int) -> int | None:
        """Return the wall-clock start time of an epoch's boot, or None if it is unknown."""
        boot = next(
            (candidate for candidate in self.known if candidate.first_epoch <= epoch <= candidate.last_epoch),
            None,
        )
        return None if boot is None or not boot.wall_ns else boot.wall_ns - boot.monotonic_ns

    def correct_time(self, batch: Batch) -> None:
        """Set `dated_ns` of a batch that was received before the clock was synchronised.

        `received_ns` is unchanged.
        """
        quality = batch.time_quality
        if not batch.monotonic_ns or batch.dated_ns is not None:
            return
        source = batch.source_time_ns
        if isinstance(quality, tuple):
            times = source if isinstance(source, tuple) else (source,) * len(quality)
            doubtful = [
                time is None and bool(row_quality & CLOCK_NOT_SYNCHRONISED)
                for row_quality, time in zip(quality, times, strict=True)
            ]
            if not any(doubtful):
                return
        elif not quality & CLOCK_NOT_SYNCHRONISED or (source is not None and not quality & SPAN_START):
            return
        started_ns = self.started_ns(batch.epoch)
        if started_ns is None:
            return
        batch.dated_ns = started_ns + batch.monotonic_ns
        if isinstance(quality, tuple):
            pairs = zip(quality, doubtful, strict=True)
            batch.time_quality = tuple(
                [
                    corrected_quality(row_quality) if is_doubtful else row_quality
                    for row_quality, is_doubtful in pairs
                ]
            )
        else:
            batch.time_quality = corrected_quality(quality)
            if source is not None:  # the start of a span, by the gateway's clock
                by_ns = batch.dated_ns - batch.received_ns
                if isinstance(source, int):
                    batch.source_time_ns = source + by_ns
                else:
                    batch.source_time_ns = tuple([None if time is None else time + by_ns for time in source])


def grace_end_ns(boots: Sequence[Boot]) -> int:
    """Return `ClockGrace.end_ns` for a journal's boots, which are ordered oldest first.

    A site has the period if it began with a release up to 0.3.0, which never saw a synchronised clock. The
    period starts at the first anchor.
    """
    suffixes = (_QUERIED, _UNDETERMINED)
    if not boots or boots[0].boot_id.endswith(suffixes):
        return NO_GRACE
    anchored = [boot for boot in boots if boot.wall_ns]
    if not anchored:
        return NOT_STARTED
    return anchored[0].wall_ns + GRACE_NS if anchored[0].boot_id.endswith(suffixes) else NO_GRACE


def corrected_quality(quality: Quality) -> Quality:
    """Return the quality of a timestamp after its correction."""
    return quality & ~CLOCK_NOT_SYNCHRONISED | DATED_LATER
