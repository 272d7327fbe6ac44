"""Whatever comes between the events of one time, a tag sees them together and the rest in order."""

import random

import pytest

from gateway.core.batch import BatchCause
from tests.pipeline.flow.calculated.instant_model import changes
from tests.pipeline.flow.calculated.replay_rig import ReplayRig
from tests.pipeline.flow.hub_rig import MS, S

SITE = """
version: 1
gateway: {name: gw}
links: {rtu: {driver: iec104, host: 127.0.0.1}, plc: {driver: modbus, host: 127.0.0.1}}
templates:
  station: {tags: {trip: {at: 1, type: single}, p: {at: 2, type: float}, u: {at: 3, type: float}}}
  plc: {tags: {p: {at: "hr:0", type: float32}}}
devices:
  x: {link: rtu, common_address: 1, use: station}
  y: {link: rtu, common_address: 2, use: station}
  z: {link: rtu, common_address: 3, use: station}
  plc-1: {link: plc, unit: 1, use: plc}
  plc-2: {link: plc, unit: 2, use: plc}
  bay:
    tags:
      power:   {expr: x/p + y/p}
      polled:  {expr: x/p + y/p + plc-1/p}
      nested:  {expr: polled + plc-2/p + z/u}
      added:   {expr: prev + x/p + y/p + plc-1/p, start: 0}
      own:     {expr: prev + z/u, start: 0}
      both:    {expr: prev + x/u + y/u, start: 0}
      outer:   {expr: power + 2 * own + both}
      tick:    {expr: prev + 1 + 0 * z/p, start: 0, scan: 1s}
      timed:   {expr: x/p + y/p + tick}
      level:   {expr: x/p + y/p + (1000 if z/trip else 0)}
      trips:   {expr: prev + (1 if z/trip and not prev(z/trip) else 0) + x/p + y/p - 400, start: 0}
"""


class Plant:
    """Stations x and y share 400 kW. The model takes each instant in the order in which it began."""

    def __init__(self):
        rig = self.rig = ReplayRig(SITE)
        self.states = {
            "plc-1/p": 0.0,
            "plc-2/p": 0.0,
            "x/u": 0.0,
            "y/u": 0.0,
            "z/u": 0.0,
            "own": 0,
            "both": 0,
        }
        self.expected, self.added = {"polled": [], "nested": [], "outer": []}, 0
        for station, power in (("x", 50.0), ("y", 350.0), ("z", 0.0)):
            rig.respond({f"{station}/p": power, f"{station}/u": 0.0, f"{station}/trip": False})
        self.scan(0.0, 0.0)
        rig.wait(5000)

    def note(self, changed):
        states = self.states = self.states | changed
        states["own"] += changed.get("z/u", 0)
        states["both"] += changed.get("x/u", 0) + changed.get("y/u", 0)
        self.added += (400 + states["plc-1/p"]) * ("plc-1/p" in changed or "x/p" in changed)
        self.expected["polled"].append(400 + states["plc-1/p"])
        self.expected["nested"].append(400 + states["plc-1/p"] + states["plc-2/p"] + states["z/u"])
        self.expected["outer"].append(400 + 2 * states["own"] + states["both"])

    def scan(self, first, second):
        for device, value in (("plc-1", first), ("plc-2", second)):
            self.rig.rig.put(self.rig.hub.image.place(device, "p")[0], value)
        self.note({"plc-1/p": first, "plc-2/p": second})

    def send(self, events, at_ns):
        for name, value in events.items():
            self.rig.put([(name, value, at_ns)])
        self.note(events)

    def shown(self, tag):
        return changes([record.value for record in self.rig.records(tag) if record.value is not None])


@pytest.mark.parametrize("seed", range(20))
def test_scans_events_and_responses_follow_the_instant_that_they_interrupt(seed):
    plant, chance = Plant(), random.Random(seed)
    rig = plant.rig

    def number():
        return float(chance.randrange(1, 90))

    for _ in range(8):
        rig.wait(1000 - rig.now % S // MS + 970)  # so that the scan class is due in the instant
        plant.send({"x/p": (share := number())}, at_ns := rig.now)
        kinds = chance.sample(["scan", "event", "event", "events", "response"], 4)
        rig.wait(31)
        for kind in kinds:
            rig.wait(11)
            if kind == "scan":
                plant.scan(number(), number())
            elif kind == "event":
                plant.send({"z/u": number()}, rig.now)
            elif kind == "events":
                plant.send({"x/u": number(), "y/u": number()}, rig.now)
            else:
                rig.respond({"z/trip": False})
        rig.put([("y/p", 400 - share, at_ns)])
    rig.wait(1000)
    assert plant.shown("power") == plant.shown("level") == [400]
    for tag, expected in plant.expected.items():
        assert plant.shown(tag) == changes(expected), tag
    assert rig.current("added")[0] == plant.added
    assert plant.shown("timed") == [400 + tick for tick in plant.shown("tick")]


def test_several_scans_wait_behind_one_instant():
    plant = Plant()
    plant.send({"x/p": 350.0}, at_ns := plant.rig.now)
    for value in (1.0, 2.0, 3.0):
        plant.rig.wait(20)
        plant.scan(value, 0.0)
    plant.rig.put([("y/p", 50.0, at_ns)])
    assert plant.shown("polled") == [400, 401, 402, 403]
    scans = [record for record in plant.rig.records("polled") if record.cause is BatchCause.CYCLIC]
    assert [record.value for record in scans[-3:]] == [401, 402, 403]


@pytest.mark.parametrize("cause", [BatchCause.HISTORY, BatchCause.EVENT])
@pytest.mark.parametrize("is_in_instant", [False, True])
def test_a_replay_arrives_and_ends_within_instants(cause, is_in_instant):
    rig = Plant().rig
    rig.lose(["z/trip"])
    pulse = [("z/trip", True, rig.now + S), ("z/trip", False, rig.now + 2 * S)]
    rig.wait(7970)
    for second in range(5):
        share, at_ns = 60.0 + second, rig.now
        replay = [lambda: rig.put(pulse, cause), lambda: rig.respond({"z/trip": False})] * (second == 0)
        steps = [lambda: rig.put([("x/p", share, at_ns)])]  # noqa: B023 - called in this round
        for step in [*steps, *replay] if is_in_instant else [*replay, *steps]:
            step()
        rig.wait(60)
        rig.put([("y/p", 400 - share, at_ns)])
        rig.wait(940)
    assert {record.value for record in rig.records("power")} - {None} == {400}
    assert {record.value for record in rig.records("level")} - {None} == {400, 1400}
    assert max(rig.records("level"), key=lambda record: record.time_ns).value == 400
    assert rig.current("trips")[0] == 1
