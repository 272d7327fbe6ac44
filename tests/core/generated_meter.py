"""Generated readings of a meter, and a reference model that is told which of them are wrong."""

from __future__ import annotations

import random
from itertools import combinations
from typing import NamedTuple

MARKER = 2**32 - 1


class Reading(NamedTuple):
    value: float
    is_wrong: bool = False
    is_reset: bool = False


def amounts(readings: list[Reading]) -> list[float]:
    """Return what each reading counts: nothing if it is wrong, or else the rise since the last true one."""
    counted, last = [], readings[0].value
    for value, is_wrong, is_reset in readings:
        counted.append(0 if is_wrong else value if is_reset else value - last)
        last = last if is_wrong else value
    return counted


def generate(rng: random.Random, wrong_every: int = 10) -> list[Reading]:
    """Return the readings of an unused, young or old meter, with wrong ones and perhaps a leak or reset."""
    level, per_count = rng.choice([0, 4000, 90_000, 8_000_000]), rng.choice([1, 0.1, 0.001])
    pace = min(level // 1000, 300)
    event, event_at = rng.choice(["", "leak", "reset"]) if level else "", rng.randrange(40, 120)
    readings, before_leak = [Reading(level)], None
    for scan in range(1, 120):
        is_event = scan == event_at
        was_reset = event == "reset" and scan >= event_at  # too near to 0 to tell wrong readings from counts
        has_wrong = scan % wrong_every == 5 and not (is_event or was_reset)
        if has_wrong:
            readings += [Reading(value, is_wrong=True) for value in _wrong_readings(rng, level, before_leak)]
        before_leak = level if is_event and event == "leak" else before_leak
        least = int(has_wrong and 0 < level < 10_000)  # 4,000, 0, 2,000, 4,000 is also a second batch
        used = level * 2 if is_event and event == "leak" else rng.randint(least, pace)
        level = used if is_event and was_reset else level + used
        readings.append(Reading(level, is_reset=is_event and was_reset))
    return [reading._replace(value=reading.value * per_count) for reading in readings]


def _wrong_readings(rng: random.Random, level: int, before_leak: int | None) -> list[int]:
    """Return up to three in a row: typical errors of a register, or any values."""
    if not level:
        return [rng.choice([8123, 70_001, MARKER])] * rng.randint(1, 3)
    kinds = [0, MARKER, level // 50, level // 7, level * 5, level * 20, level * 20 + 1, level * 90]
    if rng.random() < 0.4:
        return rng.choices(kinds, k=rng.randint(1, 3))
    while True:
        values = [rng.choice([0, *(rng.randint(0, level * top) for top in (1, 1, 3))]) for _ in range(3)]
        del values[rng.randint(1, 3) :]
        # A drop towards the level before a leak is a return: it shows that the leak was a wrong reading.
        undoes_leak = before_leak and any(0.9 * before_leak < value < level for value in values)
        if not undoes_leak and not any(_is_plausible(*pair) for pair in combinations([level, *values], 2)):
            return values


def _is_plausible(one: int, other: int) -> bool:
    """Return whether two readings are so close that a meter may have counted from one to the other."""
    return 0 < abs(one - other) <= 0.05 * max(one, other)


class Cycle(NamedTuple):
    """A day or a batch of a counter that restarts with each."""

    readings: list[float | None]  # one for each scan; None in an outage
    total: float


def generate_cycles(rng: random.Random, scans: int, count: int = 6) -> list[Cycle]:
    """Return days or batches, often equal ones. Some are read only at their start and their end."""
    usual, per_count = rng.choice([300, 2950, 20_000, 900_000]), rng.choice([1, 0.1, 0.001])
    spread, cycles = rng.choice([0, 0.01, 0.3]), []
    for number in range(count):
        total = round(usual * (1 + rng.uniform(-spread, spread)))
        idle = rng.randint(0, (scans - 2) // 4)  # scans without counting, at the start and at the end
        counts = [
            max(0, min(total, total * (scan - idle) // (scans - 1 - 2 * idle))) for scan in range(scans)
        ]
        readings: list[float | None] = [value * per_count for value in counts]
        if number > 1 and rng.random() < 0.5:
            start, stop = 1 + rng.randint(0, scans // 8), scans - 1 - rng.randint(0, scans // 8)
            readings[start:stop] = [None] * (stop - start)
        cycles.append(Cycle(readings, total * per_count))
    return cycles
