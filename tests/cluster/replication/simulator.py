"""Simulation of three sites: network links with delay, speed, price and outages, and demand by site and time.

All randomness is seeded. There are demand patterns that the policies were designed for, and four in `OTHERS`
that they were not.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterator, Mapping, Sequence

import msgspec

SITES = ("north", "south", "west")
HOUR_S = 3600.0
DAY_S = 24 * HOUR_S
DAYS = 28


class NetworkLink(msgspec.Struct, frozen=True, kw_only=True):
    """A network link between two sites."""

    name: str = "fibre"
    delay_s: float = 0.02
    bytes_per_s: float = 1e6
    price: float = 0.0  # per gigabyte
    outages: Sequence[tuple[float, float]] = ()

    def is_up(self, at_s: float) -> bool:
        return not any(start <= at_s < end for start, end in self.outages)

    def takes_s(self, size: float) -> float:
        return self.delay_s / 2 + size / self.bytes_per_s


def outages(
    seed: int, *, days: int = DAYS, every_s: float = 2 * DAY_S, hours: float = 4
) -> list[tuple[float, float]]:
    """Return random (start, end) outages that occur about every `every_s` and last about `hours`."""
    chance, at_s, periods = random.Random(seed), 0.0, []
    while (at_s := at_s + chance.expovariate(1 / every_s)) < days * DAY_S:
        end_s = at_s + chance.uniform(0.2, 2) * hours * HOUR_S
        periods.append((at_s, end_s))
        at_s = end_s
    return periods


class Access(msgspec.Struct, frozen=True):
    """One read or write by a client."""

    at_s: float
    site: str
    key: str
    size: int
    is_write: bool


Demand = Callable[[int, int], list[Access]]
"""A function of (seed, days) that returns accesses in chronological order."""


def _poisson(chance: random.Random, expected: float) -> int:
    """Draw a Poisson-distributed count with mean `expected`, by inversion."""
    left, share, count = chance.random(), math.exp(-expected), 0
    while left > share and share > 0:
        left -= share
        count += 1
        share *= expected / count
    return count


def demand(
    seed: int,
    days: int,
    rate: Callable[[int, str, int], tuple[float, float]],
    *,
    groups: int = 20,
    size: int = 100_000,
) -> list[Access]:
    """Generate accesses. `rate(hour, site, group)` returns the expected reads and writes in that hour."""
    chance, accesses = random.Random(seed), []
    for hour in range(24 * days):
        for site in SITES:
            for group in range(groups):
                for is_write, expected in enumerate(rate(hour, site, group)):
                    accesses += [
                        Access((hour + chance.random()) * HOUR_S, site, f"g{group}", size, bool(is_write))
                        for _ in range(_poisson(chance, expected) if expected else 0)
                    ]
    return sorted(accesses, key=lambda access: access.at_s)


def uniform(seed: int, days: int = DAYS) -> list[Access]:
    """Return demand in which all sites read and write all keys at all times."""
    return demand(seed, days, lambda hour, site, group: (0.2, 0.05))


def mostly_writes(seed: int, days: int = DAYS) -> list[Access]:
    return demand(seed, days, lambda hour, site, group: (0.02, 0.2))


def single_site_demand(seed: int, days: int = DAYS) -> list[Access]:
    """Return demand in which only one site has clients."""
    return demand(seed, days, lambda hour, site, group: (0.5, 0.1) if site == "south" else (0.0, 0.0))


def alternating_sites(seed: int, days: int = DAYS) -> list[Access]:
    """Return demand in which a different site is busy each day."""
    return demand(
        seed, days, lambda hour, site, group: (0.6, 0.1) if SITES[(hour // 24) % 3] == site else (0.01, 0.02)
    )


OTHERS: Mapping[str, Demand] = {
    "uniform": uniform,
    "mostly writes": mostly_writes,
    "one site": single_site_demand,
    "changing sides": alternating_sites,
}


def moving_hotspots(seed: int, days: int = 2 * DAYS) -> list[Access]:
    """Return demand with writes mostly at one site, and each group's readers moving every week or two."""

    def rate(hour: int, site: str, group: int) -> tuple[float, float]:
        hot = SITES[(hour // (24 * (7 + group % 7)) + group) % 3]
        return 4.0 if site == hot else 0.02, 0.6 if site == "north" else 0.02

    return demand(seed, days, rate)


def follow_the_sun(seed: int, days: int = DAYS) -> list[Access]:
    """Return demand in which the day shift moves to another site every eight hours."""

    def rate(hour: int, site: str, group: int) -> tuple[float, float]:
        return (0.1, 0.4) if SITES[hour % 24 // 8] == site else (0.05, 0.05)

    return demand(seed, days, rate)


def shifts(seed: int, days: int = 2 * DAYS) -> list[Access]:
    """Return demand in which each weekly shift and each of four crews reads its own recipes, plus noise."""
    order = random.Random(seed)
    plan = {shift: set(order.sample(range(100), 12)) for shift in range(21)}
    crews = [set(order.sample(range(100, 120), 4)) for _ in range(4)]

    def rate(hour: int, site: str, group: int) -> tuple[float, float]:
        if site != "south":
            return 0.0, 0.002 if site == "north" else 0.0
        shift = hour // 8
        is_planned = group in plan[shift % 21] or group in crews[shift % 4]
        return (0.6 if is_planned else 0.0005), 0.0

    return demand(seed, days, rate, groups=120)


def by_hour(accesses: Sequence[Access]) -> Iterator[tuple[int, list[Access]]]:
    """Yield each hour with its accesses, including hours without any."""
    at = 0
    for hour in range(int(accesses[-1].at_s // HOUR_S) + 1):
        start = at
        while at < len(accesses) and accesses[at].at_s < (hour + 1) * HOUR_S:
            at += 1
        yield hour, list(accesses[start:at])
