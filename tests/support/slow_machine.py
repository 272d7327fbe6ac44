"""Simulates a machine at quarter speed by pausing a command and its descendants most of the time.

    .venv/bin/python -m tests.support.slow_machine [--stands SECONDS] script/test unit

Long pauses reveal tests with unscaled timeouts, which fail only occasionally on a busy machine.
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
PAUSE_S = 0.075


def _stop_tree(pid: int, stopped: list[int]) -> None:
    """Stop a process and its descendants. Skip processes that a test has already stopped."""
    children = []
    with contextlib.suppress(OSError):  # the process has exited
        name, _, rest = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")
        if rest[0] != "T" or name.endswith("(nsenter"):  # nsenter stops itself when its child stops
            os.kill(pid, signal.SIGSTOP)
            stopped.append(pid)
        for file in Path(f"/proc/{pid}/task").glob("*/children"):
            children += file.read_text().split()
    for child in children:
        _stop_tree(int(child), stopped)


def pause_and_resume(pid: int, pause_s: float = PAUSE_S) -> list[int]:
    """Pause a process and its descendants once, then let them run. Return the IDs of the paused processes."""
    stopped: list[int] = []
    try:
        _stop_tree(pid, stopped)
        time.sleep(pause_s)
    finally:
        for stopped_pid in reversed(stopped):
            with contextlib.suppress(ProcessLookupError):
                os.kill(stopped_pid, signal.SIGCONT)
    time.sleep(pause_s / (SLOWER - 1))
    return stopped


def main() -> int:
    """Run the command and return its exit code."""
    parser = argparse.ArgumentParser(description="Run a command with a quarter of the machine's speed.")
    parser.add_argument(
        "--stands", type=float, default=PAUSE_S, metavar="SECONDS", help="length of each pause"
    )
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that no process is left stopped
    with subprocess.Popen(arguments.command) as process:
        try:
            while process.poll() is None:
                pause_and_resume(process.pid, arguments.stands)
        finally:
            process.terminate()
    return process.returncode


if __name__ == "__main__":
    sys.exit(main())
