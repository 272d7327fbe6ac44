"""Benchmark: how long everyday commands take, compared with `gateway --version`."""

from __future__ import annotations

import statistics
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from bench.harness.formula import Mode
from bench.harness.rig import Programs, RigError, broker, plant, running, wait_for
from bench.harness.rows import GATEWAY, Figures, Plan
from bench.harness.sites import SiteSpec, Topics, write_site

ROUNDS = 9


def measure_command_line(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Measure the median elapsed time of each command, while a gateway polls the plant once a second."""
    folder = folder / "command-line"
    folder.mkdir(parents=True, exist_ok=True)
    state = ["--state", str(folder / "state")]
    commands = [["--version"], ["--help"], ["read", "dev001/r000", *state], ["status", *state]]
    spec = SiteSpec(devices=plan.devices, registers=plan.registers, scan="1s", topics=Topics.DEVICE)
    with (
        broker(folder) as mqtt_broker,
        plant(programs, folder, mode=Mode.ALL, units=plan.devices, registers=plan.registers,
              ports=plan.connections, logs_reads=False) as load,
    ):  # fmt: skip
        write_site(folder / "site", spec, modbus_ports=load.ports, mqtt_port=mqtt_broker.port)
        with running("subject", [GATEWAY, "run", folder / "site", *state], folder=folder) as subject:
            wait_for(
                "a healthy gateway",
                lambda: not any(_run(words).returncode for words in reversed(commands)),
                subject,
                every_s=1.0,
            )
            rounds = [{words[0]: _elapsed_s(words) for words in commands} for _ in range(ROUNDS)]
    medians = {name: statistics.median(times[name] for times in rounds) for name in rounds[0]}
    figures = Figures(row="command line")
    for name, seconds in medians.items():
        ratio = seconds / medians["--version"]
        figures.extra |= {f"{name} s": seconds, f"{name} ratio": ratio}
        figures.lines.append(f"gateway {name}: {seconds:.3f} s, {ratio:.2f} x --version")
    return figures


def _run(words: Sequence[str]) -> subprocess.CompletedProcess[str]:
    return subprocess.run([GATEWAY, *words], capture_output=True, text=True, check=False, timeout=60)


def _elapsed_s(words: Sequence[str]) -> float:
    began_s = time.perf_counter()
    done = _run(words)
    if done.returncode:
        raise RigError(f"gateway {words[0]} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return time.perf_counter() - began_s
