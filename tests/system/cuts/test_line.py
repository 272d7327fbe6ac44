"""Three stations make 300 parts into MariaDB across 50 cuts of 1 to 60 s, with stops, kills and freezes.

The stations speak OPC UA, S7 and Modbus. Each part has a recipe and a handshake, and a pulse at the Modbus
station. The result is judged at the far ends: the controllers' memory, and the rows.
"""

from __future__ import annotations

import itertools
import json
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, closing
from random import Random

import pytest

from gateway.aio.clock import SystemClock
from tests.conformance.modbus_device import ModbusDevice
from tests.support.cable import private_network
from tests.support.data_checks import data_check
from tests.support.line_peer import line_peer
from tests.support.mariadb import mariadb
from tests.support.peers import require
from tests.system.cuts import cut_rig
from tests.system.cuts.cut_rig import HTTP, command, interrupt, request, revive
from tests.system.line_stations import Oven, Press, finish_part, imported_press, line_tags, speed_of
from tests.system.waiting import LOOPBACK, ROOT, Background, until

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.long, pytest.mark.timeout(3600)]
PARTS, STATION_CUTS, DATABASE_CUTS = 100, 14, 8  # for each station; 50 cuts in all
INTERRUPTIONS = ("stop", "kill", "freeze")  # each station has these during three of its cuts
REPORTED_WITHIN_S = 30
RECOVERS_WITHIN_S = 240


class Packer(ModbusDevice):
    """The Modbus controller, with a register for each variable and a coil that ejects a part."""

    name = "packer"
    variables = ("Speed", "Order", "Count", "Ack", "Serial", "UsedSpeed")
    first = 100  # register

    def read(self):
        memory = bytes(self.memory[2 * self.first :])
        words = {name: int.from_bytes(memory[2 * at : 2 * at + 2]) for at, name in enumerate(self.variables)}
        return words | {"Eject": memory[-1] & 1}

    def write(self, variable, value):
        self.store(self.first + self.variables.index(variable), value.to_bytes(2))

    def device(self):
        tags = {
            name: {"at": f"hr:{at}", "type": "uint16"} for at, name in enumerate(self.variables, self.first)
        }
        eject = {"at": "co:0", "write": {"pulse": "100ms"}}
        return {"link": self.name, "unit": 1, "tags": line_tags(tags) | {"eject": eject}}


def row_of(station, part):
    return f"{station.name}-parts", part, speed_of(part)


class Line:
    """The gateway and its peers in a network of their own."""

    def __init__(self, stack, gateway, folder):
        self.gateway, self.cable = gateway, stack.enter_context(private_network())
        self.cuts, self.longest_unreported_s = [], 0
        self.restarted = Counter()  # the restarts during each part's handshake, by its row
        self._is_interrupted, self._identities = threading.Lock(), itertools.count()
        background, ends = stack.enter_context(closing(Background())), AsyncExitStack()
        stack.callback(lambda: background.call(ends.aclose()))
        script, snap7 = f"{require('node-opcua')}/station.js", str(ROOT / "tests/drivers/s7/snap7_server.py")
        press = stack.enter_context(line_peer(Press, ["node", script, "4840", str(folder / "pki")]))
        oven = stack.enter_context(line_peer(Oven, [require("snap7"), snap7, "1102"]))
        packer = Packer(clock=SystemClock(), folder=folder)
        background.call(packer.start(ends))
        server = stack.enter_context(mariadb())
        self.database, self.stations = server.create_database(), (press, oven, packer)
        self.database.query("CREATE TABLE parts (device varchar(20), serial int, usedspeed int)")
        self.ports = {"press": 4840, "oven": 1102, "packer": packer.cable.port, "db": server.port}
        oven.send_request("mode 8")
        press.read()
        link, device = imported_press(f"opc.tcp://{LOOPBACK}:4840", folder / "import")
        links = {"press": link, "oven": {"driver": "s7", "host": f"{LOOPBACK}:1102"}, "packer": packer.link()}
        record = {"name": "*-parts", "trigger": "*/count", "on": "change", "acknowledge": "*/ack"}
        record["match"] = ["*/serial", "*/usedspeed"]
        gateway.configure(
            {
                "version": 1,
                "gateway": {"name": "line"},
                "http": HTTP,
                "scan": {"normal": "200ms"},
                "links": {name: keys | {"reconnect": {"max": "5s"}} for name, keys in links.items()},
                "devices": {"press": device, "oven": oven.device(), "packer": packer.device()},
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
        wait_s, cut_s, later_s = dice.uniform(0, 0.4), cut_rig.draw_cut_s(dice), dice.uniform(0, 1)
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
        faults = dict(itertools.zip_longest(dice.sample(range(1, PARTS + 1), STATION_CUTS), INTERRUPTIONS))
        for part in range(1, PARTS + 1):
            steps = [
                lambda part=part: self.set(station, speed=speed_of(part), order=part),
                lambda part=part: self.hand_over(station, part),
                *([lambda: self.set(station, eject=True)] if isinstance(station, Packer) else []),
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
        for _ in range(DATABASE_CUTS):
            time.sleep(dice.uniform(5, 25))
            self.cut("db", dice)


def test_each_part_is_stored_once_and_every_output_ends_as_commanded(tmp_path, make_gateway):
    with ExitStack() as stack:
        line = Line(stack, make_gateway(), tmp_path)
        with ThreadPoolExecutor(4) as pool:
            jobs = [pool.submit(line.cut_database), *(pool.submit(line.make_parts, s) for s in line.stations)]
        for job in jobs:
            job.result()
        expected = Counter(row_of(station, n) for station in line.stations for n in range(1, PARTS + 1))

        def rows():
            return line.database.query("SELECT * FROM parts WHERE serial IS NOT NULL")

        until(lambda: set(rows()) >= set(expected), "all parts", within_s=RECOVERS_WITHIN_S)
        until(lambda: not line.stations[-1].read()["Eject"], "the last pulse ends")
        cut_rig.wait_for_resends(line.cable, *line.ports.values())
        time.sleep(1)
        print(f"{line.cuts}; {len(rows())} rows; unreported for {line.longest_unreported_s:.1f} s at most")
        last = dict.fromkeys(("Order", "Count", "Ack", "Serial"), PARTS)
        last |= dict.fromkeys(("Speed", "UsedSpeed"), speed_of(PARTS)) | {"Eject": 0}
        with data_check():
            # The table has no key. As documented, only a restart during its handshake may repeat a part.
            assert not Counter(rows()) - expected - line.restarted
            for station in line.stations:
                values = {"Eject": 0} | station.read()
                assert {name: values[name] for name in last} == last, station.name
        assert line.longest_unreported_s < REPORTED_WITHIN_S
        assert len(line.cuts) == 50
