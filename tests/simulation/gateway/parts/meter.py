"""An energy meter with windows and a total."""

from __future__ import annotations

from random import Random
from typing import ClassVar

from tests.simulation.gateway.oracle.figures import FIRST_COUNT, POWER, SPAN_S
from tests.simulation.gateway.parts.part import Config
from tests.simulation.gateway.parts.registers import RegisterDevice, interruption
from tests.simulation.gateway.story import Site

FIGURES = {
    "today": {"expr": "delta(energy)", "every": "day", "so_far": True},
    "month": {"expr": "total(power)", "every": "month", "so_far": True},
    "lifetime": {"expr": "prev + prev(power) * dt / 3600", "start": 0},
    "span": {"expr": "delta(energy)", "every": f"{SPAN_S}s"},
}
TOTALS = {  # with the option `publish`
    "starts": {"expr": "prev + (1 if running and not prev(running) else 0)", "start": 0},
    "used": {"expr": "prev + (energy - prev(energy) if energy > prev(energy) else 0)", "start": 0},
    "spans": {"expr": "prev + span", "start": 0},
    "day-starts": {"expr": "starts(running)", "every": "day", "so_far": True},
    "day-spans": {"expr": "sum(span)", "every": "day", "so_far": True},
    "day-peak": {"expr": "max(span)", "every": "day", "so_far": True},
}
EVENT_COUNTERS = {
    "trips": {"expr": "prev + (1 if bay/on and not prev(bay/on) else 0)", "start": 0},
    "group": {"expr": "bay/on or bay/count < 0"},
    "group-trips": {"expr": "prev + (1 if group and not prev(group) else 0)", "start": 0},
    "rise": {
        "expr": "prev + (bay/count - prev(bay/count) if bay/count >= prev(bay/count) else bay/count)",
        "start": 0,
    },
}
VARIANTS = (  # reloads replace one with another; the result of each tag is `POWER`
    {"level": {"expr": "mean(power)", "every": "10s"}},
    {
        "level": {"expr": "max(power)", "over": "2m"},
        "added": {"expr": "min(power)", "every": "day", "so_far": True},
    },
    {"added": {"expr": "mean(power * 1)", "every": "10s"}, "level": {"expr": "max(added)", "every": "20s"}},
    {},
)


class Meter(RegisterDevice):
    """It counts one unit of energy a second. Each scan is a note `read`, and each observation `figures`."""

    name, port, share, weight = "meter", 5034, 0.15, 3
    tags: ClassVar = {"energy": {"at": "hr:0", "type": "uint16"}, "power": {"at": "hr:1", "type": "uint16"}}
    variant = 0

    @classmethod
    def episodes(cls, dice: Random, site: Site) -> list[list[str]]:
        return [
            dice.choice(super().episodes(dice, site)),
            [f"meter redefine {dice.randrange(len(VARIANTS))}"],
            [interruption(dice, cls.name), "clock synchronise"],
        ]

    def configure(self, config: Config) -> None:
        super().configure(config)
        config["gateway"]["time_zone"] = "UTC"
        config["devices"][self.name]["tags"] |= VARIANTS[self.variant] | FIGURES
        if "publish" in self.options:
            running = {"at": "hr:2", "bit": 0, "type": "bool", "scan": "second"}
            totals = TOTALS | (EVENT_COUNTERS if "bay" in self.trace.site else {})
            config["devices"][self.name]["tags"] |= {"running": running, **totals}
            config["publish"].append({
                "uplink": "cloud", "match": [f"meter/{tag}" for tag in ("lifetime", "today", *totals)],
                "topic": "total/{tag}", "fields": {"v": "value", "q": "quality", "e": "epoch", "n": "seq"},
            })  # fmt: skip

    def on_read(self) -> None:
        now_s = int(self.world.now_s())
        self.words[:3] = FIRST_COUNT + now_s, POWER, now_s % 2
        self.world.note(self.name, "read")

    async def do_redefine(self, variant: str) -> None:
        self.variant = int(variant)
        await self.world.reload()

    async def observe(self) -> None:
        self._points = await self.read_points()
        self.world.note(self.name, "figures", self._points)

    def is_settled(self) -> bool:
        is_updated = self.world.now_s() > self.trace.healed_s + 11
        return is_updated and not any(quality.startswith("bad") for _, quality in self._points.values())
