"""Generated readings of a meter, and a reference model that is told which of them are wrong."""

from __future__ import annotations

import random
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
    readings = [Reading(level)]
    for scan in range(1, 120):
        is_event = scan == event_at
        was_reset = event == "reset" and scan >= event_at  # too near to 0 to tell wrong readings from counts
        if scan % wrong_every == 5 and not (is_event or was_reset):
            readings += [Reading(value, is_wrong=True) for value in _wrong_readings(rng, level)]
        used = level * 2 if is_event and event == "leak" else rng.randint(0, pace)
        level = used if is_event and was_reset else level + used
        readings.append(Reading(level, is_reset=is_event and was_reset))
    return [reading._replace(value=reading.value * per_count) for reading in readings]


def _wrong_readings(rng: random.Random, level: int) -> list[int]:
    """Return up to three in a row. None rise by similar steps, which a counter does too."""
    if not level:
        return [rng.choice([8123, 70_001, MARKER])] * rng.randint(1, 3)
    kinds = [0, MARKER, level // 50, level // 7, level * 5, level * 20, level * 20 + 1, level * 90]
    return rng.choices(kinds, k=rng.randint(1, 3))
