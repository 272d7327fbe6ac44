"""Scan period statistics: the time between two reads of the same device, from the plant's read log."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path
from typing import Final, NamedTuple

_READ: Final = struct.Struct("<HHIQ")  # unit, register, read number, time


class TimeSpan(NamedTuple):
    """An interval on the monotonic clock."""

    since_ns: int
    until_ns: int


class ScanPeriods(NamedTuple):
    """The median and 95th percentile of the scan period."""

    p50_ms: float
    p95_ms: float

    def __str__(self) -> str:
        return f"{self.p50_ms:.1f} ms (p50) and {self.p95_ms:.1f} ms (p95)"

    def ratios_to(self, alone: ScanPeriods) -> dict[str, float]:
        """Return the ratios of these periods to those of an otherwise idle gateway."""
        return {"period p50 x": self.p50_ms / alone.p50_ms, "period p95 x": self.p95_ms / alone.p95_ms}


def compute_scan_periods(log: Path, spans: Iterable[TimeSpan]) -> ScanPeriods:
    """Return the scan periods of all devices within `spans`.

    `log` is the read log of a plant with `logs_reads`.
    """
    spans, data = list(spans), log.read_bytes()
    reads_ns: dict[tuple[int, TimeSpan], list[int]] = {}
    for unit, _, _, when_ns in _READ.iter_unpack(data[: len(data) // _READ.size * _READ.size]):
        for span in spans:
            if span.since_ns <= when_ns < span.until_ns:
                reads_ns.setdefault((unit, span), []).append(when_ns)
    periods_ns = sorted(after - before for times in reads_ns.values() for before, after in pairwise(times))
    return ScanPeriods(*(periods_ns[round(part * (len(periods_ns) - 1))] / 1e6 for part in (0.5, 0.95)))
