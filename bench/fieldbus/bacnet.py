"""Benchmark: CPU time per BACnet value with its status flags, compared with bacpypes3.

Both clients poll one rusty-bacnet device with ReadPropertyMultiple, and every value is verified.
The gateway's figure covers the whole driver, from the schedule to the batch.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import time
from pathlib import Path
from typing import Final, cast

from bench.harness.rig import ROOT, RigError
from bench.harness.rows import Figures
from drivers.bacnet.assemble import LinkParts
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.ports import Sink
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.kinds import kinds
from tests.kit.recording_sink import FakeReceipt, RecordingSink
from tests.support.peers import PEERS

SCRIPTS: Final = ROOT / "tests/drivers/bacnet"
INPUTS: Final = 400
SCANS: Final = 100
PEER_SCANS: Final = 10
_TIMEOUT_S: Final = 120


class _Scans(RecordingSink):
    """Keeps the batches, and the CPU time at which each arrived."""

    def __init__(self) -> None:
        super().__init__()
        self.cpu_s: list[float] = []
        self.done = asyncio.Event()

    def put(self, batch: Batch) -> FakeReceipt:
        self.batches.append(batch)
        self.cpu_s.append(time.process_time())
        if len(self.batches) > SCANS:
            self.done.set()
        return FakeReceipt()


def measure_polling(folder: Path) -> Figures:
    """Measure both clients against the same device."""
    python = PEERS["bacpypes3"].find()
    if python is None:
        raise RigError("bacpypes3 is missing: run script/setup --test")
    folder.mkdir(parents=True, exist_ok=True)
    port = free_port()
    server = [python, str(SCRIPTS / "wire/device_peer.py"), "rusty", "100", "127.0.0.1", str(port)]
    client = [python, str(SCRIPTS / "polling_peer.py"), *map(str, (free_port(), port, INPUTS, PEER_SCANS))]
    with subprocess.Popen([*server, "127.255.255.255"], stdout=subprocess.PIPE) as device:
        try:
            if device.stdout is None or device.stdout.readline() != b"ready\n":
                raise RigError("the rusty-bacnet device did not start")
            ours_us, wrong = run(_poll(folder, port))
            cpu_s, their_wrong = subprocess.check_output(client, timeout=_TIMEOUT_S).split()
        finally:
            device.kill()
    theirs_us = float(cpu_s) * 1e6 / (INPUTS * PEER_SCANS)
    return Figures(
        row="bacnet",
        cpu_us_per_point=ours_us,
        wrong=wrong + int(their_wrong),
        extra={"CPU x": ours_us / theirs_us},
        lines=[f"gateway: {ours_us:.1f} us a value; bacpypes3: {theirs_us:.0f} us"],
    )


async def _poll(folder: Path, port: int) -> tuple[float, int]:
    """Return the driver's CPU time per value in microseconds, and the number of wrong values."""
    tags = {f"t{n}": {"at": f"analog-input:{n}"} for n in range(INPUTS)}
    config = {
        "version": 1,
        "gateway": {"name": "bench-gw"},
        "scan": {"normal": "50ms"},
        "links": {"hvac": {"driver": "bacnet", "listen": "127.0.0.1:0"}},
        "devices": {"ahu": {"link": "hvac", "instance": 100, "address": f"127.0.0.1:{port}", "tags": tags}},
    }
    (folder / "gateway.yaml").write_text(json.dumps(config))
    site, sink = load(folder, kinds()), _Scans()
    parts = LinkParts(site.links["hvac"], site.devices_of("hvac"), site.scans)
    async with asyncio.timeout(_TIMEOUT_S), asyncio.TaskGroup() as tasks:
        driver = tasks.create_task(parts.make_driver(sink=cast("Sink", sink), clock=SystemClock()).run())
        await sink.done.wait()
        driver.cancel()
    wrong = sum(
        (value, quality) != (n / 2, q.GOOD)
        for batch in sink.batches
        for n, (value, quality) in enumerate(zip(batch.values, batch.quality_column(), strict=True))
    )
    return (sink.cpu_s[SCANS] - sink.cpu_s[0]) * 1e6 / (INPUTS * SCANS), wrong
