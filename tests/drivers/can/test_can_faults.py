"""Faults that devices on a CAN bus report go to the gateway's alarms."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from pathlib import Path

import can

from drivers.can.assemble import LinkParts, compile_link
from gateway.config.load import load
from gateway.core.alarms import Fault, FaultReportingDriver, FaultReportingLink
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.can.driver_rig import running
from tests.drivers.can.rig import Received, SystemClock, until

SITE = """
version: 1
gateway: {name: gw}
links: {bus: {driver: can, interface: virtual, channel: faults}}
devices:
  drive: {link: bus, node: 5, heartbeat: 200ms, tags: {fault: {at: emcy}}}
  other: {link: bus, node: 6, tags: {state: {at: nmt}}}
"""


class Alarms:
    """Implements `ReportedAlarms`."""

    def __init__(self) -> None:
        self.reports: list[tuple[str, list[str]]] = []

    def report(self, device: str, faults: Collection[Fault], *, part: str = "") -> None:
        assert part == ""
        self.reports.append((device, [fault.code for fault in faults]))

    def lost(self, device: str) -> None:
        self.reports.append((device, ["lost"]))


def compile_bus(folder: Path) -> LinkParts:
    (folder / "gateway.yaml").write_text(SITE)
    site = load(folder / "gateway.yaml", kinds())
    return compile_link(site.links["bus"], site.devices_of("bus"), site.scans)


def test_emergencies_are_reported_until_the_node_is_gone(tmp_path: Path) -> None:
    asyncio.run(_report(compile_bus(tmp_path)))


async def _report(parts: LinkParts) -> None:
    assert isinstance(parts, FaultReportingLink)
    assert list(parts.fault_devices) == ["drive"]
    driver, alarms = parts.make_driver(sink=Received(), clock=SystemClock()), Alarms()
    assert isinstance(driver, FaultReportingDriver)
    driver.report_faults_to(alarms)
    with can.Bus(interface="virtual", channel="faults") as peer:
        async with running(driver):
            await until(lambda: driver.report(0).is_up)
            alarms.reports.clear()

            def send(identifier: int, data: str) -> None:
                peer.send(
                    can.Message(arbitration_id=identifier, is_extended_id=False, data=bytes.fromhex(data))
                )

            send(0x705, "05")
            send(0x086, "10 42 09 00 00 00 00 00")  # from the other node
            send(0x085, "10 42 09 00 00 00 00 00")
            send(0x085, "30 81 19 00 00 00 00 00")
            send(0x085, "00 00 00 00 00 00 00 00")
            await until(lambda: ("drive", ["lost"]) in alarms.reports)
    reports = [report for report in alarms.reports if report != ("drive", ["lost"])]
    assert reports == [("drive", ["emcy 4210"]), ("drive", ["emcy 4210", "emcy 8130"]), ("drive", [])]
