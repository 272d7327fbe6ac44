"""A child process of the demo: guarded, logged, and gone when the demo is."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.aio.children import python_command
from gateway.core.errors import GatewayError
from gateway.features.demo import guard

START_TIMEOUT_S: Final = 120.0  # for one part, also on a small and busy machine
_TAIL_BYTES: Final = 16384


def _python_path() -> str:
    """Where this very `gateway` was found, so that a child finds the same one whatever its directory."""
    root = str(Path(guard.__file__).parents[3])
    return os.pathsep.join(filter(None, (root, os.environ.get("PYTHONPATH"))))


class ChildFailed(GatewayError):
    """A part of the demo did not start or ended by itself; the message has its last words."""


class Child:
    """One guarded command, its output appended to `log`. `stop` is safe to call twice."""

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
                start_new_session=True,  # Ctrl-C reaches the demo alone, which then ends its parts in order
            )

    @property
    def is_running(self) -> bool:
        """Whether the command is still there."""
        return self._process.poll() is None

    def pids(self) -> list[int]:
        """The process id of the command itself; none before it has started, and after its end."""
        guard_pid = self._process.pid
        return [int(pid) for pid in Path(f"/proc/{guard_pid}/task/{guard_pid}/children").read_text().split()]

    def kill(self) -> None:
        """SIGKILL to the command itself, as a power cut would end it."""
        for pid in self.pids():
            os.kill(pid, signal.SIGKILL)
        self._process.wait()
        self.ask_to_stop()  # closes the pipe

    def require_running(self) -> None:
        """Raise `ChildFailed` with its last words when it has ended."""
        if not self.is_running:
            raise ChildFailed(
                f"{self.name} ended with exit code {self._process.returncode}:\n{self.last_words()}"
            )

    def wait_until(self, is_ready: Callable[[], bool]) -> None:
        """Raises `ChildFailed` with its last words when it ends before, or takes too long."""
        deadline = time.monotonic() + START_TIMEOUT_S
        while not is_ready():
            self.require_running()
            if time.monotonic() >= deadline:
                raise ChildFailed(
                    f"{self.name} is not ready after {START_TIMEOUT_S:g} s:\n{self.last_words()}"
                )
            time.sleep(0.02)

    def last_words(self, lines: int = 12) -> str:
        """The end of its log, indented."""
        data = self.log.read_bytes()[-_TAIL_BYTES:]
        tail = data.decode(errors="replace").splitlines()[-lines:]
        return "\n".join(f"  {self.name} | {line}" for line in tail) or f"  {self.name} | (wrote nothing)"

    def ask_to_stop(self) -> None:
        """Let it end; `stop` waits for that."""
        if self._process.stdin is not None and not self._process.stdin.closed:
            self._process.stdin.close()

    def stop(self) -> int:
        """End it, politely first, and wait; returns its exit code."""
        self.ask_to_stop()
        return self._process.wait(timeout=guard.GRACE_S + 2.0)
