"""A Modbus site pays nothing for what came since the first release: both programs on the same site.

The release comes from the repository's history, and runs with today's interpreter and libraries.
"""

from __future__ import annotations

import statistics
import subprocess
import sys
import time
from compileall import compile_dir
from contextlib import ExitStack
from pathlib import Path

from bench.formula import Mode
from bench.rig import ROOT, CheckerProc, Proc, Programs, RigError, broker, checker, plant, running, wait_for
from bench.rows import Figures, Plan
from bench.sites import SiteSpec, Topics, write_site

RELEASE = "d5359e1"
ROUNDS = 6
SITES = (5, 100)  # devices


def unpack_release(folder: Path) -> Path:
    """Its modules, compiled as an installation has them."""
    folder.mkdir(parents=True)
    command = ["git", "archive", RELEASE, "gateway", "drivers", "translation_maps"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        raise RigError(f"this checkout lacks commit {RELEASE}: {archive.stderr.decode()}")
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    compile_dir(folder, quiet=1)
    return folder


def _start(
    stack: ExitStack, code: str, programs: Programs, folder: Path, spec: SiteSpec, plan: Plan
) -> tuple[Proc, CheckerProc, float]:
    """A gateway with its own plant, broker and checker, and its CPU time until it has read each device."""
    folder.mkdir()
    port = stack.enter_context(broker(folder)).port
    load = stack.enter_context(
        plant(programs, folder, mode=Mode.ALL, units=spec.devices, registers=spec.registers,
              ports=plan.connections, logs_reads=False)
    )  # fmt: skip
    check = stack.enter_context(
        checker(folder, mqtt_port=port, topics="bench/+", mode=Mode.ALL, registers=spec.registers,
                logs_arrivals=False)
    )  # fmt: skip
    write_site(folder / "site", spec, modbus_ports=load.ports, mqtt_port=port)
    command = [sys.executable, "-P", "-c", code, "run", folder / "site", "--state", folder / "state"]
    gateway = stack.enter_context(running("gateway", command, folder=folder))
    wait_for("the first values", lambda: check.counters().messages >= spec.devices, gateway, load.proc)
    return gateway, check, gateway.usage().cpu_s


def beside_release(programs: Programs, folder: Path, plan: Plan) -> Figures:
    """Both run at the same time, with the settings as shipped, and take turns to start first."""
    release = unpack_release(folder / "release")
    codes = {
        "now": "from gateway.cli.main import main; main()",
        RELEASE: f"import sys; sys.path[:0] = [{str(release)!r}]; from gateway.app.cli import main; main()",
    }
    figures = Figures(row="first release")
    for devices in SITES:
        spec = SiteSpec(
            devices=devices, registers=plan.registers, scan="1s", topics=Topics.DEVICE, in_flight=1
        )
        found: dict[str, list[tuple[float, float, float]]] = {name: [] for name in codes}
        for turn in range(ROUNDS):
            with ExitStack() as stack:
                both = {
                    name: _start(
                        stack, codes[name], programs, folder / f"{devices}-{turn}-{name}", spec, plan
                    )
                    for name in sorted(codes, reverse=bool(turn % 2))
                }
                time.sleep(plan.settle_s)
                before = {name: gateway.usage() for name, (gateway, _, _) in both.items()}
                time.sleep(plan.window_s)
                for name, (gateway, check, start_s) in both.items():
                    usage, counted = gateway.usage(), check.counters()
                    share = (usage.cpu_s - before[name].cpu_s) / (usage.t_ns - before[name].t_ns) * 1e11
                    found[name].append((usage.rss_mb, start_s, share))
                    figures.wrong += counted.wrong + counted.missing
        tags = devices * plan.registers
        for place, (what, unit) in enumerate(
            (("memory", "MB"), ("start", "s of CPU"), ("CPU", "% of a core"))
        ):
            now, then = ([one[place] for one in found[name]] for name in codes)
            ratio = statistics.median(one / other for one, other in zip(now, then, strict=True))
            figures.extra[f"{what} x"] = max(ratio, figures.extra.get(f"{what} x", 0))
            figures.lines.append(
                f"{tags:,} tags each second, {what}: {statistics.median(now):.3g} {unit}, "
                f"{RELEASE} {statistics.median(then):.3g}; {ratio:.2f} x"
            )
    return figures
