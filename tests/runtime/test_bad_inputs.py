"""The manual's recipes for bad inputs, in a whole simulated gateway."""

import asyncio
import re
import struct
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.core.quality import describe
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.presentation import with_current_labels
from gateway.pipeline.translate.match import attributes_of
from gateway.runtime.store import Store
from tests.drivers.modbus.rig import frame
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

MANUAL = (Path(__file__).parents[2] / "docs/connect/tags.md").read_text()
[RECIPES] = re.findall(r"```yaml solar\n(.*?)```", MANUAL, re.DOTALL)
SITE = (
    RECIPES
    + """\
      twice: {expr: 2 * power, alarm: {high: 50, low: 30}}
      strict: {expr: sum(inverter-*/power)}
      down: {expr: not any(good(inverter-1/*))}
      silent: {expr: not good(sensor/level)}
      level: {expr: "fallback(sensor/double, 7)"}
      seconds: {expr: prev + int(inverter-1-lost) * dt, start: 0, scan: 1s}
  inverter-1: {host: "127.0.0.1:5021", unit: 1, tags: {power: {at: "hr:0", type: uint16}}}
  inverter-2:
    host: 127.0.0.1:5022
    unit: 1
    alarm: {silent: 10s}
    tags:
      power: {at: "hr:0", type: uint16}
      online: {expr: good(power), scan: 1s}
  sensor: {link: memory, tags: {level: {type: float, write: {}}, double: {expr: 2 * level}}}
  panel:
    link: memory
    tags: {strict: {type: float, write: {}}, lenient: {type: float, write: {}}, lost: {type: bool, write: {}}}
version: 1
gateway: {name: gw}
journal: {history: {keep: 1d}}
links:
  memory: {driver: memory}
  centre: {driver: modbus, role: server, listen: "127.0.0.1:5030"}
bridge:
  - {from: plant/power, to: panel/strict}
  - {from: plant/twice, to: panel/lenient, accept: uncertain}
  - {from: plant/inverter-1-lost, to: panel/lost}
  - {from: plant/inverter-1-lost, to: {point: "centre/di:0", unit: 1}}
"""
)
REPLACED = "uncertain/substituted+partial"


class Inverter(asyncio.Protocol):
    def __init__(self, powers, number):
        self.powers, self.number = powers, number

    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        if (power := self.powers[self.number]) is not None:
            self.transport.write(frame(int.from_bytes(data[:2]), 1, struct.pack(">BBH", 3, 2, power)))


class BadInputMachine(Machine):
    async def produce(self, *powers, wait_s=20):
        self.powers[:] = powers
        await asyncio.sleep(wait_s)

    def read(self, tag, device="plant"):
        reading = self.gateway._core.read(device, tag)
        return reading.value, describe(reading.quality)

    async def history(self, tag):
        rows = (await self.request("GET", f"/v1/history?tag=plant/{tag}")).json()["rows"]
        return [row["value"] for row in rows if row.get("value") is not None]

    async def alarms(self):
        alarms = (await self.request("GET", "/v1/alarms")).json()["alarms"]
        return {(alarm["name"].rpartition(":")[0], alarm["condition"]) for alarm in alarms if alarm["active"]}

    async def served(self):
        reader, writer = await asyncio.open_connection(HOST, 5030)
        writer.write(frame(1, 1, struct.pack(">BHH", 2, 0, 1)))
        response = await reader.read(100)
        writer.close()
        assert response[7:9] == b"\x02\x01"
        return response[9]


def play(folder, story, powers=(10, 20), site=SITE):
    async def main():
        plant = BadInputMachine(1, folder)
        plant.powers = list(powers)
        for index in (0, 1, 2):  # the third is never polled
            await asyncio.get_running_loop().create_server(
                lambda index=index: Inverter(plant.powers, index), HOST, 5021 + index
            )
        plant.configure(site)
        await plant.start()
        try:
            await asyncio.sleep(3)
            await story(plant)
        finally:
            await plant.stop()

    run(main())


def test_a_lost_device_is_a_good_point_for_servers_bridges_and_alarms(tmp_path):
    async def story(plant):
        assert await plant.served() == 0
        await plant.produce(None, 20)
        for _ in range(8):
            await asyncio.sleep(11)
            assert await plant.served() == 1
        assert (
            plant.read("inverter-1-lost")
            == plant.read("down")
            == plant.read("lost", "panel")
            == (True, "good")
        )
        assert plant.read("responding") == (1, "good")
        assert plant.read("seconds") == (pytest.approx(100, abs=10), "good")
        assert "plant/inverter-1-lost" in dict(await plant.alarms())
        await plant.produce(10, 20, wait_s=70)
        assert "plant/inverter-1-lost" not in dict(await plant.alarms())
        assert await plant.history("inverter-1-lost") == [False, True, False]

    play(tmp_path, story)


def test_a_result_without_an_input_drives_no_bridge_and_clears_no_alarm(tmp_path):
    async def story(plant):
        high, low = ("plant/twice", "high"), ("plant/twice", "low")
        assert (plant.read("power"), await plant.alarms()) == ((30, "good"), {high})
        await plant.produce(None, 20)
        assert plant.read("power") == plant.read("reference") == (20, REPLACED)
        assert plant.read("strict") == (None, "bad/comm-lost")
        await plant.produce(None, 5)
        assert await plant.alarms() >= {high, low}
        assert [plant.read(tag, "panel")[0] for tag in ("strict", "lenient")] == [30, 60]
        await plant.produce(None, None)
        assert plant.read("power") == plant.read("reference") == (None, "bad/comm-lost")
        assert "inverter-2" in dict(await plant.alarms())
        await plant.produce(0, 20, wait_s=70)
        assert (plant.read("power"), await plant.alarms()) == ((20, "good"), set())
        assert [plant.read(tag, "panel")[0] for tag in ("strict", "lenient")] == [20, 40]

    play(tmp_path, story)


def test_only_the_quality_changes(tmp_path, monkeypatch):
    async def story(plant):
        with monkeypatch.context() as patch:
            patch.setattr(Store, "is_blocked", lambda _store: True)
            await asyncio.sleep(20)
            assert plant.read("power", "inverter-1") == (10, "uncertain/stale")
            assert plant.read("inverter-1-lost") == (True, "uncertain/stale")
        await asyncio.sleep(3)
        assert plant.read("inverter-1-lost") == (False, "good")
        await asyncio.sleep(120)
        assert plant.read("silent") == (True, "good")

    play(tmp_path, story)


def test_inputs_that_were_never_read(tmp_path):
    async def story(plant):
        assert plant.read("silent") == (None, "bad/not-yet-read")
        await asyncio.sleep(12)
        for text in SITE, SITE.replace("fallback(sensor/double, 7)", "fallback(sensor/double, 3 + 4)"):
            plant.configure(text)
            assert not await plant.reload()
            assert plant.read("silent") == plant.read("inverter-1-lost") == (True, "good")
            assert (plant.read("level"), plant.read("power")) == ((7, REPLACED), (20, REPLACED))

    play(tmp_path, story, powers=(None, 20))


def test_a_reload_or_restart_reports_no_device_as_lost(tmp_path):
    async def story(plant):
        await asyncio.sleep(20)
        plant.configure(SITE.replace("hr:0", "hr:1"))
        assert not await plant.reload()
        await asyncio.sleep(3)
        await plant.stop()
        await plant.start()
        await asyncio.sleep(3)
        assert set(await plant.history("inverter-1-lost")) == {False}
        assert set(await plant.history("power")) == {30}

    play(tmp_path, story)


def test_a_state_needs_a_second_tag(tmp_path):
    async def story(plant):
        for source in (
            "dt * fallback(power, 0)",
            "fallback(power, prev(power))",
            "outlier(fallback(power, 0))",
        ):
            plant.configure(SITE.replace("2 * power", repr(source)))
            assert "expected two tags" in "".join(await plant.reload())

    play(tmp_path, story)


@pytest.mark.parametrize("calculated", ["good(power), scan: 1s", "max(power), every: 1m"])
def test_a_calculated_tag_does_not_hide_the_loss_of_its_device(tmp_path, calculated):
    async def story(plant):
        await asyncio.sleep(130)
        assert plant.read("down") == (False, "good")
        await plant.produce(10, None)
        assert plant.read("down") == (True, "good")

    site = SITE.replace("good(inverter-1/*)", "good(inverter-2/*)")
    play(tmp_path, story, site=site.replace("good(power), scan: 1s", calculated))


@pytest.mark.diagonal
@pytest.mark.parametrize("tested", ["level", "double"])
@pytest.mark.parametrize(("limit", "early"), [("2m", (None, "bad/not-yet-read")), ("never", (True, "good"))])
def test_a_device_that_sends_rarely_is_not_lost_before_stale_after(tmp_path, tested, limit, early):
    async def story(plant):
        await asyncio.sleep(100)
        assert (plant.read("silent"), plant.read("level")) == (early, (7, REPLACED))
        await asyncio.sleep(30)
        assert plant.read("silent") == (True, "good")

    site = SITE.replace("links:", 'links:\n  lines: {driver: text, host: "127.0.0.1:5023"}').replace(
        "link: memory, tags: {level: {type: float, write: {}}",
        f"link: lines, columns: [level], stale_after: {limit}, tags: {{level: {{at: level}}",
    )
    play(tmp_path, story, site=site.replace("good(sensor/level)", f"good(sensor/{tested})"))


def test_rules_see_the_scan_class_of_a_tag_that_omits_bad_inputs(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    site = load(tmp_path, kinds())
    layouts = [with_current_labels(layout, site) for layout in compile_site(site).virtual.layouts]
    scans = {
        point.name: attributes_of(layout, point)["scan"] for layout in layouts for point in layout.points
    }
    assert scans["plant/power"] == scans["plant/strict"] != ""


def test_a_bound_raises_only_the_alarms_that_it_justifies_and_no_bridge_writes_it(tmp_path):
    tags = """\
      most: {expr: max(inverter-*/power), alarm: {high: 50, high_high: 80, rate: {limit: 35, over: 1m}}}
      over: {expr: max(inverter-*/power) > 50, alarm: {when: true}}
      mild: {expr: most < 70, alarm: {when: true}}
"""
    site = SITE.replace("      strict: {expr", tags + "      strict: {expr").partition("bridge:")[0]
    site += "bridge:\n  - {from: plant/most, to: panel/lenient, accept: uncertain}\n"
    site += "  - {from: plant/over, to: panel/lost, accept: uncertain}\n"

    async def story(plant):
        async def active():
            names = {"plant/most", "plant/over", "plant/mild"}
            return {
                f"{source[6:]} {condition}" for source, condition in await plant.alarms() if source in names
            }

        await plant.produce(None, 20)
        await plant.produce(None, 60)
        assert (plant.read("most"), plant.read("mild")[0]) == ((60, REPLACED), None)
        assert await active() == {"most high", "over state", "mild state"}  # the last one from before
        await plant.produce(None, 99)
        assert await active() == {"most high", "most high_high", "over state", "mild state"}
        for power in (60, 10):
            await plant.produce(None, power)
            assert await active() == {"most high", "most high_high", "over state", "mild state"}
        assert (plant.read("lenient", "panel")[0], plant.read("lost", "panel")[0]) == (20, False)
        await plant.produce(10, 10, wait_s=70)
        assert await active() == {"mild state"}

    play(tmp_path, story, site=site)
