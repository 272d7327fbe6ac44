"""Runs clients/conformance/faults.json: injects the faults that a runner requests, and checks its timing."""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from tests.clients.programs import environment
from tests.clients.sdk_rig import CONFORMANCE, credentials
from tests.cluster.storage.storage_process import Storage
from tests.matrix.fault_proxy import FaultProxy
from tests.matrix.rows import Fault
from tests.support.timeouts import scaled_timeout, slowness
from tests.system.waiting import Background

FAULTS: Final = CONFORMANCE / "faults.json"


class SlowLine(FaultProxy):
    """A proxy that can limit the bytes per second in each direction."""

    bytes_per_s = 0.0  # 0 means no limit

    async def _copy(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_affected: bool
    ) -> None:
        with contextlib.suppress(OSError):
            while (data := await reader.read(1 << 14)) and not writer.is_closing():
                if self.bytes_per_s:
                    await asyncio.sleep(len(data) / self.bytes_per_s)
                if self.fault is not Fault.HANG:
                    writer.write(data)
        if self.fault is not Fault.HANG:
            writer.close()


def run_cases(command: Sequence[str | Path], cases: Path, inject: Callable[[dict[str, Any]], None]) -> None:
    """Run a list of cases with a runner, and assert that every case passes."""
    outcomes: list[dict[str, Any]] = []
    late: list[str] = []
    arguments = [*map(str, command)]
    with subprocess.Popen(
        arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment(), text=True
    ) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        watchdog = threading.Timer(scaled_timeout(180), process.kill)
        watchdog.start()
        try:
            since_s = time.monotonic()
            for line in process.stdout:
                message = json.loads(line)
                if "request" not in message:
                    outcomes.append({**message, "fault": message["fault"] or ", ".join(late)})
                    late.clear()
                    continue
                elapsed_s, limit_s = time.monotonic() - since_s, message["request"].get("elapsed_max_s")
                if limit_s is not None and elapsed_s > limit_s and elapsed_s > limit_s * slowness():
                    late.append(f"took {elapsed_s:.1f} s, expected at most {limit_s} s")
                inject(message["request"])
                since_s = time.monotonic()
                print(file=process.stdin, flush=True)
        finally:
            watchdog.cancel()
            process.kill()
    failed = [result for result in outcomes if result["fault"]]
    assert not failed, failed
    assert [result["case"] for result in outcomes] == [
        case["name"] for case in json.loads(cases.read_text())["cases"]
    ]


def run_faults(storage: Storage, runner: Sequence[str | Path]) -> None:
    """Run the fault cases through three proxies in front of one gateway."""
    background = Background()
    lines = [SlowLine(int(storage.address.rpartition(":")[2])) for _ in range(3)]

    def chunks() -> set[Path]:
        return {
            path for path in storage.gateway.state.rglob("*") if "objects" in path.parts and path.is_file()
        }

    def inject(request: dict[str, Any]) -> None:
        for number, line in enumerate(lines if "freeze" in request else ()):
            line.bytes_per_s = request.get("bytes_per_s", 0)
            if number in request["freeze"]:
                background.call(line.block(Fault.HANG))
            elif line.fault is not None:
                background.call(line.repair())
        if request.get("lose_chunks"):
            for path in chunks() - earlier:
                path.unlink()

    earlier = chunks()
    try:
        for line in lines:
            background.call(line.repair())
        addresses = [f"127.0.0.1:{line.port}" for line in lines]
        run_cases([*runner, *credentials(storage), "--list", FAULTS, *addresses], FAULTS, inject)
    finally:
        for line in lines:
            background.call(line.close())
        background.close()
