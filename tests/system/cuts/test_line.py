"""Three stations make 300 parts into MariaDB across 50 cuts of 1 to 60 s, with stops, kills and freezes.

The stations speak OPC UA, S7 and Modbus. Each part has a recipe and a handshake, and a pulse at the Modbus
station. The result is judged at the far ends: the controllers' memory, and the rows.
"""

from __future__ import annotations

from contextlib import AsyncExitStack, ExitStack, closing

import pytest

from gateway.aio.clock import SystemClock
from tests.conformance.modbus_device import ModbusDevice
from tests.support.line_peer import line_peer
from tests.support.peers import require
from tests.system.cuts.line_rig import Line, Plan, Wiring, start_oven
from tests.system.line_stations import Press, imported_press, line_tags
from tests.system.waiting import LOOPBACK, Background

pytestmark = [pytest.mark.interop, pytest.mark.kills, pytest.mark.long, pytest.mark.timeout(3600)]
PLAN = Plan(parts=100, station_cuts=14, database_cuts=8, interruptions=("stop", "kill", "freeze"))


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


def start_stations(stack, folder):
    background, ends = stack.enter_context(closing(Background())), AsyncExitStack()
    stack.callback(lambda: background.call(ends.aclose()))
    script = f"{require('node-opcua')}/station.js"
    press = stack.enter_context(line_peer(Press, ["node", script, "4840", str(folder / "pki")]))
    packer = Packer(clock=SystemClock(), folder=folder)
    background.call(packer.start(ends))
    press.read()
    return (
        Wiring(press, 4840, *imported_press(f"opc.tcp://{LOOPBACK}:4840", folder / "import")),
        start_oven(stack),
        Wiring(packer, packer.cable.port, packer.link(), packer.device()),
    )


def test_each_part_is_stored_once_and_every_output_ends_as_commanded(tmp_path, make_gateway):
    with ExitStack() as stack:
        line = Line(stack, make_gateway(), tmp_path, start_stations, PLAN)
        line.run_and_check()
        assert len(line.cuts) == 50
