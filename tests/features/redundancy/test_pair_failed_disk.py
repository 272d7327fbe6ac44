"""The alarms and the status of a pair whose gateway has a failed disk."""

from __future__ import annotations

import asyncio
import copy
import errno
import json

import pytest

from gateway.core.errors import StorageError
from gateway.core.quality import GOOD, UNCERTAIN
from tests.features.redundancy.rig import BROKER, PLC, SITE, PairRig
from tests.support.virtual_time import run

pytestmark = [pytest.mark.integration, pytest.mark.simulation]

LIVE_ONLY = copy.deepcopy(SITE) | {
    "journal": {"on_failure": "live_only"},
    "alarms": {"publish": [{"uplink": "cloud", "topic": "alarm"}]},
}
LIVE_ONLY["devices"]["plc"]["tags"]["setpoint"]["alarm"] = {"high": 10}


def active_alarms(rig):
    alarms = [json.loads(message.payload) for message in rig.messages if message.topic == "alarm"]
    latest = {alarm["name"]: alarm for alarm in sorted(alarms, key=lambda alarm: alarm["sequence"])}
    return {name for name, alarm in latest.items() if alarm["active"]}


def test_system_alarms_end_after_the_repair_unless_the_partner_has_them(tmp_path):
    async def main():
        async with PairRig(tmp_path, LIVE_ONLY) as rig:
            rig[1].disk.write_error = errno.EIO
            await rig.until(lambda: "north-1:disk" in active_alarms(rig))
            await rig.until_active(2)
            rig.network.set(PLC, "refuse")
            await rig.until(lambda: "link plc:down" in active_alarms(rig))
            await rig[1].kill()
            rig[1].disk.write_error = 0
            for mark in (rig[1].state / "alarms-unsaved").iterdir():  # a read-only disk would have none
                rig[1].disk.unlink(mark)
            await rig[1].start()
            await rig.until(lambda: "north-1:disk" not in active_alarms(rig))
            assert rig.active() == 2
            assert "link plc:down" in active_alarms(rig)

    run(main())


def test_alarms_wait_for_the_broker(tmp_path):
    async def main():
        async with PairRig(tmp_path, LIVE_ONLY) as rig:
            await rig[2].kill()
            rig[1].disk.write_error = errno.EIO
            await asyncio.sleep(10)
            rig.cut(1, BROKER)
            rig.network.reset(BROKER)
            await asyncio.sleep(1)
            rig.registers[1] = 20
            await asyncio.sleep(5)
            assert "plc/setpoint:high" not in active_alarms(rig)
            rig.heal()
            await rig.until(lambda: "plc/setpoint:high" in active_alarms(rig), 40)

    run(main())


def test_a_failed_start_is_published_without_changing_the_status_of_the_pair(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await rig[2].stop()
            rig[2].disk.write_error = errno.EIO
            rig.messages.clear()
            with pytest.raises(StorageError):
                await rig[2].start()
            (message,) = (message for message in rig.messages if message.member == 2)
            assert message.topic == "gateway/north-2/status"
            assert json.loads(message.payload)["reason"].startswith("disk failure")

    run(main())


WITH_TOTAL = copy.deepcopy(LIVE_ONLY)
WITH_TOTAL["devices"]["sums"] = {"tags": {"total": {"expr": "prev + 1 + 0 * plc/setpoint", "start": 0}}}


def qualities(rig):
    return [rig[member].gateway.hub.image.find("sums", "total").quality for member in (1, 2)]


async def repair(rig, members):
    for member in members:
        await rig[member].kill()
        rig[member].disk.write_error = 0
    for member in members:
        await rig[member].start()
    await asyncio.sleep(30)


@pytest.mark.parametrize("is_partner_stopped", [pytest.param(False, marks=pytest.mark.long), True])
def test_totals_that_no_gateway_could_save_are_uncertain_until_they_are_accepted(
    tmp_path, is_partner_stopped
):
    async def main():
        async with PairRig(tmp_path, WITH_TOTAL) as rig:
            await asyncio.sleep(10)
            if is_partner_stopped:
                await rig[2].stop()
            rig[1].disk.write_error = rig[2].disk.write_error = errno.EIO
            await asyncio.sleep(30)
            await repair(rig, [1] if is_partner_stopped else [1, 2])
            if is_partner_stopped:
                rig[2].disk.write_error = 0
                await rig[2].start()
                await asyncio.sleep(10)
            assert qualities(rig) == [UNCERTAIN, UNCERTAIN]
            active = rig[rig.active()]
            active.disk.unlink(active.state / "counters.behind")
            await asyncio.sleep(65)
            assert qualities(rig) == [GOOD, GOOD]

    run(main())


def test_totals_that_the_partner_has_kept_are_good_after_the_repair(tmp_path):
    async def main():
        async with PairRig(tmp_path, WITH_TOTAL) as rig:
            await asyncio.sleep(10)
            rig[1].disk.write_error = errno.EIO
            await rig.until_active(2)
            await repair(rig, [1])
            assert qualities(rig) == [GOOD, GOOD]
            assert not (rig[1].state / "counters.behind").exists()

    run(main())
