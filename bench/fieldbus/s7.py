"""Benchmark: the read requests that one scan of an S7 controller needs, compared with nodes7."""

from __future__ import annotations

import asyncio
import json
import random
import shutil
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from bench.harness.rig import ROOT, RigError
from bench.harness.rows import Figures
from drivers.s7.assemble import LinkParts
from drivers.s7.tools.controller import DATA_BLOCK, Controller
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.core.ports import Sink
from gateway.pipeline.plan.kinds import kinds
from tests.kit.recording_sink import FakeReceipt, RecordingSink

PEER: Final = ROOT / "tests/drivers/s7/peer"
PDU_SIZES: Final = (240, 480, 960)
_BLOCK_BYTES: Final = 4000
_TIMEOUT_S: Final = 120


class Word(NamedTuple):
    """The address of an Int."""

    db: int
    byte: int


def layouts() -> dict[str, list[Word]]:
    """Return the addresses of each layout that is compared."""
    rng = random.Random(7)

    def scattered(count: int, blocks: int) -> list[Word]:
        words = [Word(db, byte) for db in range(1, blocks + 1) for byte in range(0, _BLOCK_BYTES, 2)]
        return rng.sample(words, count)

    return {
        "one word in each of 60 data blocks": [Word(db, 0) for db in range(1, 61)],
        "200 words scattered over 10 data blocks": scattered(200, 10),
        "300 words scattered over 2 data blocks": scattered(300, 2),
        "1,000 consecutive words": [Word(1, 2 * index) for index in range(1000)],
    }


def measure_requests(folder: Path) -> Figures:
    """Count the requests of both clients for each layout and PDU size, and verify their values."""
    if shutil.which("node") is None or not (PEER / "node_modules").is_dir():
        raise RigError("nodes7 is missing: run script/setup --test")
    folder.mkdir(parents=True, exist_ok=True)
    figures, ratios = Figures(row="s7 requests"), []
    for name, words in layouts().items():
        counts = []
        for pdu_bytes in PDU_SIZES:
            own, other, wrong = asyncio.run(compare(folder, words, pdu_bytes))
            figures.wrong += wrong
            ratios.append(own / other)
            counts.append(f"{own} ({other}) at {pdu_bytes}")
        figures.lines.append(f"{name}: requests (of nodes7) by PDU size: {', '.join(counts)}")
    figures.extra["nodes7 x"] = max(ratios)
    return figures


async def compare(folder: Path, words: Sequence[Word], pdu_bytes: int) -> tuple[int, int, int]:
    """Return the driver's read requests, those of nodes7, and the number of wrong values."""
    controller, rng = Controller(pdu_bytes=pdu_bytes), random.Random(1)
    for db in sorted({word.db for word in words}):
        controller.memory[DATA_BLOCK, db] = bytearray(rng.randbytes(_BLOCK_BYTES))
    expected = {
        f"DB{db},INT{byte}": int.from_bytes(controller.memory[DATA_BLOCK, db][byte : byte + 2], signed=True)
        for db, byte in words
    }
    async with controller.listening("127.0.0.1", 0) as port, asyncio.timeout(_TIMEOUT_S):
        own_values = await _scan_once(folder, port, list(expected))
        own = controller.requests.pop("read")
        other_values = (await run_nodes7({"port": port}, list(expected)))["values"]
    wrong = sum(values.get(at) != expected[at] for values in (own_values, other_values) for at in expected)
    return own, controller.requests["read"], wrong


async def run_nodes7(
    connection: dict[str, int], read: list[str], write: dict[str, Any] | None = None
) -> dict[str, Any]:
    """Write and read with nodes7. Return `values` by address, or an `error`."""
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec("node", PEER / "client.js", stdin=pipe, stdout=pipe)
    try:
        request = json.dumps({"connection": connection, "read": read, "write": write or {}})
        output, _ = await process.communicate(request.encode())
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    result: dict[str, Any] = json.loads(output.splitlines()[-1])
    return result


class _FirstScan(RecordingSink):
    def __init__(self) -> None:
        super().__init__()
        self.arrived: Final = asyncio.Event()

    def put(self, batch: Batch) -> FakeReceipt:
        self.arrived.set()
        return super().put(batch)


async def _scan_once(folder: Path, port: int, addresses: list[str]) -> dict[str, Any]:
    tags = {f"t{index}": {"at": at} for index, at in enumerate(addresses)}
    config = {
        "version": 1,
        "gateway": {"name": "bench"},
        "scan": {"normal": "24h"},
        "links": {"plc": {"driver": "s7", "host": f"127.0.0.1:{port}", "timeout": "60s"}},
        "devices": {"plc": {"link": "plc", "tags": tags}},
    }
    (folder / "gateway.yaml").write_text(json.dumps(config, indent=1))
    site, sink = load(folder, kinds()), _FirstScan()
    parts = LinkParts(site.links["plc"], site.devices_of("plc"), site.scans)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(parts.make_driver(sink=cast("Sink", sink), clock=SystemClock()).run())
        await sink.arrived.wait()
        task.cancel()
    return {at: sink.points[f"plc/t{index}"][0] for index, at in enumerate(addresses)}
