"""The simulator, `gateway probe slmp` and the connection test."""

import asyncio
import json
from contextlib import AsyncExitStack, closing

import pytest
from click.testing import CliRunner

from driver_conformance import listen
from drivers.slmp.tools.commands import probe
from drivers.slmp.tools.simulate import make
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.config.values import HostPort
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.api.connections import connection_rig
from tests.drivers.logix.logix_rig import LoopClock
from tests.drivers.modbus.gateway_rig import in_virtual_time
from tests.drivers.slmp.slmp_rig import Cable, running
from tests.support.source_files import ROOT
from tests.system.waiting import LOOPBACK, Background, until


def simulation(clock):
    site = load(ROOT / "drivers/slmp/sample.yaml", kinds())
    address = HostPort(LOOPBACK, 0)
    return site, *make(site, site.links["plc"], listen=address, seed=0, every_ns=10**12, clock=clock)[:2]


@in_virtual_time
async def test_the_simulator_has_the_tags_of_the_sample_and_keeps_a_written_value(capsys):
    (site, server, values), cable = simulation(LoopClock()), Cable()
    cable.controller = server.controller
    values.move()
    async with running(compile_site(site).links["plc"], cable) as gateway:
        first = gateway.values()
        assert (len(first), first["program"], len(first["offsets"])) == (12, "SIM-program", 4)
        assert 180 <= first["coolant"] <= 650, "the raw value of a plausible temperature"
        assert await gateway.write("speed", 1234) == "verified"
        values.hold("lathe/coolant", 21.5)
        values.hold("lathe/part-count", 2**31)
        values.move()
        await asyncio.sleep(1)
        assert (gateway.values()["speed"], gateway.values()["coolant"]) == (1234, 215)
        assert gateway.values()["load"] != first["load"]
    assert capsys.readouterr().err.count("lathe/part-count: found 2147483648, expected an integer") == 1


@pytest.fixture
def server():
    with closing(Background()) as background:
        _, server, _ = simulation(SystemClock())
        task = background.do(lambda: asyncio.ensure_future(server.run()))
        until(lambda: server.is_up, "the simulator listens")
        yield server
        background.do(task.cancel)


def test_probe(server):
    def run(words, code=0):
        done = CliRunner().invoke(
            probe, [server.address, "--series", "iq-f", "--timeout", "60s", *words.split()]
        )
        assert done.exit_code == code, done.output
        return done.output

    assert run("") == "model  SIMULATOR\nmode   RUN\n"
    assert "pass --yes" in run("write D300 1.5 --type REAL", code=2)
    assert run("write D300 1.5 --type REAL --yes").split()[-3:] == ["D300", "REAL", "1.5"]
    records = [json.loads(line) for line in run("read D300 Y17 --json").splitlines()]
    assert [record["value"] for record in records] == [0, 0, 0x3FC0_0000, 1.5, False]
    assert "device range" in run("read D9000 --type INT", code=1)
    requests = server.requests
    assert "octal" in run("read X8", code=2)
    assert "the whole word" in run("write D0.1 true --yes", code=2)
    assert "from -32768 to 32767" in run("write D0 40000 --type INT --yes", code=2)
    assert "expected --series" in CliRunner().invoke(probe, [server.address]).output
    assert server.requests == requests


def test_a_port_that_is_in_use_gets_advice():
    async def turn_away(reader, _writer):
        await reader.read(100)

    with closing(Background()) as background:
        port = background.call(listen(stack := AsyncExitStack(), turn_away))
        done = CliRunner().invoke(probe, [f"{LOOPBACK}:{port}", "--series", "q", "--timeout", "60s"])
        background.call(stack.aclose())
    assert str(done.exception) == "closed by peer; check that no other client uses this port"


@pytest.mark.integration
def test_the_connection_test_reads_a_tag(tmp_path, server):
    async def main():
        link = {"driver": "slmp", "host": server.address, "series": "iq-f"}
        async with connection_rig.running(tmp_path) as rig:
            connection_rig.assert_result(await rig.device(link, {"tags": {"t": {"at": "M0"}}}), "passed")
            result = await rig.device(link, {"tags": {"t": {"at": "M9000"}}})
            connection_rig.assert_result(result, "failed", "outside the CPU's device range")

    asyncio.run(main())
