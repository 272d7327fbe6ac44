"""The inputs of the agent's decisions."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import tzinfo

import msgspec

from gateway.core.contracts.firmware import FirmwareState
from gateway.fleet.agent.desired import desired_state
from gateway.fleet.agent.memory import RolloutNotes
from gateway.fleet.report import Update, Wait
from gateway.fleet.trust.verified import Offer
from gateway.fleet.updates.install_request import (
    InstallerStatus,
    InstallRequest,
    SuspendedJob,
)


class ClusterSeat(msgspec.Struct, frozen=True, kw_only=True):
    """This gateway's position among the members of its cluster."""

    position: int = 0  # zero-based, in the order of the member numbers
    members: int = 1
    away: tuple[int, ...] = ()


class Situation(msgspec.Struct, frozen=True, kw_only=True):
    """All the inputs that the decisions depend on."""

    now_ms: int
    zone: tzinfo
    is_paired: bool
    offers: tuple[Offer, ...]
    notes: Mapping[int, RolloutNotes]  # one entry per offer
    installer: InstallerStatus
    release: str  # the version of the running release
    expires_ms: int = 0  # when the repository's signatures expire
    postponed: Mapping[int, str] = {}  # roll-outs whose download is postponed, with the reason
    cluster: ClusterSeat | None = None
    recalled: tuple[int, ...] = ()  # from `Orders.recalled`
    is_clock_behind: bool = False  # if so, `now_ms` is fixed at the date of the newest publication
    go_back: tuple[int, ...] = ()  # from `Orders.go_back`
    stopped: tuple[int, ...] = ()  # from `Orders.stopped`
    boards: Mapping[str, FirmwareState] = {}  # by device
    pending: InstallRequest | None = None  # the last request, until the installer has prepared its job

    def desired(self) -> dict[str, Offer]:
        """Return the roll-out that each slot should have."""
        return desired_state(self.offers, {*self.recalled, *self.go_back})

    def is_recalled(self, number: int) -> bool:
        """Return whether the server has rolled back a roll-out."""
        return number in self.recalled or number in self.go_back

    def is_installed(self, number: int) -> bool:
        """Return whether the installer has kept a roll-out."""
        return any(item.rollout == number for item in self.installer.installed)

    def reported(self, number: int) -> Update | None:
        """Return the installer's progress with a roll-out, if it has any."""
        return next((update for update in self.installer.updates if update.rollout == number), None)

    def suspended(self, number: int) -> SuspendedJob | None:
        """Return the suspended job of a roll-out, if it has one."""
        return next((job for job in self.installer.suspended if job.rollout == number), None)

    def demanded_by(self, number: int) -> str:
        """Return the operator whose request is still open. It outlasts a wait for a prerequisite."""
        notes, reported = self.notes[number], self.reported(number)
        is_open = reported is not None and reported.cause == Wait.PREREQUISITE
        return notes.demanded_by or (notes.requested_by if is_open else "")

    def is_demanded(self, number: int) -> bool:
        """Return whether an operator at the gateway has requested an offered roll-out."""
        job = self.suspended(number)
        return bool(self.demanded_by(number)) or (job is not None and job.is_demanded)

    def needs_server(self, number: int) -> bool:
        """Return whether the fleet server decides when an offered roll-out starts."""
        return self.is_paired and not self.notes[number].is_imported and not self.is_demanded(number)

    def has_passed(self, since_ms: int, pause_s: float) -> bool:
        """Return whether a pause is over. Setting the clock back ends it."""
        return not 0 <= self.now_ms - since_ms < 1000 * pause_s
