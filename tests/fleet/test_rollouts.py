"""Roll-out progress: which gateway may start, when the next stage starts, and when a roll-out stops."""

from __future__ import annotations

import pytest

from gateway.core.errors import StorageError
from gateway.fleet.errors import FleetError
from gateway.fleet.report import Installed, Permit, Report, Update
from gateway.fleet.rollout import GroupPlan
from gateway.fleet.server import coordinator
from gateway.fleet.server.progress import stage_size
from tests.fleet.coordinated_fleet import CoordinatedFleet, rollout, run_sync
from tests.support.declared_limits import reaches

TEN = [f"gw{number}" for number in range(10)]


def starters(fleet, gateways=TEN, **more):
    return [gateway for gateway in gateways if fleet.may_start(gateway, **more)]


@pytest.mark.parametrize(
    ("stage", "gateways", "size"),
    [("5", 300, 5), ("5", 3, 3), ("10%", 300, 30), ("10%", 11, 2), ("all", 7, 7)],
)
def test_size_of_a_stage(stage, gateways, size):
    assert stage_size(stage, gateways) == size


def test_next_stage_starts_after_the_first_succeeds_and_the_pause_ends():
    fleet = CoordinatedFleet(TEN, rollout(stages=("2", "50%"), pause_s=3000))
    assert starters(fleet) == ["gw0", "gw1"]
    assert fleet.waiting_reason("gw5") == "waiting for the next stage"
    fleet.report_phase("gw0", "kept")
    fleet.report_phase("gw1", "watching")
    fleet.wait(3000)
    assert starters(fleet, TEN[2:]) == []
    assert fleet.rollout().reason == "waiting for 1 more gateway to keep it"
    fleet.report_phase("gw1", "kept")
    fleet.wait(2400)
    assert (fleet.rollout().state, fleet.rollout().reason) == ("pausing", "the next stage starts in 10 min")
    assert starters(fleet, TEN[2:]) == []
    assert fleet.notifications == 0
    fleet.wait(600)
    assert fleet.notifications == 1
    assert starters(fleet, TEN[2:]) == ["gw2", "gw3", "gw4"]
    for gateway in TEN[2:5]:
        fleet.report_phase(gateway, "kept")
    fleet.wait(3000)
    assert starters(fleet, TEN[5:]) == TEN[5:]
    for gateway in TEN[5:]:
        fleet.report_phase(gateway, "kept")
    fleet.wait(1)
    assert (fleet.rollout().state, fleet.rollout().kept) == ("finished", 10)
    assert [(event.event, event.reason) for event in fleet.events] == [("finished", "10 kept it, 0 failed")]


def test_wall_clock_jump_neither_ends_a_pause_nor_fails_a_gateway():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",), pause_s=3600))
    assert starters(fleet) == ["gw0"]
    fleet.clock.wall_offset_s += 86_400
    fleet.wait(1)
    fleet.report_phase("gw0", "kept")
    fleet.wait(1)
    fleet.clock.wall_offset_s += 86_400
    fleet.wait(1)
    assert fleet.rollout().state == "pausing"


def test_stage_smaller_than_the_previous_one_adds_no_second_pause():
    fleet = CoordinatedFleet(TEN, rollout(stages=("2", "10%", "all"), pause_s=60))
    for gateway in starters(fleet):
        fleet.report_phase(gateway, "kept")
    fleet.wait(60)
    assert starters(fleet, TEN[2:]) == TEN[2:]


def test_failed_gateway_does_not_count_towards_its_stage():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1", "all"), failures_max=2))
    assert starters(fleet) == ["gw0"]
    fleet.report_phase("gw0", "failed", reason="12 tags fewer are good")
    fleet.wait(60)
    assert starters(fleet, TEN[1:]) == ["gw1"]
    assert fleet.rollout().stage == 1


def test_exceeding_the_failure_limit_stops_the_rollout_with_a_reason():
    fleet = CoordinatedFleet(TEN, rollout(stages=("3",), failures_max=1))
    assert starters(fleet) == TEN[:3]
    fleet.report_phase("gw0", "refused", reason="gateway.yaml:7:3: found the map acme, expected a known one")
    assert fleet.rollout().state == "running"
    fleet.report_phase("gw1", "failed", reason="no value reaches the broker")
    assert starters(fleet, TEN[2:]) == []  # not even gw2, whose permit was lost in transit
    view = fleet.rollout()
    assert (view.state, view.reason) == (
        "stopped",
        "gw1 failed (2 failures, 1 allowed): no value reaches the broker",
    )
    assert [failure.gateway for failure in view.failures] == ["gw0", "gw1"]
    assert [(event.event, event.reason) for event in fleet.events] == [("stopped", view.reason)]
    assert fleet.waiting_reason("gw5") == "the roll-out is stopped"


def test_gateway_that_stops_reporting_stops_the_rollout():
    """eclipse-hawkbit/hawkbit#693"""
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",), silent_s=3600))
    assert starters(fleet) == ["gw0"]
    fleet.report_phase("gw0", "installing")
    fleet.wait(3600)
    assert fleet.rollout().state == "running"
    fleet.wait(1)
    assert fleet.rollout().reason == "gw0 failed: no report for more than 60 min since its turn began"
    assert fleet.gateway("gw0").updates[0].phase == "failed"
    assert starters(fleet, TEN[1:]) == []


def test_success_during_a_server_outage_counts_once_reported():
    """See mendersoftware/mender#116. An operator decides whether the roll-out continues."""
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.wait(86_400)
    installed = Installed(kind="maps", name="meters", version="1.4", rollout=1)
    fleet.check_in(Report(gateway="gw0", group="plants", installed=(installed,)))
    assert (fleet.rollout().state, fleet.rollout().kept, fleet.rollout().failed) == ("stopped", 1, 0)


def test_gateway_that_reports_but_makes_no_progress_fails():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",), silent_s=600, watch_s=600))
    for _ in range(13):
        fleet.report_phase("gw0", "ready")
        fleet.wait(100)
    assert not fleet.may_start("gw0")
    assert fleet.rollout().reason == "gw0 failed: still ready after 20 min"
    assert fleet.rollout().failed == 1


def test_not_reporting_before_its_turn_is_not_a_failure():
    fleet = CoordinatedFleet(TEN[:2], rollout())
    assert fleet.may_start("gw0")
    fleet.report_phase("gw0", "kept")
    fleet.wait(86_400)
    assert (fleet.rollout().state, fleet.rollout().waiting) == ("running", 1)
    assert fleet.gateway("gw1").is_silent
    assert fleet.may_start("gw1")


def test_gateway_that_is_retrying_keeps_its_place():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.report_phase("gw0", "retrying")
    assert starters(fleet, reversed(TEN)) == ["gw0"]


def test_gateway_that_defers_before_trying_frees_its_place_and_starts_later():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.report_phase("gw0", "waiting")
    assert starters(fleet, TEN[1:]) == ["gw1"]
    fleet.report_phase("gw1", "kept")
    fleet.wait(1)
    assert fleet.may_start("gw0")
    assert fleet.rollout().failed == 0


def test_resume_ignores_earlier_failures_but_not_later_ones():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.report_phase("gw0", "failed")
    fleet.send_request("resume", rollout="1", why="its meter was unplugged")
    assert fleet.report_phase("gw0", "failed").start == ()
    assert starters(fleet, TEN[1:]) == ["gw1"]
    fleet.report_phase("gw1", "failed")
    assert fleet.rollout().state == "stopped"


def test_resume_with_retry_gives_failed_gateways_a_second_attempt():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    assert starters(fleet) == ["gw0"]
    fleet.report_phase("gw0", "failed", attempt=1)
    fleet.send_request("resume", rollout="1", retry="yes")
    for _ in range(2):  # the gateway reports the first attempt until the second has started
        assert fleet.report_phase("gw0", "failed", attempt=1).start == (Permit(rollout=1, attempt=2),)
    assert fleet.rollout().state == "running"
    fleet.report_phase("gw0", "failed", attempt=2)
    assert fleet.rollout().state == "stopped"


def test_cluster_members_update_one_at_a_time_and_only_if_all_are_online():
    fleet = CoordinatedFleet(TEN[:3], rollout())
    assert starters(fleet, TEN[:3], cluster="north") == ["gw0"]
    assert fleet.waiting_reason("gw1") == "gw0 of its cluster is being updated"
    fleet.report_phase("gw0", "kept", cluster="north")
    assert not fleet.may_start("gw1", cluster="north", away=(1,))
    assert fleet.waiting_reason("gw1") == "member 1 of its cluster is offline"
    assert starters(fleet, TEN[1:3], cluster="north") == ["gw1"]


def test_member_still_installing_a_replaced_rollout_blocks_its_cluster():
    fleet = CoordinatedFleet(TEN[:2], rollout(1))
    assert fleet.may_start("gw0", cluster="north")
    fleet.report_phase("gw0", "watching", cluster="north")
    fleet.publish(rollout(2, version="1.5"))
    assert not fleet.may_start("gw1", number=2, cluster="north")
    assert (fleet.rollout(1).state, fleet.rollout(1).under_way) == ("replaced", 1)
    assert not [key for key in fleet.store.records if key.startswith("turns/1/")]


def test_gateway_gets_one_update_at_a_time_with_the_release_first():
    fleet = CoordinatedFleet(["gw0"], rollout(1), rollout(2, kind="release", name="gateway"))
    ready = (Update(rollout=1, phase="ready"), Update(rollout=2, phase="ready"))
    assert fleet.report_phase("gw0", "ready", updates=ready).start == (Permit(rollout=2),)


def test_rollback_covers_updated_gateways_and_cluster_members_one_by_one():
    fleet = CoordinatedFleet(TEN[:4], rollout())
    for gateway in TEN[:3]:
        fleet.report_phase(gateway, "kept", cluster="north")
    fleet.send_request("return", rollout="#1", why="wrong scale")
    assert [fleet.report_phase(gateway, "kept", cluster="north").go_back for gateway in TEN[:3]] == [
        (1,),
        (),
        (),
    ]
    assert fleet.waiting_reason("gw2") == "gw0 of its cluster rolls back first"
    assert not fleet.may_start("gw3")
    for gateway in TEN[:3]:
        assert fleet.report_phase(gateway, "kept", cluster="north").go_back == (1,)
        fleet.report_phase(gateway, "returned", cluster="north")
    fleet.wait(1)
    assert (fleet.rollout().state, fleet.rollout().reason) == ("returned", "by vera: wrong scale")
    assert [line.did for line in fleet.send_request("audit")][-2:] == [
        "rolled back roll-out 1 (maps meters 1.4): wrong scale",
        "ended roll-out 1 (maps meters 1.4): all gateways were rolled back",
    ]


@pytest.mark.parametrize(
    ("action", "arguments", "refusal"),
    [
        ("return", {"rollout": "1"}, "does not allow the server to roll it back"),
        ("resume", {"rollout": "1"}, "roll-out 1 is running, expected stopped"),
        ("stop", {"rollout": "9"}, "found the roll-out '9', expected an existing roll-out number: 1"),
        ("stop", {}, "missing argument rollout"),
        ("stop", {"rollout": "1", "why": "x" * 501}, "at most 500"),
        ("shut-out", {"gateway": "nobody"}, "expected a member of this fleet"),
    ],
)
def test_invalid_actions_are_rejected_with_a_reason(action, arguments, refusal):
    fleet = CoordinatedFleet(TEN, rollout(may_return=False))
    with pytest.raises(FleetError, match=refusal):
        fleet.send_request(action, **arguments)
    assert fleet.rollout().state == "running"


def test_blocked_gateway_gets_nothing_and_is_not_waited_for():
    fleet = CoordinatedFleet(TEN[:2], rollout(stages=("1",)))
    assert starters(fleet, TEN[:2]) == ["gw0"]
    fleet.send_request("shut-out", gateway="gw0", why="stolen")
    with pytest.raises(FleetError, match="shut out"):
        fleet.report_phase("gw0", "kept")
    assert fleet.may_start("gw1")
    assert fleet.rollout().gateways == 1


def test_gateway_cannot_report_for_another_gateway_or_group():
    fleet = CoordinatedFleet(TEN, rollout())
    fleet.admit("ward", "hospital")
    with pytest.raises(FleetError, match="found a report from gw1, expected one from gw0"):
        run_sync(fleet.coordinator.check_in("gw0", Report(gateway="gw1", group="plants")))
    fleet.report_phase("ward", "failed")
    assert fleet.rollout().state == "running"
    assert "was never moved there" in fleet.gateway("ward").trouble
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


def test_stick_report_during_an_update_does_not_time_out():
    fleet = CoordinatedFleet(["gw0"], rollout())
    updates = (Update(rollout=1, phase="watching", attempt=1),)
    fleet.check_in(Report(gateway="gw0", group="plants", serial=1, updates=updates), by_stick=True)
    fleet.wait(86_400)
    assert fleet.rollout().state == "running"


def test_restarted_server_resumes_the_rollout():
    fleet = CoordinatedFleet(TEN, rollout(stages=("2",), failures_max=1))
    assert starters(fleet) == ["gw0", "gw1"]
    fleet.report_phase("gw0", "failed", reason="it hangs")
    before, audit = fleet.coordinator.view(), fleet.send_request("audit")
    fleet.restart()
    assert (fleet.coordinator.view(), fleet.send_request("audit")) == (before, audit)
    assert starters(fleet, TEN[2:]) == ["gw2"]


def test_unsaved_stop_is_derived_from_the_saved_failure_after_a_restart():
    fleet = CoordinatedFleet(TEN, rollout())
    running = fleet.store.records["rollouts/1"]
    fleet.report_phase("gw0", "failed")
    fleet.store.records["rollouts/1"] = running
    fleet.restart()
    assert starters(fleet, TEN[1:]) == []


def test_permit_is_not_granted_until_it_is_stored():
    fleet = CoordinatedFleet(TEN, rollout(stages=("1",)))
    fleet.store.is_failing = True
    for _ in range(2):
        with pytest.raises(StorageError):
            fleet.report_phase("gw0", "ready")
    fleet.store.is_failing = False
    assert fleet.may_start("gw0")
    fleet.restart()
    assert starters(fleet, TEN[1:]) == []


def test_unchanged_report_is_not_written():
    fleet = CoordinatedFleet(TEN, rollout())
    fleet.report_phase("gw0", "fetching", serial=1)
    writes = fleet.store.writes
    fleet.wait(900)
    fleet.report_phase("gw0", "fetching", serial=2, written_ms=5)
    assert fleet.store.writes == writes


def test_neighbours_are_sharing_gateways_of_the_same_site():
    fleet = CoordinatedFleet(TEN, rollout())
    for number, site in enumerate(["north", "north", "south", "north"]):
        fleet.report_phase(f"gw{number}", "fetching", site=site, shares_at=f"http://gw{number}")
    fleet.send_request("shut-out", gateway="gw3")
    assert fleet.report_phase("gw4", "fetching", site="north").neighbours == ("http://gw0", "http://gw1")


def test_rollouts_awaiting_approval_are_shown():
    fleet = CoordinatedFleet(TEN, rollout(1))
    fleet.awaiting = {"plants": GroupPlan(group="plants", rollouts=(rollout(1), rollout(2, name="pumps")))}
    fleet.publish(rollout(1))
    assert [pending.title for pending in fleet.coordinator.view().awaiting] == ["maps pumps 1.4"]


@reaches("gateway.fleet.server.coordinator.AUDIT_LINES_MAX")
def test_store_size_is_bounded_over_many_rollouts(monkeypatch):
    monkeypatch.setattr(coordinator, "AUDIT_LINES_MAX", 30)
    fleet = CoordinatedFleet(TEN)
    sizes = []
    for number in range(1, 121):
        fleet.publish(rollout(number))
        fleet.report_phase("gw0", "kept", number=number)
        sizes.append(len(fleet.store.records))
    assert sizes[60] == sizes[-1]
