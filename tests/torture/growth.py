"""Counts the resources of an idle gateway, and detects those that grow."""

from __future__ import annotations

import asyncio
import gc
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import msgspec

HOUR_NS: Final = 3600 * 10**9
WARM_UP: Final = 3  # cycles before comparing: caches fill, and each configuration is loaded twice
GROWTH_MAX: Final = 1.01  # ratio of the maximum in the last third to the maximum in the first
SLACK: Final = {
    "objects": 300,
    "blocks": 1500,
    "journal_bytes": 200_000,
    "audit_bytes": 100_000,
    "document_bytes": 600_000,  # an image of 512 KiB may or may not have expired when a sample is taken
}
SLACK_OTHERS: Final = 2
SHOWN: Final = ("objects", "blocks", "tasks", "timers", "open files", "journal_bytes", "document_bytes")
MEASUREMENTS: Final = 3  # measurements per sample
MEASUREMENT_INTERVAL_S: Final = 1.7  # no scan period is a multiple of this


class Sample(msgspec.Struct, frozen=True):
    """Resource counts at one idle moment. `blocks` counts the blocks of the interpreter's allocator."""

    hour: float
    counts: dict[str, int]

    def line(self) -> str:
        """Return a one-line summary. Counts that are not in `SHOWN` are queue depths, and are summed."""
        named = ", ".join(f"{name} {self.counts[name]}" for name in SHOWN if name in self.counts)
        others = [count for name, count in self.counts.items() if "limit" not in name and name not in SHOWN]
        return f"day {self.hour / 24:.1f}: {named}, in {len(others)} queues {sum(others)}"


class SoakResult(msgspec.Struct, kw_only=True):
    """The statistics and errors of a soak."""

    seed: int
    hours: float
    samples: list[Sample]
    values: int
    duplicates: int
    outages: dict[str, int]
    faults: list[str]

    def line(self) -> str:
        """Return a one-line summary."""
        first, last = self.samples[min(WARM_UP, len(self.samples) - 1)], self.samples[-1]
        counts = ", ".join(
            f"{name} {first.counts.get(name, 0)} → {count}"
            for name, count in last.counts.items()
            if name in SHOWN
        )
        outages = ", ".join(f"{count} {name}" for name, count in self.outages.items())
        verdict = f"FAULTS {len(self.faults)}" if self.faults else "no growth, lost 0"
        return (
            f"soak of {self.hours / 24:.1f} days: {verdict}, {self.values} values, "
            f"{self.duplicates} duplicates; {outages}; {counts} (seed {self.seed})"
        )


def growth(samples: list[Sample]) -> list[str]:
    """Return a description of each count that grew between the start and the end."""
    warm = samples[WARM_UP:]
    third = len(warm) // 3
    if not third:
        return [f"{len(samples)} samples are too few to judge: expected {WARM_UP + 3} or more"]
    leaks = []
    for name in warm[-1].counts:
        early = max(sample.counts.get(name, 0) for sample in warm[:third])
        late = max(sample.counts.get(name, 0) for sample in warm[-third:])
        if late > early * GROWTH_MAX + SLACK.get(name, SLACK_OTHERS):
            leaks.append(f"{name} grew from {early} to {late}")
    return leaks


async def minimum_counts(count: Callable[[], dict[str, int]]) -> dict[str, int]:
    """Return the minimum of each count over a few measurements.

    A single measurement may coincide with a scan, which has its own timers and buffers.
    """
    least = count()
    for _ in range(MEASUREMENTS - 1):
        await asyncio.sleep(MEASUREMENT_INTERVAL_S)
        least = {name: min(now, least.get(name, now)) for name, now in count().items()}
    return least


def process_counts(loop: Any) -> dict[str, int]:
    """Count the tasks and timers of an event loop, and the descriptors and memory of the process."""
    (getattr(sys, "_clear_internal_caches", None) or sys._clear_type_cache)()  # it keeps attribute names
    gc.collect()
    return {
        "tasks": len(asyncio.all_tasks(loop)),
        "timers": len([timer for timer in loop._scheduled if not timer.cancelled()]),
        "open files": len(list(Path("/proc/self/fd").iterdir())),
        "objects": len(gc.get_objects()),
        "blocks": sys.getallocatedblocks(),
    }
