"""Compare each policy with the best fixed choice.

`python -m tests.cluster.replication.trials` prints the table.
"""

from __future__ import annotations

import random
import sys
from collections import defaultdict

import msgspec

from gateway.cluster.replication.adaptive import CopyChoice
from gateway.cluster.replication.cost import LinkOffer, SiteBacklog, choose_link
from gateway.cluster.replication.latency import LeaderChoice, total_latency_s
from gateway.cluster.replication.predictive import Prefetch, ReadForecaster
from gateway.cluster.replication.priority import WeightedRoundRobin
from gateway.cluster.replication.rules import RuleFinder
from gateway.features.forecasts.forecast import autoregressive
from tests.cluster.replication.simulator import (
    DAY_S,
    DAYS,
    HOUR_S,
    OTHERS,
    SITES,
    Access,
    NetworkLink,
    by_hour,
    follow_the_sun,
    moving_hotspots,
    outages,
    shifts,
)

HOME = "north"
DELAYS = {(a, b): 0.005 if a == b else 0.08 for a in SITES for b in SITES}
GROUP_SIZE = 500_000


def adaptive(accesses: list[Access]) -> tuple[float, float]:
    """Return the bytes moved with the policy and with the best fixed choice of sites for all keys.

    The home site always has all keys.
    """
    groups = sorted({access.key for access in accesses})
    others = [site for site in SITES if site != HOME]
    choices = {(site, group): CopyChoice(has_copy=True) for site in others for group in groups}
    has = dict.fromkeys(choices, True)  # as configured
    fixed = {(site, wants): 0.0 for site in others for wants in (False, True)}
    moved = to_home = 0.0
    for hour, now in by_hour(accesses):
        reads, writes = defaultdict(float), defaultdict(float)
        for access in now:
            (writes if access.is_write else reads)[access.site, access.key] += access.size
        to_home += sum(size for (site, _), size in writes.items() if site != HOME)
        for (site, group), choice in choices.items():
            read = reads[site, group]
            written = sum(writes[other, group] for other in SITES if other != site)
            moved += written if has[site, group] else read
            fixed[site, True] += written
            fixed[site, False] += read
            wants = choice.measure(read=read, written=written, size=GROUP_SIZE)
            moved += GROUP_SIZE if wants and not has[site, group] else 0
            has[site, group] = wants
            if hour % 24 == 23:
                choice.end_day()
    return to_home + moved, to_home + sum(min(fixed[site, False], fixed[site, True]) for site in others)


def latency(accesses: list[Access]) -> tuple[float, float]:
    """Return the seconds that clients wait with the policy and with the best fixed leading site."""
    choice, leader, waited = LeaderChoice(SITES), HOME, 0.0
    fixed = dict.fromkeys(SITES, 0.0)
    for _, now in by_hour(accesses):
        writes = {
            site: float(sum(access.is_write for access in now if access.site == site)) for site in SITES
        }
        waited += total_latency_s(leader, writes, DELAYS)
        for site in SITES:
            fixed[site] += total_latency_s(site, writes, DELAYS)
        new = choice.measure(leader, writes, DELAYS)
        if new != leader:
            waited += sum(writes.values()) * 2 / 3600 * 1
            leader = new
    return waited, min(fixed.values())


def predictive(accesses: list[Access], *, site: str = "south", learn: int = 42) -> dict[str, float]:
    """Return the reads that wait and the copies that are updated, relative to updating them on demand.

    A copy pauses again after each shift. The first `learn` shifts are for training and are not counted.
    """
    names = {access.key for access in accesses}
    prefetch = Prefetch(ReadForecaster(other=lambda past, ahead: autoregressive(past, ahead, differences=0)))
    waits = updates = on_demand = 0
    for hour, now in by_hour(accesses):
        shift = hour // 8
        if hour % 8 == 0:
            prefetched, read = set(prefetch.start_shift(shift % 21, names)), set()
        for access in now:
            if access.site == site and not access.is_write:
                prefetch.read(access.key)
                read.add(access.key)
        if hour % 8 == 7:
            prefetch.end_shift(shift % 21)
            if shift % 3 == 2:
                prefetch.rivals.end_day()
            if shift >= learn:
                waits += len(read - prefetched)
                updates += len(read | prefetched)
                on_demand += len(read)
    return {"first reads that wait": waits / max(1, on_demand), "bytes": updates / max(1, on_demand)}


def intelligent(accesses: list[Access]) -> tuple[float, float]:
    """Return the seconds that writers wait for another site with per-key rules, and if all writes wait."""
    chance, waited, everything = random.Random(1), 0.0, 0.0
    rules, sends = RuleFinder(["released/*", "drafts/*", "*"]), ("wait", "never", "later")
    for access in accesses:
        if access.is_write:
            kind = chance.choices(("released/", "drafts/", "recipes/"), (10, 25, 65))[0]
            other = SITES[(SITES.index(access.site) + 1) % len(SITES)]
            everything += DELAYS[access.site, other]
            at = rules.find(f"{kind}{access.key}".encode())
            waited += DELAYS[access.site, other] if at is not None and sends[at] == "wait" else 0
    return waited, everything


def priority(*, seed: int = 1, load: float = 0.9) -> dict[str, float]:
    """Simulate a busy link: return the p99 delay of alarms and the bulk delay, relative to FIFO order."""
    chance, slice_s = random.Random(seed), 16_384 / 1e6
    jobs = []  # (arrival time, priority class, slices)
    at_s = 0.0
    while at_s < 3600:
        at_s += chance.expovariate(load / (200 * slice_s))
        jobs.append((at_s, 2, 200 * chance.choice((0.2, 1, 1.8))))
        jobs += [(at_s + chance.uniform(0, 3), 0, 1) for _ in range(3)]
    jobs.sort()
    baseline, free_s = ([], [], []), 0.0
    for arrived_s, urgency, slices in jobs:
        free_s = max(free_s, arrived_s) + slices * slice_s
        baseline[urgency].append(free_s - arrived_s)
    prioritised, turns, queues, now_s, at = ([], [], []), WeightedRoundRobin(), ([], [], []), 0.0, 0
    while at < len(jobs) or any(queues):
        while at < len(jobs) and jobs[at][0] <= now_s:
            queues[jobs[at][1]].append([jobs[at][2], jobs[at][0]])
            at += 1
        next_class = turns.next(queues)
        if next_class is None:
            now_s = jobs[at][0]
            continue
        now_s += slice_s
        job = queues[next_class][0]
        job[0] -= 1
        if job[0] <= 0:
            queues[next_class].pop(0)
            prioritised[next_class].append(now_s - job[1])

    def p99(delays: list[float]) -> float:
        return sorted(delays)[len(delays) * 99 // 100]

    return {
        "p99 of alarms": p99(prioritised[0]) / p99(baseline[0]),
        "bulk": sum(prioritised[2]) / sum(baseline[2]),
        "alarms_s": p99(prioritised[0]),
    }


def cost(accesses: list[Access], *, rpo_s: float = 4 * HOUR_S, step_s: float = 300) -> tuple[float, float]:
    """Return the cost with the policy, and of sending immediately over the cheapest available link.

    Also check that no pending change gets older than the RPO.
    """
    down = outages(7, days=int(accesses[-1].at_s // DAY_S) + 1)
    fibre, lte = NetworkLink(outages=down), NetworkLink(name="lte", bytes_per_s=2e5, price=4.0)
    writes = [access for access in accesses if access.is_write]
    money = at_once = 0.0
    waiting: dict[str, Access] = {}
    at, now_s = 0, 0.0
    while at < len(writes) or waiting:
        now_s += step_s
        while at < len(writes) and writes[at].at_s <= now_s:
            access = writes[at]
            at_once += 0 if fibre.is_up(access.at_s) else lte.price * access.size / 1e9
            # only the newest version is sent, but it keeps the age of the first
            before = waiting.get(access.key)
            waiting[access.key] = (
                access if before is None else msgspec.structs.replace(access, at_s=before.at_s)
            )
            at += 1
        if waiting:
            oldest_s = now_s - min(access.at_s for access in waiting.values())
            assert oldest_s <= rpo_s
            size = sum(access.size for access in waiting.values())
            offers = [
                LinkOffer(
                    name=link.name, price=link.price, bytes_per_s=link.bytes_per_s, is_up=link.is_up(now_s)
                )
                for link in (fibre, lte)
            ]
            line = choose_link(SiteBacklog(size=size, oldest_s=oldest_s), offers, rpo_s=rpo_s)
            if line is not None:
                money += line.price * size / 1e9
                waiting.clear()
    return money, at_once


GOALS = {
    "intelligent": {"waiting": 0.3},
    "priority": {"p99 of alarms": 0.05, "bulk": 1.05},
    "cost": {"money": 0.7},
    "latency": {"waiting": 0.9},
    "adaptive": {"bytes": 0.5},
    "predictive": {"first reads that wait": 0.3, "bytes": 1.3},
}
OTHER_DEMAND_RATIO_MAX = 1.15


def ratio(costs: tuple[float, float]) -> float:
    """Return the policy's cost divided by that of the best fixed choice."""
    return costs[0] / costs[1] if costs[1] else 1.0 + costs[0]


def on_intended_demand(name: str, seed: int = 1) -> dict[str, float]:
    """Return a policy's metrics on its intended demand, keyed as in `GOALS`."""
    match name:
        case "intelligent":
            return {"waiting": ratio(intelligent(follow_the_sun(seed, 7)))}
        case "priority":
            return priority(seed=seed)
        case "cost":
            return {"money": ratio(cost(follow_the_sun(seed)))}
        case "latency":
            return {"waiting": ratio(latency(follow_the_sun(seed)))}
        case "adaptive":
            return {"bytes": ratio(adaptive(moving_hotspots(seed)))}
        case _:
            return predictive(shifts(seed))


def on_other_demand(demand: str, seed: int = 1) -> dict[str, float]:
    """Return each policy's cost relative to the best fixed choice, on demand that it was not designed for."""
    accesses = OTHERS[demand](seed, 2 * DAYS)
    ahead = predictive(accesses)
    return {
        "intelligent": ratio(intelligent(accesses)),
        "cost": ratio(cost(accesses)),
        "latency": ratio(latency(accesses)),
        "adaptive": ratio(adaptive(accesses)),
        "predictive, waits": ahead["first reads that wait"],
        "predictive, bytes": ahead["bytes"],
    }


def main() -> None:
    """Print both tables for each given seed (default 1) and, for several seeds, the worst results."""
    seeds = [int(seed) for seed in sys.argv[1:]] or [1]
    worst: dict[str, dict[str, float]] = {}

    def show(label: str, results: dict[str, float]) -> None:
        print(label, {name: round(cost, 3) for name, cost in results.items()}, flush=True)
        before = worst.setdefault(label, results)
        worst[label] = {name: max(cost, before[name]) for name, cost in results.items()}

    for seed in seeds:
        print(f"seed {seed}")
        for name in GOALS:
            show(name, on_intended_demand(name, seed))
        for demand in OTHERS:
            show(demand, on_other_demand(demand, seed))
    if len(seeds) > 1:
        print("the worst of them")
        for label, results in list(worst.items()):
            show(label, results)


if __name__ == "__main__":
    main()
