"""Updates that need almost no disk space, or change nothing."""

from __future__ import annotations

import pytest

from gateway.disk.filesystem import RealFileSystem
from tests.fleet.installer.simulation import SimulatedSite, device
from tests.fleet.installer.update_rig import MAPS


@pytest.mark.integration
def test_small_updates_are_installed_with_less_than_the_reserve_free(
    site: SimulatedSite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(RealFileSystem, "free_bytes", lambda *_: 199_000_000)
    assert site.configure(devices={"press": device(speed=1)}).phase == "kept"
    assert site.install("maps", "a", "1", MAPS).phase == "kept"


def test_republished_running_release_needs_no_restart_or_probation(site: SimulatedSite) -> None:
    site.install_package()
    files = site.release("2")
    site.install("release", "gateway", "2", files)
    before = site.time.now_s, site.gateway.starts
    republished = site.install("release", "gateway", "2.1", files)
    assert (republished.phase, site.installed()) == ("kept", ["release gateway 2.1"])
    assert (site.time.now_s, site.gateway.starts) == before
    assert site.request("go_back", republished.rollout).phase == "returned"
    assert site.gateway.version == "2"
