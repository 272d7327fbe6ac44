"""Bridges write the newest value once, handle each target device independently, and never retry blindly."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.command import CommandResult, Outcome, RejectionCause
from gateway.core.point import Layout, Point, Value, ValueType
from gateway.core.snapshot import LatestReading
from gateway.pipeline.bridges.bridges import Bridges
from gateway.pipeline.bridges.comparison import TRIES_MAX
from gateway.pipeline.bridges.loop_detector import SUSPECT_AFTER
from gateway.pipeline.bridges.route import Bridge, Restore, Route, TargetKind
from tests.aio.memory import LoopClock
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

S = 1_000_000_000


class Commands:
    """A fake gatekeeper whose devices can be slow or offline."""

    def __init__(self) -> None:
        self.written: list[tuple[str, Value]] = []
        self.offline: set[str] = set()
        self.duration_s: dict[str, float] = {}
        self.results: list[CommandResult] = []
        self.written_ns = -1

    def offline_reason(self, device: str) -> str:
        return "no answer" if device in self.offline else ""

    async def command_automatically(
        self, device: str, tag: str, value: Value, *, issuer: str
    ) -> CommandResult:
        assert issuer.startswith("bridge:")
        await asyncio.sleep(self.duration_s.get(device, 0.01))
        self.written.append((f"{device}/{tag}", value))
        self.written_ns = LoopClock().monotonic_ns()
        return self.results.pop(0) if self.results else CommandResult(id="", outcome=Outcome.SENT)


RESULTS = {
    "sent": CommandResult(id="", outcome=Outcome.SENT),
    "unknown": CommandResult(id="", outcome=Outcome.UNKNOWN),
    "rejected": CommandResult(id="", outcome=Outcome.REJECTED),
    "busy": CommandResult(id="", outcome=Outcome.REJECTED, is_transient=True),
    "expired": CommandResult(id="", outcome=Outcome.EXPIRED),
}


class Rig:
    """A test rig with bridges from the points of one layout."""

    def __init__(self, *routes: Route) -> None:
        self.commands = Commands()
        self.tasks: list[asyncio.Task[None]] = []
        self.readings: dict[str, LatestReading] = {}
        self.clock = LoopClock()
        self.bridges = Bridges(
            commands=self.commands,
            read=self.read,
            device_has=self.device_has,
            clock=self.clock,
            launch=self.launch,
        )
        self.bridges.open()
        self.layout = Layout(device="a", scan="s", points=[SOURCE, OTHER])
        self.use(*routes)

    def use(self, *routes: Route) -> None:
        columns: dict[int, list[Route]] = {}
        for route in routes:
            columns.setdefault(self.layout.index[route.source.tag], []).append(route)
        self.bridges.set([Bridge("b", {self.layout: columns})])

    def launch(self, name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.append(asyncio.get_running_loop().create_task(work, name=name))

    def report(self, value: Value, quality: int = 0, *, tag: str = "x", **options: Any) -> None:
        column = self.layout.index[tag]
        batch = Batch(
            layout=self.layout, values=(value,), columns=(column,), quality=quality, received_ns=0, **options
        )
        self.bridges.offer(batch, "b")

    def read(self, device: str, tag: str) -> LatestReading | None:
        return self.readings.get(f"{device}/{tag}")

    def device_has(self, device: str, tag: str, value: Value) -> bool | None:
        reading = self.read(device, tag)
        if reading is None or reading.quality or reading.monotonic_ns <= self.commands.written_ns:
            return None
        return reading.value == value

    async def tick(self) -> None:
        while True:
            await asyncio.sleep(1)
            self.bridges.each_second()

    def scan(self, name: str, value: Value, quality: int = 0) -> None:
        """Simulate a scan that reads the target."""
        device, _, tag = name.partition("/")
        self.readings[name] = LatestReading(
            point=Point(device=device, tag=tag, type=ValueType.INT), value=value, quality=quality,
            received_ns=1, monotonic_ns=self.clock.monotonic_ns(), source_time_ns=None, scan="s", change=1,
        )  # fmt: skip

    def state(self) -> list[str]:
        return [active.state for active in self.bridges.active_routes.values()]


SOURCE = Point(device="a", tag="x", type=ValueType.INT)
OTHER = Point(device="a", tag="y", type=ValueType.INT)


def route_to(name: str, kind: ValueType = ValueType.INT, source: Point = SOURCE, **options: Any) -> Route:
    device, _, tag = name.partition("/")
    return Route(source=source, target=Point(device=device, tag=tag, type=kind, writable=True), **options)


def run_script(script: Callable[[Rig], Awaitable[None]], *routes: Route) -> Rig:
    async def main() -> Rig:
        rig = Rig(*routes)
        ticker = asyncio.create_task(rig.tick())
        await script(rig)
        for task in (ticker, *rig.tasks):
            task.cancel()
        return rig

    return run(main())


def test_only_the_newest_value_is_queued_for_a_slow_target() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.duration_s["b"] = 1.0
        for value in range(10):
            rig.report(value)
            await asyncio.sleep(0.05)
        await asyncio.sleep(5)
        assert rig.commands.written == [("b/t", 0), ("b/t", 9)]
        (level,) = rig.bridges.levels()
        assert (level.depth, level.limit, level.lost) == (0, 1, 8)

    run_script(script, route_to("b/t"))


def test_offline_target_blocks_no_other_and_gets_the_latest_value_on_return() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.offline.add("b")
        for value in (1, 2, 3):
            rig.report(value)
            await asyncio.sleep(1)
        assert rig.commands.written == [("c/t", 1), ("c/t", 2), ("c/t", 3)]
        assert rig.state() == ["waiting", "sent"]
        rig.commands.offline.clear()
        await asyncio.sleep(2)
        assert rig.commands.written[3:] == [("b/t", 3)]
        assert rig.state() == ["sent", "sent"]

    run_script(script, route_to("b/t"), route_to("c/t"))


def test_outdated_value_is_not_written_when_the_target_returns() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.offline.add("b")
        rig.report(1)
        rig.report(None, q.BAD | q.COMM_LOST)
        rig.commands.offline.clear()
        await asyncio.sleep(5)
        assert rig.commands.written == []
        assert rig.state() == ["held"]

    run_script(script, route_to("b/t"))


def test_nothing_is_written_before_the_bridges_are_opened() -> None:
    """At start-up, operators' substitute values are reported before any task may run."""

    async def script(rig: Rig) -> None:
        early = Bridges(
            commands=rig.commands,
            read=rig.read,
            device_has=rig.device_has,
            clock=rig.clock,
            launch=rig.launch,
        )
        early.set([Bridge("b", {rig.layout: {0: [route_to("b/t"), route_to("c/t")]}})])
        early.offer(Batch(layout=rig.layout, values=(5,), columns=(0,), received_ns=0), "b")
        await asyncio.sleep(1)
        assert not rig.tasks
        early.open()
        await asyncio.sleep(1)
        assert sorted(rig.commands.written) == [("b/t", 5), ("c/t", 5)]

    run_script(script)


@pytest.mark.parametrize(("takes_s", "passed_s"), [(0.2, 0.2), (5.0, 0.5)])
def test_close_waits_briefly_for_a_command_in_flight(takes_s: float, passed_s: float) -> None:
    async def script(rig: Rig) -> None:
        rig.commands.duration_s["b"] = takes_s
        rig.report(1)
        await asyncio.sleep(0)
        rig.report(2)
        began_s = asyncio.get_running_loop().time()
        await rig.bridges.close(within_s=0.5)
        assert asyncio.get_running_loop().time() - began_s == pytest.approx(passed_s)
        await asyncio.sleep(10)
        assert rig.commands.written == [("b/t", 1)]

    run_script(script, route_to("b/t"))


@pytest.mark.parametrize("end", ["bad", "reload"])
def test_busy_command_is_not_retried_once_it_is_outdated(end: str) -> None:
    async def script(rig: Rig) -> None:
        rig.commands.duration_s["b"] = 1.0
        rig.commands.results = [RESULTS["busy"]]
        rig.report(1)
        await asyncio.sleep(0.5)
        if end == "bad":
            rig.report(None, q.BAD)
        else:
            rig.use(route_to("c/t"))
        await asyncio.sleep(20)
        assert rig.commands.written == [("b/t", 1)], "asked once, and refused"
        assert rig.state() == (["held"] if end == "bad" else ["idle"])

    run_script(script, route_to("b/t"))


def test_a_source_that_goes_bad_during_its_command_is_held() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.duration_s["b"] = 1.0
        rig.report(1)
        await asyncio.sleep(0.5)
        rig.report(None, q.BAD)
        await asyncio.sleep(20)
        assert rig.state() == ["held"]

    run_script(script, route_to("b/t"))


def test_queued_value_expires() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.offline.add("b")
        rig.report(1)
        await asyncio.sleep(10)
        rig.commands.offline.clear()
        await asyncio.sleep(5)
        assert rig.commands.written == []
        assert rig.state() == ["expired"]

    run_script(script, route_to("b/t", within_ns=5 * S))


@pytest.mark.parametrize(
    ("route", "value", "quality", "written"),
    [
        (route_to("b/t"), 5, 0, 5),
        (route_to("b/t"), 5, q.UNCERTAIN | q.STALE, None),
        (route_to("b/t", takes_uncertain=True), 5, q.UNCERTAIN | q.STALE, 5),
        (route_to("b/t", takes_uncertain=True), None, q.BAD, None),
        (route_to("b/t", substitute=-1), None, q.BAD, -1),
        (route_to("b/t", substitute=-1), 5, q.UNCERTAIN, -1),
        (route_to("b/t", ValueType.FLOAT), 5, 0, 5.0),
    ],
)
def test_value_to_write_depends_on_quality(route: Route, value: Value, quality: int, written: Value) -> None:
    result = route.convert(value, quality)[0]
    assert result == written
    assert type(result) is type(written)


@pytest.mark.parametrize(("quality", "code"), [(0, 0), (q.UNCERTAIN | q.STALE, 1), (q.BAD | q.COMM_LOST, 2)])
def test_codes_of_the_quality_tag(quality: int, code: int) -> None:
    assert route_to("b/t").convert(5, quality)[1] == code
    assert route_to("b/ok", ValueType.BOOL).quality_value(code) is (code == 0)


def test_the_quality_is_written_when_it_changes_and_again_with_a_heartbeat() -> None:
    async def script(rig: Rig) -> None:
        for value, quality in ((1, 0), (2, 0), (2, q.UNCERTAIN), (3, q.UNCERTAIN), (3, q.UNCERTAIN)):
            rig.report(value, quality)
            await asyncio.sleep(1)
        assert [value for tag, value in rig.commands.written if tag == "b/ok"] == [0, 1, 1], (
            "the last one is a heartbeat"
        )

    run_script(script, route_to("b/t", quality=route_to("b/ok", repeats=True)))


def test_only_commands_that_were_never_sent_are_retried(caplog: pytest.LogCaptureFixture) -> None:
    async def script(rig: Rig) -> None:
        rig.commands.results = [
            CommandResult(id="", outcome=Outcome.REJECTED, reason="busy", is_transient=True),
            CommandResult(id="", outcome=Outcome.EXPIRED, reason="its time ran out"),
            CommandResult(id="", outcome=Outcome.UNKNOWN, reason="no answer"),
            CommandResult(id="", outcome=Outcome.REJECTED, reason="exception 4"),
        ]
        rig.report(1)
        await asyncio.sleep(20)
        assert rig.commands.written == [("b/t", 1)] * 3
        assert rig.state() == ["unknown"]
        rig.report(2)
        await asyncio.sleep(20)
        assert rig.commands.written == [("b/t", 1)] * 3 + [("b/t", 2)]
        assert rig.state() == ["rejected"]
        rig.report(3)
        await asyncio.sleep(1)
        assert rig.state() == ["sent"]

    with caplog.at_level(logging.INFO, "gateway.bridge"):
        run_script(script, route_to("b/t"))
    assert [record.message for record in caplog.records] == [
        "bridge cannot write to its target",
        "bridge can write to its target again",
    ]


def test_superseded_command_is_not_an_error_and_is_not_retried(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def script(rig: Rig) -> None:
        overtaken = CommandResult(id="", outcome=Outcome.REJECTED, cause=RejectionCause.OVERTAKEN)
        rig.commands.results = [overtaken]
        rig.report(1)
        await asyncio.sleep(20)
        assert rig.commands.written == [("b/t", 1)]
        (active,) = rig.bridges.active_routes.values()
        assert (active.state, active.error, active.replaced) == ("idle", "", 1)
        assert not caplog.records

    run_script(script, route_to("b/t"))


def test_read_back_decides_on_retry_after_an_unknown_outcome() -> None:
    async def script(rig: Rig) -> None:
        rig.scan("b/t", 0)
        rig.commands.results = [RESULTS["unknown"]]
        rig.report(1)
        await asyncio.sleep(5)
        assert rig.commands.written == [("b/t", 1)], "an earlier reading does not confirm the write"
        assert rig.state() == ["unknown"]
        rig.scan("b/t", 0)
        await asyncio.sleep(2)
        assert rig.commands.written == [("b/t", 1)] * 2, "it was not carried out"
        assert rig.state() == ["sent"]
        rig.commands.results = [RESULTS["unknown"]]
        rig.report(2)
        await asyncio.sleep(1)
        rig.scan("b/t", 2)
        await asyncio.sleep(20)
        assert rig.commands.written[2:] == [("b/t", 2)], "it was executed"
        assert rig.state() == ["verified"]
        assert all(task.done() for task in rig.tasks)

    run_script(script, route_to("b/t"))


def test_target_that_disconnects_during_a_command_is_read_back_on_return() -> None:
    async def script(rig: Rig) -> None:
        rig.scan("b/t", 0)
        rig.commands.results = [RESULTS["unknown"]]
        rig.report(1)
        await asyncio.sleep(0.5)
        rig.commands.offline.add("b")
        rig.scan("b/t", None, q.BAD | q.COMM_LOST)
        await asyncio.sleep(3600)
        assert len(rig.commands.written) == 1
        rig.commands.offline.clear()
        await asyncio.sleep(2)
        rig.scan("b/t", 0)
        await asyncio.sleep(2)
        assert rig.commands.written == [("b/t", 1)] * 2

    run_script(script, route_to("b/t"))


@reaches("gateway.pipeline.bridges.comparison.TRIES_MAX")
def test_retries_stop_at_the_limit_if_the_target_never_responds() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.results = [RESULTS["unknown"]] * 100
        rig.scan("b/t", 0)
        rig.report(1)
        for _ in range(300):
            await asyncio.sleep(1)
            rig.scan("b/t", 0)
        assert rig.commands.written == [("b/t", 1)] * TRIES_MAX
        assert rig.state() == ["unknown"]
        rig.report(2)
        await asyncio.sleep(0.5)
        assert rig.commands.written[-1] == ("b/t", 2)

    run_script(script, route_to("b/t"))


def test_busy_tag_does_not_block_other_tags_of_its_device() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.results = [
            CommandResult(id="", outcome=Outcome.REJECTED, reason="busy", is_transient=True)
        ]
        rig.report(1)
        rig.report(2, tag="y")
        await asyncio.sleep(0.5)
        assert rig.commands.written == [("b/t", 1), ("b/u", 2)]
        assert [active.error for active in rig.bridges.active_routes.values()] == ["busy", ""]
        await asyncio.sleep(1)
        assert rig.commands.written[2:] == [("b/t", 1)]
        assert [active.error for active in rig.bridges.active_routes.values()] == ["", ""]

    run_script(script, route_to("b/t"), route_to("b/u", source=OTHER))


def test_events_are_always_written_and_poll_responses_only_on_change() -> None:
    async def script(rig: Rig) -> None:
        for cause in (BatchCause.EVENT, BatchCause.EVENT, BatchCause.INTERROGATION, BatchCause.INTEGRITY):
            rig.report(1, kind=BatchKind.EVENT, cause=cause)
            await asyncio.sleep(1)
        assert rig.commands.written == [("b/t", 1)] * 2
        rig.report(2, kind=BatchKind.EVENT, cause=BatchCause.INTERROGATION)
        await asyncio.sleep(1)
        assert rig.commands.written[2:] == [("b/t", 2)]

    run_script(script, route_to("b/t"))


def test_reload_keeps_the_queued_values_of_an_unchanged_route() -> None:
    async def script(rig: Rig) -> None:
        rig.commands.offline = {"b", "c"}
        rig.report(1)
        rig.use(route_to("b/t"), route_to("d/t"))
        rig.commands.offline.clear()
        await asyncio.sleep(2)
        assert rig.commands.written == [("b/t", 1)]
        rig.report(2)
        await asyncio.sleep(1)
        assert rig.commands.written[1:] == [("b/t", 2), ("d/t", 2)]

    run_script(script, route_to("b/t"), route_to("c/t"))


def test_feedback_loop_stops_its_bridge(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def script(rig: Rig) -> None:
        """Simulate a controller that increments each value written to it."""
        count = 0
        rig.report(0)
        for _ in range(3000):
            await asyncio.sleep(0.1)
            if len(rig.commands.written) > count:
                count = len(rig.commands.written)
                value = rig.commands.written[-1][1]
                assert isinstance(value, int)
                rig.report(value + 1)
        assert rig.state() == ["loop"]
        assert SUSPECT_AFTER < len(rig.commands.written) < SUSPECT_AFTER + 10
        rig.use(route_to("b/t"))
        rig.report(7)
        await asyncio.sleep(1)
        assert rig.commands.written[-1] == ("b/t", 7), "a reload gives it another chance"

    run_script(script, route_to("b/t"))
    assert "feedback loop from its target to its source" in caplog.text


@pytest.mark.parametrize(
    "route",
    [
        route_to("b/t", has_feedback=True),
        route_to("b/t", ValueType.BOOL),
    ],
)
def test_control_loop_is_never_delayed(route: Route) -> None:
    """This applies where the source is allowed to react, and to states, such as a pump that is switched by a
    level.
    """

    async def script(rig: Rig) -> None:
        for step in range(1000):
            rig.report(step % 2)
            await asyncio.sleep(0.1)
            assert len(rig.commands.written) == step + 1

    run_script(script, route)


def test_no_task_runs_while_no_value_is_queued() -> None:
    async def script(rig: Rig) -> None:
        rig.report(1)
        await asyncio.sleep(1)
        assert all(task.done() for task in rig.tasks)

    run_script(script, route_to("b/t"))


STEPS = st.one_of(
    st.tuples(st.just("report"), st.integers(0, 3)),
    st.tuples(st.just("answer"), st.sampled_from(sorted(RESULTS))),
    st.tuples(st.just("away"), st.booleans()),
    st.tuples(st.just("wait"), st.integers(1, 3000)),
)


@given(steps=st.lists(STEPS, max_size=60), takes_ms=st.integers(0, 500))
def test_target_always_ends_with_the_newest_value_and_gets_no_duplicates(
    steps: list[tuple[str, Any]], takes_ms: int
) -> None:
    """A command is retried only if it was never sent, and the last value reported is the last one written."""

    async def script(rig: Rig) -> None:
        rig.commands.duration_s["b"] = takes_ms / 1000
        reported: list[int] = []
        for kind, value in steps:
            if kind == "report":
                reported.append(value)
                rig.report(value)
            elif kind == "answer":
                rig.commands.results.append(RESULTS[value])
            elif kind == "away":
                rig.commands.offline = {"b"} if value else set()
            else:
                await asyncio.sleep(value / 1000)
        rig.commands.offline.clear()
        await asyncio.sleep(100)
        written = [value for _target, value in rig.commands.written]
        assert written[-1:] == reported[-1:]
        (active,) = rig.bridges.active_routes.values()
        final = sum(active.outcomes.values())
        assert final <= len(reported), "no more commands than reports, but for those that were never sent"
        assert active.state not in {"waiting", "held"}
        assert all(task.done() for task in rig.tasks)

    run_script(script, route_to("b/t", restore=Restore.NEVER))


def test_historical_values_are_not_written() -> None:
    async def script(rig: Rig) -> None:
        rig.report(1)
        await asyncio.sleep(1)
        rig.report(7, kind=BatchKind.EVENT, cause=BatchCause.HISTORY)
        await asyncio.sleep(1)
        assert rig.commands.written == [("b/t", 1)]

    run_script(script, route_to("b/t"))


def test_an_edge_that_meets_a_busy_target_is_retried_before_later_edges() -> None:
    async def script(rig: Rig) -> None:
        rig.report(0)
        await asyncio.sleep(1)
        rig.commands.written.clear()
        rig.commands.results.append(
            CommandResult(id="", outcome=Outcome.REJECTED, is_transient=True, cause=RejectionCause.BUSY)
        )
        rig.report(1)
        rig.report(0)
        await asyncio.sleep(5)
        rejected, *executed = (value for _, value in rig.commands.written)
        assert (rejected, executed) == (True, [True, False])

    run_script(script, replace(route_to("b/t", ValueType.BOOL), kind=TargetKind.SWITCH))
