"""A Mitsubishi station (virtual-plc) and an S7 station (Snap7) make parts into MariaDB across real cuts."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from tests.support.data_checks import data_check
from tests.support.line_peer import LinePeer, line_peer
from tests.support.peers import require
from tests.system.cuts.cut_rig import command, interrupt, wait_for_resends
from tests.system.cuts.line_rig import Line, Plan, Wiring, start_oven
from tests.system.line_stations import line_tags
from tests.system.waiting import LOOPBACK, ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.kills]
PORT = 5000


class Lathe(LinePeer):
    """The Mitsubishi controller, with a register for each variable and a relay that ejects a part."""

    name = "lathe"
    variables = ("Speed", "Order", "Count", "Ack", "Serial", "UsedSpeed")

    def read(self):
        words = dict(zip(self.variables, self.send_request(f"get D 0 {len(self.variables)}"), strict=True))
        return words | {"Eject": self.send_request("get M 3 1")[0]}

    def write(self, variable, value):
        self.send_request(f"set D {self.variables.index(variable)} {value}")

    def device(self):
        tags = {name: {"at": f"D{at}", "type": "INT"} for at, name in enumerate(self.variables)}
        eject = {"at": "M3", "write": {"pulse": "100ms"}}
        return {"link": self.name, "tags": line_tags(tags) | {"eject": eject}}


def start_stations(stack, _folder):
    script = str(ROOT / "tests/drivers/slmp/virtual_plc_server.py")
    lathe = stack.enter_context(line_peer(Lathe, [require("virtual-plc"), script, str(PORT), "iQ-R"]))
    lathe.read()
    link = {"driver": "slmp", "host": f"{LOOPBACK}:{PORT}", "series": "iq-r"}
    return Wiring(lathe, PORT, link, lathe.device()), start_oven(stack)


def check_lost_write(line, value, how=None):
    """Lose only the packet of a write, until the gateway has given it up or is dead. It must never arrive."""
    lathe = line.stations[0]
    line.set(lathe, speed=1)
    line.cable.lose(PORT, bytes.fromhex("a800 0100") + value.to_bytes(2, "little"))
    with ThreadPoolExecutor(1) as pool:
        outcome = pool.submit(command, f"lost-{value}", lathe.name, {"speed": value})
        until(line.cable.count_dropped, "the write is sent")
        if how is not None:
            interrupt(line.gateway, how)
        assert outcome.result() in {"unknown", None if how else "unknown"}
    line.cable.heal()
    wait_for_resends(line.cable, PORT)
    time.sleep(0.5)  # for the controller to read what has arrived
    with data_check():
        assert lathe.read()["Speed"] == 1


@pytest.mark.timeout(600)
def test_parts_are_stored_once_and_a_lost_write_never_arrives(tmp_path, make_gateway):
    plan = Plan(parts=4, station_cuts=1, database_cuts=0, draw_cut_s=lambda _dice: 3)
    with ExitStack() as stack:
        line = Line(stack, make_gateway(), tmp_path, start_stations, plan)
        line.run_and_check()
        check_lost_write(line, 4711)
        check_lost_write(line, 4712, "kill")


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_300_parts_are_stored_once_across_50_cuts(tmp_path, make_gateway):
    with ExitStack() as stack:
        line = Line(
            stack, make_gateway(), tmp_path, start_stations, Plan(150, station_cuts=21, database_cuts=8)
        )
        line.run_and_check()
        assert (len(line.cuts), line.restarted.total()) == (50, 0), (
            "without a restart, no row may be repeated"
        )
