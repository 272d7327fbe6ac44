"""CPU per value of the Mitsubishi driver and of plc-comm-slmp, reading the same simulated controller.

Each client runs in a process of its own, reads 960 consecutive INT registers ten times a second, and verifies
every value after the measurement. That is one request, and the library's fastest way to read. The driver's
time also includes its scheduling, the CPU's mode, and building a batch. All values change between two scans.
"""

from __future__ import annotations

import asyncio
import json
import struct
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, Final, cast

from bench.fieldbus.logix import ListSink
from bench.harness.rig import ROOT, RigError, running
from bench.harness.rows import Figures, Plan
from drivers.slmp.tools.controller import Controller
from drivers.slmp.wire.devices import DEVICES
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run as run_loop
from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.support.peers import PEERS

TAGS: Final = 960
LIBRARY: Final = """
import asyncio, json, sys, time
import slmp
async def main():
    target = slmp.SlmpTarget(network=0, station=0xFF, module_io=0x03FF, multidrop=0)
    options = slmp.SlmpConnectionOptions(
        host="127.0.0.1", port=int(sys.argv[1]), transport="tcp", plc_profile="melsec:qnu",
        default_target=target
    )
    async with await slmp.open_and_connect(options) as client:
        await slmp.read_words_single_request(client, "D0", int(sys.argv[3]))
        scans, end_s, started_s = [], time.monotonic() + float(sys.argv[2]), time.process_time()
        while time.monotonic() < end_s:
            scans.append(await slmp.read_words_single_request(client, "D0", int(sys.argv[3])))
            await asyncio.sleep(-time.monotonic() % 0.1)
        print(json.dumps([time.process_time() - started_s, scans]))
asyncio.run(main())
"""


def measure_slmp(folder: Path, plan: Plan) -> Figures:
    """Measure both clients."""
    python = PEERS["plc-comm-slmp"].find()
    if python is None:
        raise RigError("plc-comm-slmp is missing: run script/setup --test")
    folder.mkdir(parents=True, exist_ok=True)
    module = [sys.executable, "-m", "bench.fieldbus.slmp"]
    with running("controller", module, folder=folder) as controller:
        arguments = [str(controller.json_line()["port"]), str(plan.window_s)]
        ours_us, values, wrong = _run([*module, *arguments, str(folder)])
        theirs_us, their_values, their_wrong = _run([python, "-c", LIBRARY, *arguments, str(TAGS)])
    return Figures(
        row=folder.name,
        seconds=plan.window_s,
        read_points_per_s=values / plan.window_s,
        cpu_us_per_point=ours_us,
        wrong=wrong + their_wrong,
        extra={"CPU x": ours_us / theirs_us},
        lines=[
            f"driver: {ours_us:.2f} us a value; {values:,} values checked, {wrong} wrong",
            f"plc-comm-slmp: {theirs_us:.2f} us a value; {their_values:,} checked, {their_wrong} wrong",
        ],
    )


def _run(command: list[str]) -> tuple[float, int, int]:
    done = subprocess.run(command, capture_output=True, text=True, cwd=ROOT, check=False, timeout=600)
    cpu_s, scans = json.loads(done.stdout) if not done.returncode else (0, [])
    if not scans:
        raise RigError(f"a Mitsubishi client read nothing: {done.stderr[-2000:]}")
    wrong = sum(
        not isinstance(value, int) or value % TAGS != number
        for scan in scans
        for number, value in zip(range(TAGS), scan, strict=True)
    )
    return cpu_s * 1e6 / (len(scans) * TAGS), len(scans) * TAGS, wrong


async def _serve() -> None:
    controller = Controller("q")
    async with await asyncio.start_server(controller.serve, "127.0.0.1", 0) as server:
        print(json.dumps({"port": server.sockets[0].getsockname()[1]}), flush=True)
        for step in range(2_000_000):
            first = step % 32 * TAGS
            struct.pack_into(f"<{TAGS}h", controller.memory[DEVICES["D"]], 0, *range(first, first + TAGS))
            await asyncio.sleep(0.05)


async def _read(port: str, seconds: str, folder: str) -> None:
    tags = {f"d{number}": {"at": f"D{number}", "type": "INT", "scan": "fast"} for number in range(TAGS)}
    config = {
        "version": 1,
        "gateway": {"name": "bench"},
        "scan": {"fast": "100ms"},
        "links": {"plc": {"driver": "slmp", "host": f"127.0.0.1:{port}", "series": "q"}},
        "devices": {"plc": {"link": "plc", "tags": tags}},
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
    run_loop(_read(*sys.argv[1:]) if sys.argv[1:] else _serve())
