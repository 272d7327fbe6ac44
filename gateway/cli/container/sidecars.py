"""The features' processes, which a container starts when their trigger files appear."""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from gateway.aio.host.children import python_command, spawn_detached
from gateway.cli.container.volume import Volume
from gateway.config.plugins.features import features
from gateway.core.timing.backoff import BasicBackoff

_log = logging.getLogger("gateway.container")

FIRST_RETRY_S: Final = 2.0
RETRY_MAX_S: Final = 60.0  # a process that has run for this long is restarted after the first delay again


class Sidecar:
    """Starts and restarts one `gateway.core.feature.Process`. The caller reaps it, and calls `on_exit`."""

    def __init__(
        self, name: str, command: Sequence[str], triggers: Sequence[Path], job_record: Path | None = None
    ) -> None:
        self.name: Final = name
        self.command: Final = command
        self.is_job: Final = job_record is not None
        self.pid = 0  # 0: not running
        self._triggers: Final = triggers
        self._job_record: Final = job_record
        self._backoff: Final = BasicBackoff(first_s=FIRST_RETRY_S, limit_s=RETRY_MAX_S)
        self._started_s = self._next_start_s = 0.0

    def resume(self, now_s: float) -> None:
        """Start a job that the previous container may have left unfinished."""
        if self._job_record is not None and os.access(self._job_record, os.F_OK):
            self._start(now_s)

    def poll(self, now_s: float) -> None:
        """Start the process if it is needed and due."""
        if self.pid:
            return
        if not any(os.access(trigger, os.F_OK) for trigger in self._triggers):
            self._backoff.reset()
            self._next_start_s = 0.0
        elif now_s >= self._next_start_s:
            self._start(now_s)

    def on_exit(self, now_s: float, *, failure: str) -> None:
        """Schedule the next start. `failure` is empty if the process has ended normally."""
        self.pid = 0
        if now_s - self._started_s > RETRY_MAX_S:
            self._backoff.reset()
        delay_s = self._backoff.wait_s()
        self._next_start_s = now_s + delay_s
        if failure:
            _log.error(
                "a process has failed", extra={"program": self.name, "reason": failure, "retry_s": delay_s}
            )

    def _start(self, now_s: float) -> None:
        self._started_s = now_s
        # the process would take $STATE_DIRECTORY, which is the gateway's, for its own directory
        environment = dict(os.environ)
        environment.pop("STATE_DIRECTORY", None)
        try:
            self.pid = spawn_detached(self.command, environment)
        except OSError as error:
            self.on_exit(now_s, failure=str(error))
        else:
            _log.info("started a process", extra={"program": self.name, "pid": self.pid})


def feature_sidecars(volume: Volume) -> list[Sidecar]:
    """Return the processes that the installed features declare."""
    directories = {"config": volume.config, "state": volume.state}
    return [
        Sidecar(
            process.name,
            gateway_command(*(word.format_map(directories) for word in process.arguments)),
            [volume.state / trigger for trigger in process.triggers],
            volume.state / process.job_record if process.job_record else None,
        )
        for feature in features().usable
        for process in feature.declared.processes
    ]


def gateway_command(*arguments: str) -> list[str]:
    """Return the command line that runs `gateway` with these arguments."""
    return python_command("-m", "gateway.cli.main", *arguments)
