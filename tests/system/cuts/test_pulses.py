"""Every output ends as last commanded, whatever happens to the gateway while the end of a pulse is lost."""

from __future__ import annotations

import itertools
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, closing

import pytest

from gateway.aio.clock import SystemClock
from tests.conformance.subjects import SHIPPED
from tests.support.cable import private_network
from tests.support.data_checks import data_check
from tests.system.cuts import cut_rig
from tests.system.cuts.cut_rig import CONFIRMED, HTTP, interrupt, request, revive
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(600)]
OUTPUTS = {"modbus": "bell", "s7": "horn", "logix": "horn", "opcua": "horn"}
TIMEOUT_S = 2


class Plant:
    """A gateway with a device of each driver that times pulses."""

    def __init__(self, stack, gateway):
        self.cable, self.gateway = stack.enter_context(private_network()), gateway
        background, ends = stack.enter_context(closing(Background())), AsyncExitStack()
        self._pool, self._identities = (
            stack.enter_context(ThreadPoolExecutor(len(OUTPUTS))),
            itertools.count(),
        )
        stack.callback(lambda: background.call(ends.aclose()))
        stack.callback(gateway.kill)
        self.devices = {n: SHIPPED[n][0](clock=SystemClock(), folder=gateway.config_dir) for n in OUTPUTS}
        for device in self.devices.values():
            background.call(device.start(ends))
        self.ports = [device.cable.port for device in self.devices.values()]
        cut_rig.write_token(gateway.config_dir)
        self.configure(reconnect="2s")
        gateway.start()

    def configure(self, *, reconnect):
        links, devices = {}, {}
        for name, device in self.devices.items():
            keys = {**device.output_tags()[OUTPUTS[name]].keys, "write": {"pulse": "2s", "latch": True}}
            links[name] = device.link() | {"timeout": f"{TIMEOUT_S}s", "reconnect": {"max": reconnect}}
            devices[name] = {"link": name, **device.device(), "tags": {"output": keys}}
        site = {"version": 1, "gateway": {"name": "gw"}, "http": HTTP, "scan": {"normal": "1m"}}
        self.gateway.configure(site | {"links": links, "devices": devices})

    def command_all(self, **keys):
        """Command each output until that is confirmed."""

        def is_confirmed(name):
            body = {"id": f"c{next(self._identities)}", **keys}
            response = request("POST", f"/v1/commands/{name}/output", body) or {}
            return response.get("outcome") in CONFIRMED or time.sleep(0.2)

        list(self._pool.map(lambda n: until(lambda: is_confirmed(n), f"{n}: {keys}", within_s=60), OUTPUTS))

    def outputs(self):
        return {name: bool(device.device_state()[OUTPUTS[name]]) for name, device in self.devices.items()}

    def lose_ends(self):
        """Pulse all outputs, and lose all that the present connections send from then on."""
        self.command_all(v=False)
        self.command_all(op="pulse")
        self.cable.cut(*(client for port in self.ports for client in self.cable.client_ports(port)))
        until(lambda: any(map(self.cable.count_unacknowledged, self.ports)), "an end is lost")
        time.sleep(0.3)

    def interrupt(self, how):
        if how == "reload":
            self.configure(reconnect="3s")
            self.gateway.running.send_signal(signal.SIGHUP)
            self.gateway.await_log("configuration applied", within_s=30)
            return
        interrupt(self.gateway, how)
        if how == "freeze":
            time.sleep(TIMEOUT_S + 1)
        revive(self.gateway)


def test_every_output_ends_as_last_commanded(make_gateway):
    with ExitStack() as stack:
        plant = Plant(stack, make_gateway())
        for how in ("kill", "stop", "freeze", "reload"):
            plant.lose_ends()
            plant.interrupt(how)
            until(lambda: not any(plant.outputs().values()), f"the pulses end after a {how}", within_s=60)
            plant.command_all(v=True)
            plant.cable.heal()
            cut_rig.wait_for_resends(plant.cable, *plant.ports)
            time.sleep(TIMEOUT_S)  # in which an end may be repeated
            with data_check():
                assert plant.outputs() == dict.fromkeys(OUTPUTS, True), how
