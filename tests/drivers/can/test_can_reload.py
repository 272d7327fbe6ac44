"""A reload does not restart a bus whose configuration is unchanged (thingsboard/thingsboard-gateway#2102)."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

import can
import pytest

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.driver import LinkDriver
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime import runtime
from tests.drivers.can.rig import until

pytestmark = pytest.mark.slow

CONFIG = """\
version: 1
gateway: {{name: g1}}
http: {{listen: "127.0.0.1:0"}}
scan: {{fast: 50ms}}
links:
  bus: {{driver: can, interface: virtual, channel: reload, bitrate: {bitrate}, database: [pump.dbc]}}
  other: {{driver: can, interface: virtual, channel: other}}
devices:
  pump: {{link: bus, tags: {{speed: {{at: Pump.Speed, scan: fast}}}}}}
  fan: {{link: other, tags: {{speed: {{at: "0x1:0|8@1+"{unit}}}}}}}
"""
DATABASE = """\
BU_: Pump
BO_ 291 Pump: 8 Pump
 SG_ Speed : 0|16@1+ ({scale},0) [0|0] "rpm" Vector__XXX
"""
CHANGES = (({}, 7), ({"unit": ", unit: rpm"}, 7), ({"scale": 2}, 14), ({"bitrate": 500_000}, 7))
"""Each configuration change, and the value that the pump then reports for the raw value 7."""


def is_up(driver: LinkDriver) -> bool:
    return driver.report(0).is_up


def shows(gateway: runtime.Gateway, value: float) -> bool:
    reading = gateway.hub.image.find("pump", "speed")
    return reading is not None and (reading.value, reading.point.unit) == (value, "rpm")


def test_only_changed_link_is_restarted(tmp_path: Path) -> None:
    config, database = tmp_path / "gateway.yaml", tmp_path / "pump.dbc"

    def write(*, unit: str = "", bitrate: int = 250_000, scale: int = 1) -> None:
        config.write_text(CONFIG.format(unit=unit, bitrate=bitrate))
        database.write_text(DATABASE.format(scale=scale))

    async def main() -> list[LinkDriver]:
        write()
        gateway = runtime.Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.get_running_loop().create_task(gateway.run(load(config, kinds())))
        await until(lambda: gateway.is_started and gateway.links.driver_of("pump") is not None)
        drivers = []
        with can.Bus(interface="virtual", channel="reload") as peer:
            for change, value in CHANGES:
                if change:
                    write(**change)
                    gateway._reloader.request()
                    await until(lambda: not gateway._reloader.requested)
                driver = gateway.links.driver_of("pump")
                await until(partial(is_up, driver))
                peer.send(can.Message(arbitration_id=291, is_extended_id=False, data=[7, 0]))
                await until(partial(shows, gateway, value))
                drivers.append(driver)
        gateway._stop.set()
        await task
        return drivers

    first, unit, scale, bitrate = asyncio.run(main())
    assert unit is first  # only the other bus has a new unit
    assert scale is not first  # the database has changed
    assert bitrate is not scale


RELAYS = """\
version: 1
gateway: {name: g1}
http: {listen: "127.0.0.1:0"}
links: {boat: {driver: can, interface: virtual, channel: relays}}
devices:
  pump: {link: boat, messages: {"0x201": {data: "00"}}, tags: {run: {at: "0x201:0|4@1+", write: {}}}}
  light: {link: boat, tags: {run: {at: "0x201:4|4@1+", write: {}}}}
"""


@pytest.mark.parametrize("by_panel", [False, True])
def test_devices_that_share_a_frame_keep_their_values_when_the_link_is_renamed(tmp_path, by_panel):
    config = tmp_path / "gateway.yaml"
    config.write_text(RELAYS)

    async def main() -> None:
        gateway = runtime.Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.get_running_loop().create_task(gateway.run(load(config, kinds())))
        await until(lambda: gateway.is_started and not gateway.links.offline_reason("pump"))
        await gateway._core.commands.command("pump", "run", 1.0, issuer="test")
        if by_panel:
            peer.send(can.Message(arbitration_id=0x201, is_extended_id=False, data=[3]))
            await until(lambda: gateway.hub.image.find("pump", "run").value == 3)
        config.write_text(RELAYS.replace("boat", "ship"))
        gateway._reloader.request()
        await until(lambda: "ship" in gateway.links.running and not gateway.links.offline_reason("light"))
        await until(lambda: by_panel or gateway.hub.image.find("pump", "run").value == 1)
        await gateway._core.commands.command("light", "run", 2.0, issuer="test")
        gateway._stop.set()
        await task

    with can.Bus(interface="virtual", channel="relays") as peer:
        asyncio.run(main())
        assert [frame.data.hex() for frame in iter(partial(peer.recv, 0), None)] == [
            "01",
            "23" if by_panel else "21",
        ]


def test_the_status_warns_while_a_periodic_message_is_paused(tmp_path: Path) -> None:
    config, periodic = tmp_path / "gateway.yaml", RELAYS.replace('"00"', '"00", every: 50ms')
    config.write_text(periodic)

    async def main() -> None:
        gateway = runtime.Gateway(config, state=tmp_path / "state", clock=SystemClock())
        task = asyncio.get_running_loop().create_task(gateway.run(load(config, kinds())))
        await until(lambda: gateway.is_started and not gateway.links.offline_reason("pump"))
        await gateway._core.commands.command("pump", "run", 9.0, issuer="test")
        config.write_text(periodic.replace("{}", "{max: 3}"))
        await gateway._reloader.reload()
        driver = gateway.links.driver_of("pump")
        await until(lambda: "0x201 is not being sent" in driver.report(0).warning)
        await gateway._core.commands.command("pump", "run", 2.0, issuer="test")
        await until(lambda: not driver.report(0).warning)
        gateway._stop.set()
        await task

    asyncio.run(main())
