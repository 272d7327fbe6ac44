"""Benchmark: the cost of an object upload compared with a bare gRPC stream, and its effect on
device polling.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path
from statistics import median
from typing import Final

from bench.harness.formula import Mode
from bench.harness.rig import Proc, Programs, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.scan_periods import TimeSpan, compute_scan_periods
from bench.telecontrol.iec104_server import write_site_config
from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, digest_of
from gateway.disk.filesystem import RealFileSystem
from gateway.features.demo.ports import free_port

REPETITIONS: Final = 5
DEVICES: Final = 10
MB_PER_S: Final = 10  # a camera that sends five 2 MB pictures per second
AS_SERVICE: Final = ("nice", "-n", "7")  # a fifth of the normal CPU weight, like `CPUWeight=20` in the unit
LOW_PRIORITY: Final = ("nice", "-n", "19")  # lowest priority, because real cameras are other machines
SITE: Final = """
version: 1
gateway: {name: bench}
http: {listen: "127.0.0.1:0"}
cluster: {name: bench, member: 1, members: {1: "127.0.0.1:PORT"}}
storage: {listen: "127.0.0.1:0"}
links:
  plc: {driver: modbus, host: "127.0.0.1:PLC"}
scan: {flat: SCAN}
"""


def measure_uploads(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure the storage process's CPU per megabyte and its memory, and the gateway's scan periods during an
    upload.
    """
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    figures = Figures(row="objects")
    with ExitStack() as stack:
        load = stack.enter_context(
            plant(programs, folder, mode=Mode.ALL, units=DEVICES, registers=100, ports=1, logs_reads=True)
        )
        site = write_site_config(
            SITE, "", folder, plc=load.ports[0], port=free_port(), devices=DEVICES, scan="100ms"
        )
        state = folder / "state"
        subprocess.run([GATEWAY, "cluster", "init", site, "--state", state], check=True, capture_output=True)
        gateway = stack.enter_context(
            running("gateway", [GATEWAY, "run", site, "--state", state], folder=folder)
        )
        wait_for("values", lambda: load.counters()["registers"] > 0, gateway, load.proc)
        storage = stack.enter_context(
            running("storage", [*AS_SERVICE, GATEWAY, "storage", "--state", state], folder=folder)
        )
        bare = stack.enter_context(
            running("bare", [sys.executable, "-m", "bench.gateways.bare_stream"], folder=folder)
        )
        address, secret = _wait_for_storage_address(storage), _create_application_secret(state)
        _measure_upload_cost(figures, storage, (address, secret), bare, folder, plan)
        spans: dict[bool, list[TimeSpan]] = {False: [], True: []}
        for _ in range(REPETITIONS):  # alternate, so that other load on the machine affects both
            spans[False].append(_sleep_for_window(plan))
            count = int(MB_PER_S * (plan.window_s / REPETITIONS + 10))
            with _run_sender(address, count, folder, str(MB_PER_S), secret):
                spans[True].append(_sleep_for_window(plan))
        load.counters()  # flushes its log
        alone, busy = (compute_scan_periods(load.reads_log, spans[is_busy]) for is_busy in (False, True))
    figures.extra |= busy.ratios_to(alone)
    figures.lines.append(f"scan period {alone}; with an upload of {MB_PER_S} MB/s: {busy}")
    return figures


def _measure_upload_cost(
    figures: Figures, storage: Proc, endpoint: tuple[str, str], bare: Proc, folder: Path, plan: Plan
) -> None:
    address, secret = endpoint
    count = int(max(32, 4 * plan.window_s))  # megabytes per repetition
    bare_address = f"127.0.0.1:{bare.json_line()['port']}"
    _measure_upload_cpu_ms(storage, address, count, folder, "commit", secret)
    _measure_upload_cpu_ms(bare, bare_address, count, folder)
    before = storage.usage()
    samples: dict[str, list[float]] = {name: [] for name in ("upload", "stream", "disk")}
    for _ in range(REPETITIONS):
        samples["upload"].append(_measure_upload_cpu_ms(storage, address, count, folder, "commit", secret))
        samples["stream"].append(_measure_upload_cpu_ms(bare, bare_address, count, folder))
        samples["disk"].append(_measure_storing(folder / "chunks", count))
    ms = {name: median(turns) for name, turns in samples.items()}
    memory_mb = storage.usage().peak_mb - before.rss_mb
    figures.extra = {
        "cpu x": (ms["upload"] - ms["disk"]) / ms["stream"],
        "upload ms": ms["upload"],
        "memory mb": memory_mb,
    }
    figures.lines.append(
        f"{count} MB: {ms['upload']:.1f} ms of CPU per megabyte, with commit; a bare "
        f"stream {ms['stream']:.1f}, hashing and synced writing {ms['disk']:.1f}; {memory_mb:.0f} MB "
        "more memory"
    )


def _wait_for_storage_address(storage: Proc) -> str:
    addresses: list[str] = []

    def is_listening() -> bool:
        addresses[:] = re.findall(r"storage platform listens.*?address=\"?([^\s\"]+)", storage.errors)
        return bool(addresses)

    wait_for("the storage platform", is_listening, storage)
    return addresses[0]


def _create_application_secret(state: Path) -> str:
    """Add the application `bench` and return its secret as an argument for `object_sender`."""
    command = [GATEWAY, "app", "add", "bench", "--may", "read,write *", "--state", state]
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    match = re.search(r"secret: (\S+)", output)
    assert match is not None, output
    return f"secret={match[1]}"


def _run_sender(address: str, count: int, folder: Path, *arguments: str) -> AbstractContextManager[Proc]:
    command = [
        *LOW_PRIORITY,
        sys.executable,
        "-m",
        "bench.gateways.object_sender",
        address,
        str(count),
        *arguments,
    ]
    return running("sender", command, folder=folder)


def _measure_upload_cpu_ms(server: Proc, address: str, count: int, folder: Path, *arguments: str) -> float:
    """Run an upload and return the server's CPU time per megabyte, in ms."""
    with _run_sender(address, count, folder, *arguments) as sender:
        sender.json_line()
        before = server.usage()
        wait_for("the end of the upload", lambda: "seconds" in sender.json_line(), server)
        after = server.usage()
    return (after.cpu_s - before.cpu_s) * 1000 / count


def _measure_storing(folder: Path, count: int) -> float:
    """Return the CPU time in ms to hash a megabyte (as a chunk and as part of the object) and write it
    durably.
    """
    files, body, digest = ChunkFiles(folder, RealFileSystem()), os.urandom(CHUNK_BYTES), hashlib.sha256()
    spent = 0.0
    for _ in range(count):
        data = os.urandom(16) + body[16:]
        started = time.process_time()
        digest.update(data)
        files.keep(digest_of(data), data)
        spent += time.process_time() - started
    shutil.rmtree(folder)
    return spent * 1000 / count


def _sleep_for_window(plan: Plan) -> TimeSpan:
    began_ns = time.monotonic_ns()
    time.sleep(plan.window_s / REPETITIONS)
    return TimeSpan(began_ns, time.monotonic_ns())
