"""Devices that send nothing until they receive a command."""

import asyncio

import can

from tests.drivers.can.driver_rig import SITE, running
from tests.drivers.can.rig import Received, command, make, until


def test_silent_device_accepts_commands() -> None:
    asyncio.run(_run_silent_device())


async def _run_silent_device() -> None:
    driver, protocol = make(SITE.format(link="interface: virtual, channel: silent"), Received())
    assert driver.offline_reason("pump")
    with can.Bus(interface="virtual", channel="silent") as peer:
        async with running(driver):
            await until(lambda: driver.report(0).is_up)
            await asyncio.sleep(0)  # the task that sends starts one loop iteration later
            protocol.host.state("pump", "all of its messages have stopped arriving")
            assert next(iter(driver.report(0).devices)).state == "demoted"
            assert driver.offline_reason("pump") == ""
            result = await driver.execute(command("pump", "speed", 77), lambda: None)
            assert result.outcome.value == "sent"
            assert await asyncio.to_thread(peer.recv, 5) is not None
