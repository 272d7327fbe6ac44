"""The score of alarms in the Numenta Anomaly Benchmark, standard profile: 0 is silence, 100 is perfect.

In each labelled window the first alarm counts, the earlier the more; alarms elsewhere cost.
"""

import csv
import gzip
import json
import math
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

FALSE_COSTS = 0.11
MISSED_COSTS = 1.0
LEARNING = 0.15  # of a series, at most of 5,000 values, in which nothing counts


class Series(NamedTuple):
    seconds: list[float]
    values: list[float]
    windows: list[tuple[int, int]]  # first and last place of each


def read(folder: Path, kinds: str) -> dict[str, Series]:
    labels = json.loads((folder / "labels" / "combined_windows.json").read_text())
    found = {}
    for path in sorted((folder / "data").glob(f"{kinds}/*.csv.gz")):
        name = f"{path.parent.name}/{path.name.removesuffix('.gz')}"
        with gzip.open(path, "rt") as file:
            rows = list(csv.reader(file))[1:]
        seconds = [_seconds(row[0]) for row in rows]
        places = {second: place for place, second in enumerate(seconds)}
        windows = [(places[_seconds(first)], places[_seconds(last)]) for first, last in labels[name]]
        found[name] = Series(seconds, [float(row[1]) for row in rows], windows)
    return found


def _seconds(text: str) -> float:
    return datetime.fromisoformat(text).replace(tzinfo=UTC).timestamp()


def score(series: dict[str, Series], alarms: dict[str, list[int]]) -> float:
    """`alarms`: the places where they begin."""
    windows = sum(len(one.windows) for one in series.values())
    total = sum(_of_one(one, alarms[name]) for name, one in series.items())
    return 100 * (total + MISSED_COSTS * windows) / ((1 + MISSED_COSTS) * windows)


def _of_one(series: Series, alarms: list[int]) -> float:
    count = len(series.values)
    total, found = 0.0, dict.fromkeys(series.windows, -MISSED_COSTS)
    for place in alarms:
        if place < LEARNING * min(count, 5000):
            continue
        within = next((one for one in series.windows if one[0] <= place <= one[1]), None)
        if within is not None:
            first, last = within
            worth = _worth(-(last - place + 1) / (last - first + 1)) / _worth(-1)
            found[within] = max(found[within], worth)
            continue
        before = [one for one in series.windows if one[1] < place]
        behind = (place - before[-1][1]) / (before[-1][1] - before[-1][0]) if before else math.inf
        total += FALSE_COSTS * _worth(behind)
    return total + sum(found.values())


def _worth(place: float) -> float:
    """-1 is the beginning of a window, 0 its end."""
    return -1.0 if place > 3 else 2 / (1 + math.exp(5 * place)) - 1
