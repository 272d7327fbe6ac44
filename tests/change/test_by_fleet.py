"""Each change in the table arrives as a signed update, and the installer commits it or rolls it back."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from gateway.change.evaluation import ChangeEvaluation, Verdict
from gateway.fleet.installer import probation
from gateway.fleet.installer.installer import Installer
from gateway.fleet.installer.machine import Machine
from gateway.fleet.locations import Locations
from gateway.fleet.rollout import Policy
from tests.change.table import Change, ConfiguredPeers, changes
from tests.fleet.installer.sites import JoinedSite
from tests.fleet.repositories import SignedRepository
from tests.system.conftest import background, make_gateway, plant  # noqa: F401 - fixtures
from tests.system.plant import CountingUnits

pytestmark = pytest.mark.interop


def speed_up_probation(change: Change, monkeypatch: pytest.MonkeyPatch) -> None:
    """Speed up the clock of the first probation while it reports the expected error."""

    class HurriedTrial(ChangeEvaluation):
        skipped_s = 0

        def evaluate(self, now_s: float, *seen: Any) -> Verdict:
            monkeypatch.setattr(probation, "ChangeEvaluation", ChangeEvaluation)
            verdict = super().evaluate(now_s + self.skipped_s, *seen)
            self.skipped_s += 45 if change.fault and change.fault in verdict.reason else 0
            return verdict

    monkeypatch.setattr(probation, "ChangeEvaluation", HurriedTrial)


@pytest.mark.parametrize(
    "change",
    changes(
        "uplink",
        "allow of a server",
        "source",
        "idle destination",
        "mail server",
        "proxy",
        "renamed good device",
    ),
)
def test_breaking_change_is_rolled_back_and_harmless_one_is_committed(
    change: Change,
    plant: CountingUnits,  # noqa: F811
    make_gateway: Any,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    speed_up_probation(change, monkeypatch)
    with ConfiguredPeers(tmp_path, plant) as site:
        gateway = make_gateway(site.config)
        locations = Locations.from_state_dir(gateway.state, gateway.config_dir)
        fleet = JoinedSite(locations, SignedRepository(site.repository), url=site.url)
        gateway.start()
        if "console.listen" in change.edits:
            site.start_console(gateway)
        site.use(gateway)
        before = gateway.status()["config_version"]

        files = {"gateway.yaml": json.dumps(change.apply_to(site))}
        number = fleet.offer("configuration", "plant", "2", files, Policy(watch_s=1))
        Installer(Machine.from_locations(locations)).run()

        update = fleet.update(number)
        assert update.phase == ("failed" if change.fault else "kept"), update.reason
        assert change.fault in update.reason
        assert "after the rollback" not in update.reason
        assert (gateway.status()["config_version"] == before) == bool(change.fault)
