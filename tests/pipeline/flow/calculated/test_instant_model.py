"""On generated sites, calculated tags show what `instant_model` shows, however the readings are packed."""

import random
from dataclasses import replace
from itertools import groupby

import pytest

from gateway.core.batch import BatchCause
from tests.pipeline.flow.calculated import instant_model as model
from tests.pipeline.flow.calculated.instant_model import Reading, combined, decimal_sum, tag
from tests.pipeline.flow.calculated.replay_rig import LOST, ReplayRig
from tests.pipeline.flow.hub_rig import MS

REGRESSIONS = [10_443, 10_444, 70_025, 70_026, 70_039, 70_051]  # of sites with one station
SEEDS = [*range(24), *REGRESSIONS, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(24, 524))]
SITE = """
version: 1
gateway: {name: gw}
links:
  rtu: {driver: iec104, host: 127.0.0.1}
  plc: {driver: modbus, host: 127.0.0.1}
templates:
  plc: {tags: {on: {at: "di:0"}, u: {at: "hr:0", type: float32}}}
devices:
  x:
    link: rtu
    common_address: 1
    tags: {a: {at: 1, type: single}, b: {at: 2, type: single}, u: {at: 3, type: float}}
  y: {link: rtu, common_address: 2, tags: {a: {at: 1, type: single}, u: {at: 3, type: float}}}
  z: {link: rtu, common_address: 3, tags: {u: {at: 3, type: float}}}
"""
STATIONS = [{"x/a": False, "x/b": False, "x/u": 1.0}, {"y/a": False, "y/u": 2.0}, {"z/u": 3.0}]


def is_number(name):
    return name.endswith("/u")


def generated_site(chance, reported):
    devices = [f"plc-{number}" for number in range(chance.choice([2, 3, 18]))]
    all_u, all_on = ([f"{device}/{name}" for device in devices] for name in ("u", "on"))
    numbers = [tag(name) for name in (*all_u[:3], *filter(is_number, reported))]
    states = [tag(name) for name in (*all_on[:3], *(name for name in reported if not is_number(name)))]
    formulas = {}
    for number in range(14):
        (n, m), (s, t) = chance.sample(numbers, 2), chance.sample(states, 2)
        kinds = [
            (numbers, combined("{} + {}", lambda *both: decimal_sum(both), n, m)),
            (numbers, combined("{} if {} else 0", lambda value, test: value if test else 0, n, s)),
            (numbers, combined("sum(plc-*/u)", lambda *each: decimal_sum(each), *map(tag, all_u))),
            (numbers, combined("min(min(plc-*/u), x/u)", min, *map(tag, [*all_u, "x/u"]))),
            (states, combined("{} > {}", lambda first, second: first > second, n, m)),
            (states, combined("{} and not {}", lambda first, second: first and not second, s, t)),
            (states, combined("any(plc-*/on) != {}", lambda one, *on: any(on) != one, s, *map(tag, all_on))),
            ([], model.of_usable("sum(usable(plc-*/u))", decimal_sum, all_u)),
            ([], model.of_usable("max(usable(plc-*/u))", max, all_u)),
            ([], model.count_of_good("count(good(plc-*/u))", all_u)),
            ([], replace(combined("prev + ({} + {})", lambda *both: decimal_sum(both), n, m), is_total=True)),
        ]
        pool, formula = chance.choice(kinds)
        formulas[f"t{number}"] = formula
        pool.append(model.named(f"t{number}", formula))
    formulas |= alarmed_tags(random.Random(repr(chance.getstate())), numbers, states, all_u, all_on)
    text = SITE + "".join(
        f"  {name}: {{link: plc, unit: {n + 1}, use: plc}}\n" for n, name in enumerate(devices)
    )
    text += "  bay:\n    tags:\n"
    for name, formula in formulas.items():
        keys = ", start: 0" * formula.is_total + f", alarm: {{{formula.alarm}}}" * bool(formula.alarm)
        text += f'      {name}: {{expr: "{formula.text}"{keys}}}\n'
    return text, devices, formulas


def alarmed_tags(chance, numbers, states, all_u, all_on):
    high, low = ("high: 9", lambda value: value > 9), ("low: 6", lambda value: value < 6)
    some, on, off = ("high: 0", bool), ("when: true", bool), ("when: false", lambda state: not state)
    formulas = {}
    for number in range(8):
        (n, m), (s, t) = chance.sample(numbers, 2), chance.sample(states, 2)
        kinds = [
            (numbers, combined("max(plc-*/u)", max, *map(tag, all_u)), high),
            (numbers, combined("sum(plc-*/u)", lambda *each: decimal_sum(each), *map(tag, all_u)), high),
            (states, combined("all(plc-*/on)", lambda *each: all(each), *map(tag, all_on)), off),
            (numbers, combined("min({}, {})", min, n, m), low),
            (numbers, combined("20 - {}", lambda value: decimal_sum([20, -value]), n), low),
            (numbers, combined("max({}, {}) / 2", lambda *both: max(both) / 2, n, m), high),
            (numbers, combined("{} if {} else 10", lambda value, test: value if test else 10, n, s), high),
            (numbers, combined("count(plc-*/on)", lambda *each: sum(each), *map(tag, all_on)), some),
            (states, combined("max({}, {}) > 9", lambda *both: max(both) > 9, n, m), on),
            (states, combined("{} <= {}", lambda first, second: first <= second, n, m), off),
            (states, combined("{} or not {}", lambda first, second: first or not second, s, t), on),
        ]
        pool, formula, alarm = chance.choice(kinds)
        formulas[f"a{number}"] = formula = model.with_alarm(formula, *alarm)
        pool.append(model.named(f"a{number}", formula))
    return formulas


class Plant:
    """Devices that respond in any order, are slow or lost, and stations that send events in groups."""

    def __init__(self, seed):
        self.chance = random.Random(seed)
        stations = STATIONS[:1] if seed in REGRESSIONS else STATIONS
        self.sizes = [1, 1, 2] if seed in REGRESSIONS else [1, 2, 3, 4]  # of the events with one time
        self.may_interleave = seed % 2 == 0 and seed not in REGRESSIONS
        self.reported = {name: value for station in stations for name, value in station.items()}
        text, self.devices, self.formulas = generated_site(self.chance, self.reported)
        self.rig, self.readings = ReplayRig(text), [Reading(station) for station in stations]
        for station in stations:
            self.rig.respond(station)
        self.rig.wait(5000)
        self.buffer, self.lost, self.slow = [], set(), set()
        for scan in range(25):
            self.scan(scan)
        self.readings.append(Reading({}, scan=25))
        self.rig.wait(100)

    def scan(self, scan):
        chance, rig, end_ns = self.chance, self.rig, self.rig.now + 1000 * MS
        self.readings.append(Reading({}, scan))
        was_slow, self.slow = self.slow, set()
        for device in chance.sample(self.devices, len(self.devices)):
            self.respond(device, scan, may_fail=scan > 0 and device not in was_slow)
            rig.wait(chance.choice([0, 0, 1, 20]))
            self.happen()
        self.happen()
        rig.wait((end_ns - rig.now) // MS)

    def respond(self, device, scan, *, may_fail):
        chance, layout = self.chance, self.rig.hub.image.place(device, "u")[0]
        fate = chance.random() * len(self.devices) if may_fail else 1
        if fate < 0.15 or (device in self.lost and chance.random() < 0.7):
            self.slow.add(device)
            return
        is_lost = fate < 0.3
        self.lost = self.lost | {device} if is_lost else self.lost - {device}
        states = {f"{device}/on": chance.random() < 1 / len(self.devices), f"{device}/u": self.number()}
        states = dict.fromkeys(states) if is_lost else states
        self.rig.rig.put(layout, *[states[point.name] for point in layout.points], quality=LOST * is_lost)
        self.readings.append(Reading(states, scan))

    def number(self):
        return self.chance.randrange(-2000, 20_000) / 1000

    def happen(self):
        chance, rig, rate = self.chance, self.rig, 1.5 / len(self.devices)
        if chance.random() < rate:
            names = chance.sample(sorted(self.reported), chance.choice(self.sizes))
            events = {name: self.number() if is_number(name) else not self.reported[name] for name in names}
            self.reported |= events
            self.buffer.append((events, rig.now))
            rig.wait(15)
        if self.buffer and chance.random() < rate / 2:
            self.send_buffer()
            self.readings += [Reading(events) for events, _ in self.buffer]
            self.buffer = []
        if chance.random() < rate / 10:
            rig.configure()

    def send_buffer(self):
        """Each frame has events of one station, so those of one time arrive in several frames.

        The stations may also send one after the other.
        """
        rows = []
        for events, at_ns in self.buffer:
            stations = [name[0] for name in events]
            names = sorted(events, key=lambda name: stations.index(name[0]))
            rows += [(name, events[name], at_ns) for name in names]
        if self.may_interleave and self.chance.random() < 0.5:
            order = self.chance.sample("xyz", 3)
            rows.sort(key=lambda row: order.index(row[0][0]))
        for number, (_, frame) in enumerate(groupby(rows, key=lambda row: row[0][0])):
            if number:
                self.rig.wait(self.chance.choice([0, 1, 8]))
            is_by_type = self.chance.random() < 0.5
            self.rig.put(sorted(frame, key=lambda row: is_by_type and is_number(row[0])))


@pytest.mark.parametrize("seed", SEEDS)
def test_each_tag_shows_the_results_of_whole_instants(seed):
    plant = Plant(seed)
    for name, formula in plant.formulas.items():
        records = plant.rig.records(name)
        assert all(record.cause is not BatchCause.HISTORY for record in records)
        shown = model.changes([record.value for record in records])
        assert shown == model.shown(formula, plant.readings), formula.text
