"""New and emptied receivers get the state of alarms, and a broker can retain the list of the active ones."""

from __future__ import annotations

import asyncio
import contextlib
import json
import shutil
import struct
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from gateway.config.load import check
from gateway.core.samples import EPOCHS_SPARE
from gateway.features.alarms.config import alarms_section
from gateway.features.alarms.saving.storage import SavedAlarms, informed_receivers
from gateway.pipeline.plan.kinds import kinds
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.support.virtual_time import run

HIGH, LOW = "tank/level:high", "tank/level:low"
PLC, FIRST, SECOND, OTHER = 502, 1883, 1884, 1885
SITE = """
version: 1
gateway: {name: g}
devices:
  tank: {host: "127.0.0.1:502", unit: 1, tags: {level: {at: "hr:0", type: int16, alarm: {high: 90, low: 5}}}}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://127.0.0.1:1883", backoff: {max: 1s}}
  other: {kind: mqtt, url: "mqtt://127.0.0.1:1885"}
alarms:
  active_topic: "{gateway}/active"
  publish: [{uplink: cloud, topic: alarm}, {uplink: other, topic: alarm, match: "tank/level"}]
notify: {to: {pager: {mqtt: {uplink: other, topic: pager}, priority: low}}}
"""


class Broker:
    def __init__(self) -> None:
        self.messages: list[tuple[str, Any]] = []
        self.retained: dict[str, Any] = {}
        self.forbidden = ""
        self.packet_bytes_max = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def accept(topic: str, payload: bytes) -> bool:
            if topic == self.forbidden:
                return False
            self.messages.append((topic, payload and json.loads(payload)))
            if connection.is_retained:
                self.retained[topic] = self.messages[-1][1]
            return True

        connection = BrokerConnection(writer, accept)
        connection.packet_bytes_max = self.packet_bytes_max
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while True:
                await connection.serve_packet(reader)

    def on(self, topic: str) -> list[Any]:
        return [message for name, message in self.messages if name == topic]

    def changes(self, name: str = HIGH) -> list[Any]:
        return [message for message in self.on("alarm") if message["name"] == name]

    def state(self, name: str = HIGH) -> str:
        return max(self.changes(name), key=lambda message: message["sequence"])["state"]

    def listed(self) -> dict[str, str]:
        return {alarm["name"]: alarm["state"] for alarm in self.retained["g/active"]["alarms"]}


class TankGateway:
    def __init__(self, folder: Path) -> None:
        self.machine, self.level = Machine(1, folder), 95
        self.first, self.second, self.other = Broker(), Broker(), Broker()

    async def serve_tank(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while request := await reader.readexactly(12):
                writer.write(request[:4] + struct.pack(">HBBBh", 5, 1, 3, 2, self.level))

    async def start(self, text: str = SITE) -> None:
        self.machine.configure(text)
        await self.machine.start()
        await asyncio.sleep(8)

    async def reload(self, text: str) -> None:
        self.machine.configure(text)
        assert not await self.machine.reload()
        await asyncio.sleep(8)

    async def lose_state(self) -> None:
        await self.machine.stop()
        self.machine.disk.sync()
        shutil.rmtree(self.machine.state)
        await asyncio.sleep(2)


def play(folder: Path, story: Callable[[TankGateway], Awaitable[None]]) -> None:
    async def main() -> None:
        site = TankGateway(folder)
        await asyncio.start_server(site.serve_tank, "127.0.0.1", PLC)
        for port, broker in {FIRST: site.first, SECOND: site.second, OTHER: site.other}.items():
            await asyncio.start_server(broker.serve, "127.0.0.1", port)
        try:
            await story(site)
        finally:
            await site.machine.stop()

    run(main())


@pytest.mark.parametrize("is_stopped", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_new_broker_gets_each_state_and_nobody_else_does(tmp_path: Path, is_stopped: bool) -> None:
    async def story(site: TankGateway) -> None:
        await site.start()
        [raised] = site.first.changes()
        assert len(site.other.on("pager")) == len(site.other.changes(LOW)) == 1
        if is_stopped:
            await site.machine.stop()
        await (site.start if is_stopped else site.reload)(SITE.replace(str(FIRST), str(SECOND)))
        assert (site.second.state(), site.second.state(LOW)) == ("active", "normal")
        assert site.second.listed() == {HIGH: "active"}
        assert len(site.other.on("pager")) == len(site.other.changes(LOW)) == 1
        if not is_stopped:
            assert site.second.changes() == site.other.changes() == [raised]

        site.level = 50
        await asyncio.sleep(3)
        await site.machine.request("PUT", f"/v1/alarms?do=acknowledge&name={HIGH}")
        await site.reload(SITE)
        assert (site.first.state(), site.first.listed()) == ("normal", {})

    play(tmp_path, story)


@pytest.mark.slow
def test_a_restart_or_a_rename_repeats_no_normal_alarm(tmp_path: Path) -> None:
    async def story(site: TankGateway) -> None:
        site.level = 50
        await site.start()
        before = site.first.on("alarm")
        await site.reload(SITE.replace("cloud", "sky"))
        await site.machine.stop()
        await site.start(SITE.replace("cloud", "sky"))
        assert site.first.on("alarm") == before

    play(tmp_path, story)


def distinct(messages: list[Any]) -> list[Any]:
    return [message for index, message in enumerate(messages) if message not in messages[:index]]


@pytest.mark.parametrize("level", [95, pytest.param(50, marks=pytest.mark.slow)])
def test_a_restart_is_no_change_of_a_listed_alarm(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, level: int
) -> None:
    async def story(site: TankGateway) -> None:
        await site.start()
        site.level = level
        await asyncio.sleep(3)
        before, listed = site.first.changes(), site.first.retained["g/active"]["alarms"]
        for _ in range(2):
            await site.machine.stop()
            await site.start()
        assert distinct(site.first.changes()) == before
        assert site.first.retained["g/active"]["alarms"] == listed
        assert (await site.machine.request("GET", "/v1/alarms")).json()["alarms"] == before[-1:]
        notified = [entry["what"] for message in site.other.on("pager") for entry in message["alarms"]]
        assert notified.count("new") == 1
        assert [record.message for record in caplog.records].count("alarm") == 1

    play(tmp_path, story)


@pytest.mark.slow
def test_after_a_restart_each_receiver_gets_a_quality_that_differs(tmp_path: Path) -> None:
    async def story(site: TankGateway) -> None:
        await site.start()
        await site.machine.stop()
        site.machine.network.set(PLC, "refuse")
        moved = SITE.replace(str(FIRST), str(SECOND))
        for _ in range(2):
            await site.start(moved)
            await site.machine.stop()
        site.machine.network.set(PLC, "up")
        await site.start(moved)
        changes = distinct(site.other.changes())
        assert [change["quality"].startswith("bad") for change in changes] == [False, True, False]
        assert [change["sequence"] for change in changes] == sorted({item["sequence"] for item in changes})
        assert distinct(site.second.changes())[-2:] == changes[-2:]
        assert all(change in changes for change in site.second.changes())

    play(tmp_path, story)


@pytest.mark.slow
@pytest.mark.parametrize("is_rebooted", [False, True])
def test_an_active_alarm_from_a_disk_image_replaces_its_later_end(tmp_path: Path, is_rebooted: bool) -> None:
    async def story(site: TankGateway) -> None:
        await site.start()
        await site.machine.stop()
        site.machine.disk.sync()
        image = shutil.copytree(site.machine.state, tmp_path / "image")
        site.level = 50
        await site.start()
        assert site.first.state() == "cleared"
        await site.lose_state()
        shutil.copytree(image, site.machine.state)
        if is_rebooted:
            site.machine.boot()
        else:
            await asyncio.sleep(15 * 60)
        site.level = 95
        await site.start()
        assert site.first.state() == "active"

    play(tmp_path, story)


@pytest.mark.slow
def test_an_emptied_broker_gets_a_shelved_alarm_but_a_flapping_line_only_a_few_copies(tmp_path: Path) -> None:
    async def story(site: TankGateway) -> None:
        await site.start()
        await site.machine.request("PUT", f"/v1/alarms?do=shelve&name={HIGH}&for=1h&why=repair")
        await asyncio.sleep(2)
        shelved = site.first.changes()[-1]
        site.first.messages.clear()
        site.first.retained.clear()
        for _ in range(10):
            site.machine.network.reset(FIRST)
            await asyncio.sleep(4)
        assert site.first.on("alarm") == [shelved] * 3
        assert site.first.listed() == {HIGH: "shelved"}

    play(tmp_path, story)


def test_an_emptied_broker_gets_the_unchanged_list_on_the_next_connection(tmp_path: Path) -> None:
    async def story(site: TankGateway) -> None:
        await site.start()
        await asyncio.sleep(30)  # nothing is undecided any more
        before = site.first.retained.pop("g/active")
        site.machine.network.reset(FIRST)
        await asyncio.sleep(5)
        assert site.first.listed() == {HIGH: "active"}
        assert site.first.retained["g/active"] | {"time": before["time"]} == before

    play(tmp_path, story)


@pytest.mark.slow
@pytest.mark.parametrize(("level", "state"), [(50, "normal"), (95, "active")])
def test_after_an_empty_start_an_alarm_ends_only_once_it_can_be_judged(
    tmp_path: Path, level: int, state: str
) -> None:
    async def story(site: TankGateway) -> None:
        await site.start()
        await site.lose_state()
        site.machine.network.set(PLC, "refuse")
        site.first.messages.clear()
        await site.start()
        await site.machine.stop()  # the next run still owes the states
        await site.start()
        assert not site.first.changes()
        for message in site.first.on("g/active"):
            assert {HIGH, LOW, "tank:*", "link tank:*", "g:*"} <= set(message["undecided"])
        assert site.other.retained["g/active"]["undecided"] == [LOW, HIGH]

        site.level = level
        site.machine.network.set(PLC, "up")
        await asyncio.sleep(100)
        assert site.other.state() == site.first.state() == state
        assert site.first.listed() == ({HIGH: "active"} if state == "active" else {})
        assert site.first.retained["g/active"]["undecided"] == []
        notified = [entry["what"] for message in site.other.on("pager") for entry in message["alarms"]]
        assert notified.count("new") == 1 + (state == "active")

    play(tmp_path, story)


@pytest.mark.slow
def test_the_list_ends_a_system_alarm_of_which_the_gateway_has_no_record(tmp_path: Path) -> None:
    async def story(site: TankGateway) -> None:
        site.level = 50
        site.machine.network.set(PLC, "refuse")
        await site.start()
        await asyncio.sleep(40)
        assert site.first.listed() == {"link tank:down": "active"}
        await site.lose_state()
        site.machine.network.set(PLC, "up")
        await site.start()
        assert "link tank:*" in site.first.retained["g/active"]["undecided"]
        await asyncio.sleep(40)
        message = site.first.retained["g/active"]
        assert (message["complete"], message["alarms"], message["undecided"]) == (True, [], [])
        count = len(site.first.on("g/active"))
        await asyncio.sleep(70)
        assert len(site.first.on("g/active")) == count

        await site.reload(SITE.replace("{gateway}/active", "moved"))
        assert site.first.retained["g/active"] == b""
        assert site.first.retained["moved"]["alarms"] == []

    play(tmp_path, story)


@pytest.mark.slow
def test_a_rejected_list_is_a_warning_and_one_that_is_too_large_replaces_the_last(tmp_path: Path) -> None:
    async def story(site: TankGateway) -> None:
        site.level, site.first.packet_bytes_max, site.other.forbidden = 50, 420, "g/active"
        await site.start(SITE.replace("alarms:", "alarms:\n  own: false"))
        assert site.first.listed() == {}
        site.level = 95
        await asyncio.sleep(5)
        assert site.first.retained["g/active"].keys() == {"gateway", "time", "sequence", "complete"}
        assert site.first.retained["g/active"]["complete"] is False
        warnings = str((await site.machine.request("GET", "/healthz")).json()["warnings"])
        for uplink in ("cloud", "other"):
            assert f"uplink {uplink} cannot publish the list of active alarms on g/active" in warnings
        assert site.other.state() == "active"
        site.level = 50
        await asyncio.sleep(305)
        assert site.first.listed() == {}

    play(tmp_path, story)


def test_a_list_from_a_backup_says_nothing_about_receivers() -> None:
    saved = SavedAlarms(receivers=("a",), epoch=1000)
    assert informed_receivers(saved, 1001) == ("a",)
    assert informed_receivers(saved, 1000 + EPOCHS_SPARE) == informed_receivers(saved, 999) == ()


def test_only_brokers_that_allow_the_topic_get_the_list(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(
        """
version: 1
gateway: {name: g}
devices: {tank: {host: "127.0.0.1:502", unit: 1, tags: {level: {at: "hr:0", type: int16}}}}
uplinks:
  plant: {kind: mqtt, url: "mqtt://a"}
  flat: {kind: mqtt, url: "mqtt://b", status: false, limits: {topic_levels: 1}}
  values: {kind: mqtt, url: "mqtt://c"}
  rest: {kind: http, url: "http://d/"}
alarms:
  active_topic: "{gateway}/active"
  publish: [{uplink: plant, topic: a}, {uplink: flat, topic: a}, {uplink: rest}]
"""
    )
    report = check(tmp_path, kinds())
    assert [(item.uplink, item.topic) for item in alarms_section(report.site).active_lists] == [
        ("plant", "g/active")
    ]
    assert "uplink flat gets no list of alarms" in str(report.warnings)


def test_the_end_of_a_flood_does_not_wait_for_the_pause_of_its_long_list(tmp_path: Path) -> None:
    tags = "".join(f't{n}: {{at: "hr:0", type: int16, alarm: {{high: 90}}}}, ' for n in range(200))

    async def story(site: TankGateway) -> None:
        await site.start(SITE.replace("tags: {", "tags: {" + tags))
        assert len(site.first.listed()) > 200
        site.level = 1
        await asyncio.sleep(4)
        assert [name for name in site.first.listed() if name.startswith("tank/")] == [LOW]

    play(tmp_path, story)
