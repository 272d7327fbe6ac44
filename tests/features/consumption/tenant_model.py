"""A building with tenants who move, and the entries that its manager would make.

Like `meter_model`, it knows nothing of the gateway's rules. Each meter has every incident once, in a random
order, and each incident may coincide with a move.
"""

from __future__ import annotations

import random
from bisect import bisect_left
from datetime import datetime
from itertools import accumulate, pairwise

from tests.pipeline.journal.meter_model import Building, Make, Meter, S

FLATS = (
    Make("flat-1/energy", "kWh", 0.01, 800_000, 120),
    Make("flat-1/water", "m³", 0.001, 90_000, 30, is_idle_at_night=True),
    Make("flat-2/energy", "Wh", 1, 4_200_000, 900),
    Make("flat-2/water", "m³", 0.001, 412_000, 30, is_idle_at_night=True),
    Make("flat-10/energy", "kWh", 0.1, 201_000, 30),
    Make("flat-10/water", "L", 1, 35_000, 30, is_idle_at_night=True),
)
PER_SHOWN_UNIT = {"Wh": 1000, "L": 1000}  # the table has kWh and m³
INCIDENTS = ("used meter", "new meter", "converter", "outage", "wrong days", "wrong reading")
_INCIDENT_DAYS = 6


class TenantBuilding(Building):
    """`entries` are request bodies, and `moves` has the first day of each tenant after the first."""

    def __init__(
        self, seed, first_day, days, *, scan_s=1200, incidents=INCIDENTS, move_days=None, eventful=None
    ):
        super().__init__(seed, first_day, days, scan_s=scan_s)
        self._dice, self.off, self.meters, self.entries = random.Random(seed), set(), {}, []
        self.hidden = {}  # the scans of each meter at which another one took its place
        self.moves, self.new_units, self.new_ratios = {}, {}, {}
        for make in FLATS:
            flat = make.name.partition("/")[0]
            if flat not in self.moves:
                self.moves[flat] = move_days or sorted(self._dice.sample(range(2, days - 2), 4))
                for number, day in enumerate(self.moves[flat], start=1):
                    self._enter("tenant", f"{flat}/*", day, tenant=f"Tenant {number} of {flat}")
            own = incidents if eventful is None or make.name in eventful else []
            self.meters[make.name] = self._eventful_meter(make, own, days)

    def date(self, day):
        return datetime.fromtimestamp(self.days_ns[day] // S, self.zone).date().isoformat()

    def tenancies(self, name, first=0, end=-1):
        """Return the true consumption of each tenant between two days, in the unit of the table."""
        flat, unit = name.partition("/")[0], self.meters[name].make.unit
        starts_ns = [self.days_ns[day] for day in (0, *self.moves[flat], -1)]
        amounts = {}
        for number in range(len(starts_ns) - 1):
            span = max(starts_ns[number], self.days_ns[first]), min(starts_ns[number + 1], self.days_ns[end])
            if span[0] < span[1]:
                amounts[f"Tenant {number} of {flat}"] = self.consumed(name, *span) / PER_SHOWN_UNIT.get(
                    unit, 1
                )
        return amounts

    def looks_ordinary(self, name, day):
        """Return whether a day's readings cannot show that they are wrong.

        Either all of them are wrong alike, or the step to another meter could be a busy hour or day.
        """
        meter, scans = self.meters[name], range(self._scan(day) - 1, self._scan(day + 1))
        if meter.wrong.issuperset(scans):
            return True
        read = [scan for scan in scans if meter.readings[scan] is not None]
        for before, after in pairwise(read):
            if any(before < scan <= after for scan in self.hidden.get(name, ())):
                level, step = meter.readings[before], meter.readings[after] - meter.readings[before]
                return -level / 1000 <= step <= max(level / 10, 24 * meter.make.pace * meter.make.per_count)
        return False

    def _enter(self, kind, tag, day, **fields):
        self.entries.append({"kind": kind, "tag": [tag], "day": self.date(day), **fields})

    def _scan(self, day):
        return bisect_left(self.times_ns, self.days_ns[day])

    def _eventful_meter(self, make, incidents, days):
        dice, name = self._dice, make.name
        totals = list(accumulate([self._step(make, hour) for hour in self._hours], initial=0))
        levels = [make.level + total for total in totals[1:]]
        shown, moves = {}, self.moves[name.partition("/")[0]]  # readings that are not the level

        def noted(counts):
            return counts * make.per_count / PER_SHOWN_UNIT.get(make.unit, 1)

        slots = sorted(dice.sample(range((days - 3) // _INCIDENT_DAYS), len(incidents)))
        for slot, incident in zip(slots, dice.sample(incidents, len(incidents)), strict=True):
            first = 2 + slot * _INCIDENT_DAYS
            last = first + dice.choice([0, 0, 1, 3])
            start, end = sorted(
                dice.randrange(self._scan(day) + 1, self._scan(day + 1) - 1) for day in (first, last)
            )
            scans = range(start, end + 1)
            if incident == "wrong reading":
                shown[start] = dice.choice([0, levels[start] * 40, levels[start] // 10, 2**32 - 1])
                continue
            if incident == "forgotten ratio":  # all earlier readings are wrong, so it must come alone
                factor = dice.choice([1 / 20, 1 / 5, 10])
                shown |= {scan: int(levels[scan] * factor) for scan in range(end)}
                self.new_ratios[name] = self.times_ns[end] - S
                self._enter("leave-out", name, 0, last_day=self.date(last))
                self._enter("same", name, dice.randint(0, last))
                for day in sorted({0, last, *(day for day in moves if day <= last)}):
                    reading = noted(levels[self._scan(day) - 1])
                    self._enter(
                        "reading", name, day, reading=reading, confirm=not day
                    )  # against the day before
                continue
            if incident == "wrong days":
                factor = dice.choice([40, 65_536])
                shown |= {scan: levels[scan] * factor for scan in scans}
                self._enter("leave-out", name, first, last_day=self.date(last))
                self._enter("same", name, first)
            elif incident == "outage" or incident == "converter" or first < last or dice.random() < 0.5:
                shown |= dict.fromkeys(scans)
            if incident == "converter":
                self.new_addresses[name] = self.times_ns[end] + S
                self._enter("same", name, dice.randint(first, last))
            elif incident.endswith("meter"):
                at = dice.choice(scans)
                old = levels[at - 1]
                new = (
                    0 if incident == "new meter" else int(old * dice.choice([0.3, 0.85, 0.99, 1.02, 4.7])) + 7
                )
                levels[at:] = [level - old + new for level in levels[at:]]
                self.hidden.setdefault(name, []).append(at)
                if incident == "new meter" and end in shown:  # it is read once it has its unit id
                    self.new_units[name] = self.times_ns[end] + S
                day = bisect_left(self.days_ns, self.times_ns[at]) - 1
                self._enter(
                    "replaced", name, day, old_reading=noted(old), reading=noted(new), number=f"N{at}"
                )
            for day in (day for day in moves if first < day <= last):  # the meter is read at the handover
                self._enter("reading", name, day, reading=noted(levels[self._scan(day) - 1]))
        readings = [shown.get(scan, level) for scan, level in enumerate(levels)]
        wrong = {scan for scan, counts in shown.items() if counts is not None}
        return Meter(make, totals, [None if n is None else n * make.per_count for n in readings], wrong)


def kept_records(seed, days):
    """Return the tenants of a flat by their first days, and how its manager records them.

    The records are entries as (day, registers, tenant), and the descriptions by the day of the edit.
    """
    dice, tenants, entries, descriptions = random.Random(seed), {0: "First"}, [], {0: "First"}
    moves = sorted(dice.sample(range(3, days - 3, 3), 4))
    for number, day in enumerate(moves):
        names = [f"Tenant {number}", *["Vacant"] * (tenants[max(tenants)] != "Vacant")]
        tenant = tenants[day] = dice.choice(names)
        edited = max(descriptions)
        is_editable = edited < day and descriptions[edited] != tenant
        if is_editable and not entries and dice.random() < 0.4:  # after an entry, only entries count
            descriptions[day] = tenant
            continue
        entries.append((day, dice.choice(["*", "energy"]), tenant))
        early_or_late = day + dice.choice([-1, 1, 4, 7])
        if is_editable and edited < early_or_late < days and dice.random() < 0.5:
            descriptions[early_or_late] = tenant
    return tenants, entries, descriptions


def tenant_config(host="127.0.0.1"):
    devices = {}
    for number, make in enumerate(FLATS):
        flat, name = make.name.split("/")
        device = devices.setdefault(
            flat, {"link": "plc", "unit": len(devices) + 1, "description": f"Tenant 0 of {flat}", "tags": {}}
        )
        kind = "uint64" if isinstance(make.per_count, int) else "float64"
        device["tags"][name] = {
            "at": f"hr:{200 + 4 * number}",
            "type": kind,
            "unit": make.unit,
            "meter": {"medium": name},
        }
    return {
        "version": 1,
        "gateway": {"name": "gw1", "time_zone": "Europe/Berlin"},
        "journal": {"history": {"keep": "30d", "keep_aggregates": "1100d"}},
        "links": {"plc": {"driver": "modbus", "host": host}},
        "devices": devices,
    }
