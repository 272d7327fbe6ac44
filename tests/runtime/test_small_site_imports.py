"""A site with Modbus TCP and MQTT imports nothing that only other sites need."""

from __future__ import annotations

import subprocess
import sys

ON_DEMAND = {
    "difflib", "gzip", "serial", "gateway.aio.listener", "gateway.aio.udp", "gateway.features.explain.guide",
    "gateway.pipeline.translate.plan_influx", "gateway.pipeline.translate.plan_senml",
    "gateway.pipeline.translate.plan_template",
}  # fmt: skip


def test_optional_modules_are_imported_on_demand() -> None:
    needed = "gateway.cli.main, gateway.runtime.runtime, drivers.modbus.assemble, gateway.uplink.mqtt.uplink"
    code = f"import sys, {needed}; print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    assert not ON_DEMAND.intersection(modules.split())
