"""Removes duplicates of values that were recorded more than once, and reports clock steps as gaps."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeAlias

from gateway.core.point import Value
from gateway.core.quality import Quality
from gateway.core.samples import Gap, GapReason, Sample
from gateway.disk.record import Position
from gateway.pipeline.journal.buckets import STEP_NS

_Moment: TypeAlias = tuple[int, int, int]  # epoch, running time, wall clock
_SampleIdentity: TypeAlias = tuple[int, Value, Quality]


class DuplicateFilter:
    """A filter for duplicate samples. It is fed the records of all lanes in recording order.

    Equal samples with the same monotonic read time are one value, recorded again by a second rule or a
    heartbeat. Several values in one record (a burst of events) are all kept.
    """

    def __init__(self) -> None:
        self._last: dict[str, tuple[_Moment, dict[_SampleIdentity, Position]]] = {}  # by point
        self._epoch = self._monotonic_ns = self._wall_ns = 0

    def filter(self, item: list[Sample] | Gap) -> Iterator[Sample | Gap]:
        """Yield the samples of `item` that are not duplicates, and any gaps."""
        if isinstance(item, Gap):
            yield item
            return
        if item and (step := self._step(item[0])) is not None:
            yield step
        for sample in item:
            if self.is_new(sample):
                yield sample

    def is_new(self, sample: Sample) -> bool:
        """Remember a sample, and return whether it is not a duplicate."""
        if not sample.monotonic_ns:
            return True
        moment = (sample.key[0], sample.monotonic_ns, sample.received_ns)
        last = self._last.get(sample.point.name)
        if last is None or last[0] != moment:
            last = self._last[sample.point.name] = (moment, {})
        position, value = sample.key[:2], sample.value
        if isinstance(value, list | dict):  # lists and dicts are not hashable
            value = repr(value)
        return last[1].setdefault((sample.time_ns, value, sample.quality), position) == position

    def _step(self, sample: Sample) -> Gap | None:
        """Return a gap if the wall clock has jumped relative to the monotonic clock since the previous
        record.
        """
        epoch, monotonic_ns, wall_ns = sample.key[0], sample.monotonic_ns, sample.received_ns
        expected_ns = self._wall_ns + monotonic_ns - self._monotonic_ns
        is_known = bool(self._monotonic_ns and monotonic_ns) and self._epoch == epoch
        self._epoch, self._monotonic_ns, self._wall_ns = epoch, monotonic_ns, wall_ns
        if not is_known or abs(wall_ns - expected_ns) <= STEP_NS:
            return None
        return Gap(key=(epoch, sample.key[1], -1), from_ns=expected_ns, to_ns=wall_ns, why=GapReason.STEPPED)
