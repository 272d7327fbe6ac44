"""Build the state from which the fleet agent decides about a rollout."""

from __future__ import annotations

from datetime import UTC
from typing import Any

from msgspec.structs import replace

from gateway.fleet.agent.decisions import Situation, next_request, record_orders, updates_of
from gateway.fleet.agent.memory import InboxContents, RolloutNotes
from gateway.fleet.manifest import Manifest, Needs
from gateway.fleet.report import Installed, Orders, Report, Update
from gateway.fleet.rollout import Rollout, Window
from gateway.fleet.trust.verified import Offer
from gateway.fleet.updates.install_request import InstallerStatus, InstallRequest
from tests.fleet.coordinated_fleet import CoordinatedFleet

MONDAY_MS = 1_798_416_000_000  # 2026-12-28, 00:00 UTC
SUNDAYS = (Window(days=(6,), start_minute=120, end_minute=240),)
COMPLETE = InboxContents(is_complete=True, fetched_bytes=9, total_bytes=9)


class Case:
    """A gateway that has downloaded all updates offered to it."""

    def __init__(self, *rollouts: Rollout, needs: str = "", **situation: Any) -> None:
        self.notes = {rollout.number: RolloutNotes(stock=COMPLETE) for rollout in rollouts}
        manifest = Manifest(kind="maps", name="any", version="1", needs=Needs(release_min=needs))
        usual = {"now_ms": MONDAY_MS, "is_paired": True, "installer": InstallerStatus(), "release": "1.0"}
        offers = tuple(Offer(rollout, manifest) for rollout in rollouts)
        self.situation = Situation(zone=UTC, notes=self.notes, **{"offers": offers, **usual, **situation})

    def change(self, **fields: Any) -> None:
        self.situation = replace(self.situation, **fields)

    def set_installer_phase(self, phase: Any, number: int = 1, attempt: int = 1) -> None:
        update = Update(rollout=number, phase=phase, attempt=attempt, since_ms=self.situation.now_ms)
        installed = (Installed(kind="maps", name="any", version="1", rollout=number),) * (phase == "kept")
        self.change(installer=InstallerStatus(updates=(update,), installed=installed))

    @property
    def statuses(self) -> list[str]:
        return [f"{update.phase}: {update.reason}".strip(": ") for update in updates_of(self.situation)]

    def request(self, orders: Orders | None = None, *, is_unreached: bool = False) -> InstallRequest | None:
        if orders is not None:
            record_orders(self.notes, updates_of(self.situation), orders)
        return next_request(self.situation, updates_of(self.situation), orders, is_unreached=is_unreached)

    def check_in(self, fleet: CoordinatedFleet, name: str) -> InstallRequest | None:
        report = Report(gateway=name, group="plants", updates=updates_of(self.situation))
        return self.request(fleet.check_in(report))
