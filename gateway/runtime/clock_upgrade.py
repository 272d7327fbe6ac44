"""Starts and announces the grace period of `gateway.core.clock_grace` in the running gateway."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from gateway.aio.tasks.threads import Worker
from gateway.config.site import Site
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.clock_grace import NOT_STARTED, ClockGrace
from gateway.core.service import Part, ServiceHealth
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import FLEET_AGENT, FLEET_CLOCK_GRACE

_log = logging.getLogger("gateway")

_RETRY_NS: Final = 60 * NS_PER_S


class ClockUpgrade(Part):
    """Owns the gateway's `ClockGrace`. It is a part of the status only while that is active."""

    def __init__(
        self,
        end_ns: Callable[[], int],
        *,
        site: Callable[[], Site],
        state: Path,
        clock: Clock,
        filesystem: FileSystem,
        worker: Worker,
    ) -> None:
        """`end_ns()` returns the end of the period according to the open journal."""
        self.grace: Final = ClockGrace(clock, end_ns())
        self._end_ns: Final = end_ns
        self._site: Final = site
        self._state: Final = state
        self._clock: Final = clock
        self._worker: Final = worker
        self._agent_file: Final = AtomicFile(filesystem, state / FLEET_AGENT / FLEET_CLOCK_GRACE)
        self._share_ns: int | None = 0  # when to write `_agent_file`

    def each_second(self) -> None:
        """Start the period once the journal has seen a synchronised clock, and pass it to the fleet agent."""
        if self.grace.end_ns == NOT_STARTED:
            self.grace.end_ns = self._end_ns()
            if self.grace.end_ns == NOT_STARTED:
                return
            self._worker.submit(
                partial(self._announce, self._site(), self._clock.wall_ns()),
                done=lambda _: None,
                failed=lambda error: _log.error("cannot list what the upgrade starts", exc_info=error),
            )
        if self._share_ns is not None and self._clock.monotonic_ns() >= self._share_ns:
            self._share_ns = None
            self._worker.submit(self._share, done=lambda _: None, failed=self._on_share_failed)

    def health(self) -> ServiceHealth:
        """Warn of the expired certificates that peers use. They raise the alarm `certificate`."""
        warnings = self.grace.certificate_warnings()
        return ServiceHealth(warnings=warnings, expiring_certificates=warnings, names_itself=True)

    def _announce(self, site: Site, now_ns: int) -> None:
        from gateway.runtime.clock_notes import clock_notes  # a site needs it only once

        for note in clock_notes(site, self._state, self.grace, now_ns):
            _log.warning("the clock counts as synchronised for the first time", extra={"effect": note})

    def _share(self) -> None:
        if self._agent_file.path.parent.is_dir():
            self._agent_file.write(b"%d" % self.grace.end_ns)

    def _on_share_failed(self, error: BaseException) -> None:
        self._share_ns = self._clock.monotonic_ns() + _RETRY_NS
        _log.warning("cannot pass the grace period to the fleet agent", extra={"reason": str(error)})
