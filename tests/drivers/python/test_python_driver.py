"""A device in a plug-in file, in a real gateway. tests/conformance has its laws."""

import asyncio
import json
from contextlib import asynccontextmanager

import pytest

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.alarms import ActiveFaults
from gateway.core.command import Outcome
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.support.plugin_files import plugins
from tests.support.timeouts import scaled_timeout

__all__ = ["plugins"]
pytestmark = pytest.mark.slow

SOURCE = """
    level = 10
    def read(offset=0):
        if offset < 0:
            raise OSError("no chip")
        return {"level": level + offset, "nested": {"on": "ON"}}
    def write(field, value, offset=0):
        global level
        time.sleep(600 * (value == 990))
        level = value + {}.get(field, 0) if value != 980 else 1 / 0
"""
LEVEL = {"at": "level", "scale": 0.1, "write": {"verify": "readback"}}
DEVICES = {
    "a": {
        "link": "line",
        "tags": {"level": LEVEL, "on": {"at": "nested.on", "type": "bool"}, "x": {"at": "x"}},
    },
    "b": {"link": "line", "settings": {"offset": 5}, "tags": {"level": {"at": "level"}}},
}


@asynccontextmanager
async def running(folder, devices=DEVICES):
    site = {
        "version": 1,
        "gateway": {"name": "g"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {"line": {"driver": "python", "plugin": "meter", "timeout": f"{scaled_timeout(1):.0f}s"}},
        "devices": devices,
    }
    (folder / "gateway.yaml").write_text(json.dumps(site))
    gateway = Gateway(folder, state=folder / "state", clock=SystemClock())
    task = asyncio.create_task(gateway.run(load(folder, kinds())))
    try:
        async with asyncio.timeout(scaled_timeout(40)):
            await until(lambda: gateway._is_started)
            yield gateway
    finally:
        gateway.stop()
        await task


def shown(gateway, name):
    reading = gateway.hub.image.find(*name.split("/"))
    return reading.value, q.describe(reading.quality)


def link(gateway):
    return gateway.status.status().links[0]


def faults(gateway):
    return [fault.text for fault in gateway._ports.service(ActiveFaults).active_faults("a", part="write")]


def test_a_link_waits_for_its_file_and_then_reads_each_device_with_its_settings(tmp_path, plugins):
    devices = DEVICES | {"c": {**DEVICES["b"], "settings": {"offset": -1}}}

    async def main():
        async with running(tmp_path, devices) as gateway:
            await until(lambda: "meter.py does not exist" in link(gateway).reason)
            assert (await gateway.dispatcher.command("a", "level", 2, issuer="t")).outcome is Outcome.REJECTED
            plugins.write("meter", SOURCE)
            await until(lambda: shown(gateway, "a/level")[1] == shown(gateway, "b/level")[1] == "good")
            await until(lambda: "meter.py, line 6 raised OSError: no chip" in link(gateway).devices[2].reason)
            assert [shown(gateway, name) for name in ("a/level", "a/on", "a/x", "b/level", "c/level")] == [
                (1, "good"), (True, "good"), (None, "bad/no-such-address"),
                (15, "good"), (None, "bad/comm-lost"),
            ]  # fmt: skip

    asyncio.run(main())


def test_an_unfinished_write_is_unknown_and_alarms_until_the_tag_is_written(tmp_path, plugins):
    plugins.write("meter", SOURCE)

    async def write(gateway, value):
        await until(lambda: shown(gateway, "a/level")[1] == "good")
        return await gateway.dispatcher.command("a", "level", value, issuer="test")

    async def main():
        async with running(tmp_path) as gateway:
            result = await write(gateway, 98)
            assert (result.outcome, faults(gateway)) == (Outcome.UNKNOWN, [])
            assert "meter.py, line 11 raised ZeroDivisionError" in result.reason
            assert (await write(gateway, 99)).outcome is Outcome.UNKNOWN
            assert "the output level is in an unknown state: meter.write took more than" in faults(gateway)[0]
        async with running(tmp_path) as gateway:
            assert len(faults(gateway)) == 1
            assert (await write(gateway, 2.5)).outcome is Outcome.VERIFIED
            assert (shown(gateway, "a/level"), faults(gateway)) == ((2.5, "good"), [])

    asyncio.run(main())
