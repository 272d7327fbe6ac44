"""Benchmark: the CPU time per reported value of the IEC 61850 driver, and of libiec61850's client in C.

Both receive the same buffered reports from libiec61850's server, about a thousand a second, in alternating
samples. The driver is measured from its socket to a sink that adds the values up.

With `--baseline COMMIT`, the driver is compared with its own version in that commit instead.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bench.harness.rig import ROOT, RigError
from drivers.iec61850.assemble import CompiledRelays
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import run
from gateway.config.load import load
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.kinds import kinds

PEERS = ROOT / ".venv-peers"
REPORTS = 2000
GOALS = {1: 4, 50: 7}  # the highest ratio, by the number of values in a report
SLOWDOWN_MAX = 1.05  # compared with a baseline
SETTLE_S = 0.2  # for the last report
SITE = """version: 1
gateway: {name: bench}
links: {q1: {driver: iec61850, host: "127.0.0.1:%d"}}
devices:
  relay: {link: q1, ied: Q1, reports: [LD0/LLN0.brcb01], tags: {%s}}
"""


class Adder:
    """A sink that adds up the values."""

    total = 0.0

    def put(self, batch: Any) -> None:
        """Add the values of a batch."""
        self.put_all([batch])

    def put_all(self, batches: Any) -> None:
        """Add the values of batches."""
        for batch in batches:
            self.total += sum(batch.values)

    def is_blocked(self) -> bool:
        """Return False."""
        return False


@contextmanager
def _process(*command: object) -> Iterator[subprocess.Popen[str]]:
    arguments = list(map(str, command))
    with subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            if process.stdout is None or process.stdout.readline() != "ready\n":
                raise RigError(f"{command[0]} did not start")
            yield process
        finally:
            process.kill()


def _ask(process: subprocess.Popen[str], line: str) -> str:
    assert process.stdout is not None
    print(line, file=process.stdin, flush=True)
    return str(process.stdout.readline())


async def _ours(folder: Path, port: int, server: subprocess.Popen[str], width: int) -> tuple[float, float]:
    tags = ", ".join(f"a{n}: {{at: LD0/GGIO1.An{n}.mag.f, type: float}}" for n in range(50))
    (folder / "gateway.yaml").write_text(SITE % (port, tags))
    site = load(folder, kinds())
    sink: Any = Adder()
    driver = CompiledRelays(site.links["q1"], site.devices_of("q1"), site.scans).make_driver(
        sink=sink, clock=SystemClock()
    )
    task = asyncio.create_task(driver.run())
    async with asyncio.timeout(30):
        while not driver.report(0).points_read:  # noqa: ASYNC110 - the driver has no event for this
            await asyncio.sleep(SETTLE_S)
    start_s = time.process_time()
    await asyncio.to_thread(_ask, server, f"{width} 1 {REPORTS}")
    await asyncio.sleep(SETTLE_S)
    result = time.process_time() - start_s, sink.total
    task.cancel()
    await asyncio.wait([task])
    return result


def _sample(folder: Path, width: int, *, is_ours: bool) -> float:
    """Return the microseconds of CPU time per value. Raises `RigError` if a value is missing."""
    port = free_port()
    with _process(PEERS / "bin/python", ROOT / "tests/drivers/iec61850/libiec61850_peer.py", port) as server:
        if is_ours:
            cpu_s, total = run(_ours(folder, port, server, width))
        else:
            with _process(folder / "client", port) as client:
                _ask(server, f"{width} 1 {REPORTS}")
                time.sleep(SETTLE_S)
                cpu_s, _, total = map(float, _ask(client, "").split())
    if total != (expected := width * REPORTS * (REPORTS + 1) // 2):
        raise RigError(f"found values that add up to {total}, expected {expected}")
    return cpu_s * 1e6 / (width * REPORTS)


def _sample_code(code: Path, width: int) -> float:
    """Take a sample of the driver in the folder `code`, in a new process."""
    command = [sys.executable, "-P", __file__, "--sample", str(width)]
    variables = {"PYTHONPATH": f"{code}:{ROOT}", "PYTHONHASHSEED": "0"}
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RigError(f"a sample of {code} has failed: {done.stderr}")
    microseconds, _, module = done.stdout.strip().partition(" ")
    if not Path(module).is_relative_to(code):
        raise RigError(f"found the driver in {module}, expected it in {code}")
    return float(microseconds)


def _print_sample(width: int) -> int:
    with tempfile.TemporaryDirectory() as name:
        print(_sample(Path(name), width, is_ours=True), sys.modules[CompiledRelays.__module__].__file__)
    return 0


def _compare_with_commit(commit: str, samples: int) -> int:
    """Print the table, and return 1 if the driver has become slower than `SLOWDOWN_MAX`."""
    from bench.operation.released import unpack_release  # not at the top: a baseline may lack its imports

    is_missed = False
    with tempfile.TemporaryDirectory() as name:
        baseline = unpack_release(Path(name) / "baseline", commit)
        print(f"| values per report | now, µs/value | {commit} | ratio | its range | goal |")
        print("|---|---|---|---|---|---|")
        for width in GOALS:
            pairs = [[_sample_code(code, width) for code in (ROOT, baseline)] for _ in range(samples)]
            now, before = map(statistics.median, zip(*pairs, strict=True))
            ratios = [first / second for first, second in pairs]
            ratio, spread = statistics.median(ratios), f"{min(ratios):.2f} to {max(ratios):.2f}"
            print(
                f"| {width} | {now:.2f} | {before:.2f} | {ratio:.2f} | {spread} | {SLOWDOWN_MAX} |",
                flush=True,
            )
            is_missed |= ratio > SLOWDOWN_MAX
    return int(is_missed)


def _compare_with_libiec61850(samples: int) -> int:
    """Print the table, and return 1 if a goal is missed."""
    library = next(PEERS.glob("lib/*/site-packages/pyiec61850_ng.libs/libiec61850*"))
    is_missed = False
    with tempfile.TemporaryDirectory() as name:
        folder, source = Path(name), Path(__file__).with_name("iec61850_client.c")
        build = ["gcc", "-O2", "-o", folder / "client", source, library, f"-Wl,-rpath,{library.parent}"]
        subprocess.run(list(map(str, build)), check=True)
        print("| values per report | gateway, µs/value | libiec61850 | ratio | goal |\n|---|---|---|---|---|")
        for width, goal in GOALS.items():
            pairs = [[_sample(folder, width, is_ours=side) for side in (True, False)] for _ in range(samples)]
            ours, theirs = map(statistics.median, zip(*pairs, strict=True))
            print(f"| {width} | {ours:.1f} | {theirs:.1f} | {ours / theirs:.1f} | {goal} |", flush=True)
            is_missed |= ours > goal * theirs
    return int(is_missed)


def main() -> int:
    """Run the benchmark, and return the exit code."""
    parser = argparse.ArgumentParser(prog="script/bench iec61850", description=__doc__)
    parser.add_argument("samples", nargs="?", type=int, default=5, help="for each side and row: %(default)s")
    parser.add_argument("--baseline", metavar="COMMIT", help="compare with this commit, such as a release")
    parser.add_argument("--sample", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.sample:
        return _print_sample(options.sample)
    if options.baseline:
        return _compare_with_commit(options.baseline, options.samples)
    return _compare_with_libiec61850(options.samples)


if __name__ == "__main__":
    sys.exit(main())
