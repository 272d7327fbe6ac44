"""`gateway probe mqtt`, `gateway simulate mqtt` and the simulator's broker."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from drivers.mqtt.link_plan import DevicePlan
from drivers.mqtt.tools.simulated_device import SimulatedDevice
from drivers.mqtt.tools.simulated_site import SimulatedLink, _execute_line, simulate_site
from gateway.aio.clock import SystemClock
from gateway.cli.main import cli
from gateway.config.load import load
from gateway.core.errors import ConfigError
from gateway.core.quality import GOOD
from gateway.kit.mqtt.listen import listen
from gateway.kit.simulate.mqtt_broker import local_broker
from gateway.kit.simulate.site import SimulatedSite
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.browse_rig import running_driver
from tests.support.peers import free_port, mosquitto, require
from tests.support.timeouts import scaled_timeout

MAPS = sorted(file.stem for file in (Path(__file__).parents[3] / "translation_maps/mqtt").glob("*.yaml"))


def local_link(port):
    return {"driver": "mqtt", "url": f"mqtt://127.0.0.1:{port}"}


def write_site(folder, port, devices):
    devices = {name: {"link": "line", **keys} for name, keys in devices.items()}
    config = {"version": 1, "gateway": {"name": "g"}, "links": {"line": local_link(port)}, "devices": devices}
    (folder / "gateway.yaml").write_text(re.sub(r'"(\d)":', r"\1:", json.dumps(config)))  # numbers as keys
    return load(folder, kinds(state=folder))


def run(*arguments):
    return CliRunner().invoke(cli, list(map(str, arguments)))


async def until(condition):
    async with asyncio.timeout(scaled_timeout(15)):
        while not condition():  # noqa: ASYNC110 - there is no event
            await asyncio.sleep(0.01)


@contextlib.asynccontextmanager
async def background(coroutine):
    async with asyncio.TaskGroup() as group:
        task = group.create_task(coroutine)
        yield
        task.cancel()


@pytest.fixture
def broker(tmp_path):
    with mosquitto(tmp_path / "broker") as started:
        yield started


@pytest.mark.interop
def test_probe_publishes_listens_and_prints_tags_that_can_be_pasted(broker, tmp_path):
    url = ("probe", "mqtt", "--url", f"mqtt://127.0.0.1:{broker.port}")
    payload = '{"on": true, "s": [{"pm2.5": 7}], "text": "a\\n\\u001b[2J"}'
    assert "pass --yes" in run(*url, "publish", "a/b", payload).output
    silent = run(*url, "listen", "--for", "10ms")
    assert (silent.exit_code, "no message on #" in silent.stderr) == (1, True)
    assert run(*url, "publish", "a/b", payload, "--retain", "--yes").exit_code == 0
    record = json.loads(run(*url, "listen", "a/+", "--count", "1", "--json").stdout)
    assert (record["topic"], record["text"], record["is_retained"]) == ("a/b", payload, True)

    write_site(tmp_path, broker.port, {})
    heading, *lines = run("probe", "mqtt", tmp_path, "line", "fields", "--count", "1").stdout.splitlines()
    assert heading == "a/b  (json, retained, age unknown)"
    assert "\x1b" not in "".join(lines)
    start = "version: 1\ngateway: {name: g}\nlinks: {l: {driver: mqtt, url: 'mqtt://127.0.0.1'}}\n"
    tags = "".join(f"    {line}\n" for line in lines)
    (tmp_path / "gateway.yaml").write_text(
        f"{start}devices:\n  d:\n    link: l\n    topic: a/b\n    tags:\n{tags}"
    )
    pasted = load(tmp_path, kinds()).devices["d"].tags
    assert {name: tag.model.steps for name, tag in pasted.items()} == {
        "on": ("on",), "s_0_pm2_5": ("s", 0, "pm2.5"), "text": ("text",),
    }  # fmt: skip


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("listen", "expected DIR LINK ACTION"),
        ("--url URL read", "found 'read', expected listen, fields, publish"),
        ("--url URL publish a", "expected TOPIC PAYLOAD"),
        ("--url URL publish a/# 1", "a wildcard"),
        ("--url URL listen a/#/b", "a misplaced #"),
        ("--url URL listen", "refused"),
    ],
)
def test_probe_explains_errors(arguments, message):
    done = run("probe", "mqtt", *arguments.replace("URL", f"mqtt://127.0.0.1:{free_port()}").split())
    assert done.exit_code != 0
    assert message in f"{done.output}{done.exception}"


def test_driver_reads_what_the_simulator_shows_for_every_map(tmp_path):
    devices = {name: {"use": name, "topic": name} for name in MAPS}
    devices["other"] = {"topic": "gw/other", "format": "gateway", "tags": {"a": {"type": "int"}}}
    devices["packed"] = {"topic": "p", "format": "cbor", "tags": {"s": {"at": "s", "type": "structure"}}}
    site, shown, read = write_site(tmp_path, free_port(), devices), {}, {}
    witness = SimpleNamespace(shows=lambda name, value: shown.setdefault(name, []).append(value))
    plant = SimulatedSite(
        site=site, clock=SystemClock(), witness=witness, directory=tmp_path,
        step_ns=10**8, message_every_ns=0, image_every_ns=0,
    )  # fmt: skip

    def has_read_all(sink):
        rows = (row for batch in sink.batches for row in batch.rows())
        read.update({point.name: value for point, value, quality, _ in rows if quality == GOOD})
        return len(read) == sum(len(device.tags) for device in site.devices.values())

    async def main():
        async with background(simulate_site(plant)):
            await until(lambda: shown)
            async with running_driver(site) as (_, sink):
                await until(lambda: has_read_all(sink))

    asyncio.run(main())
    assert [name for name, value in read.items() if value not in shown[name]] == []


@pytest.mark.parametrize(
    ("tag", "value"),
    [
        ({"type": "bool", "write": {"payload": {"state": "{value}"}, "values": {0: "shut", 1: "up"}}}, True),
        ({"type": "bool", "write": {"payload": {"id": 1, "on": "{value}"}}}, False),
        ({"scale": 0.1, "write": {"payload": "ch1={value};"}}, -12.5),
        ({"type": "string", "write": {"payload": "text={value}"}}, "a b"),
        ({"type": "int", "format": "msgpack", "write": {"payload": {"x": ["{value}"]}}}, 0),
    ],
)
def test_simulated_device_recognises_the_drivers_commands(tag, value, tmp_path):
    tags = {"t": {"at": "t", **tag, "write": {"topic": "./set", **tag["write"]}}}
    site = write_site(tmp_path, free_port(), {"dev": {"topic": "d", "tags": tags}})
    plan = DevicePlan(site.devices["dev"])
    device = SimulatedDevice(plan, seed=0)
    assert device.command("d/set", b'{"other": 1}') == {}
    assert device.command("d/set", plan.targets["t"].payload(value)) == {"t": value}
    assert device.values(5)["t"] == value


@pytest.mark.interop
def test_simulator_uses_a_running_broker_and_obeys_commands_and_input(broker, tmp_path):
    site = write_site(tmp_path, broker.port, {"plug": {"use": "zigbee2mqtt-plug", "topic": "z/+"}})
    link, lines, last = SimulatedLink(site, site.links["line"], seed=0, clock=SystemClock()), [], {}

    def record(message):
        last[message.topic] = message.payload

    async def main():
        async with listen(site.links["line"].model, ["#"], clock=SystemClock(), on_message=record) as client:
            async with background(link.run(every_ns=10**12, second=lambda: 0, ready=lines.append)):
                await until(lambda: "z/plug-3" in last)
                assert last["z/plug-2/availability"] == b"online"
                await client.publish("z/plug-2/set", b'{ "state": "ON" }')
                await until(lambda: json.loads(last["z/plug-2"])["state"])
                assert "expected a number" in _execute_line("set plug-1/power x", [link])
                _execute_line("set plug-1/power 7", [link])
                await until(lambda: json.loads(last["z/plug-1"])["power"] == 7)
            await until(lambda: last["z/plug-3/availability"] == b"offline")

    asyncio.run(main())
    assert "already running) for link line, 3 devices" in lines[0]


def test_simulator_refuses_a_broker_that_may_be_real(tmp_path):
    site = write_site(tmp_path, 883, {"d": {"topic": "d", "tags": {"t": {}}}})
    with pytest.raises(ConfigError, match="expected a broker on this machine"):
        SimulatedLink(site, site.links["line"], seed=0, clock=SystemClock())  # opens no connection


@pytest.mark.interop
@pytest.mark.parametrize("version", ["mqttv311", "mqttv5"])
def test_mosquittos_clients_work_with_the_simulators_broker(version):
    require("mosquitto")
    port = free_port()

    async def client(program, *arguments):
        command = (program, "-h", "127.0.0.1", "-p", str(port), "-V", version, "-q", "1", *arguments)
        return await asyncio.create_subprocess_exec(*command, stdout=subprocess.PIPE)

    async def main():
        async with asyncio.timeout(scaled_timeout(15)), local_broker("127.0.0.1", port):
            for topic in ("b/x", "a/x"):
                assert await (await client("mosquitto_pub", "-t", topic, "-m", "kept", "-r")).wait() == 0
            reader = await client("mosquitto_sub", "-t", "a/#", "-C", "2", "-F", "%t %p %r")
            assert await reader.stdout.readline() == b"a/x kept 1\n"
            dying = await client("mosquitto_sub", "-t", "+/x", "--will-topic", "a", "--will-payload", "gone")
            await dying.stdout.readline()
            dying.kill()
            await dying.communicate()
            assert (await reader.communicate())[0] == b"a gone 0\n"

    asyncio.run(main())
