"""`script/torture parsers`: coverage-guided fuzzing of the parsers that face a network."""

from __future__ import annotations

import argparse
import importlib.util
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.parsers.entry import feed, load, target_names
from tests.parsers.worker import read_totals

ROOT = Path(__file__).resolve().parents[2]


def fuzz(name: str, folder: Path, cpu_s: float) -> bool:
    """Run one target in its own process. Return whether the process ended normally."""
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "log").open("w") as log:
        command = [sys.executable, "-m", "tests.parsers.worker", name, str(folder), str(cpu_s)]
        code = subprocess.run(command, cwd=ROOT, stdout=log, stderr=log, check=False).returncode
    if code:
        print(f"{name}: the fuzzer exited with {code}; see {folder / 'log'}", flush=True)
    elif edges := re.findall(r" cov: (\d+)", (folder / "log").read_text(errors="replace")):
        (folder / "edges").write_text(edges[-1])
    return code == 0


def report(names: list[str], state: Path) -> int:
    """Print the totals of all runs and the open findings. Return the number of findings."""
    print(f"{'target':16}{'CPU minutes':>12}{'executions':>14}{'edges':>8}{'corpus':>8}{'findings':>10}")
    findings = []
    for name in names:
        folder = state / name
        totals, inputs = read_totals(folder), sorted(folder.glob("findings/*.input"))
        edges = (folder / "edges").read_text() if (folder / "edges").exists() else "-"
        print(
            f"{name:16}{totals['cpu_s'] / 60:12.1f}{totals['executions']:14,}{edges:>8}"
            f"{len(list(folder.glob('corpus/*'))):8}{len(inputs):10}"
        )
        findings += inputs
    for path in findings:
        print(path)
    return len(findings)


def main() -> int:
    """Return 1 if there is a finding or a fuzzer failed."""
    parser = argparse.ArgumentParser(prog="script/torture parsers", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=target_names(), metavar="NAME", help="%(choices)s")
    parser.add_argument("--minutes", type=float, default=10, help="CPU time for each target (default: 10)")
    parser.add_argument("--total", action="store_true", help="count earlier runs towards --minutes")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="targets that run at a time")
    parser.add_argument("--state", type=Path, default=ROOT / ".built/fuzz", help="corpus and findings")
    parser.add_argument("--report", action="store_true", help="only print the totals")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="run the input of a finding")
    options = parser.parse_args()
    if options.replay:
        feed(load(options.replay.resolve().parents[1].name).ENTRIES, options.replay.read_bytes())
        return 0
    names, state = options.only or target_names(), options.state.resolve()
    if not options.report and importlib.util.find_spec("atheris") is None:
        parser.error("atheris is not installed; run script/torture parsers")

    def run(name: str) -> bool:
        cpu_s = options.minutes * 60 - (read_totals(state / name)["cpu_s"] if options.total else 0)
        return options.report or cpu_s <= 0 or fuzz(name, state / name, cpu_s)

    with ThreadPoolExecutor(options.jobs) as pool:
        failed = list(pool.map(run, names)).count(False)
    findings = report(names, state)
    print(f"{len(names)} targets, {findings} findings, {failed} failed to run")
    return 1 if findings or failed else 0


if __name__ == "__main__":
    sys.exit(main())
