"""Alarms are published without waiting for the disk, and receivers are corrected after a crash."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from gateway.core.alarms import Fault
from gateway.core.errors import StorageError
from gateway.features.alarms.plan import AlarmPlan
from gateway.features.alarms.publishing.events import WAITING_MAX
from tests.disk.faulty import FaultyFileSystem
from tests.features.alarms.alarm_rig import AlarmRig, compile_config
from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.support.virtual_time import run

HIGH = "tank/level:high"
SITE = """
version: 1
gateway: {name: g}
devices: {plc: {host: "127.0.0.1:502", unit: 1, tags: {c: {at: "hr:0", type: int16}}}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:1883"}}
publish: [{uplink: cloud, topic: t, report: {heartbeat: 2s}}]
alarms: {publish: [{uplink: cloud, topic: alarm}]}
"""


def site_with_faults(tmp_path: Path):
    site = compile_config(tmp_path)
    site.plans = {"alarms": replace(site.plan(AlarmPlan), fault_devices=frozenset({"tank"}))}
    return site


async def states(rig: AlarmRig, name: str = HIGH) -> list[str]:
    return [event["state"] for event in await rig.sent() if event["name"] == name]


@pytest.mark.parametrize(("level", "state"), [(50, "normal"), (95, "active")])
def test_after_a_crash_each_state_is_published_once_it_is_known(
    tmp_path: Path, level: int, state: str
) -> None:
    site = compile_config(tmp_path)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.scan(level=95)
        [raised] = await rig.sent()
        disk = rig.disk.after_crash(0)
        rig = await AlarmRig(disk).start(site)
        await rig.seconds(3)
        assert await states(rig) == await states(rig, "tank:silent") == []
        await rig.service.stop()

        rig = await AlarmRig(disk).start(site)
        rig.scan(level=level)
        await rig.seconds(3)
        assert (await states(rig), await states(rig, "tank:silent")) == ([state], ["normal"])
        assert all(event["sequence"] > raised["sequence"] for event in await rig.sent())
        await rig.service.stop()

        rig = await AlarmRig(disk).start(site)
        rig.scan(level=level)
        await rig.seconds(3)
        assert all(event["active"] for event in await rig.sent())

    run(main())


def test_a_fault_that_is_raised_just_before_a_crash_clears_afterwards(tmp_path: Path) -> None:
    site = site_with_faults(tmp_path)

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        for _ in range(2):  # the second time, the saved list has it as cleared
            await rig.seconds(3)
            rig.service.report("tank", [Fault(code="leak", text="Leak")])
            await asyncio.sleep(0.05)
            assert (await states(rig, "tank:leak"))[-1] == "active"
            rig = await AlarmRig(rig.disk.after_crash(0)).start(site)
            rig.service.report("tank", [])
            assert await states(rig, "tank:leak") == ["cleared"]

    run(main())


@pytest.mark.slow
def test_a_blocked_journal_delays_changes_only_beyond_the_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(compile_config(tmp_path))
        with monkeypatch.context() as patch:
            patch.setattr(rig.rig.journal, "is_blocked", lambda: True)
            for _ in range(WAITING_MAX // 2 + 5):
                rig.scan(level=95)
                rig.scan(level=50)
                await asyncio.sleep(0)
            assert len(await states(rig)) == WAITING_MAX
        await rig.seconds(1)
        assert await states(rig) == ["active", "cleared"] * (WAITING_MAX // 2 + 5)

    run(main())


@pytest.mark.slow
def test_the_alarm_about_a_full_disk_is_published_and_clears_after_a_power_cut(tmp_path: Path) -> None:
    received = []

    def accept(topic, payload):
        if topic == "alarm" and (alarm := json.loads(payload))["name"] == "g:disk":
            received.append((alarm["sequence"], alarm["state"]))
        return True

    async def serve(reader, writer):
        broker = BrokerConnection(writer, accept)
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while True:
                await broker.serve_packet(reader)

    async def main() -> None:
        machine = Machine(1, tmp_path)
        await asyncio.start_server(serve, "127.0.0.1", 1883)
        machine.configure(SITE)
        await machine.start()
        try:
            await asyncio.sleep(5)
            machine.disk.fill()
            await asyncio.sleep(60)
            assert [state for _, state in received] == ["active"]
            await machine.power_cut()
            machine.disk.free()
            machine.boot()
            await machine.start()
            await asyncio.sleep(60)
            assert max(received)[1] == "cleared"
        finally:
            await machine.stop()

    run(main())


class SlowDiskRig(AlarmRig):
    """Each write starts after `delay_s`."""

    delay_s = 0.0

    async def _run(self, work) -> object:
        await asyncio.sleep(self.delay_s)
        return work()


@pytest.mark.parametrize("codes", [["leak"], ["ü" * 80], [f"f{number}" for number in range(150)]])
def test_a_crash_at_the_moment_of_publishing_leaves_no_fault_active(tmp_path: Path, codes: list[str]) -> None:
    site = site_with_faults(tmp_path)

    async def main() -> None:
        rig = await SlowDiskRig(FaultyFileSystem()).start(site)
        rig.delay_s = 0.1
        rig.service.report("tank", [Fault(code=code, text="Leak") for code in codes])
        for _ in range(30):
            await asyncio.sleep(0.01)
            if await rig.sent():
                break
        assert await states(rig, f"tank:{codes[-1]}") == ["active"]
        rig = await AlarmRig(rig.disk.after_crash(0)).start(site)
        rig.service.report("tank", [])
        assert [await states(rig, f"tank:{code}") for code in codes] == [["cleared"]] * len(codes)

    run(main())


def test_a_stalled_disk_delays_a_fault_for_half_a_second(tmp_path: Path) -> None:
    async def main() -> None:
        rig = await SlowDiskRig(FaultyFileSystem()).start(site_with_faults(tmp_path))
        rig.delay_s = 3600
        rig.service.report("tank", [Fault(code="leak", text="Leak")])
        await asyncio.sleep(0.51)
        assert await states(rig, "tank:leak") == ["active"]

    run(main())


@pytest.mark.parametrize("state", ["active", "cleared"])
def test_a_saved_fault_is_published_again_after_a_crash(tmp_path: Path, state: str) -> None:
    """The crash may have lost the message, although the list was saved."""
    site, leak = site_with_faults(tmp_path), [Fault(code="leak", text="Leak")]
    faults = leak if state == "active" else []

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        rig.service.report("tank", leak)
        rig.service.report("tank", faults)
        await rig.seconds(3)
        rig = await AlarmRig(rig.disk.after_crash(0)).start(site)
        rig.service.report("tank", faults)
        await rig.seconds(3)
        assert await states(rig, "tank:leak") == [state]

    run(main())


@pytest.mark.parametrize("case", ["acknowledged", "full disk"])
def test_the_end_of_a_fault_is_published_again_if_a_crash_may_have_lost_it(tmp_path: Path, case: str) -> None:
    site = site_with_faults(tmp_path)

    def fail(_saved):
        raise StorageError("no space left")

    async def main() -> None:
        rig = await AlarmRig(FaultyFileSystem()).start(site)
        if case == "full disk":
            rig.service._storage.save = fail
        rig.service.report("tank", [Fault(code="leak", text="Leak")])
        await rig.seconds(3)
        if case == "acknowledged":
            assert await rig.service.acknowledge("tank:leak", by="anna") == ""
        rig.service.report("tank", [])
        for _ in range(2):  # this journal commits nothing
            await rig.seconds(3)
            rig = await AlarmRig(rig.disk.after_crash(0)).start(site)
            assert await states(rig, "tank:leak") == ["normal"]

    run(main())
