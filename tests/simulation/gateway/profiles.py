"""Kinds of stories that concentrate on one area, because independent steps rarely reach its deeper states.

Those states need several things at once, such as an absent receiver, a full buffer and a power cut.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from tests.simulation.gateway.catalogue import PARTS
from tests.simulation.gateway.parts.device import DEVICES
from tests.simulation.gateway.story import Site

UPLINKS = ("cloud", "scada", "rest")
RECEIVERS = (*UPLINKS, "centre", "master")


class Profile(NamedTuple):
    name: str
    weight: int
    parts: Callable[[Random], Site]  # those that the site must have; their options replace the chosen ones
    scene: Callable[[Random, Site], list[str]] | None = None  # steps; without it, episodes are interleaved


def _storage_parts(dice: Random) -> Site:
    """Return large values and small limits."""
    buffer = dice.choice([{"no_bulk": True}, {"full": "thin"}, {"full": "drop_oldest"}, {}])
    site: Site = {"camera": {}, dice.choice(UPLINKS): {"max": 1, **buffer}}
    if dice.random() < 0.6:
        site[dice.choice(["centre", "master"])] = {}
    return site | ({"history": {"max": 10}} if dice.random() < 0.8 else {})


def _backlog_parts(dice: Random) -> Site:
    return {name: {} for name in (*dice.sample(DEVICES, 2), *dice.sample(RECEIVERS, 2))}


def _output_parts(_dice: Random) -> Site:
    return {name: {} for name in ("cloud", "actuator", "operator", "commands")}


def _midnight_parts(dice: Random) -> Site:
    return {"clock": {"midnight": dice.choice([20, 40, 80])}, "meter": {}}


def _message_parts(dice: Random) -> Site:
    return {name: {} for name in ("plc", "cloud", dice.choice(["tool", "tool", "gauge"]))}


def _pile_up(dice: Random, site: Site) -> list[str]:
    """Return outages, a load and a fault of the machine on top of each other, and then the repairs."""
    absent = [name for name in RECEIVERS if name in site and dice.random() < 0.65]
    absent += [name for name in DEVICES if name in site and dice.random() < 0.25]
    steps = [f"{name} goes {dice.choice(PARTS[name].modes)}" for name in absent]
    steps.append(f"wait {dice.choice([2, 5, 12])}")
    steps += [f"{name} change {dice.choice([3, 30])}" for name in DEVICES if name in site]
    if "camera" in site:
        steps += [f"camera send {dice.choice([15, 25, 25])}", f"wait {dice.choice([0.05, 5, 12, 35])}"]
    steps += _upset(dice, site)
    steps += dice.choice([[], _upset(dice, site), _restart_loop(dice)])
    if "history" in site:
        steps.append("history query")
    steps += [f"{name} goes {dice.choice(['up', 'up', 'slow'])}" for name in absent]
    if dice.random() < 0.4:  # during the replay
        steps += [f"wait {dice.choice([0.4, 2, 5])}", *_upset(dice, site)]
    return steps


def _upset(dice: Random, site: Site) -> list[str]:
    """Return a whole episode of the process, the disk or the clock."""
    (name,) = dice.choices(["gateway", "disk", "clock"], [7, 3, 1])
    first, *repair = dice.choice(PARTS[name].episodes(dice, site))
    return [first, f"wait {dice.choice([2, 5, 12, 45])}", *repair] if repair else [first]


def _restart_loop(dice: Random) -> list[str]:
    """Return stops that each interrupt the recovery from the previous one."""
    ends = dice.choices(["restart", "kill", "power_cut"], [4, 1, 1], k=4)
    return ["; ".join(f"gateway {end}" for end in ends)]


def _operate(dice: Random, site: Site) -> list[str]:
    """Return a whole episode of commands or overrides, which begins when all peers are connected."""
    name = dice.choice(["commands", "commands", "operator"])
    return ["wait 3", *dice.choice(PARTS[name].episodes(dice, site)), f"wait {dice.choice([0.4, 5, 20])}"]


PROFILES = (
    Profile("mixed", 9, lambda _dice: {}),
    Profile("storage", 4, _storage_parts, _pile_up),
    Profile("backlog", 4, _backlog_parts, _pile_up),
    Profile("outputs", 2, _output_parts, _operate),
    Profile("midnight", 1, _midnight_parts),
    Profile("messages", 0, _message_parts),  # the generator gives it its share
    Profile("devices", 0, lambda _dice: {"bank": {}}),  # only on request
)
