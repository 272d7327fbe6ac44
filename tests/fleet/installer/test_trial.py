"""An update on trial: when it is kept, when it goes back, and whose fault that is."""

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


def test_an_update_is_kept_after_ten_healthy_minutes_though_the_clock_jumps_and_nobody_can_be_told(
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


def test_an_update_counts_only_once_it_runs(site: SimulatedSite) -> None:
    site.install_package()
    site.gateway.is_deaf = True
    assert site.configure(devices=MORE).reason.startswith("the gateway runs configuration")
    assert site.configure({"credentials/a": "b"}).reason.startswith("the gateway did not start anew")
    assert site.install("release", "gateway", "2", site.release("2")).reason.startswith(
        "the gateway runs release"
    )
    assert site.installed() == []


def test_a_failed_update_goes_back_and_is_not_tried_again_by_itself(site: SimulatedSite) -> None:
    before = site.files()
    update = site.configure(devices=BROKEN)
    assert (update.phase, update.reason) == (
        "failed",
        "1 tags are good, 2 were before; not good: press/force",
    )
    assert (site.files(), site.gateway.reloads) == (before, 2)
    assert (site.request("install", update.rollout), site.gateway.reloads) == (update, 2)
    assert (site.request("install", update.rollout, attempt=2).attempt, site.gateway.reloads) == (2, 4)
    assert (site.request("install", update.rollout, by="ann").phase, site.gateway.reloads) == ("failed", 6)


def test_tags_that_are_removed_on_purpose_are_not_held_against_it(site: SimulatedSite) -> None:
    assert site.configure(devices={"press": device(speed=1)}).phase == "kept"
    renamed = site.configure(devices={"new": device(speed=NO_SUCH_REGISTER)})
    assert renamed.reason == "no tag is good, 1 were before"


@pytest.mark.parametrize("what", ["is_broker_up", "are_devices_up"])
def test_what_the_old_version_cannot_reach_either_is_no_failure(site: SimulatedSite, what: str) -> None:
    before = site.files()
    site.time.after(20, lambda: setattr(site.gateway, what, False))
    update = site.configure(devices=MORE)
    assert (update.phase, site.files()) == ("retrying", before)
    assert update.reason.startswith("the version of before is no healthier")
    setattr(site.gateway, what, True)
    assert site.request("install", update.rollout).phase == "kept"


def test_what_did_not_work_before_is_not_asked_for(site: SimulatedSite) -> None:
    site.gateway.is_broker_up = site.gateway.are_devices_up = False
    assert site.configure(devices=MORE).phase == "kept"


def test_a_gateway_that_ends_during_the_trial_goes_back_without_the_inbox(site: SimulatedSite) -> None:
    site.time.after(10, lambda: shutil.rmtree(site.locations.inbox))
    site.time.after(30, site.gateway.restart)
    assert site.configure(devices=MORE).reason == "the gateway ended and was started again"


@pytest.mark.parametrize("after_s", [20, 100])
@pytest.mark.long
def test_the_server_sends_it_back_on_trial_and_after_it_was_kept(site: SimulatedSite, after_s: int) -> None:
    site.configure()
    before = site.files(), site.installed()
    site.time.after(after_s, lambda: site.ask("go_back", 2))
    site.configure(devices=MORE)
    site.time.sleep(100)
    site.installer().run()
    assert (site.update(2).phase, site.update(2).reason) == ("returned", "the fleet server said so")
    assert (site.files(), site.installed()) == before
    assert site.request("install", 2).phase == "returned"
    is_last_step = after_s == 20  # the second update was never kept
    assert site.request("go_back", 1).phase == ("returned" if is_last_step else "kept")


def test_only_root_goes_back_where_the_policy_does_not_allow_it(site: SimulatedSite) -> None:
    before = site.files()
    site.time.after(20, lambda: site.ask("go_back", 1, by="root"))
    update = site.configure(policy=Policy(watch_s=60, may_return=False), devices=MORE)
    assert (update.phase, update.reason) == (
        "kept",
        "it cannot go back: its signed policy does not allow that",
    )
    with pytest.raises(
        FleetError, match="found maps, expected one of what the fleet has installed: configuration"
    ):
        site.installer().go_back("maps")
    assert site.installer().go_back("configuration").phase == "returned"
    assert site.files() == before


@pytest.mark.long
def test_a_version_stays_where_the_one_of_before_does_not_run_any_more(site: SimulatedSite) -> None:
    site.install_package()
    site.install("release", "gateway", "2", site.release("2"))
    site.gateway.is_deaf = True
    update = site.request("go_back", 1)
    assert (update.phase, site.installed()) == ("kept", ["release gateway 2"])
    assert update.reason.startswith("it cannot go back: the gateway runs release")


@pytest.mark.long
def test_the_first_member_of_a_new_cluster_need_not_wait_for_the_others(site: SimulatedSite) -> None:
    site.time.after(1, lambda: setattr(site.gateway, "cluster_trouble", "members are away"))
    assert site.configure(devices=MORE).phase == "kept"


@pytest.mark.long
def test_a_gateway_that_joins_another_fleet_takes_its_first_rollout(site: SimulatedSite) -> None:
    def join_another() -> None:
        JoinedSite.__init__(site, site.locations, repository)

    def too_early() -> None:
        with pytest.raises(FleetError, match="is on trial"):
            join_another()

    repository = SignedRepository(site.work / "another", now_ms=NOW_MS)
    site.time.after(10, too_early)
    assert site.configure(devices=MORE).rollout == 1
    join_another()
    assert [one.rollout for one in site.status().installed] == [0]
    assert (site.configure().rollout, len(site.gateway.look().tags)) == (1, 2)
