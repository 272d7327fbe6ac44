"""Finds when a tag's last value ends: with its run, or when the tag was removed."""

from __future__ import annotations

from collections.abc import Mapping

from gateway.core.changes.past_points import removals_of
from gateway.core.samples import Sample
from gateway.pipeline.journal.buckets import STEP_NS
from gateway.pipeline.journal.segment_index import Run


def value_end_ns(sample: Sample, runs: Mapping[int, Run]) -> int:
    """Return until when a tag's last sample holds: to the end of its run, or until the tag was removed."""
    end_ns = run_end_ns(sample, runs)
    return removal_ns(sample, end_ns) or end_ns


def removal_ns(sample: Sample, before_ns: int) -> int | None:
    """Return when a sample's tag was next removed, if that was before `before_ns`."""
    return next((at_ns for at_ns in removals_of(sample.point) if read_ns(sample) <= at_ns < before_ns), None)


def read_ns(sample: Sample) -> int:
    """Return when a sample arrived, by the gateway's clock."""
    return sample.received_ns if sample.is_device_time else sample.time_ns


def run_end_ns(sample: Sample, runs: Mapping[int, Run]) -> int:
    """Return the end of a sample's run, without the time that the clock has skipped since the sample."""
    run = runs.get(sample.key[0])
    if run is None:
        return sample.time_ns
    if not (sample.monotonic_ns and run.last_monotonic_ns):
        return run.last_ns
    skipped_ns = run.last_ns - sample.received_ns - (run.last_monotonic_ns - sample.monotonic_ns)
    # A device's timestamp belongs to whichever setting of the gateway's clock is nearer to it.
    if skipped_ns > max(STEP_NS, 2 * (sample.time_ns - sample.received_ns)):
        # A sample made from a slab's rises has a monotonic time that may be up to `STEP_NS` too late.
        return max(run.last_ns - skipped_ns, sample.received_ns)
    return run.last_ns
