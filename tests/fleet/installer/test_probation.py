"""An update on probation: when it is kept, when it is rolled back, and whether that counts as a failure."""

from __future__ import annotations

import shutil

import pytest

from gateway.fleet.errors import FleetError
from gateway.fleet.rollout import Policy
from tests.fleet.installer.simulation import NO_SUCH_REGISTER, NOW_MS, SimulatedSite, device
from tests.fleet.installer.sites import JoinedSite
from tests.fleet.repositories import SignedRepository

MORE = {"press": device(speed=1, force=2, oil=3)}
BROKEN = {"press": device(speed=1, force=NO_SUCH_REGISTER, oil=3, air=4)}


def test_update_is_kept_after_ten_minutes_despite_a_clock_jump_and_no_agent(
    site: SimulatedSite,
) -> None:
    seen = []
    site.time.after(10, lambda: setattr(site.time, "set_ms", site.time.set_ms + 86_400_000))
    site.time.after(20, lambda: shutil.rmtree(site.locations.agent))
    site.time.after(595, lambda: seen.extend([site.status().updates[0].phase, site.installed()]))
    began_s = site.time.now_s
    assert site.configure(policy=Policy(), devices=MORE).phase == "kept"
    assert seen == ["watching", []]
    assert 600 <= site.time.now_s - began_s < 610


@pytest.mark.integration
def test_update_counts_as_installed_only_once_it_is_running(site: SimulatedSite) -> None:
    site.install_package()
    site.gateway.ignores_commands = True
    assert site.configure(devices=MORE).reason.startswith("the gateway runs configuration")
    assert site.configure({"credentials/a": "b"}).reason.startswith("the gateway did not restart")
    assert site.install("release", "gateway", "2", site.release("2")).reason.startswith(
        "the gateway runs release"
    )
    assert site.installed() == []


def test_failed_update_is_rolled_back_and_not_retried_automatically(site: SimulatedSite) -> None:
    before = site.files()
    update = site.configure(devices=BROKEN)
    assert (update.phase, update.reason) == (
        "failed",
        "1 tags are good, down from 2; not good: press/force",
    )
    assert (site.files(), site.gateway.reloads) == (before, 2)
    assert (site.request("install", update.rollout), site.gateway.reloads) == (update, 2)
    assert (site.request("install", update.rollout, attempt=2).attempt, site.gateway.reloads) == (2, 4)
    assert (site.request("install", update.rollout, by="ann").phase, site.gateway.reloads) == ("failed", 6)


@pytest.mark.integration
def test_intentionally_removed_tags_do_not_fail_the_update(site: SimulatedSite) -> None:
    assert site.configure(devices={"press": device(speed=1)}).phase == "kept"
    renamed = site.configure(devices={"new": device(speed=NO_SUCH_REGISTER)})
    assert renamed.reason == "no tags are good, down from 1"


@pytest.mark.integration
@pytest.mark.parametrize("what", ["is_broker_up", "are_devices_up"])
def test_outage_that_also_affects_the_old_version_is_not_a_failure(site: SimulatedSite, what: str) -> None:
    before = site.files()
    site.time.after(20, lambda: setattr(site.gateway, what, False))
    update = site.configure(devices=MORE)
    assert (update.phase, site.files()) == ("retrying", before)
    assert update.reason.startswith("the previous version is no healthier")
    setattr(site.gateway, what, True)
    assert site.request("install", update.rollout).phase == "kept"


@pytest.mark.integration
def test_what_was_already_down_is_not_required_after_the_update(site: SimulatedSite) -> None:
    site.gateway.is_broker_up = site.gateway.are_devices_up = False
    assert site.configure(devices=MORE).phase == "kept"


def test_restart_during_probation_rolls_back_without_the_inbox(site: SimulatedSite) -> None:
    site.time.after(10, lambda: shutil.rmtree(site.locations.inbox))
    site.time.after(30, site.gateway.restart)
    assert site.configure(devices=MORE).reason == "the gateway stopped and was restarted"


def test_a_crash_before_the_first_poll_rolls_back(site: SimulatedSite) -> None:
    before = site.files()
    site.gateway.reload = site.gateway.restart  # the reload ends the process, and systemd starts another
    update = site.configure(devices=MORE)
    assert (update.phase, update.reason) == ("failed", "the gateway stopped and was restarted")
    assert site.files() == before


@pytest.mark.parametrize("after_s", [20, 100])
@pytest.mark.integration
def test_server_can_roll_back_during_and_after_probation(site: SimulatedSite, after_s: int) -> None:
    site.configure()
    before = site.files(), site.installed()
    site.time.after(after_s, lambda: site.write_request("go_back", 2))
    site.configure(devices=MORE)
    site.time.sleep(100)
    site.installer().run()
    assert (site.update(2).phase, site.update(2).reason) == ("returned", "requested by the fleet server")
    assert (site.files(), site.installed()) == before
    assert site.request("install", 2).phase == "returned"
    is_last_step = after_s == 20  # the second update was never kept
    assert site.request("go_back", 1).phase == ("returned" if is_last_step else "kept")


def test_only_root_can_roll_back_if_the_policy_forbids_it(site: SimulatedSite) -> None:
    before = site.files()
    site.time.after(20, lambda: site.write_request("go_back", 1, by="root"))
    update = site.configure(policy=Policy(watch_s=60, may_return=False), devices=MORE)
    assert (update.phase, update.reason) == (
        "kept",
        "cannot roll back: the signed policy does not allow it",
    )
    with pytest.raises(
        FleetError,
        match="found maps, expected one of the updates that the fleet has installed: configuration",
    ):
        site.installer().roll_back("maps")
    assert site.installer().roll_back("configuration").phase == "returned"
    assert site.files() == before


@pytest.mark.integration
def test_version_stays_if_the_previous_one_no_longer_starts(site: SimulatedSite) -> None:
    site.install_package()
    site.install("release", "gateway", "2", site.release("2"))
    site.gateway.ignores_commands = True
    update = site.request("go_back", 1)
    assert (update.phase, site.installed()) == ("kept", ["release gateway 2"])
    assert update.reason.startswith("cannot roll back: the gateway runs release")


@pytest.mark.integration
def test_the_first_member_of_a_new_cluster_need_not_wait_for_the_others(site: SimulatedSite) -> None:
    site.time.after(1, lambda: setattr(site.gateway, "cluster_trouble", "members are away"))
    assert site.configure(devices=MORE).phase == "kept"


@pytest.mark.integration
def test_gateway_that_joins_another_fleet_installs_its_first_rollout(site: SimulatedSite) -> None:
    def join_another() -> None:
        JoinedSite.__init__(site, site.locations, repository)

    def too_early() -> None:
        with pytest.raises(FleetError, match="is on probation"):
            join_another()

    repository = SignedRepository(site.work / "another", now_ms=NOW_MS)
    site.time.after(10, too_early)
    assert site.configure(devices=MORE).rollout == 1
    join_another()
    assert [entry.rollout for entry in site.status().installed] == [0]
    assert (site.configure().rollout, len(site.gateway.snapshot().tags)) == (1, 2)
