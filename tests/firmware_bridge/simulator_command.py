"""Run `gateway simulate rtos` in a subprocess."""

import re
import subprocess
import sys
from contextlib import contextmanager

from tests.support.peers import LOOPBACK
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT


@contextmanager
def simulated_board(*args):
    """Start the simulator, and yield its process and port."""
    command = [
        sys.executable, "-m", "gateway.cli.main", "simulate", "rtos", "--listen", f"{LOOPBACK}:0", *args
    ]  # fmt: skip
    board = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    try:
        ready_line = board.stdout.readline()
        yield board, int(re.search(r":(\d+), UDP", ready_line)[1])
    finally:
        board.kill()
        board.communicate(timeout=scaled_timeout(10))
