"""A building's meters: what they physically consume, and what a gateway reads from them.

The model knows nothing of the gateway's rules. Each meter counts just before a scan, so the true consumption
of any period is a sum of whole counts.
"""

from __future__ import annotations

import random
from bisect import bisect_left
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from itertools import accumulate
from zoneinfo import ZoneInfo

S = 1_000_000_000
ZONE = ZoneInfo("Europe/Berlin")


@dataclass(frozen=True)
class Make:
    name: str  # device/tag
    unit: str
    per_count: float  # in `unit`; an int if the tag is one
    level: int  # counts at the start
    pace: int  # most counts per hour
    is_idle_at_night: bool = False
    is_net: bool = False  # it counts down by day, and its `range` starts below zero
    event: str = ""  # "reset", "replaced" or "wrap": it happens once, about halfway


MAKES = (
    Make("sdm630/energy", "kWh", 0.01, 5_000_000, 900),
    Make("iem3155/energy", "Wh", 1, 48_000_000, 30_000),
    Make("em24/energy", "kWh", 0.1, 820_000, 200, event="reset"),
    Make("pac2200/energy", "Wh", 0.5, 9_100_000, 7000, event="replaced"),
    Make("b23/net", "kWh", 0.01, 7_000_000, 500, is_net=True),
    Make("umg96/energy", "Wh", 1, 0, 40_000, event="wrap"),
    Make("heat/energy", "MWh", 0.001, 3_400_000, 40),
    Make("water/volume", "m³", 0.001, 1_250_000, 60, is_idle_at_night=True),
    Make("gas/volume", "m³", 0.01, 2_700_000, 300, is_idle_at_night=True),
    Make("vacant/energy", "kWh", 1, 12_345, 0),
)


@dataclass
class Meter:
    make: Make
    totals: list[int]  # the counts that were consumed before each scan, and in all
    readings: list[float | None]  # at each scan; None if the meter does not respond
    wrong: set[int] = field(default_factory=set)  # the scans at which the reading is not the meter's level
    event_at: int | None = None  # the first scan after the reset, wrap or replacement


class Building:
    """`times_ns` are the scans. The gateway misses those in `off`: it stops just after the one before."""

    def __init__(self, seed: int, first_day: str, days: int, *, scan_s: int = 720, zone: ZoneInfo = ZONE):
        self._dice = random.Random(seed)
        self.zone, first = zone, datetime.fromisoformat(first_day).replace(tzinfo=zone)
        dates = [first + timedelta(days=number) for number in range(days + 1)]
        self.days_ns = [int(date.timestamp()) * S for date in dates]
        self.months_ns = [int(date.timestamp()) * S for date in dates if date.day == 1]
        self.times_ns = range(self.days_ns[0] - 3600 * S + 7 * S, self.days_ns[-1] + 3600 * S, scan_s * S)
        self._per_hour = 3600 // scan_s
        self._hours = [datetime.fromtimestamp(at_ns // S, zone).hour for at_ns in self.times_ns]
        self.off = {scan for scans in self._faults(2 + days // 25) for scan in scans}
        self.new_addresses: dict[str, int] = {}  # when the link of a meter changed
        self.meters = {make.name: self._meter(make, 2 + days // 40) for make in MAKES}

    def consumed(self, name: str, start_ns: int, end_ns: int) -> float:
        """Return the true consumption of a period, in the meter's unit."""
        meter = self.meters[name]
        start, end = (bisect_left(self.times_ns, at_ns) for at_ns in (start_ns, end_ns))
        return (meter.totals[end] - meter.totals[start]) * meter.make.per_count

    def is_knowable(self, name: str, start_ns: int, end_ns: int) -> bool:
        """Return whether both ends were truly read, with no reset, wrap or replacement between."""
        meter = self.meters[name]
        start, end = (bisect_left(self.times_ns, at_ns) for at_ns in (start_ns, end_ns))
        if meter.event_at is not None and start <= meter.event_at < end:
            return False
        return all(
            scan > 0 and self.is_read(meter, scan - 1) and scan not in self.off for scan in (start, end)
        )

    def is_read(self, meter: Meter, scan: int) -> bool:
        """Return whether the gateway got the meter's true level at a scan."""
        return scan not in self.off and scan not in meter.wrong and meter.readings[scan] is not None

    def _faults(self, count: int) -> list[range]:
        """Return brief and long ranges of scans. About every third one covers a midnight or a month's end."""
        dice, faults = self._dice, []
        for _ in range(count):
            length = dice.choice([1, 1, 2, 3, 3 * self._per_hour, 30 * self._per_hour])
            start = dice.randrange(5, len(self.times_ns) - length - 5)
            if dice.random() < 0.35:
                at_ns = dice.choice(
                    dice.choice([self.days_ns[1:-2], self.months_ns[1:-1] or self.days_ns[1:-2]])
                )
                start = max(5, bisect_left(self.times_ns, at_ns) - dice.randint(1, length))
            faults.append(range(start, start + length))
        return faults

    def _meter(self, make: Make, faults: int) -> Meter:
        dice, count = self._dice, len(self.times_ns)
        steps = [self._step(make, hour) for hour in self._hours]
        totals = list(accumulate(steps, initial=0))
        levels = [make.level + total for total in totals[1:]]
        event_at, away = None, range(0)
        if make.event:
            event_at = count // 2 + dice.randrange(20 * self._per_hour)
            while not self.off.isdisjoint(range(event_at - 3, event_at + 1)):
                event_at += 1
        if make.event == "wrap":
            steps[event_at] = max(2, steps[event_at])
            totals = list(accumulate(steps, initial=0))
            levels = [(total - totals[event_at] - 1) % 2**32 for total in totals[1:]]
        elif make.event:  # the used meter that replaces this one shows a little more, which looks plausible
            base = levels[event_at] + 5000 if make.event == "replaced" else 0
            levels[event_at:] = [base + level - levels[event_at] for level in levels[event_at:]]
            away = range(event_at - 2, event_at) if make.event == "replaced" else away
        meter = Meter(make, totals, [level * make.per_count for level in levels], event_at=event_at)
        for scans in self._faults(faults):
            # A meter that was just reset is too near to 0 for anybody to recognise a dropout.
            if event_at is None or scans.stop < event_at - 5:
                self._drop_out(meter, scans)
        for scans in (*self._faults(faults), away):
            if event_at is None or event_at not in scans:
                for scan in scans:
                    meter.readings[scan] = None
        return meter

    def _step(self, make: Make, hour: int) -> int:
        if make.is_idle_at_night and not 6 <= hour < 22:
            return 0
        step = self._dice.randint(0, make.pace // self._per_hour)
        return -step if make.is_net and 9 <= hour < 18 else step

    def _drop_out(self, meter: Meter, scans: range) -> None:
        """Let a meter show 0, the marker for "not available", or count from 0 for a while."""
        if not meter.wrong.isdisjoint(range(scans.start - 2, scans.stop + 2)):
            return
        kind = self._dice.choice(["zero", "zero", "marker", "restart"] if len(scans) < 4 else ["zero"])
        if kind == "marker" and (
            meter.make.event == "wrap" or meter.make.per_count not in {1, 0.1, 0.01, 0.001}
        ):
            kind = "zero"
        for number, scan in enumerate(scans):
            counts = {"zero": 0, "marker": 2**32 - 1, "restart": number}[kind]
            meter.readings[scan] = counts * meter.make.per_count
        meter.wrong.update(scans)
