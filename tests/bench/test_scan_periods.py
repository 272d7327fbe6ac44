"""Scan periods are computed from the plant's read log, per device and only within the given spans."""

import struct
from pathlib import Path

import pytest

from bench.harness.scan_periods import TimeSpan, compute_scan_periods


def test_one_late_scan_in_ten_shows_in_p95_and_not_in_p50(tmp_path: Path):
    log, at_ms, reads = tmp_path / "reads.log", 0, []
    for number in range(101):
        at_ms += 150 if number % 10 == 5 else 100
        reads += [(at_ms, 1), (at_ms + 40, 2)]
    reads += [(20_000, 1), (90_000, 1)]  # outside all spans
    log.write_bytes(
        b"".join(struct.pack("<HHIQ", unit, 0, 0, ms * 1_000_000) for ms, unit in reads) + b"half"
    )
    even = compute_scan_periods(log, [TimeSpan(0, 500_000_000)])
    busy = compute_scan_periods(log, [TimeSpan(0, 500_000_000), TimeSpan(600_000_000, 11_000_000_000)])
    assert even == (100.0, 100.0)
    assert busy == (100.0, 150.0)
    assert busy.ratios_to(even) == {"period p50 x": 1.0, "period p95 x": pytest.approx(1.5)}
