"""The sample, read from `gateway simulate s7`."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest
import yaml

from gateway.features.demo.ports import free_port
from tests.drivers.s7.s7_site import parts_of, running
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT

pytestmark = pytest.mark.slow


def test_the_sample_is_read_and_written(tmp_path):
    tags = yaml.safe_load((ROOT / "drivers/s7/sample.yaml").read_text())["devices"]["mixer"]["tags"]
    tags["speed"]["write"]["within"] = "30s"
    tags["stop"] = {"at": "DB10.DBX6.2", "write": {}}
    parts = parts_of(tmp_path, tags, free_port())

    async def main():
        async with running(parts) as site:
            await site.shows(recipe="SIM-recipe", start=False)
            assert {quality for _, quality in site.shown.points.values()} == {"good"}
            assert await site.write("speed", 1234) == "verified"
            assert [await site.write(tag, True) for tag in ("start", "stop")] == ["sent", "sent"]
            await site.shows(speed=1234, start=True, stop=True)

    command = [sys.executable, "-m", "gateway.cli.main", "simulate", "s7", str(tmp_path), "--for", "5m"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=ROOT) as simulator:
        try:
            assert b"listening on 127.0.0.1" in simulator.stdout.readline()
            asyncio.run(main())
        finally:
            simulator.terminate()
        assert simulator.wait(scaled_timeout(15)) == 0
