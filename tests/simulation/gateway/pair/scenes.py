"""Generates the stories of a pair. Each fault ends by itself, so short waits make faults overlap."""

from __future__ import annotations

from random import Random

from tests.simulation.gateway.story import Site

_MEMBERS = ("active", "active", "active", "standby", "standby", "leader", "3")
_GATEWAYS = ("active", "active", "standby")
_DRIFTS_PPM = (-20_000, -200, 200, 20_000)
_OPTIONS = {
    "scan": (0.5, 2),
    "leader": (1, 1, 2, 3),
    "write_s": (0.1, 0.4),
    "heartbeat": (True,),
    "bridge": (True,),
    "bus": (True,),
    "drift1": _DRIFTS_PPM,
    "drift2": _DRIFTS_PPM,
    "drift3": _DRIFTS_PPM,
}


def choose_site(dice: Random) -> Site:
    options = {key: dice.choice(values) for key, values in _OPTIONS.items() if dice.random() < 0.4}
    if dice.random() < 0.25:
        options["convert"] = int("".join(dice.sample("123", 3)))
        options["convert_s"] = dice.choice([0.5, 3, 10])
    return {"pair": options | {"figures": True}}


def scene(dice: Random, site: Site) -> list[str]:
    """Return a fault or a change, with commands and inhibits just before and after it."""
    return [
        *_operate(dice, site),
        f"wait {dice.choice([0.003, 0.02, 0.1, 0.5, 1])}",
        *_upset(dice),
        *([f"wait {dice.choice([0.003, 0.02, 0.3, 2, 5.2])}", *_upset(dice)] if dice.random() < 0.4 else []),
        f"wait {dice.choice([0.05, 1, 4, 6, 9])}",
        *_operate(dice, site),
        f"wait {dice.choice([0.4, 2, 18])}",  # only a long calm shows duplicates outside the overlap
    ]


def _operate(dice: Random, site: Site) -> list[str]:
    gateway = dice.choice(["active", "standby"])
    tag = dice.choice(["valve", "follower"] if "bridge" in site["pair"] else ["valve"])
    route = dice.choice(["broker", "broker", "anonymous", "both"])
    send = f"operator send {route} {dice.choice([2, 4, 8])} {dice.choice([0, 0.1, 0.8])}"
    inhibit = f"operator inhibit {gateway} {tag}"
    return dice.choice(
        [
            [send],
            [send],
            [send, inhibit],
            [inhibit],
            [inhibit, "wait 0.1", send],
            ["operator resend"],
            [f"operator release {gateway} {tag}"],
        ]
    )


def _forced_period(dice: Random) -> list[str]:
    """Return steps that resend commands into and out of a forced period, with restarts on both sides."""
    forced, partner = dice.sample([1, 2], 2)
    restart = f"pair {dice.choice(['kill', 'power_cut'])} {forced} 0.5"
    return [
        "operator send broker 2 0.1",
        "wait 0.5",
        f"pair kill 3 {dice.choice([13, 16])}",
        f"pair kill {partner} 13",
        *dice.choice([[], [restart]]),
        "wait 10",
        "pair force",
        "wait 0.5",
        "operator resend",
        f"operator send {dice.choice(['broker', 'both'])} 2 0.1",
        f"wait {dice.choice([0.11, 1])}",
        *dice.choice([[], [restart]]),
        "wait 10",
        f"pair {dice.choice([f'kill {forced} 8', f'switch {forced}'])}",
        "wait 1",
        "operator resend",
    ]


def _procedure(dice: Random) -> list[str]:
    """Return a restore or a replacement, sometimes of a gateway that has a system alarm."""
    member, seconds = dice.choice([1, 1, 1, 2, 2, 3]), dice.choice([0.5, 3, 8])
    (before,) = dice.choices(
        [
            [],
            ["wait 15"],
            [f"pair fill_disk {member} 9", "wait 12"],
            [f"pair cut {member} plc both 48", "wait 47"],
        ],
        [5, 3, 2, 0.5],
    )
    if dice.random() < 0.5:
        return [*before, f"pair replace {member} {seconds}", f"wait {dice.choice([1, 9, 18])}"]
    return [f"pair backup {member}", "wait 3", *before, f"pair restore {member} {seconds}"]


def _lost_write(dice: Random, seconds: float) -> list[str]:
    """Return steps that lose a write of the active gateway, and take its role away before it can arrive."""
    ending = dice.choice(["kill active", "stop active", "pause active", "cut active members both"])
    return [
        f"pair cut active actuator {dice.choice(['out', 'both'])} {dice.choice([1, 4, 7, 14])}",
        "operator send broker 1 0",
        f"wait {dice.choice([0.05, 0.5, 2])}",
        dice.choice([f"pair {ending} {seconds}"] * 3 + ["pair switch active"]),
        f"operator send broker 8 {dice.choice([0.1, 0.8])}",
    ]


def _upset(dice: Random) -> list[str]:
    member, gateway = dice.choice(_MEMBERS), dice.choice(_GATEWAYS)
    seconds = dice.choice([0.5, 3, 4.6, 5.5, 8, 14])
    source, target = dice.sample(["active", "standby", "3"], 2)
    direction = dice.choice(["in", "out", "both"])
    peer = dice.choice(["broker", "members"])
    weighted = [
        (5, [f"pair {dice.choice(['kill', 'kill', 'power_cut', 'stop'])} {member} {seconds}"]),
        (3, [f"pair pause {member} {seconds}"]),
        (3, [f"pair cut {member} {dice.choice(['members', 'members', 'all'])} {direction} {seconds}"]),
        (2, [f"pair cut {source} {target} {direction} {seconds}"]),
        (3, [f"pair cut {gateway} {dice.choice(['plc', 'meter', 'broker'])} {direction} {seconds * 2}"]),
        (1, [f"pair step_clock {member} {dice.choice([-3000, -40, -3, 3, 40, 3000])}"]),
        (
            1,
            [
                f"pair cut {gateway} {peer} {direction} {seconds + 1}",
                f"wait {seconds}",
                f"pair reset {gateway} {peer}",
            ],
        ),
        (2, [f"pair {dice.choice(['fill_disk', 'slow_disk'])} {member} {seconds * 2}"]),
        (2, [f"pair switch {gateway}"]),
        (2, [f"pair edit {gateway} {dice.choice(['tag', 'link', 'uplink'])}"]),
        (0.5, ["pair kill 3 14", f"pair kill {gateway} 14", "wait 9", "pair force"]),
        (3, _lost_write(dice, seconds)),
        (6, _procedure(dice)),
        (0.7, _forced_period(dice)),
    ]
    return dice.choices([steps for _, steps in weighted], [weight for weight, _ in weighted])[0]
