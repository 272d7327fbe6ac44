"""Run the example configs/waterworks with only its ports changed: pumps, a reservoir, and opendnp3."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from gateway.features.demo.ports import free_port
from tests.kit.simulate.simulator import simulator
from tests.system.process import Gateway
from tests.system.protocols.dnp3_master import Dnp3Master
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

EXAMPLE = ROOT / "configs" / "waterworks"


def test_control_room_reads_and_controls_devices_of_two_protocols(
    make_gateway: Callable[..., Gateway],
) -> None:
    with (
        simulator("--map", str(EXAMPLE), "--listen", "127.0.0.1:0") as pumps,
        simulator(str(EXAMPLE), "--listen", "127.0.0.1:0", protocol="dnp3") as reservoir,
    ):
        port = free_port()
        text = (EXAMPLE / "gateway.yaml").read_text()
        for was, now in (
            ("127.0.0.1:5020", pumps.addresses[0]), ("127.0.0.1:20001", reservoir.addresses[0]),
            ('listen: "127.0.0.1:20000"', f'listen: "127.0.0.1:{port}"'), ("127.0.0.1:18081", "127.0.0.1:0"),
        ):  # fmt: skip
            assert was in text
            text = text.replace(was, now)
        gateway = make_gateway()
        (gateway.config_dir / "gateway.yaml").write_text(text)
        gateway.start()
        master = Dnp3Master(port)
        try:
            until(lambda: any(master.values("Analog", 1)), "the flow of the second pump")
            until(lambda: any(master.values("Analog", 10)), "the level of the reservoir")
            assert master.order("direct AnalogOutputInt16 0 900")["points"] == [[0, "SUCCESS", "SUCCESS"]]
            until(lambda: master.values("AnalogOutputStatus", 0)[-1] == 900, "the speed of the first pump")
            assert master.order("direct AnalogOutputInt16 0 90")["points"] == [[0, "SUCCESS", "OUT_OF_RANGE"]]
            assert master.order("sbo crob 1 3")["points"] == [[1, "SUCCESS", "SUCCESS"]]
            until(lambda: master.values("BinaryOutputStatus", 1)[-1] is True, "the valve is open")
        finally:
            master.close()
