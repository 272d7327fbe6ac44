"""Whose turn it is, when the next stage begins, and when a roll-out stops."""

from __future__ import annotations

import pytest

from gateway.core.errors import StorageError
from gateway.fleet.errors import FleetError
from gateway.fleet.report import Installed, Permit, Report, Update
from gateway.fleet.rollout import GroupPlan
from gateway.fleet.server import coordinator
from gateway.fleet.server.progress import stage_size
from tests.declared_limits import reaches
from tests.fleet.coordinated_fleet import CoordinatedFleet, at_once, rollout

TEN = [f"gw{number}" for number in range(10)]


def starters(fleet, gateways=TEN, **more):
    return [gateway for gateway in gateways if fleet.may_start(gateway, **more)]


@pytest.mark.parametrize(
    ("stage", "gateways", "size"),
    [("5", 300, 5), ("5", 3, 3), ("10%", 300, 30), ("10%", 11, 2), ("all", 7, 7)],
)
def test_size_of_a_stage(stage, gateways, size):
    assert stage_size(stage, gateways) == size


def test_the_next_stage_begins_after_the_first_has_kept_it_and_the_pause_is_over():
    fleet = CoordinatedFleet(TEN, rollout(stages=("2", "50%"), pause_s=3000))
    assert starters(fleet) == ["gw0", "gw1"]
    assert fleet.waits_for("gw5") == "waits for the next stage"
    fleet.says("gw0", "kept")
    fleet.says("gw1", "watching")
    fleet.wait(3000)
    assert starters(fleet, TEN[2:]) == []
    assert fleet.rollout().reason == "waits for 1 more gateway to keep it"
    fleet.says("gw1", "kept")
    fleet.wait(2400)
    assert (fleet.rollout().state, fleet.rollout().reason) == ("pausing", "the next stage begins in 10 min")
    assert starters(fleet, TEN[2:]) == []
    assert fleet.notifications == 0
    fleet.wait(600)
    assert fleet.notifications == 1
    assert starters(fleet, TEN[2:]) == ["gw2", "gw3", "gw4"]
    for gateway in TEN[2:5]:
        fleet.says(gateway, "kept")
    fleet.wait(3000)
    assert starters(fleet, TEN[5:]) == TEN[5:]
    for gateway in TEN[5:]:
        fleet.says(gateway, "kept")
    fleet.wait(1)
    assert (fleet.rollout().state, fleet.rollout().kept) == ("finished", 10)
    assert [(event.event, event.reason) for event in fleet.events] == [("finished", "10 kept it, 0 failed")]


def test_a_clock_that_is_set_ends_no_pause_and_fails_nobody():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",), pause_s=3600))
    assert starters(fleet) == ["gw0"]
    fleet.clock.set_by_s += 86_400
    fleet.wait(1)
    fleet.says("gw0", "kept")
    fleet.wait(1)
    fleet.clock.set_by_s += 86_400
    fleet.wait(1)
    assert fleet.rollout().state == "pausing"


def test_a_stage_that_is_smaller_than_the_one_before_costs_no_second_pause():
    fleet = CoordinatedFleet(TEN, rollout(stages=("2", "10%", "all"), pause_s=60))
    for gateway in starters(fleet):
        fleet.says(gateway, "kept")
    fleet.wait(60)
    assert starters(fleet, TEN[2:]) == TEN[2:]


def test_a_gateway_that_failed_is_no_evidence_for_its_stage():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1", "all"), failures_max=2))
    assert starters(fleet) == ["gw0"]
    fleet.says("gw0", "failed", reason="12 tags fewer are good")
    fleet.wait(60)
    assert starters(fleet, TEN[1:]) == ["gw1"]
    assert fleet.rollout().stage == 1


def test_one_failure_too_many_stops_it_and_says_where_and_why():
    fleet = CoordinatedFleet(TEN, rollout(stages=("3",), failures_max=1))
    assert starters(fleet) == TEN[:3]
    fleet.says("gw0", "refused", reason="gateway.yaml:7:3: found the map acme, expected a known one")
    assert fleet.rollout().state == "running"
    fleet.says("gw1", "failed", reason="no value reaches the broker")
    assert starters(fleet, TEN[2:]) == []  # not even gw2, whose permit was lost on its way
    view = fleet.rollout()
    assert (view.state, view.reason) == (
        "stopped",
        "gw1 failed (2 failures, 1 allowed): no value reaches the broker",
    )
    assert [failure.gateway for failure in view.failures] == ["gw0", "gw1"]
    assert [(event.event, event.reason) for event in fleet.events] == [("stopped", view.reason)]
    assert fleet.waits_for("gw5") == "the roll-out is stopped"


def test_a_gateway_that_never_comes_back_stops_it():
    """eclipse-hawkbit/hawkbit#693"""
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",), silent_s=3600))
    assert starters(fleet) == ["gw0"]
    fleet.says("gw0", "installing")
    fleet.wait(3600)
    assert fleet.rollout().state == "running"
    fleet.wait(1)
    assert fleet.rollout().reason == "gw0 failed: silent for more than 60 min since its turn began"
    assert fleet.gateway("gw0").updates[0].phase == "failed"
    assert starters(fleet, TEN[1:]) == []


def test_who_kept_it_while_the_server_was_away_counts_once_it_tells():
    """mendersoftware/mender#116. A person decides whether the roll-out goes on."""
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.wait(86_400)
    kept = Installed(kind="maps", name="meters", version="1.4", rollout=1)
    fleet.check_in(Report(gateway="gw0", group="plants", installed=(kept,)))
    assert (fleet.rollout().state, fleet.rollout().kept, fleet.rollout().failed) == ("stopped", 1, 0)


def test_a_gateway_that_reports_but_never_gets_further_has_failed():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",), silent_s=600, watch_s=600))
    for _ in range(13):
        fleet.says("gw0", "ready")
        fleet.wait(100)
    assert not fleet.may_start("gw0")
    assert fleet.rollout().reason == "gw0 failed: still ready after 20 min"
    assert fleet.rollout().failed == 1


def test_silence_before_its_turn_is_no_failure():
    fleet = CoordinatedFleet(TEN[:2], rollout())
    assert fleet.may_start("gw0")
    fleet.says("gw0", "kept")
    fleet.wait(86_400)
    assert (fleet.rollout().state, fleet.rollout().waiting) == ("running", 1)
    assert fleet.gateway("gw1").is_silent
    assert fleet.may_start("gw1")


@pytest.mark.parametrize("phase", ["retrying", "waiting"])
def test_who_steps_back_without_failing_leaves_its_place_and_comes_again(phase):
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.says("gw0", phase)
    assert starters(fleet, TEN[1:]) == ["gw1"]
    fleet.says("gw1", "kept")
    fleet.wait(1)
    assert fleet.may_start("gw0")
    assert fleet.rollout().failed == 0


def test_going_on_excuses_the_failures_so_far_and_no_later_one():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.says("gw0", "failed")
    fleet.ask("resume", rollout="1", why="its meter was unplugged")
    assert fleet.says("gw0", "failed").start == ()
    assert starters(fleet, TEN[1:]) == ["gw1"]
    fleet.says("gw1", "failed")
    assert fleet.rollout().state == "stopped"


def test_going_on_with_retry_gives_those_that_failed_a_second_attempt():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.says("gw0", "failed", attempt=1)
    fleet.ask("resume", rollout="1", retry="yes")
    for _ in range(2):  # it tells of the first attempt until the second has begun
        assert fleet.says("gw0", "failed", attempt=1).start == (Permit(rollout=1, attempt=2),)
    assert fleet.rollout().state == "running"
    fleet.says("gw0", "failed", attempt=2)
    assert fleet.rollout().state == "stopped"


def test_members_of_a_cluster_go_one_at_a_time_and_only_while_all_are_there():
    fleet = CoordinatedFleet(TEN[:3], rollout())
    assert starters(fleet, TEN[:3], cluster="north") == ["gw0"]
    assert fleet.waits_for("gw1") == "gw0 of its cluster is being updated"
    fleet.says("gw0", "kept", cluster="north")
    assert not fleet.may_start("gw1", cluster="north", away=(1,))
    assert fleet.waits_for("gw1") == "member 1 of its cluster is away"
    assert starters(fleet, TEN[1:3], cluster="north") == ["gw1"]


def test_a_member_that_still_installs_a_replaced_rollout_holds_its_cluster():
    fleet = CoordinatedFleet(TEN[:2], rollout(1))
    assert fleet.may_start("gw0", cluster="north")
    fleet.says("gw0", "watching", cluster="north")
    fleet.publish(rollout(2, version="1.5"))
    assert not fleet.may_start("gw1", number=2, cluster="north")
    assert (fleet.rollout(1).state, fleet.rollout(1).under_way) == ("replaced", 1)
    assert not [key for key in fleet.store.records if key.startswith("turns/1/")]


def test_a_gateway_gets_one_update_at_a_time_the_release_first():
    fleet = CoordinatedFleet(["gw0"], rollout(1), rollout(2, kind="release", name="gateway"))
    ready = (Update(rollout=1, phase="ready"), Update(rollout=2, phase="ready"))
    assert fleet.says("gw0", "ready", updates=ready).start == (Permit(rollout=2),)


def test_returning_sends_back_those_that_have_it_and_a_cluster_one_by_one():
    fleet = CoordinatedFleet(TEN[:4], rollout())
    for gateway in TEN[:3]:
        fleet.says(gateway, "kept", cluster="north")
    fleet.ask("return", rollout="#1", why="wrong scale")
    assert [fleet.says(gateway, "kept", cluster="north").go_back for gateway in TEN[:3]] == [(1,), (), ()]
    assert fleet.waits_for("gw2") == "gw0 of its cluster returns first"
    assert not fleet.may_start("gw3")
    for gateway in TEN[:3]:
        assert fleet.says(gateway, "kept", cluster="north").go_back == (1,)
        fleet.says(gateway, "returned", cluster="north")
    fleet.wait(1)
    assert (fleet.rollout().state, fleet.rollout().reason) == ("returned", "by vera: wrong scale")
    assert [line.did for line in fleet.ask("audit")][-2:] == [
        "sent the gateways of roll-out 1 (maps meters 1.4) back: wrong scale",
        "ended roll-out 1 (maps meters 1.4): all gateways are back",
    ]


@pytest.mark.parametrize(
    ("action", "arguments", "refusal"),
    [
        ("return", {"rollout": "1"}, "signed without a way back"),
        ("resume", {"rollout": "1"}, "roll-out 1 is running, expected stopped"),
        ("stop", {"rollout": "9"}, "found the roll-out '9', expected the number of one: 1"),
        ("stop", {}, "found no rollout"),
        ("stop", {"rollout": "1", "why": "x" * 501}, "at most 500"),
        ("shut-out", {"gateway": "nobody"}, "expected one of this fleet"),
    ],
)
def test_what_cannot_be_done_is_refused_by_name(action, arguments, refusal):
    fleet = CoordinatedFleet(TEN, rollout(may_return=False))
    with pytest.raises(FleetError, match=refusal):
        fleet.ask(action, **arguments)
    assert fleet.rollout().state == "running"


def test_a_gateway_that_is_shut_out_gets_nothing_and_is_not_waited_for():
    fleet = CoordinatedFleet(TEN[:2], rollout(stages=("1",)))
    assert starters(fleet, TEN[:2]) == ["gw0"]
    fleet.ask("shut-out", gateway="gw0", why="stolen")
    with pytest.raises(FleetError, match="shut out"):
        fleet.says("gw0", "kept")
    assert fleet.may_start("gw1")
    assert fleet.rollout().gateways == 1


def test_nobody_reports_for_another_gateway_or_group():
    fleet = CoordinatedFleet(TEN, rollout())
    fleet.admit("ward", "hospital")
    with pytest.raises(FleetError, match="found a report of gw1, expected one of gw0"):
        at_once(fleet.coordinator.check_in("gw0", Report(gateway="gw1", group="plants")))
    fleet.says("ward", "failed")
    assert fleet.rollout().state == "running"
    assert "nobody has moved it" in fleet.gateway("ward").trouble
    fleet.publish(group="hospital", moves={"ward": "plants"})
    assert fleet.may_start("ward")
    assert fleet.rollout().gateways == 11


def test_a_report_from_a_stick_counts_unless_a_newer_one_is_known():
    fleet = CoordinatedFleet(["gw0"], rollout())

    def on_stick(phase, serial):
        updates = (Update(rollout=1, phase=phase, attempt=1),)
        return fleet.check_in(
            Report(gateway="gw0", group="plants", serial=serial, updates=updates), by_stick=True
        )

    assert on_stick("ready", 4).start == ()
    on_stick("kept", 6)
    on_stick("failed", 5)
    fleet.wait(86_400)
    assert (fleet.rollout().state, fleet.gateway("gw0").is_silent) == ("finished", False)


def test_a_report_from_a_stick_in_the_middle_of_an_update_does_not_fail_by_silence():
    fleet = CoordinatedFleet(["gw0"], rollout())
    updates = (Update(rollout=1, phase="watching", attempt=1),)
    fleet.check_in(Report(gateway="gw0", group="plants", serial=1, updates=updates), by_stick=True)
    fleet.wait(86_400)
    assert fleet.rollout().state == "running"


def test_a_server_that_starts_anew_goes_on_where_it_was():
    fleet = CoordinatedFleet(TEN, rollout(stages=("2",), failures_max=1))
    assert starters(fleet) == ["gw0", "gw1"]
    fleet.says("gw0", "failed", reason="it hangs")
    before, audit = fleet.coordinator.view(), fleet.ask("audit")
    fleet.restart()
    assert (fleet.coordinator.view(), fleet.ask("audit")) == (before, audit)
    assert starters(fleet, TEN[2:]) == ["gw2"]


def test_a_stop_that_did_not_reach_the_store_follows_from_the_failure_that_did():
    fleet = CoordinatedFleet(TEN, rollout())
    running = fleet.store.records["rollouts/1"]
    fleet.says("gw0", "failed")
    fleet.store.records["rollouts/1"] = running
    fleet.restart()
    assert starters(fleet, TEN[1:]) == []


def test_no_permit_is_given_that_is_not_in_the_store():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    fleet.store.is_failing = True
    for _ in range(2):
        with pytest.raises(StorageError):
            fleet.says("gw0", "ready")
    fleet.store.is_failing = False
    assert fleet.may_start("gw0")
    fleet.restart()
    assert starters(fleet, TEN[1:]) == []


def test_a_report_that_says_nothing_new_is_not_written():
    fleet = CoordinatedFleet(TEN, rollout())
    fleet.says("gw0", "fetching", serial=1)
    writes = fleet.store.writes
    fleet.wait(900)
    fleet.says("gw0", "fetching", serial=2, written_ms=5)
    assert fleet.store.writes == writes


def test_neighbours_are_those_of_the_same_site_that_share():
    fleet = CoordinatedFleet(TEN, rollout())
    for number, site in enumerate(["north", "north", "south", "north"]):
        fleet.says(f"gw{number}", "fetching", site=site, shares_at=f"http://gw{number}")
    fleet.ask("shut-out", gateway="gw3")
    assert fleet.says("gw4", "fetching", site="north").neighbours == ("http://gw0", "http://gw1")


def test_what_waits_for_approval_is_shown():
    fleet = CoordinatedFleet(TEN, rollout(1))
    fleet.awaiting = {"plants": GroupPlan(group="plants", rollouts=(rollout(1), rollout(2, name="pumps")))}
    fleet.publish(rollout(1))
    assert [one.title for one in fleet.coordinator.view().awaiting] == ["maps pumps 1.4"]


@reaches("gateway.fleet.server.coordinator.AUDIT_LINES_MAX")
def test_the_store_does_not_grow_with_the_years(monkeypatch):
    monkeypatch.setattr(coordinator, "AUDIT_LINES_MAX", 30)
    fleet = CoordinatedFleet(TEN)
    sizes = []
    for number in range(1, 121):
        fleet.publish(rollout(number))
        fleet.says("gw0", "kept", number=number)
        sizes.append(len(fleet.store.records))
    assert sizes[60] == sizes[-1]
