"""Keeps `Probation` up to date with the transaction, the fleet's installer and the release."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from gateway.aio.tasks.threads import Worker
from gateway.config.plugins.features import features
from gateway.core.probation import Probation
from gateway.disk.written_formats import is_on_probation

_log = logging.getLogger("gateway.configuration")


class _Trials(NamedTuple):
    is_pending: bool
    is_rolling_back: bool


class ProbationMonitor:
    """Begins a probation at a start or before a reload, and polls for its end."""

    def __init__(
        self,
        state: Path,
        *,
        is_trial_start: bool,
        worker: Worker,
        phase: Callable[[], str],
        is_settled: Callable[[], bool],
    ) -> None:
        """Blocks. `phase()` is that of the open transaction, or empty.

        `is_settled()` returns whether the gateway runs the configuration that it last read.
        """
        self._state: Final = state
        self._worker: Final = worker
        self._phase: Final = phase
        self._is_settled: Final = is_settled
        self._last_error = ""
        self._confirmed_version = ""  # active when the probation began; empty if that was before the start
        self._reloads = 0
        self._is_polling = False
        trials = self._read()
        self.starts_with_rollback: Final = trials.is_rolling_back
        self.probation: Final = Probation(is_active=is_trial_start or trials.is_pending)

    @property
    def is_change_rolling_back(self) -> bool:
        """Whether the open transaction is restoring the previous configuration."""
        return self._phase() == "rolling back"

    async def before_reload(self, old_version: str, new_version: str) -> bool:
        """Begin a probation if the reload is pending confirmation. Return whether it is a rollback."""
        self._reloads += 1
        trials, phase = await self._worker.run(self._read), self._phase()
        is_pending = bool(phase) or trials.is_pending
        # an installer that cannot write its record rolls back without announcing it
        is_return = is_pending and old_version != new_version and new_version == self._confirmed_version
        if is_pending and not self.probation.is_active:
            self._confirmed_version = old_version
            self.probation.begin()
        elif not is_pending and old_version == self._confirmed_version:
            self._end()  # a rollback has finished since the last poll, and this reload is no part of it
        return phase == "rolling back" or trials.is_rolling_back or (is_return and not phase)

    def maintain(self) -> None:
        """End the probation once nothing can roll back. Called once per second."""
        if not self.probation.is_active or self._is_polling or not self._is_idle():
            return
        reloads, self._is_polling = self._reloads, True

        def done(trials: _Trials) -> None:
            self._is_polling = False
            if not trials.is_pending and reloads == self._reloads and self._is_idle():
                self._end()

        def failed(error: BaseException) -> None:
            self._is_polling = False
            self._log_once(error)

        self._worker.submit(self._read, done=done, failed=failed)

    def _end(self) -> None:
        self._confirmed_version = ""
        self.probation.end()

    def _is_idle(self) -> bool:
        return self._is_settled() and not self._phase()

    def _read(self) -> _Trials:
        """Read what other processes have on probation. An unreadable record counts as pending."""
        is_pending, is_rolling_back = is_on_probation(), False
        for feature in features().usable:
            declared = feature.declared
            try:
                if declared.trials:
                    trials = feature.load(declared.trials)(self._state)
                    is_pending |= not all(is_rolled_back for _, is_rolled_back in trials)
                if declared.is_rolling_back:
                    is_rolling_back |= feature.load(declared.is_rolling_back)(self._state)
            except Exception as error:  # noqa: BLE001 - a feature's failure must not stop the gateway
                is_pending = True
                self._log_once(error)
        return _Trials(is_pending or is_rolling_back, is_rolling_back)

    def _log_once(self, error: BaseException) -> None:
        if repr(error) != self._last_error:
            self._last_error = repr(error)
            _log.error("cannot read whether an update is on probation", extra={"reason": str(error)})
