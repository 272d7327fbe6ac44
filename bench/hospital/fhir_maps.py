"""Benchmark: the CPU time of the maps from HL7 v2 to FHIR, compared with an earlier commit."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from statistics import median
from typing import Final

from bench.harness.rig import ROOT, RigError
from bench.harness.rows import Figures, Plan
from bench.operation.released import unpack_release
from drivers.fhir.definitions.resource import read_json, write_json
from drivers.fhir.rest.resources import version_of
from drivers.fhir.server.client_connection import ClientConnection
from drivers.fhir.server.formats import JSON
from drivers.fhir.server.http_session import Request, Response
from drivers.fhir.tools.simulation import SimulatedServer
from gateway.aio.clock import SystemClock
from gateway.aio.server.listener import Listener

TURNS: Final = 15
RESOURCES_KEPT: Final = 60
PATIENTS_PER_S: Final = 3  # in one turn, for each second of the window


class _CountingServer(SimulatedServer):
    """A server that counts its requests. Like a real one, it offers batches and reports versions.

    It keeps little, because its searches read everything.
    """

    def __init__(self) -> None:
        super().__init__(status=None, delay_s=0, print_line=lambda _line: None, kept_max=RESOURCES_KEPT)
        self.requests = 0

    async def handle(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        self.requests += 1
        if request.target.endswith("/metadata"):
            return _response("CapabilityStatement", rest=[{"interaction": [{"code": "batch"}]}])
        if request.method == "GET":
            return await super().handle(request, host, bound)
        bundle = read_json(request.body)
        if bundle["type"] == "batch":
            pages = [self._handle_read(*entry["request"]["url"].split("?")) for entry in bundle["entry"]]
            entries = [{"resource": read_json(page.body), "response": {"status": "200"}} for page in pages]
        else:
            entries = read_json((await super().handle(request, host, bound)).body)["entry"]
            for response in (entry["response"] for entry in entries):
                response["location"] += f"/_history/{version_of(self.kept[response['location']])}"
        return _response("Bundle", type=f"{bundle['type']}-response", entry=entries)


def _response(type_: str, **elements: object) -> Response:
    body = write_json({"resourceType": type_, **elements})
    return Response(status=200, body=body, headers=[("Content-Type", JSON)])


def measure_maps(folder: Path, plan: Plan, baseline: str) -> Figures:
    """Measure the CPU per admission, order and result, in turns with the baseline."""
    words = ["adt-to-fhir", "orm-to-fhir", "oru-to-fhir", "--complete"]
    return _measure_feed("fhir maps", words, folder, plan, baseline)


def measure_results(folder: Path, plan: Plan, baseline: str) -> Figures:
    """Measure the CPU to convert a laboratory message with eight results, in turns with the baseline."""
    return _measure_feed("fhir results", ["oru-to-fhir"], folder, plan, baseline)


def _measure_feed(row: str, words: list[str], folder: Path, plan: Plan, baseline: str) -> Figures:
    arguments = [str(max(1, round(plan.window_s * PATIENTS_PER_S))), *words]
    before_us, now_us, ratio = _compare("fhir_map_worker.py", [arguments, arguments], folder, baseline)
    return Figures(
        row=row,
        extra={"maps x": ratio, "release us": before_us, "message us": now_us},
        lines=[f"CPU per message: {now_us:.0f} us, {ratio:.3f} x that of {baseline}"],
    )


def measure_monitor(folder: Path, plan: Plan, baseline: str) -> Figures:
    """Measure the CPU and the requests to map and deliver a monitor's message with 15 values."""
    count, servers = max(1, round(plan.window_s)), (_CountingServer(), _CountingServer())

    async def compare() -> tuple[float, float, float]:
        async with _serving(servers[0]) as first, _serving(servers[1]) as second:
            arguments = [[str(count), first], [str(count), second]]
            return await asyncio.to_thread(_compare, "fhir_monitor_worker.py", arguments, folder, baseline)

    before_us, now_us, ratio = asyncio.run(compare())
    before, now = (server.requests / count / (1 + TURNS) for server in servers)
    return Figures(
        row="fhir monitor",
        extra={"monitor x": ratio, "release us": before_us, "message us": now_us, "requests": now},
        lines=[
            f"CPU per message: {now_us:.0f} us, {ratio:.3f} x that of {baseline}",
            f"requests per message: {now:.1f}; {before:.1f} with {baseline}",
        ],
    )


@asynccontextmanager
async def _serving(server: SimulatedServer) -> AsyncIterator[str]:
    """Yield the URL of a server on the loopback interface."""
    async with asyncio.TaskGroup() as tasks:
        listener = Listener(
            "fhir",
            "127.0.0.1",
            0,
            accept=lambda connection: ClientConnection(connection, server, tasks, lambda: ("127.0.0.1", 0)),
            clock=SystemClock(),
        )
        serving = tasks.create_task(listener.serve())
        while listener.bound is None:  # noqa: ASYNC110 - the listener has no event for it
            await asyncio.sleep(0)
        try:
            yield f"http://{listener.address}/r4"
        finally:
            serving.cancel()


def _compare(
    script: str, arguments: list[list[str]], folder: Path, baseline: str
) -> tuple[float, float, float]:
    """Run a worker with the baseline and with this version. Return their times in µs, and the ratio."""
    shutil.rmtree(folder, ignore_errors=True)
    with ExitStack() as stack:
        workers = [
            stack.enter_context(
                subprocess.Popen(
                    [sys.executable, "-P", str(Path(__file__).with_name(script)), *words],
                    cwd=code,
                    env={**os.environ, "PYTHONPATH": str(code)},
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    text=True,
                )
            )
            for code, words in zip(
                (unpack_release(folder / "release", baseline), ROOT), arguments, strict=True
            )
        ]
        turns = [[_turn(worker) for worker in workers] for _ in range(1 + TURNS)][1:]
    before_us, now_us = map(median, zip(*turns, strict=True))
    return before_us, now_us, median(now / before for before, now in turns)


def _turn(worker: subprocess.Popen[str]) -> float:
    assert worker.stdin is not None
    assert worker.stdout is not None
    print(file=worker.stdin, flush=True)
    if not (line := worker.stdout.readline()):
        raise RigError("the process that runs the maps has ended")
    return float(line)
