"""CPU per value of the Logix driver and of pylogix, reading the same simulated controller.

Each client runs in a process of its own, reads 1,000 DINT tags ten times a second, and verifies every value
after the measurement. All values change between two scans.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, cast

from bench.harness.rig import ROOT, RigError, running
from bench.harness.rows import Figures, Plan
from drivers.logix.tools.controller import Controller
from drivers.logix.tools.server import serve
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.support.peers import PEERS

TAGS: Final = 1_000
NAMES: Final = tuple(f"Tag_{number:04}" for number in range(TAGS))
PYLOGIX: Final = """
import json, sys, time
from pylogix import PLC
names = [f"Tag_{number:04}" for number in range(int(sys.argv[3]))]
with PLC("127.0.0.1", port=int(sys.argv[1])) as plc:
    plc.Read(names)
    scans, end_s, started_s = [], time.monotonic() + float(sys.argv[2]), time.process_time()
    while time.monotonic() < end_s:
        scans.append([result.Value for result in plc.Read(names)])
        time.sleep(-time.monotonic() % 0.1)
    print(json.dumps([time.process_time() - started_s, scans]))
"""


def measure_logix(folder: Path, plan: Plan) -> Figures:
    """Measure both clients."""
    python = PEERS["pylogix"].find()
    if python is None:
        raise RigError("pylogix is missing: run script/setup --test")
    folder.mkdir(parents=True, exist_ok=True)
    module = [sys.executable, "-m", "bench.fieldbus.logix"]
    with running("controller", module, folder=folder) as controller:
        arguments = [str(controller.json_line()["port"]), str(plan.window_s)]
        ours_us, values, wrong = _run([*module, *arguments, str(folder)])
        theirs_us, their_values, their_wrong = _run([python, "-c", PYLOGIX, *arguments, str(TAGS)])
    return Figures(
        row=folder.name,
        seconds=plan.window_s,
        read_points_per_s=values / plan.window_s,
        cpu_us_per_point=ours_us,
        wrong=wrong + their_wrong,
        extra={"CPU x": ours_us / theirs_us},
        lines=[
            f"driver: {ours_us:.2f} us a value; {values:,} values checked, {wrong} wrong",
            f"pylogix: {theirs_us:.2f} us a value; {their_values:,} values checked, {their_wrong} wrong",
        ],
    )


def count_wrong(scans: Sequence[Sequence[object]]) -> int:
    """Count the values that do not belong to their tag."""
    return sum(
        not isinstance(value, int) or value % TAGS != number
        for scan in scans
        for number, value in zip(range(TAGS), scan, strict=True)
    )


def _run(command: list[str]) -> tuple[float, int, int]:
    done = subprocess.run(command, capture_output=True, text=True, cwd=ROOT, check=False, timeout=600)
    cpu_s, scans = json.loads(done.stdout) if not done.returncode else (0, [])
    if not scans:
        raise RigError(f"a Logix client read nothing: {done.stderr[-2000:]}")
    return cpu_s * 1e6 / (len(scans) * TAGS), len(scans) * TAGS, count_wrong(scans)


class ListSink:
    """Keeps every batch."""

    def __init__(self) -> None:
        self.batches: Final[list[Batch]] = []

    def put(self, batch: Batch) -> None:
        self.batches.append(batch)

    def pause_ns(self) -> int:
        return 0

    def is_blocked(self) -> bool:
        return False


async def _serve() -> None:
    controller = Controller(dict.fromkeys(NAMES, "DINT"))
    symbols = list(controller.project.instances.values())
    async with serve(controller) as port:
        print(json.dumps({"port": port}), flush=True)
        for step in range(2_000_000):
            for number, symbol in enumerate(symbols):
                symbol.memory[:] = (step * TAGS + number).to_bytes(4, "little")
            await asyncio.sleep(0.05)


async def _read(port: str, seconds: str, folder: str) -> None:
    config = {
        "version": 1,
        "gateway": {"name": "bench"},
        "scan": {"fast": "100ms"},
        "links": {"plc": {"driver": "logix", "host": f"127.0.0.1:{port}"}},
        "devices": {
            "plc": {"link": "plc", "tags": {n: {"at": n, "type": "DINT", "scan": "fast"} for n in NAMES}}
        },
    }
    (Path(folder) / "gateway.yaml").write_text(json.dumps(config))
    link, sink = compile_site(load(Path(folder), kinds())).links["plc"], ListSink()
    task = asyncio.create_task(link.make_driver(sink=cast("Any", sink), clock=SystemClock()).run())
    while not sink.batches and not task.done():  # noqa: ASYNC110 - the sink has no event
        await asyncio.sleep(0.05)
    sink.batches.clear()
    started_s = time.process_time()
    await asyncio.sleep(float(seconds))
    cpu_s = time.process_time() - started_s
    if task.done():
        task.result()
    print(json.dumps([cpu_s, [list(batch.values) for batch in sink.batches]]))
    task.cancel()


if __name__ == "__main__":
    asyncio.run(_read(*sys.argv[1:]) if sys.argv[1:] else _serve())
