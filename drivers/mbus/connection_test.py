"""The console's test: opens the link, and reads the first meters."""

from __future__ import annotations

from typing import Final, cast

from drivers.mbus.bus import open_bus
from drivers.mbus.models import MbusDevice, MbusLink
from gateway.kit import driver as kit

_METERS_MAX: Final = 2  # a test has 20 s, and a silent meter takes 7 s


async def _run(test: kit.ConnectionTest) -> None:
    link: MbusLink = test.model
    test.steps.begin("Open" if link.port else "Connect")
    async with open_bus(link, test.clock) as bus:
        test.steps.passed(f"{'opened' if link.port else 'connected to'} {link.peer()}")
        for device in test.devices[:_METERS_MAX]:
            meter = cast("MbusDevice", device.model)
            test.steps.begin(f"Device {device.name}")
            readout = await bus.read_meter(meter.number, meter.address)
            records = kit.format_count(len(readout.records), "record")
            test.steps.passed(f"meter {readout.header.number} ({readout.medium}) sends {records}")


TESTER: Final = kit.Tester(run=_run, sends_secrets=False)
