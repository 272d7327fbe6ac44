"""Supervises the console as a child process of `gateway run --console`.

The child survives a restart of the gateway, which re-executes in the same process, so open pages reconnect
as they do under systemd. The child's own code is in `console_child_main`.
"""

from __future__ import annotations

import contextlib
import logging
import os
import signal
import threading
import time
from pathlib import Path
from typing import Final

from gateway.aio.host.children import python_command, spawn_detached
from gateway.cli.installation import program_words
from gateway.core.timing.backoff import BasicBackoff

_log = logging.getLogger("gateway")

FIRST_RETRY_S: Final = 1.0
RETRY_MAX_S: Final = 60.0  # a child that has run for this long is restarted after the first delay again
STOP_TIMEOUT_S: Final = 10.0


class ConsoleChild:
    """Starts the console process, restarts it when it ends, and stops it."""

    def __init__(self, state: Path) -> None:
        self._state: Final = state
        self._pid = int(os.environ.pop("GATEWAY_CONSOLE_PID", "0"))  # 0: no child is running
        self._lock: Final = threading.Lock()  # no child is started once `_is_ending` is set
        self._is_ending: Final = threading.Event()
        self._thread: Final = threading.Thread(target=self._supervise, name="console", daemon=True)

    def start(self) -> None:
        """Start supervising, unless that has already begun. Does not block."""
        if self._thread.ident is None:
            self._thread.start()

    def hand_over(self) -> None:
        """Leave the child running for the program that this process is about to execute."""
        with self._lock:
            self._is_ending.set()
            os.environ["GATEWAY_CONSOLE_PID"] = str(self._pid)

    def stop(self) -> None:
        """Terminate the child and wait for it. Kill it after a timeout."""
        self._is_ending.set()
        if self._thread.ident is None:  # a child that was handed over ends when it has lost its parent
            return
        for number in (signal.SIGTERM, signal.SIGKILL):
            with self._lock, contextlib.suppress(ProcessLookupError):
                if self._pid:
                    os.kill(self._pid, number)
            self._thread.join(STOP_TIMEOUT_S)

    def _supervise(self) -> None:
        backoff = BasicBackoff(first_s=FIRST_RETRY_S, limit_s=RETRY_MAX_S)
        while True:
            started = time.monotonic()
            try:
                reason = self._run_once()
            except OSError as error:
                reason = error.strerror or str(error)
            self._pid = 0
            if self._is_ending.is_set():
                return
            if time.monotonic() - started > RETRY_MAX_S:
                backoff.reset()
            delay_s = backoff.wait_s()
            _log.error("the console has ended, restarting it", extra={"reason": reason, "delay_s": delay_s})
            if self._is_ending.wait(delay_s):
                return

    def _run_once(self) -> str:
        """Start a child if none is running, wait until it ends, and return how it ended."""
        with self._lock:
            if not self._pid and not self._is_ending.is_set():
                self._pid = self._spawn()
        if not self._pid:
            return "not started"
        code = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
        return f"signal {-code}" if code < 0 else f"exit status {code}"

    def _spawn(self) -> int:
        command = python_command(
            "-m",
            "gateway.cli.consoles.console_child_main",
            str(self._state),
            str(os.getpid()),
            program_words(),
        )
        # Ctrl-C reaches only the gateway, which stops the console last
        return spawn_detached(command, os.environ)
