"""Run the example configs/substation with only its ports changed: meters, a bay controller, and c104."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from gateway.features.demo.ports import free_port
from tests.kit.simulate.simulator import simulator
from tests.support.peers import require
from tests.system.process import Gateway
from tests.system.protocols.control_centre import ControlCentre
from tests.system.waiting import ROOT, until

pytestmark = [pytest.mark.interop, pytest.mark.kills]

EXAMPLE = ROOT / "configs" / "substation"


def test_control_centre_reads_and_switches_devices_of_two_protocols(
    make_gateway: Callable[..., Gateway],
) -> None:
    require("c104")
    with (
        simulator("--map", str(EXAMPLE), "--listen", "127.0.0.1:0") as meters,
        simulator(str(EXAMPLE), "--listen", "127.0.0.1:0", protocol="iec104") as bay,
    ):
        port = free_port()
        text = (EXAMPLE / "gateway.yaml").read_text()
        for was, now in (
            ("127.0.0.1:5020", meters.addresses[0]), ("127.0.0.1:2405", bay.addresses[0]),
            ("127.0.0.1:2404", f"127.0.0.1:{port}"), ("127.0.0.1:18080", "127.0.0.1:0"),
            ("link: scada\n    common_address: 1", "link: scada\n    common_address: 47"), ("7001", "2998"),
        ):  # fmt: skip
            assert was in text
            text = text.replace(was, now)
        gateway = make_gateway()
        (gateway.config_dir / "gateway.yaml").write_text(text)
        gateway.start()
        client = ControlCentre(port)
        try:
            until(lambda: client.order("unmute"), "c104 is connected, and started")
            until(lambda: any(value["quality"] & 127 == 0 for value in client.values(1001)), "a voltage")
            until(lambda: client.values(2001), "the breaker")
            assert client.order("careful"), "selected at the bay controller, then switched there"
            until(lambda: client.values(2001)[-1]["state"] == 2, "the breaker is closed")
        finally:
            client.close()
