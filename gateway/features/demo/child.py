"""Child processes of the demo, which write to a log file and exit when the demo does."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.host.children import python_command
from gateway.core.errors import GatewayError
from gateway.features.demo import guard

START_TIMEOUT_S: Final = 120.0  # per process; allows for a small, busy machine
_TAIL_BYTES: Final = 16384


def _python_path() -> str:
    """Return a PYTHONPATH with which a child imports this same `gateway` package from any directory."""
    root = str(Path(guard.__file__).parents[3])
    return os.pathsep.join(filter(None, (root, os.environ.get("PYTHONPATH"))))


class ChildFailedError(GatewayError):
    """A process of the demo did not start or exited unexpectedly. The message includes the end of its log."""


class Child:
    """A command run under `guard`, with its output appended to `log`. `stop` is safe to call twice."""

    def __init__(self, name: str, command: list[str], *, log: Path) -> None:
        self.name: Final = name
        self.log: Final = log
        with log.open("ab") as output:
            self._process = subprocess.Popen(  # noqa: S603 - our own interpreter and our own commands
                python_command(guard.__file__, *command),
                stdin=subprocess.PIPE,
                stdout=output,
                stderr=subprocess.STDOUT,
                env={**os.environ, "PYTHONUNBUFFERED": "1", "PYTHONPATH": _python_path()},
                # Ctrl-C reaches only the demo, which then stops its children in order
                start_new_session=True,
            )

    @property
    def is_running(self) -> bool:
        """Whether the command is still running."""
        return self._process.poll() is None

    def pids(self) -> list[int]:
        """Return the process ID of the guarded command, or an empty list if it is not running."""
        guard_pid = self._process.pid
        return [int(pid) for pid in Path(f"/proc/{guard_pid}/task/{guard_pid}/children").read_text().split()]

    def kill(self) -> None:
        """Send SIGKILL to the guarded command, to simulate a power cut."""
        for pid in self.pids():
            os.kill(pid, signal.SIGKILL)
        self._process.wait()
        self.request_stop()  # closes the pipe

    def require_running(self) -> None:
        """Raise `ChildFailedError` with the end of the log if the command has exited."""
        if not self.is_running:
            raise ChildFailedError(
                f"{self.name} exited with code {self._process.returncode}:\n{self.log_tail()}"
            )

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        """Wait until `is_ready` returns true.

        Raises `ChildFailedError` with the end of the log if the command exits first or the wait times out.
        """
        deadline = time.monotonic() + START_TIMEOUT_S
        while not is_ready():
            self.require_running()
            if time.monotonic() >= deadline:
                raise ChildFailedError(
                    f"{self.name} is not ready after {START_TIMEOUT_S:g} s:\n{self.log_tail()}"
                )
            time.sleep(0.02)

    def log_tail(self, lines: int = 12) -> str:
        """Return the last lines of the log, indented."""
        data = self.log.read_bytes()[-_TAIL_BYTES:]
        tail = data.decode(errors="replace").splitlines()[-lines:]
        return "\n".join(f"  {self.name} | {line}" for line in tail) or f"  {self.name} | (no output)"

    def request_stop(self) -> None:
        """Ask the command to exit, without waiting. `stop` also waits."""
        if self._process.stdin is not None and not self._process.stdin.closed:
            self._process.stdin.close()

    def stop(self) -> int:
        """Stop the command, with SIGTERM and then SIGKILL, and return its exit code."""
        self.request_stop()
        return self._process.wait(timeout=guard.GRACE_S + 2.0)
