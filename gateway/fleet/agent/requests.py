"""The agent's side of `request.json`: one request at a time, and none twice in a hurry."""

from __future__ import annotations

import logging
from typing import Final

from gateway.core.clock import Clock
from gateway.core.figures import duration
from gateway.fleet.agent.memory import write_record
from gateway.fleet.install_request import InstallerStatus, InstallRequest
from gateway.fleet.locations import Locations

_log = logging.getLogger("gateway.fleet")

ANSWER_S: Final = 120.0  # for the installer to take a request, and to say something of it


class Requests:
    """The installer removes a request a moment before its status tells of it."""

    def __init__(self, locations: Locations, clock: Clock) -> None:
        self._path: Final = locations.request
        self._clock: Final = clock
        self._last: InstallRequest | None = None
        self._status: InstallerStatus | None = None  # when the last one was made
        self._made_s = self._now_s()

    def is_pending(self, status: InstallerStatus) -> bool:
        """Whether the installer has yet to take the last request, or to tell of it."""
        tells = self._last is not None and self._last.action != "refresh"
        return self._path.exists() or (tells and status == self._status and self._age_s() < ANSWER_S)

    def trouble(self) -> str:
        """Where no installer takes the request."""
        if self._age_s() < ANSWER_S or not self._path.exists():
            return ""
        return f"the installer has not taken its request for over {duration(ANSWER_S)}: does its unit run?"

    def make(self, request: InstallRequest, status: InstallerStatus) -> bool:
        """False where it repeats too soon what has come to nothing. Raises `FleetError`."""
        if request == self._last and request.action != "install" and self._age_s() < ANSWER_S:
            return False
        write_record(self._path, request)
        self._last, self._status, self._made_s = request, status, self._now_s()
        _log.info("the installer is asked", extra={"action": request.action, "rollout": request.rollout})
        return True

    def _age_s(self) -> float:
        return self._now_s() - self._made_s

    def _now_s(self) -> float:
        return self._clock.monotonic_ns() / 1e9
