"""A machine with a quarter of the speed: a command and all that it starts stand still most of the time.

    .venv/bin/python -m tests.slow_machine [--stands SECONDS] script/test unit

Long stands find tests whose limits are real seconds, which a busy machine misses only now and then.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

SLOWER = 4
STANDS_S = 0.075


def _hold(pid: int, held: list[int]) -> None:
    """Stop a process and all that descend from it. One that a test has stopped is left to the test."""
    children = []
    with contextlib.suppress(OSError):  # it has ended
        name, _, rest = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")
        if rest[0] != "T" or name.endswith("(nsenter"):  # which stops itself where its child stops
            os.kill(pid, signal.SIGSTOP)
            held.append(pid)
        for file in Path(f"/proc/{pid}/task").glob("*/children"):
            children += file.read_text().split()
    for child in children:
        _hold(int(child), held)


def stand_and_run(pid: int, stands_s: float = STANDS_S) -> list[int]:
    """One stand of a process with its descendants, and the time that they run after it. Returns who stood."""
    held: list[int] = []
    try:
        _hold(pid, held)
        time.sleep(stands_s)
    finally:
        for one in reversed(held):
            with contextlib.suppress(ProcessLookupError):
                os.kill(one, signal.SIGCONT)
    time.sleep(stands_s / (SLOWER - 1))
    return held


def main() -> int:
    """The exit code of the command."""
    parser = argparse.ArgumentParser(description="Run a command with a quarter of the machine's speed.")
    parser.add_argument("--stands", type=float, default=STANDS_S, metavar="SECONDS", help="at a time")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # nobody is left standing
    with subprocess.Popen(given.command) as process:
        try:
            while process.poll() is None:
                stand_and_run(process.pid, given.stands)
        finally:
            process.terminate()
    return process.returncode


if __name__ == "__main__":
    sys.exit(main())
