"""The agent's side of `request.json`: one installer request at a time, and no rapid repeats."""

from __future__ import annotations

import logging
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.formatting import duration
from gateway.fleet.agent.memory import read_record, write_record
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.updates.install_request import InstallerStatus, InstallRequest

_log = logging.getLogger("gateway.fleet")

TIMEOUT_S: Final = 120.0  # time for the installer to pick up a request and report on it
REPEAT_S: Final = 1.0  # minimum interval between equal requests for a roll-out


class Requests:
    """The agent's requests to the installer.

    The installer removes a request shortly before its status reflects it.
    """

    def __init__(self, locations: Locations, clock: Clock) -> None:
        self._path: Final = locations.request
        self._clock: Final = clock
        self._last: InstallRequest | None = None
        self._status: InstallerStatus | None = None  # the installer's status when the last request was made
        self._submitted_s = self._now_s()
        self._was_urgent = False  # an urgent request may find nothing to stop, and then changes no status

    def unprepared(self, status: InstallerStatus) -> InstallRequest | None:
        """Return the last request if the installer may not have prepared its job yet."""
        is_preparing = any(update.phase == "installing" for update in status.updates)
        return self._on_disk() or (self._last if is_preparing or self.is_pending(status) else None)

    def is_pending(self, status: InstallerStatus) -> bool:
        """Return whether the installer has yet to pick up the last request, or to report on it."""
        expects_status = self._last is not None and bool(self._last.rollout) and not self._was_urgent
        return self._path.exists() or (
            expects_status and status == self._status and self._age_s() < TIMEOUT_S
        )

    def warning(self) -> str:
        """Return a warning if no installer has picked up the request in time, otherwise an empty string."""
        if self._age_s() < TIMEOUT_S or not self._path.exists():
            return ""
        return (
            f"the installer has not picked up its request for over {duration(TIMEOUT_S)}: is its "
            "systemd unit "
            "running?"
        )

    def submit(self, request: InstallRequest, status: InstallerStatus, *, is_urgent: bool = False) -> bool:
        """Submit a request. Only an urgent one replaces a pending request.

        Return False if it must wait, or would repeat a request too soon. Raises `FleetError`.
        """
        if request == self._on_disk() if is_urgent else self.is_pending(status):
            return False
        if request == self._last and self._age_s() < (REPEAT_S if request.rollout else TIMEOUT_S):
            return False
        write_record(self._path, request)
        self._was_urgent = is_urgent
        self._last, self._status, self._submitted_s = request, status, self._now_s()
        _log.info("installer request submitted", extra={"action": request.action, "rollout": request.rollout})
        return True

    def _on_disk(self) -> InstallRequest | None:
        try:
            return read_record(self._path, InstallRequest)
        except (FleetError, msgspec.DecodeError):  # the installer reports and removes it
            return None

    def _age_s(self) -> float:
        return self._now_s() - self._submitted_s

    def _now_s(self) -> float:
        return self._clock.monotonic_ns() / 1e9
