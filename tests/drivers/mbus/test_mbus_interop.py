"""pyMeterBus reads `gateway simulate mbus`, and gets the values that were set."""

import pytest
import serial

from tests.kit.simulate.simulator import simulator
from tests.support.peers import require
from tests.support.source_files import ROOT
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.interop


def test_pymeterbus_reads_the_simulator_by_both_addresses():
    require("pyMeterBus")
    import meterbus

    def read(port, address):
        assert isinstance(meterbus.load(meterbus.recv_frame(port)), meterbus.TelegramACK)
        meterbus.send_request_frame_multi(port, address)
        telegram = meterbus.load(meterbus.recv_frame(port))
        values = {
            (record.interpreted["unit"], record.interpreted["storage_number"]): float(record.value)
            for record in telegram.records
        }
        return bytes(telegram.body.bodyHeader.id_nr).hex(), values

    with simulator(
        "drivers/mbus/sample.yaml", "--listen", "127.0.0.1:0", protocol="mbus", folder=ROOT
    ) as running:
        settings = {"heat/energy": 4711.25, "heat/due-date-energy": 4000, "heat/flow-temperature": -1.5}
        for tag, value in (settings | {"water/volume": 312.805}).items():
            assert "until" in running.send(f"set flat-1-{tag} {value}")
        with serial.serial_for_url(f"socket://127.0.0.1:{running.port}", timeout=scaled_timeout(10)) as port:
            meterbus.send_ping_frame(port, 1)
            heat = {("MeasureUnit.WH", 0): 4711250, ("MeasureUnit.WH", 1): 4e6, ("MeasureUnit.C", 0): -1.5}
            assert read(port, 1) == ("70112345", pytest.approx(heat))
            meterbus.send_select_frame(port, "08021382FFFFFFFF")
            assert read(port, 253) == ("08021382", pytest.approx({("MeasureUnit.M3", 0): 312.805}))
