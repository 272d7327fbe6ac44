"""Benchmark: the console's CPU time for the Overview of 300 links, compared with the table of 0.5.0.

Both versions get the same status from a scripted gateway, and decode it for each page. The gateway's own
work is left out, because both pages send it the same requests.
"""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from statistics import median
from typing import Final

from bench.harness.rig import ROOT, RigError
from bench.harness.rows import Figures
from bench.operation.console_overview_client import CASES
from bench.operation.released import unpack_release
from script.releases import Release

ROUNDS: Final = 3


def compare_overviews(folder: Path) -> Figures:
    """Return the highest ratio of the cases."""
    release = unpack_release(folder / "release", Release.V0_5_0.value)
    rounds = [(_page_times(ROOT), _page_times(release)) for _ in range(ROUNDS)]
    ratios, lines = [], []
    for number, case in enumerate(CASES):
        own, table = (median(times[version][number] for times in rounds) for version in (0, 1))
        ratios.append(own / table)
        lines.append(
            f"{case}: {own * 1e3:.1f} ms a page, {table * 1e3:.1f} ms in 0.5.0 ({own / table:.2f} x)"
        )
    return Figures(row="console overview", extra={"overview x": max(ratios)}, lines=lines)


def _page_times(code: Path) -> list[float]:
    """Return the CPU seconds for one page of the console in `code`, for each case."""
    environment = {**os.environ, "PYTHONPATH": f"{code}{os.pathsep}{ROOT}"}
    command = [sys.executable, "-P", "-m", "bench.operation.console_overview_client"]
    result = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    if result.returncode:
        raise RigError(f"the console in {code} failed: {result.stderr}")
    return [float(line) for line in result.stdout.split()]
