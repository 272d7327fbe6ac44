"""Records of devices that read tags by name."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from gateway.core.batch import Batch, ScanPart
from gateway.features.records.fresh_read import FreshRead
from gateway.features.records.plan import Column
from gateway.features.records.reader import Moment, Reader
from tests.drivers.modbus.rig import Plc, driven
from tests.pipeline.flow.hub_rig import Rig, S, layout


def test_a_scan_and_a_named_read_from_before_the_trigger_do_not_confirm_each_other():
    column = Column(layout(), 0)
    read = FreshRead(polled=[column], reported=[], since_ns=0)
    for at, part in enumerate([ScanPart.NAMED, ScanPart.MORE, ScanPart.NAMED]):
        assert not read.is_complete
        times = {"received_ns": at, "monotonic_ns": at}
        read.accept(Batch(layout=column.layout, columns=(0,), values=(at,), part=part, **times))
    assert read.samples[column].value == 2


def test_a_record_does_not_wait_for_a_long_scan():
    async def script(rig):
        column = Column(rig.driver.scanning.scans[0].layout, 0)
        hub = Rig(layouts=(column.layout,)).hub
        rig.shown.put = hub.put
        devices = SimpleNamespace(driver_of=lambda _: rig.driver, read_now=rig.driver.read_now)
        await asyncio.sleep(3)
        plc.registers[1][0] = 42
        result = await Reader(hub=hub, devices=devices, clock=rig.clock).read(
            [SimpleNamespace(column=column, reads=[column])],
            Moment(rig.clock.monotonic_ns()),
            timeout_ns=2 * S,
            wake=asyncio.Event(),
            is_wanted=lambda: True,
        )
        assert result == (((42, 0),), "", True)

    plc = Plc(count=1000)
    plc.delay_s = 0.2
    tags = ", ".join(f"t{n}: {{at: 'hr:{20 * n}', type: uint16}}" for n in range(50))
    link = "links: {plc: {driver: modbus, host: 127.0.0.1}}\n"
    driven(link + f"devices: {{d: {{link: plc, unit: 1, tags: {{{tags}}}}}}}\n", script, plc=plc)
