"""A site with Modbus TCP and MQTT imports nothing that only other sites need."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from gateway.shipped_features import SHIPPED_FEATURES
from tests.support.loaded_modules import assert_not_loaded, modules_loaded_by

pytestmark = pytest.mark.slow

ON_DEMAND = {
    "difflib",
    "gzip",
    "serial",
    "gateway.aio.server.listener",
    "gateway.aio.transport.udp",
    "gateway.features.explain.guide",
    "gateway.pipeline.translate.plans.plan_influx",
    "gateway.pipeline.translate.plans.plan_senml",
    "gateway.pipeline.translate.plans.plan_template",
}
NEEDED_OF_FEATURES = {
    # Tags and drivers have alarms without a section, and every site has the service `own alarms`.
    *(
        f"gateway.features.alarms.{name}"
        for name in (
            "compiling",
            "system",
            "enabled",
            "system.fault_causes",
            "system.loss_alarm",
            "system.restored_alarms",
            "system.system_alarms",
            "system.system_faults",
            "evaluation",
            "evaluation.system_delays",
        )
    ),
    # An update may be on probation even if its configuration has no `fleet` section.
    *(f"gateway.fleet.{name}" for name in ("locations", "trials")),
    # Every site has the service `analyze`.
    *(f"gateway.features.forecasts.{name}" for name in ("api", "config", "service")),
}
SITE = """
version: 1
gateway: {name: gw}
http: {listen: "127.0.0.1:0"}
links: {plc: {driver: modbus, host: "127.0.0.1:%(port)d"}}
devices: {pump: {link: plc, unit: 1, tags: {speed: {at: "hr:0", type: uint16}}}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1:%(port)d"}}
publish: [{uplink: cloud, topic: "plant/{device}"}]
"""
START_AND_STOP = """
import asyncio, sys
from pathlib import Path
import gateway.cli.main
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway

async def main(folder):
    gateway = Gateway(folder, state=folder / "state", clock=SystemClock(), loaded=lambda: gateway.stop())
    assert await gateway.run(load(folder, kinds())) == 0

asyncio.run(main(Path(sys.argv[1])))
"""


def test_a_small_site_loads_only_what_it_needs(tmp_path: Path) -> None:
    with socket.socket() as unused:  # bound, so that no other test can listen on it
        unused.bind(("127.0.0.1", 0))
        (tmp_path / "gateway.yaml").write_text(SITE % {"port": unused.getsockname()[1]})
        loaded = modules_loaded_by(START_AND_STOP, tmp_path)
    assert {"drivers.modbus.assemble", "gateway.uplink.mqtt.uplink"} <= loaded
    assert_not_loaded(ON_DEMAND, loaded)
    of_features = {name for name in loaded if name.startswith(tuple(f"{name}." for name in SHIPPED_FEATURES))}
    assert of_features == {f"{package}.feature" for package in SHIPPED_FEATURES} | NEEDED_OF_FEATURES
