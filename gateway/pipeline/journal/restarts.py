"""Decides from when an event holds if the device dated it before the gateway's last restart."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise
from types import MappingProxyType
from typing import Final, NamedTuple, TypeAlias

from gateway.core.samples import Sample
from gateway.pipeline.journal.segment_index import NO_TIME, Run


class Downtime(NamedTuple):
    """The time before a run."""

    from_ns: int  # the end of the previous run
    started_ns: int  # earlier than that if the clock was set back
    unordered_ns: int  # up to this time, the runs so far are not in the order of their times

    @property
    def to_ns(self) -> int:
        """Its end."""
        return max(self.from_ns, self.started_ns)

    def displaces(self, sample: Sample) -> bool:
        """Return whether an event of the run is so old that any other run may have had a later value."""
        is_current = sample.is_device_time and not sample.is_stored
        return is_current and sample.time_ns < min(self.started_ns, self.unordered_ns)


Downtimes: TypeAlias = Mapping[int, Downtime]
"""By the epoch of the run that follows."""

NO_DOWNTIMES: Final[Downtimes] = MappingProxyType({})


def downtimes_of(runs: Mapping[int, Run]) -> Downtimes:
    """Return the time before each run but the first."""
    downtimes, highest_ns, unordered_ns = dict[int, Downtime](), NO_TIME[1], NO_TIME[1]
    for old, new in pairwise(runs.values()):
        highest_ns = max(highest_ns, old.last_ns)
        unordered_ns = highest_ns if new.first_ns < highest_ns else unordered_ns
        downtimes[new.epoch] = Downtime(old.last_ns, new.first_ns, unordered_ns)
    return downtimes


class Restarts:
    """Keeps the values of one point from different runs from holding at the same time."""

    def __init__(self, downtimes: Downtimes) -> None:
        self._downtimes: Final = downtimes
        self._ended: tuple[int, int] | None = None  # epoch and end of the latest value that was ended
        self._covered_ns: Final[dict[int, int]] = {}  # by epoch: the end of the values of earlier runs

    def end(self, sample: Sample, at_ns: int) -> None:
        """Record that the point is unknown from `at_ns` on. `sample` was the current one."""
        self._ended = sample.key[0], max(at_ns, self._covered_ns.get(sample.key[0], at_ns))

    def resume(self, sample: Sample) -> None:
        """Record the first sample after `end`."""
        if self._ended is not None and self._ended[0] < sample.key[0]:
            self._covered_ns[sample.key[0]] = self._ended[1]

    def fill(self, sample: Sample) -> None:
        """Record that a stored event has ended the value before it."""
        if sample.time_ns < self._covered_ns.get(sample.key[0], sample.time_ns):
            self._covered_ns[sample.key[0]] = sample.time_ns

    def holds_from_ns(self, sample: Sample) -> int:
        """Return when a sample takes effect. An event that an earlier run covers is delayed."""
        covered_ns = self._covered_ns.get(sample.key[0], sample.time_ns)
        gap = self._downtimes.get(sample.key[0])
        if not (sample.is_device_time and sample.time_ns < covered_ns <= sample.received_ns):
            return gap.started_ns if gap is not None and gap.displaces(sample) else sample.time_ns
        if sample.is_stored:  # the device reports every change, so it also fills the downtime
            return covered_ns
        if gap is None:
            return sample.received_ns
        # If the clock was set back, the values of both runs hold, which marks their spans.
        return max(sample.time_ns, min(gap.started_ns, sample.received_ns))


def predates_restart(sample: Sample, downtimes: Downtimes) -> bool:
    """Return whether an event is dated before the end of the previous run, and may hold from a later time."""
    gap = downtimes.get(sample.key[0]) if sample.is_device_time else None
    return gap is not None and (sample.time_ns < gap.from_ns <= sample.received_ns or gap.displaces(sample))
