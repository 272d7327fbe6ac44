"""A step position in a shared Modbus register, where a code can also be the position written back."""

from contextlib import ExitStack

import pytest

from gateway.config.load import load
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.advice.dead_ends import dead_ends
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.conversions.ends import DEVICES, ModbusClient
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import until

pytestmark = pytest.mark.interop

SITE = """
version: 1
gateway: {name: gw}
http: {listen: "127.0.0.1:0"}
links:
  rtu: {driver: iec104, host: "127.0.0.1:%d"}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices:
  d:
    link: rtu
    common_address: 1
    tags: {tap: {at: 1, type: step, write: {at: 10001}}, fan: {at: 2, type: single, write: {at: 10002}}}
expose:
  - link: hmi
    unit: 1
    points: {d/tap: {at: "hr:0", type: int8, write: true}, d/fan: {at: "hr:0", bit: 8, write: true}}
"""


def test_a_code_that_equals_the_position_is_sent_or_rejected(tmp_path):
    require("c104")
    require("pymodbus")
    gateway, port = Gateway(tmp_path), free_port()
    (gateway.config_dir / "gateway.yaml").write_text(SITE % port)
    with ExitStack() as stack:
        station = DEVICES["iec104"](stack, port, [("step", 1, 2), ("single", 2, False)])
        stack.callback(gateway.kill)
        gateway.start()
        gateway.await_good()
        hmi = ModbusClient(stack, gateway.server_port(), scaled_timeout(20))
        assert not hmi.command("int16", 0, 2)
        assert station.take_commands() == []
        assert not hmi.client.mask_write_register(address=0, and_mask=0xFF00, or_mask=2).isError()
        assert hmi.command("int16", 0, 1)
        assert station.take_commands() == [[1, "raise"], [1, "lower"]]
        station.set("step", 1, 9, "good")
        until(lambda: hmi.read([("int16", 0)]) == [(9, [])], "position 9")
        assert hmi.command("int16", 0, 0x109)
        assert station.take_commands() == [[2, "on"]]
    (warning,) = dead_ends(compile_site(load(gateway.config_dir, kinds())))
    assert "d/tap in a shared register" in warning.found
