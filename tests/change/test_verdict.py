"""Which differences between two snapshots cause a rollback, and which do not."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from gateway.change.baseline import Baseline
from gateway.change.evaluation import ChangeEvaluation, Outcome, Verdict
from gateway.change.snapshot import (
    CONSOLE,
    ComponentSnapshot,
    DeviceSnapshot,
    GatewaySnapshot,
    Reach,
)
from gateway.core.health.client_log import RECENT_NS, ClientLog
from gateway.core.health.components import ListenerAccess
from gateway.fleet.probes import FLEET_PROXY, FLEET_SERVER

SCADA = "10.0.0.5"


def snapshot(components: dict[str, Any] | None = None, good: str = "", bad: str = "", **more: Any) -> Any:
    return GatewaySnapshot(
        pid=1,
        started="",
        configuration="",
        tags=frozenset(f"{good} {bad}".split()),
        good=frozenset(good.split()),
        components={"service/process": ComponentSnapshot(), **(components or {})},
        **more,
    )


def start(before: GatewaySnapshot) -> ChangeEvaluation:
    stored = msgspec.json.decode(msgspec.json.encode(Baseline.from_snapshot(before)), type=Baseline)
    return ChangeEvaluation(stored, healthy_s=0, unhealthy_max_s=120, now_s=0)


def verdict_for(before: GatewaySnapshot, after: GatewaySnapshot) -> Verdict:
    verdict = start(before).evaluate(120, after)
    assert verdict.outcome is (Outcome.ROLL_BACK if verdict.reasons else Outcome.KEEP)
    return verdict


def component(state: str = "ok", settings: str = "old", **more: Any) -> ComponentSnapshot:
    return ComponentSnapshot(state=state, settings=settings, **more)


def peer(reach: Reach, settings: str = "old", **more: Any) -> ComponentSnapshot:
    return component(settings=settings, reach=reach, **more)


def server(settings: str = "new", **entrance: Any) -> ComponentSnapshot:
    return component(
        settings=settings, entrance=ListenerAccess(**{"host": "0.0.0.0", "port": 502, **entrance})
    )


@pytest.mark.parametrize(
    ("good", "bad", "subjects"),
    [
        ("door/open", "main/u main/i dead/x", ("device main",)),  # renamed, with a wrong address
        ("door/open", "meter/volts meter/amps dead/x", ("device meter",)),
        ("door/open new/a new/b", "main/u main/i dead/x", ("device main",)),  # new tags do not hide a loss
        ("door/open", "main/u", ("device main",)),  # neither does removing dead ones
        ("door/open main/u main/i", "dead/x", ()),
        ("door/open main/u main/i", "dead/x unwired/u unwired/i", ()),
        ("door/open meter/u meter/i", "dead/x unwired/u", ()),
        ("door/open", "dead/x", ()),
        ("door/open", "still-dead/x", ()),
    ],
)
def test_good_tags_replaced_by_bad_ones_are_a_loss(good: str, bad: str, subjects: tuple[str, ...]) -> None:
    before = snapshot(good="door/open meter/u meter/i", bad="dead/x")
    assert verdict_for(before, snapshot(good=good, bad=bad)).subjects == subjects


REACHED, FAILED = peer(Reach.REACHED), peer(Reach.FAILED)
LOST = peer(Reach.FAILED, "new")
LAB, PAGER = "destination/lab", "recipient/pager"


@pytest.mark.parametrize(
    ("before", "after", "fault"),
    [
        ({LAB: REACHED}, {LAB: LOST}, "destination lab cannot be reached"),
        ({LAB: REACHED}, {LAB: FAILED}, ""),  # it went down with unchanged settings
        ({LAB: FAILED}, {LAB: LOST}, ""),
        ({LAB: FAILED}, {LAB: peer(Reach.FAILED, pending=1, reason="refused")}, ""),
        ({LAB: REACHED}, {"destination/lis": LOST}, "destination lis cannot be reached"),
        ({LAB: REACHED}, {LAB: REACHED, "destination/new": LOST}, ""),
        (
            {LAB: component(driver="a")},
            {LAB: component("down", "")},
            "",
        ),  # removed, with documents still queued
        ({LAB: component(driver="a")}, {"destination/new": component("down", driver="b")}, ""),
        (
            {LAB: component()},
            {LAB: component(pending=1, reason="no ACK")},
            "destination lab is failing: no ACK",
        ),
        (
            {LAB: component()},
            {LAB: component("degraded", "new", reason="3 dead-lettered")},
            "destination lab is degraded",
        ),
        ({LAB: component()}, {LAB: component("degraded")}, ""),
        ({LAB: component()}, {LAB: component("standby", "new")}, ""),
        ({PAGER: REACHED}, {PAGER: LOST}, "recipient pager cannot be reached"),
        (
            {"link/plc": component()},
            {"link/plc": component("degraded", "new")},
            "",
        ),  # degraded by a new device
        ({"link/plc": component("degraded")}, {"link/plc": component("down", "new")}, "link plc is down"),
        ({"uplink/a": component()}, {"uplink/a": component("starting", "new")}, "uplink a is starting"),
        ({"index/a": component()}, {"index/a": component("down")}, "index a is down"),
        ({}, {"task/a": component("degraded")}, "task a is crashing"),
        ({CONSOLE: component()}, {}, "the console is not running"),
        ({FLEET_SERVER: REACHED}, {FLEET_SERVER: FAILED}, ""),
        ({FLEET_SERVER: REACHED}, {FLEET_SERVER: LOST}, "path to the fleet server fails"),
        ({FLEET_SERVER: FAILED}, {FLEET_SERVER: LOST, FLEET_PROXY: REACHED}, ""),
        (
            {FLEET_SERVER: FAILED},
            {FLEET_SERVER: LOST, FLEET_PROXY: LOST},
            "path to the fleet's proxy is failing",
        ),
        ({FLEET_PROXY: FAILED}, {FLEET_PROXY: FAILED}, ""),
        ({}, {FLEET_SERVER: FAILED, FLEET_PROXY: FAILED}, ""),  # an earlier release did not probe them
    ],
)
def test_component_that_worked_before_must_still_work(before: Any, after: Any, fault: str) -> None:
    assert verdict_for(snapshot(before), snapshot(after)).reason[: len(fault) or None] == fault


@pytest.mark.parametrize(
    ("after", "obstacle"),
    [
        (server(), ""),  # the client is idle
        (server(allow=("10.0.0.0/24",)), ""),
        (server(allow=("10.0.1.0/24", "::1/128")), "not in `allow`"),
        (server(port=503), "the port has changed from 502 to 503"),
        (server(port=503, clients={SCADA: "10.0.0.1"}), ""),
        (server(host="10.0.0.1"), ""),
        (server(host="127.0.0.1"), "now listens on 127.0.0.1"),
        (server(medium="tls"), "now expects tls"),
        (server(refused={SCADA: "TLS handshake failed"}), "TLS handshake failed"),
        (server("old", refused={SCADA: "no valid request"}), ""),
    ],
)
@pytest.mark.parametrize("name", ["server/hmi", "server/renamed"])
def test_client_must_not_be_locked_out(name: str, after: ComponentSnapshot, obstacle: str) -> None:
    before = snapshot({"server/hmi": server("old", clients={SCADA: "10.0.0.1"})})
    reason = verdict_for(before, snapshot({name: after})).reason
    assert obstacle in reason if obstacle else not reason


def test_client_log_expires_entries_and_is_bounded() -> None:
    log = ClientLog("::", 502, medium="tcp")
    log.record_served(SCADA, "10.0.0.1", 0)
    for host in (SCADA, *(f"10.1.{number // 256}.{number % 256}" for number in range(1000))):
        log.record_rejection(host, "no")
    assert log.entrance({}, RECENT_NS).clients == {SCADA: "10.0.0.1"}
    assert not log.entrance({}, RECENT_NS + 1).clients
    assert log.entrance({}, RECENT_NS + 1).served == (SCADA,)
    assert len(log.entrance({}, 0).refused) == 256


@pytest.mark.parametrize(
    "trying",
    [
        snapshot({LAB: peer(Reach.PENDING, "new")}),
        snapshot({"link/new": component("starting")}),
        snapshot({"link/new": component()}, devices={"a": DeviceSnapshot(link="new", state="unknown")}),
    ],
)
def test_first_attempts_are_awaited_for_a_limited_time(trying: GatewaySnapshot) -> None:
    trial = start(snapshot({LAB: REACHED}))
    verdicts = [trial.evaluate(second, trying) for second in (0, 59, 60)]
    assert [verdict.outcome for verdict in verdicts] == [Outcome.WAITING, Outcome.WAITING, Outcome.KEEP]
    assert len(verdicts[0].awaited) == 1


@pytest.mark.parametrize(("delivered", "is_lost"), [(900, True), (10, False)])
def test_a_destination_must_get_its_usual_share(delivered: int, is_lost: bool) -> None:
    def after(accepted: int, settings: str = "new") -> GatewaySnapshot:
        return snapshot(
            {"source/ward": component(progress=accepted), LAB: component("ok", settings, progress=delivered)}
        )

    trial = start(after(1000, "old"))
    assert not trial.evaluate(1, after(1000)).reason
    assert bool(trial.evaluate(2, after(1020)).reason) == is_lost


@pytest.mark.parametrize("subject", ["link plc", "device a"])
def test_operator_can_accept_a_loss(subject: str) -> None:
    devices = {"a": DeviceSnapshot(link="plc", state="ok")}
    trial = start(snapshot({"link/plc": component()}, good="a/x", devices=devices))
    after = snapshot({"link/plc": component("down")}, bad="a/x", devices=devices)
    assert trial.evaluate(1, after).subjects == ("device a", "link plc")
    trial.waive([subject])
    assert trial.evaluate(2, after).outcome is Outcome.KEEP


def test_baseline_of_an_earlier_release_is_evaluated_by_its_fields() -> None:
    baseline = msgspec.json.decode(b'{"run": "1 x", "good": ["a/x"], "is_well": true}', type=Baseline)
    trial = ChangeEvaluation(baseline, healthy_s=0, unhealthy_max_s=90, now_s=0)
    assert trial.evaluate(1, snapshot(bad="a/x")).reason.startswith("0 tags are good, down from 1")
    assert trial.evaluate(2, snapshot({LAB: component("down")}, good="a/x")).outcome is Outcome.KEEP


@pytest.mark.parametrize(
    ("is_busy", "arrived", "delivered", "outcome"),
    [(True, 2, 0, "waiting"), (True, 2, 1, "keep"), (True, 10, 0, "worse"), (False, 0, 0, "keep")],
)
def test_a_changed_route_of_a_busy_destination_waits_for_a_document(
    is_busy: bool, arrived: int, delivered: int, outcome: str
) -> None:
    def counted(source: int, lab: int, settings: str) -> GatewaySnapshot:
        destination = component(settings=settings, progress=lab, is_busy=is_busy)
        return snapshot({"source/ward": component(progress=source), LAB: destination})

    trial = start(counted(50, 50, "old"))
    trial.evaluate(1, counted(50, 50, "new"))
    verdict = trial.evaluate(2, counted(50 + arrived, 50 + delivered, "new"))
    assert ("worse" if verdict.reasons else verdict.outcome) == outcome


def test_a_starting_uplink_is_awaited_with_its_reason() -> None:
    after = snapshot({"uplink/new": component("starting", reason="connection refused")})
    verdict = start(snapshot({"uplink/old": component("down")})).evaluate(1, after)
    assert verdict.awaited == ("uplink new is starting: connection refused",)


@pytest.mark.parametrize(("is_waiting", "outcome"), [(True, Outcome.KEEP), (False, Outcome.WAITING)])
def test_device_that_sends_rarely_is_not_awaited(is_waiting: bool, outcome: Outcome) -> None:
    links = {"link/sensors": component()}
    before = snapshot(links, good="a/x", devices={"a": DeviceSnapshot(link="sensors", state="ok")})
    silent = DeviceSnapshot(link="sensors", state="unknown", is_waiting=is_waiting)
    after = snapshot(links, bad="a/x", devices={"a": silent})
    assert start(before).evaluate(1, after).outcome is outcome
    assert verdict_for(before, after).subjects == (() if is_waiting else ("device a",))


def test_a_link_that_reopens_is_awaited_only_during_the_first_attempt() -> None:
    evaluation = start(snapshot({"link/plc": component()}, good="a/x b/x"))
    neutral = {"a/x": "not_read_yet", "b/x": "disabled"}
    reopening = snapshot({"link/plc": component("starting")}, bad="a/x b/x", neutral=neutral)
    awaited = ("no first reading of a yet", "link plc is starting")
    assert evaluation.evaluate(1, reopening) == Verdict(Outcome.WAITING, awaited=awaited)
    assert evaluation.evaluate(120, reopening).outcome is Outcome.ROLL_BACK


@pytest.mark.parametrize("neutral", [{}, {"b/x": "not_implemented"}])
def test_an_unread_tag_does_not_hide_the_loss_of_another(neutral: dict[str, str]) -> None:
    after = snapshot(bad="a/x b/x", neutral={"a/x": "not_read_yet", **neutral})
    assert "device b" in start(snapshot(good="a/x b/x")).evaluate(1, after).subjects
