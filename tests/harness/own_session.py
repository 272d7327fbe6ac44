"""Runs this interpreter with the given arguments in a new session, and forwards signals to it.

Linux divides the CPU equally between sessions (sched(7), autogroup), and each gateway and browser has its
own. In one session, all test workers and their other children together would get the share of one gateway.
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys

# A shell leads the session: a leader that opens a pseudo-terminal gets SIGHUP when the other end closes.
LEADER = ("/bin/sh", "-c", 'trap : HUP INT TERM; "$@"; exit', "sh")


def main() -> int:
    """Run the interpreter and return its exit code."""
    with subprocess.Popen([*LEADER, sys.executable, *sys.argv[1:]], start_new_session=True) as leader:

        def forward(number: int, _frame: object) -> None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(leader.pid, number)

        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            signal.signal(number, forward)
        return leader.wait()


if __name__ == "__main__":
    sys.exit(main())
