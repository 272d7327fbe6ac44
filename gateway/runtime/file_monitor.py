"""Reports the files that the next start could not use, and starts connections whose files are repaired."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from gateway.aio.tasks.threads import Worker
from gateway.config.referenced_files import (
    Connection,
    ReadFailure,
    ReferencedFile,
    read_failures,
)
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.stopped_connections import file_digests
from gateway.runtime.renewed_files import Renewals, check_renewals

_log = logging.getLogger("gateway")

NAME: Final = "files"
EVERY_NS: Final = 30 * NS_PER_S
REPAIR_EVERY_NS: Final = 2 * NS_PER_S  # while there is a finding


class _Sample(NamedTuple):
    configuration: object  # `FileMonitor._configuration` when it was taken
    files: list[ReferencedFile]
    failures: list[ReadFailure]
    changed: dict[Connection, tuple[str, ...]]  # the digests of stopped connections whose files have changed
    is_edited: bool  # the configuration on disk is not the running one; only checked if files have changed
    renewals: Renewals
    time_ns: int  # monotonic

    @property
    def blocking_file(self) -> Path | None:
        """An unreadable file without which no configuration can be loaded, or None."""
        return next((file.path for file, _reason in self.failures if file.connection is None), None)


class FileMonitor(MonitoredPart):
    """Checks the configuration's files in a thread. At most one check is in progress."""

    def __init__(
        self,
        compiled: Callable[[], CompiledSite],
        *,
        clock: Clock,
        worker: Worker,
        is_on_probation: Callable[[], bool],
        retry: Callable[[], bool],
    ) -> None:
        """`retry()` requests a reload in which the stopped connections may stay stopped, or is false."""
        self._compiled: Final = compiled
        self._clock: Final = clock
        self._worker: Final = worker
        self._is_on_probation: Final = is_on_probation
        self._retry: Final = retry
        self._configuration = object()  # replaced at each reload
        self._files: list[ReferencedFile] | None = None
        self._warnings: tuple[str, ...] = ()
        self._renewals: Renewals = {}
        self._tried: object = None  # the state of the files at the last retry
        self._is_checking = False
        self._next_ns = clock.monotonic_ns() + (0 if compiled().stopped else EVERY_NS)

    @property
    def has_findings(self) -> bool:
        """Whether `health` has anything to report."""
        return bool(self._warnings or self._compiled().stopped)

    def health(self) -> ServiceHealth:
        """Return the warnings. During a probation, a stopped connection is a failure."""
        stopped = tuple(
            f"{connection} is stopped: {item.reason}" for connection, item in self._compiled().stopped.items()
        )
        if self._is_on_probation():
            return ServiceHealth(reasons=stopped, warnings=self._warnings, names_itself=True)
        return ServiceHealth(warnings=(*stopped, *self._warnings), names_itself=True)

    def on_reloaded(self) -> None:
        """Forget the previous configuration. The reload has just read the files of the new one."""
        self._configuration, self._files, self._warnings, self._tried = object(), None, (), None
        self._renewals = {}

    def maintain(self) -> None:
        """Start a check if one is due. Called once per second."""
        if not self._is_checking and (now_ns := self._clock.monotonic_ns()) >= self._next_ns:
            self._is_checking = True
            work = partial(
                _take_sample, self._compiled(), self._configuration, self._files, self._renewals, now_ns
            )
            self._worker.submit(work, done=self._on_sample, failed=self._on_error)

    def _on_sample(self, sample: _Sample) -> None:
        if sample.configuration is self._configuration:
            self._files, warnings = sample.files, self._describe(sample)
            for warning in warnings:
                if warning not in self._warnings:
                    _log.warning(warning)
            self._warnings, self._renewals = warnings, sample.renewals
            state = (sample.changed, sample.failures)
            if sample.changed and not (sample.is_edited or sample.blocking_file) and state != self._tried:
                self._tried = state if self._retry() else None
        self._schedule()

    def _describe(self, sample: _Sample) -> tuple[str, ...]:
        reasons = " ".join(stopped.reason for stopped in self._compiled().stopped.values())
        warnings = [
            f"the next start cannot read {file.path}, and {file.connection or 'the gateway'} would not run: "
            f"{reason}"
            for file, reason in sample.failures
            if f"cannot read {file.path}: " not in reasons
        ]
        warnings += filter(None, [item.due_warning(sample.time_ns) for item in sample.renewals.values()])
        if sample.blocking_file:
            warnings += [
                f"the files of {connection} have changed, but it cannot start until {sample.blocking_file} "
                "is readable"
                for connection in sample.changed
            ]
        elif sample.is_edited:  # a retry would apply edits that nobody has asked it to apply
            warnings += [
                f"the files of {connection} have changed, but so has the configuration: reload to start it"
                for connection in sample.changed
            ]
        return tuple(warnings)

    def _on_error(self, error: BaseException) -> None:
        _log.error("cannot check the configuration's files", exc_info=error)
        self._schedule()

    def _schedule(self) -> None:
        self._is_checking = False
        is_urgent = self.has_findings or any(renewal.warning for renewal in self._renewals.values())
        self._next_ns = self._clock.monotonic_ns() + (REPAIR_EVERY_NS if is_urgent else EVERY_NS)


def _take_sample(
    compiled: CompiledSite,
    configuration: object,
    files: list[ReferencedFile] | None,
    renewals: Renewals,
    now_ns: int,
) -> _Sample:
    files = compiled.site.needed_files() if files is None else files
    changed = {
        connection: digests
        for connection, stopped in compiled.stopped.items()
        if (digests := file_digests(stopped.files)) != stopped.digests
    }
    is_edited = bool(changed) and compiled.is_edited()
    renewals = check_renewals(compiled, renewals, now_ns)
    return _Sample(configuration, files, read_failures(files), changed, is_edited, renewals, now_ns)
