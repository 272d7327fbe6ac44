"""The state that a gateway reports for a roll-out, and when it sends a request to its installer."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from gateway.core.contracts.firmware import FirmwareState, FirmwareStep, FirmwareWait
from gateway.fleet.agent.decisions import ClusterSeat, record_request
from gateway.fleet.agent.memory import InboxContents, Memory
from gateway.fleet.agent.observed import observe
from gateway.fleet.agent.reporting import stamp_report
from gateway.fleet.agent.views import AgentView
from gateway.fleet.report import (
    WAIT_S_MAX,
    WINDOW_WAIT_S_MAX,
    BoardImage,
    Installed,
    Orders,
    Permit,
    Report,
    Update,
    Wait,
)
from gateway.fleet.trust.verified import Offer
from gateway.fleet.updates.install_request import InstallerStatus, InstallRequest, SuspendedJob, board_mark
from tests.fleet.agent.decision_rig import MONDAY_MS, SUNDAYS, Case
from tests.fleet.coordinated_fleet import CoordinatedFleet, rollout
from tests.support.declared_limits import reaches

STAGED = rollout(stages=("1", "all"))


def install(number: int = 1, **fields: Any) -> InstallRequest:
    return InstallRequest(action="install", rollout=number, **fields)


def test_only_the_gateway_with_a_permit_starts() -> None:
    fleet, first, second = CoordinatedFleet(["a", "b"], STAGED), Case(STAGED), Case(STAGED)
    assert first.request() is first.request(is_unreached=True) is None
    assert (first.check_in(fleet, "a"), second.check_in(fleet, "b")) == (install(), None)


def test_server_reports_the_time_until_a_later_stage() -> None:
    fleet = CoordinatedFleet(["a", "b"], rollout(stages=("1", "all"), pause_s=86_400))
    assert fleet.report_phase("b", "fetching").turn_in_s == {}
    assert fleet.may_start("a")
    assert fleet.report_phase("b", "fetching").turn_in_s == {1: 86_400}
    fleet.report_phase("a", "kept")
    fleet.wait(400)
    assert fleet.report_phase("b", "waiting").turn_in_s == {1: 86_000}


def test_unstaged_rollout_starts_offline_unless_the_server_withheld_it() -> None:
    case = Case(rollout())
    assert case.request() is None  # the agent contacts the server first
    assert case.request(is_unreached=True) == install()
    assert case.request(Orders()) is None
    assert case.request(is_unreached=True) is None
    assert Case(rollout(), cluster=ClusterSeat()).request(is_unreached=True) is None


def test_stick_or_web_server_needs_no_permit_but_respects_the_window() -> None:
    assert Case(STAGED, is_paired=False).request() == install()
    case = Case(rollout(stages=("1",), windows=SUNDAYS))
    case.notes[1].is_imported = True
    assert (case.statuses, case.request()) == (
        ["waiting: its window opens on Sun 2027-01-03 02:00 UTC"],
        None,
    )
    case.change(now_ms=MONDAY_MS - 22 * 3_600_000)
    assert case.request() == install()


def test_operator_overrides_stage_and_window_but_not_the_start_time() -> None:
    case = Case(rollout(stages=("1",), windows=SUNDAYS, not_before_ms=MONDAY_MS + 60_000))
    case.notes[1].demanded_by = "anna"
    assert case.request() is None
    case.change(now_ms=MONDAY_MS + 60_000)
    assert case.request() == install(by="anna")


@pytest.mark.parametrize("phase", ["failed", "refused"])
def test_failed_update_is_retried_only_with_a_higher_attempt_number(phase: str) -> None:
    fleet, case = CoordinatedFleet(["a", "b"], STAGED), Case(STAGED)
    assert case.check_in(fleet, "a") == install()
    case.set_installer_phase(phase)
    case.change(now_ms=MONDAY_MS + 10**9)
    assert case.request(Orders(start=(Permit(rollout=1),))) is None
    assert (case.check_in(fleet, "a"), case.statuses) == (None, [phase])
    fleet.send_request("resume", rollout="1", retry="yes")
    assert case.check_in(fleet, "a") == install(attempt=2)


def test_retrying_update_becomes_ready_after_an_increasing_backoff() -> None:
    case = Case(rollout(), is_paired=False)
    for requests, pause_s in ((1, 600), (2, 1200), (30, 86_400)):
        case.notes[1].requests = requests
        case.set_installer_phase("retrying")
        case.change(now_ms=case.situation.now_ms + 1000 * pause_s - 1)
        assert (case.statuses, case.request()) == (["retrying"], None)
        case.change(now_ms=case.situation.now_ms + 1)
        assert case.request() == install()


def test_updates_install_one_at_a_time_ordered_by_kind() -> None:
    case = Case(rollout(1, kind="firmware"), rollout(2, kind="release"), is_paired=False)
    assert case.request() == install(2)
    case.set_installer_phase("watching", 2)
    assert case.request() is None
    case.change(
        installer=InstallerStatus(installed=(Installed(kind="release", name="r", version="2", rollout=2),))
    )
    assert (case.statuses, case.request()) == (["kept", "ready"], install(1))


def test_update_waits_only_for_its_dependencies() -> None:
    release, maps = rollout(1, kind="release", name="gw", windows=SUNDAYS), rollout(2, windows=SUNDAYS)
    configuration = rollout(3, kind="configuration")
    assert Case(release, configuration, needs="1.0").statuses[1] == "ready"
    assert (
        Case(release, configuration, needs="1.4").statuses[1]
        == "waiting: release gw 1.4 must be installed first"
    )
    assert Case(maps, configuration).statuses[1] == "ready"  # the installer checks whether it needs them


def test_rollback_applies_to_an_installed_update_which_is_not_reinstalled() -> None:
    case, orders = Case(rollout()), Orders(go_back=(1,))
    assert case.request(orders) is None
    for phase in ("watching", "kept"):
        case.set_installer_phase(phase)
        assert case.request(orders) == InstallRequest(action="go_back", rollout=1)
    case.set_installer_phase("returned")
    case.change(is_paired=False)
    assert case.request(orders) is None


def test_update_dropped_from_the_plan_is_reported_only_while_in_progress() -> None:
    case = Case(rollout(2), is_paired=False)
    case.set_installer_phase("watching", 1)
    assert (case.statuses, case.request()) == (["watching", "ready"], None)
    case.set_installer_phase("failed", 1)
    assert case.statuses == ["ready"]


def test_operator_can_install_a_pair_outside_its_window() -> None:
    case = Case(rollout(1, windows=SUNDAYS), rollout(2, kind="configuration", windows=SUNDAYS))
    case.notes[1].demanded_by = case.notes[2].demanded_by = "anna"
    record_request(case.situation, case.request())
    waiting = Update(rollout=1, attempt=1, phase="waiting", cause=Wait.PREREQUISITE, since_ms=MONDAY_MS)
    case.change(installer=InstallerStatus(updates=(waiting,)))
    assert case.request() == install(2, by="anna", together=(Permit(rollout=1),))


def test_rollback_order_outlives_its_rollout_and_the_connection() -> None:
    memory = Memory()
    memory.remember(Orders(go_back=(1,)))
    memory.remember(Orders())
    case = Case(go_back=memory.go_back)
    case.set_installer_phase("kept")
    assert case.request(is_unreached=True) == InstallRequest(action="go_back", rollout=1)
    assert Case(rollout(), recalled=(1,)).request(is_unreached=True) is None


def test_waiting_firmware_blocks_nothing_and_restarts_only_with_a_permit() -> None:
    board = FirmwareState(step=FirmwareStep.STAGED, wait=FirmwareWait.CONDITION)
    job = SuspendedJob(
        rollout=1, slot="firmware meters", since_ms=MONDAY_MS - 9000, boards={"b": board_mark(board)}
    )
    waiting = Update(rollout=1, attempt=1, phase="waiting", cause=Wait.CONDITION)
    status = InstallerStatus(updates=(waiting,), suspended=(job,))
    case = Case(rollout(1, kind="firmware"), rollout(2), installer=status, boards={"b": board})
    first, second = (Orders(start=(Permit(rollout=number),)) for number in (1, 2))
    assert (case.request(first), case.request(second)) == (None, install(2))
    case.change(boards={"b": replace(board, wait=FirmwareWait.GO_AHEAD)})
    assert (case.request(Orders()), case.request(first)) == (None, install(1))
    case.change(recalled=(1,))
    assert case.request(first) == InstallRequest(action="go_back", rollout=1)
    case.change(recalled=(), offers=())
    assert case.request(first) == InstallRequest(action="refresh", rollout=1, is_withdrawn=True)


@reaches("gateway.fleet.report.WAIT_S_MAX")
@pytest.mark.parametrize(("cause", "limit_s"), [(Wait.DEVICE, WAIT_S_MAX), (Wait.WINDOW, WINDOW_WAIT_S_MAX)])
def test_long_wait_needs_attention_despite_retries(cause: Wait, limit_s: int) -> None:
    report, waiting = None, Update(rollout=1, phase="waiting", cause=cause, reason="why", is_tried=True)
    for at_ms, update in enumerate((waiting, replace(waiting, phase="ready", cause=""), waiting), MONDAY_MS):
        report = stamp_report(report, Report(gateway="a", group="plants", updates=(update,)), at_ms)
    view, end_ms = AgentView(report=report), MONDAY_MS + 1000 * limit_s
    assert (view.warnings(end_ms - 1), view.warnings(end_ms)) == ([], ["roll-out 1 is still waiting: why"])


@pytest.mark.parametrize("device", ["updated", "added later"])
@pytest.mark.parametrize(
    ("version", "image", "is_drifted"), [("2", "aa", False), ("2", "bb", True), ("", "", False)]
)
def test_report_has_the_running_image(device: str, version: str, image: str, is_drifted: bool) -> None:
    status = InstallerStatus(
        installed=(Installed(kind="firmware", name="boiler", version="2"),),
        boards=(BoardImage(device="updated", firmware="boiler", version="2", image="aa"),),
    )
    observed = observe(
        status, {device: FirmwareState(version=version, image_hash=image)}, (), {device: "boiler"}
    )
    assert (observed.boards[0].image, observed.installed[0].is_drifted) == (image, is_drifted)


def test_incomplete_download_reports_the_reason() -> None:
    case = Case(rollout(), postponed={1: "later"})
    for stock, status in (
        (None, "fetching"),
        (InboxContents(), "waiting: later"),
        (InboxContents(trouble="no line"), "waiting: no line"),
        (InboxContents(trouble="altered", is_refused=True), "refused: altered"),
    ):
        case.notes[1].stock = stock
        assert (case.statuses, case.request(Orders(start=(Permit(rollout=1),)))) == ([status], None)
    assert Case(rollout(), offers=(Offer(rollout(), None, "x" * 9000),)).statuses == [
        "refused: " + "x" * 2000
    ]
    assert Case(rollout(), expires_ms=MONDAY_MS).statuses == [
        "waiting: the repository's signatures have expired"
    ]


def test_cluster_members_without_a_server_never_update_concurrently() -> None:
    cases = [Case(rollout(), is_paired=False, cluster=ClusterSeat(position=at, members=3)) for at in range(3)]
    may_begin: list[list[int]] = [[], [], []]
    for time_s in range(0, 5400, 20):
        for case, times_s in zip(cases, may_begin, strict=True):
            case.change(now_ms=MONDAY_MS + 1000 * time_s)
            times_s += [time_s] * bool(case.request())
    apart_s = [abs(a - b) for at in range(3) for a in may_begin[at] for b in may_begin[at - 1]]
    assert all(may_begin)
    assert min(apart_s) > 600 + 200
    away = Case(rollout(), is_paired=False, cluster=ClusterSeat(members=3, away=(2,)))
    assert away.statuses == ["waiting: member 2 of its cluster is unreachable"]
