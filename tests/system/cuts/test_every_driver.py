"""One cut for each driver that writes over TCP, with a real process, real timeouts and the real kernel."""

from __future__ import annotations

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, closing

import pytest

from driver_conformance import FLOW, LEVEL, SETPOINT, applicable_laws
from gateway.aio.clock import SystemClock
from tests.conformance.subjects import SHIPPED
from tests.support.cable import private_network
from tests.support.data_checks import data_check
from tests.system.cuts.cut_rig import CONFIRMED, HTTP, command, interrupt, wait_for_resends, write_token
from tests.system.waiting import ROOT, Background, until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(300)]
WITHOUT_TCP = {"rtos", "bacnet", "bacnet-cov", "python"}  # UDP; and a function of the user owns its socket
WRITERS = [
    name
    for name, (_, folder, section) in SHIPPED.items()
    if name not in WITHOUT_TCP and "late-write" in applicable_laws(ROOT / folder / "quality.yaml", section)
]
LONGEST_TIMEOUT_S = 10  # of these drivers, by default
LOGIX_WRITE = bytes.fromhex("c2000100")  # one SINT. The driver reads the tag's type before each write
ROUNDS_MAX = 5


class Plant:
    """A gateway with a device of each of these drivers."""

    def __init__(self, stack, gateway):
        self.cable, self.gateway = stack.enter_context(private_network()), gateway
        background = stack.enter_context(closing(Background()))
        self._pool = stack.enter_context(ThreadPoolExecutor(len(WRITERS)))
        self._values, ends = itertools.count(30), AsyncExitStack()
        stack.callback(lambda: background.call(ends.aclose()))
        stack.callback(gateway.kill)
        self.devices = {n: SHIPPED[n][0](clock=SystemClock(), folder=gateway.config_dir) for n in WRITERS}
        for device in self.devices.values():
            background.call(device.start(ends))
            for tag in (LEVEL, FLOW):
                background.do(lambda device=device, tag=tag: device.set_value(tag, 1))
        write_token(gateway.config_dir)
        gateway.configure(
            {
                "version": 1,
                "gateway": {"name": "gw"},
                "http": HTTP,
                "scan": {"normal": "1m", "slow": "1m"},  # so that a cut hits the write, and not a poll
                "links": {name: device.link() for name, device in self.devices.items()},
                "devices": {name: {"link": name, **device.device()} for name, device in self.devices.items()},
            }
        )
        gateway.start()

    def port(self, name):
        return self.devices[name].cable.port

    def write_during_cut(self, names):
        """Once these devices accept commands, cut them off. Return a value, and its commands' futures."""

        def prepare(name):
            identities = (f"{name}-{value}-{number}" for number in itertools.count())
            until(lambda: command(next(identities), name, {SETPOINT: 20}) in CONFIRMED, name, within_s=90)

        value = next(self._values)
        list(self._pool.map(prepare, names))
        self.cable.lose(self.port("logix"), LOGIX_WRITE + bytes([value]))
        self.cable.cut(*(self.port(name) for name in names if name != "logix"))
        return value, {n: self._pool.submit(command, f"{n}-{value}", n, {SETPOINT: value}) for n in names}

    def heal_and_check(self, value):
        self.cable.heal()
        wait_for_resends(self.cable, *map(self.port, WRITERS))
        time.sleep(0.5)  # for the devices to read what has arrived
        with data_check():
            assert [name for name, device in self.devices.items() if (SETPOINT, value) in device.writes] == []


@pytest.fixture
def plant(make_gateway, monkeypatch):
    monkeypatch.setattr("tests.drivers.dnp3.remote_end.now_ns", SystemClock().monotonic_ns)  # not virtual
    with ExitStack() as stack:
        yield Plant(stack, make_gateway())


def test_a_write_that_was_given_up_never_arrives(plant):
    untried = WRITERS
    for _ in range(ROUNDS_MAX):  # a write that waits behind a lost request is not sent at all
        value, commands = plant.write_during_cut(untried)
        outcomes = {name: future.result() for name, future in commands.items()}
        assert set(outcomes.values()) <= {"unknown", "rejected", "expired"}, outcomes
        plant.heal_and_check(value)
        if not (untried := [name for name, outcome in outcomes.items() if outcome != "unknown"]):
            break
    assert not untried, outcomes


@pytest.mark.parametrize("how", ["kill", "freeze"])
def test_the_kernel_gives_a_write_up_if_the_process_cannot(plant, how):
    value, commands = plant.write_during_cut(WRITERS)
    for name, future in commands.items():
        until(lambda n=name, f=future: f.done() or plant.cable.count_unacknowledged(plant.port(n)), name)
    interrupt(plant.gateway, how)
    if how == "freeze":
        time.sleep(LONGEST_TIMEOUT_S + 1)
    plant.heal_and_check(value)
