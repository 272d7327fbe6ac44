"""Score alarms as in the standard profile of the Numenta Anomaly Benchmark: 0 for no alarms, 100 for a
perfect result.

The first alarm in each labelled window scores, and earlier alarms score more. Alarms elsewhere are penalised.
"""

import csv
import gzip
import json
import math
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

FALSE_ALARM_COST = 0.11
MISS_COST = 1.0
LEARNING = 0.15  # initial fraction of a series (of at most 5,000 values) that is not scored


class Series(NamedTuple):
    seconds: list[float]
    values: list[float]
    windows: list[tuple[int, int]]  # first and last index of each window


def read(folder: Path, kinds: str) -> dict[str, Series]:
    labels = json.loads((folder / "labels" / "combined_windows.json").read_text())
    series = {}
    for path in sorted((folder / "data").glob(f"{kinds}/*.csv.gz")):
        name = f"{path.parent.name}/{path.name.removesuffix('.gz')}"
        with gzip.open(path, "rt") as file:
            rows = list(csv.reader(file))[1:]
        seconds = [_seconds(row[0]) for row in rows]
        indexes = {second: index for index, second in enumerate(seconds)}
        windows = [(indexes[_seconds(first)], indexes[_seconds(last)]) for first, last in labels[name]]
        series[name] = Series(seconds, [float(row[1]) for row in rows], windows)
    return series


def _seconds(text: str) -> float:
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def score(series: dict[str, Series], alarms: dict[str, list[int]]) -> float:
    """Return the score. `alarms` holds, for each series, the indexes at which alarms start."""
    windows = sum(len(data.windows) for data in series.values())
    total = sum(_series_score(data, alarms[name]) for name, data in series.items())
    return 100 * (total + MISS_COST * windows) / ((1 + MISS_COST) * windows)


def _series_score(series: Series, alarms: list[int]) -> float:
    count = len(series.values)
    total, window_scores = 0.0, dict.fromkeys(series.windows, -MISS_COST)
    for index in alarms:
        if index < LEARNING * min(count, 5000):
            continue
        within = next((window for window in series.windows if window[0] <= index <= window[1]), None)
        if within is not None:
            first, last = within
            worth = _position_score(-(last - index + 1) / (last - first + 1)) / _position_score(-1)
            window_scores[within] = max(window_scores[within], worth)
            continue
        before = [window for window in series.windows if window[1] < index]
        distance = (index - before[-1][1]) / (before[-1][1] - before[-1][0]) if before else math.inf
        total += FALSE_ALARM_COST * _position_score(distance)
    return total + sum(window_scores.values())


def _position_score(position: float) -> float:
    """Return the score of an alarm at `position`, where -1 is the start of a window and 0 is its end."""
    return -1.0 if position > 3 else 2 / (1 + math.exp(5 * position)) - 1
