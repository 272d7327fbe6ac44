"""Decides from when an event holds if the device dated it before the gateway's last restart."""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final, TypeAlias

from gateway.core.samples import Gap, Sample

Downtimes: TypeAlias = Mapping[int, Gap]
"""The gap before each run, by epoch."""

NO_DOWNTIMES: Final[Downtimes] = MappingProxyType({})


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
        if not (sample.is_device_time and sample.time_ns < covered_ns <= sample.received_ns):
            return sample.time_ns
        if sample.is_stored:  # the device reports every change, so it also fills the downtime
            return covered_ns
        gap = self._downtimes.get(sample.key[0])
        return sample.received_ns if gap is None else min(gap.to_ns, sample.received_ns)


def predates_restart(sample: Sample, downtimes: Downtimes) -> bool:
    """Return whether an event is dated before the end of the previous run, unless the clock was set back."""
    gap = downtimes.get(sample.key[0]) if sample.is_device_time else None
    return gap is not None and sample.time_ns < gap.from_ns <= sample.received_ns
