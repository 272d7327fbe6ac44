"""A production line whose stations and database are cut off. Each part has a recipe and a handshake."""

from __future__ import annotations

import itertools
import json
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import NamedTuple

from tests.support.cable import private_network
from tests.support.data_checks import data_check
from tests.support.line_peer import line_peer
from tests.support.mariadb import mariadb
from tests.support.peers import require
from tests.system.cuts import cut_rig
from tests.system.cuts.cut_rig import HTTP, command, interrupt, request, revive
from tests.system.line_stations import Oven, finish_part, speed_of
from tests.system.waiting import LOOPBACK, ROOT, until

REPORTED_WITHIN_S = 30
RECOVERS_WITHIN_S = 240


class Wiring(NamedTuple):
    """A station, and how the gateway reaches it."""

    station: object
    port: int
    link: dict
    device: dict


class Plan(NamedTuple):
    """The work and the faults of a line."""

    parts: int  # of each station
    station_cuts: int  # of each station
    database_cuts: int
    interruptions: tuple[str, ...] = ()  # of the gateway, each during one cut of each station
    draw_cut_s: Callable[[Random], float] = cut_rig.draw_cut_s


def start_oven(stack):
    """Start Snap7's server in RUN, and return its wiring."""
    script = str(ROOT / "tests/drivers/s7/snap7_server.py")
    oven = stack.enter_context(line_peer(Oven, [require("snap7"), script, "1102"]))
    oven.send_request("mode 8")
    return Wiring(oven, 1102, {"driver": "s7", "host": f"{LOOPBACK}:1102"}, oven.device())


def row_of(station, part):
    return f"{station.name}-parts", part, speed_of(part)


class Line:
    """The gateway and its peers in a network of their own."""

    def __init__(self, stack, gateway, folder, start_stations, plan):
        """`start_stations(stack, folder)` returns the `Wiring` of each station."""
        self.gateway, self.cable = gateway, stack.enter_context(private_network())
        self.cuts, self.longest_unreported_s = [], 0
        self.restarted = Counter()  # the restarts during each part's handshake, by its row
        self._is_interrupted, self._identities = threading.Lock(), itertools.count()
        self.plan, self.wirings = plan, {w.station.name: w for w in start_stations(stack, folder)}
        self.stations = [wiring.station for wiring in self.wirings.values()]
        server = stack.enter_context(mariadb())
        self.database = server.create_database()
        self.database.query("CREATE TABLE parts (device varchar(20), serial int, usedspeed int)")
        links = {name: wiring.link for name, wiring in self.wirings.items()}
        self.ports = {name: wiring.port for name, wiring in self.wirings.items()}
        self.ports["db"] = server.port
        record = {"name": "*-parts", "trigger": "*/count", "on": "change", "acknowledge": "*/ack"}
        record["match"] = ["*/serial", "*/usedspeed"]
        gateway.configure(
            {
                "version": 1,
                "gateway": {"name": "line"},
                "http": HTTP,
                "scan": {"normal": "200ms"},
                "links": links,
                "devices": {name: wiring.device for name, wiring in self.wirings.items()},
                "records": [json.loads(json.dumps(record).replace("*", name)) for name in links],
                "uplinks": {"db": self.database.uplink(folder)},
                "publish": [{"match": "*-parts/*", "uplink": "db", "table": "parts"}],
            }
        )
        cut_rig.write_token(gateway.config_dir)
        stack.callback(gateway.kill)
        gateway.start()

    def cut(self, name, dice, how=None):
        """Cut a peer off within the next moments, and interrupt the gateway during the cut."""
        wait_s, cut_s, later_s = dice.uniform(0, 0.4), self.plan.draw_cut_s(dice), dice.uniform(0, 1)
        time.sleep(wait_s * dice.choice([0, 1]))
        self.cable.cut(self.ports[name])
        self.cuts.append((name, round(cut_s, 1), how))
        end_s = time.monotonic() + cut_s
        if how is not None:
            time.sleep(later_s)
            with self._is_interrupted:
                interrupt(self.gateway, how)
                time.sleep(min(cut_s, 8))
                revive(self.gateway)
        time.sleep(max(0, end_s - time.monotonic()))
        self.cable.heal(self.ports[name])

    def set(self, station, **values):
        def is_sent():
            outcome = command(f"c{next(self._identities)}", station.name, values)
            return outcome == "sent" or time.sleep(0.5)

        until(is_sent, lambda: f"{values} at {station.name}: {self.cuts}", within_s=RECOVERS_WITHIN_S)

    def hand_over(self, station, part):
        """Finish a part, wait for its acknowledgement, and measure how long health says nothing of that."""
        reported_s, runs = time.monotonic(), self.gateway.runs
        finish_part(station, part)

        def is_released():
            nonlocal reported_s
            if time.monotonic() - reported_s > 1:
                if self._is_interrupted.locked() or station.name in str(request("GET", "/healthz")):
                    reported_s = time.monotonic()
                self.longest_unreported_s = max(self.longest_unreported_s, time.monotonic() - reported_s)
            return station.read()["Ack"] == part

        until(is_released, lambda: f"{station.name}, part {part}: {self.cuts}", within_s=RECOVERS_WITHIN_S)
        self.restarted[row_of(station, part)] = self.gateway.runs - runs

    def make_parts(self, station):
        dice = Random(station.name)
        parts = range(1, self.plan.parts + 1)
        faults = dict(
            itertools.zip_longest(dice.sample(parts, self.plan.station_cuts), self.plan.interruptions)
        )
        for part in parts:
            steps = [
                lambda part=part: self.set(station, speed=speed_of(part), order=part),
                lambda part=part: self.hand_over(station, part),
                *(
                    [lambda: self.set(station, eject=True)]
                    if "eject" in self.wirings[station.name].device["tags"]
                    else []
                ),
            ]
            cut_before = dice.choice(steps) if part in faults else None
            with ThreadPoolExecutor(1) as pool:
                for step in steps:
                    if step is cut_before:
                        cutting = pool.submit(self.cut, station.name, dice, faults[part])
                    step()
            if cut_before:
                cutting.result()
            with data_check():
                values = station.read()
                assert (values["Order"], values["Speed"], values["Ack"]) == (part, speed_of(part), part)

    def cut_database(self):
        dice = Random("db")
        for _ in range(self.plan.database_cuts):
            time.sleep(dice.uniform(5, 25))
            self.cut("db", dice)

    def run_and_check(self):
        """Make all parts, and compare the rows and the controllers with them."""
        with ThreadPoolExecutor(4) as pool:
            jobs = [pool.submit(self.cut_database), *(pool.submit(self.make_parts, s) for s in self.stations)]
        for job in jobs:
            job.result()
        expected = Counter(
            row_of(station, n) for station in self.stations for n in range(1, self.plan.parts + 1)
        )

        def rows():
            return self.database.query("SELECT * FROM parts WHERE serial IS NOT NULL")

        until(lambda: set(rows()) >= set(expected), "all parts", within_s=RECOVERS_WITHIN_S)
        until(
            lambda: not any(station.read().get("Eject") for station in self.stations), "the last pulse ends"
        )
        cut_rig.wait_for_resends(self.cable, *self.ports.values())
        time.sleep(1)
        print(f"{self.cuts}; {len(rows())} rows; unreported for {self.longest_unreported_s:.1f} s at most")
        last = dict.fromkeys(("Order", "Count", "Ack", "Serial"), self.plan.parts)
        last |= dict.fromkeys(("Speed", "UsedSpeed"), speed_of(self.plan.parts)) | {"Eject": 0}
        with data_check():
            # The table has no key. As documented, only a restart during its handshake may repeat a part.
            assert not Counter(rows()) - expected - self.restarted
            for station in self.stations:
                values = {"Eject": 0} | station.read()
                assert {name: values[name] for name in last} == last, station.name
        assert self.longest_unreported_s < REPORTED_WITHIN_S
