"""A configured bridge keeps its target up to date, converts by kind, and never operates equipment twice."""

from __future__ import annotations

import asyncio

import pytest

from gateway.config.load import check, load
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.command import Command, CommandResult, Outcome
from gateway.core.matching.layout_index import LayoutIndex
from gateway.features.explain.downstream import downstream_steps
from gateway.pipeline.bridges.active_route import EDGES_MAX
from gateway.pipeline.bridges.bridges import Bridges
from gateway.pipeline.bridges.comparison import TRIES_MAX
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.times.source_times import TimePolicy
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.bridges import compile_bridges
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.aio.memory import LoopClock
from tests.simulation.gateway.machine import Machine
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

LOST = q.BAD | q.COMM_LOST
SITE = """
version: 1
gateway: {name: g}
links:
  station: {driver: iec104, host: 127.0.0.1}
  outstation: {driver: dnp3, host: 127.0.0.1}
  broker: {driver: mqtt, url: "mqtt://127.0.0.1"}
  server: {driver: opcua, url: "opc.tcp://127.0.0.1", security: none}
templates:
  t:
    defaults: {write: {}}
    tags:
      number: {at: 1, type: scaled}
      switch: {at: 2, type: single}
      double: {at: 3, type: double}
      step: {at: 4, type: step}
      pulse: {at: 5, type: single, write: {qualifier: 1}}
      ok: {at: 6, type: scaled}
devices:
  a: {link: station, common_address: 1, use: t}
  b: {link: station, common_address: 2, use: t}
  o: {link: outstation, remote: 10, tags: {input: {at: "bi:0"}}}
  c:
    tags:
      alone: {expr: not not a/switch, result: bool}
      group: {expr: "any(a/switch, o/input)"}
      untimed: {expr: not not o/input, result: bool}
  m: {link: broker, topic: m, tags: {field: {type: bool}}}
  u:
    link: server
    tags:
      dose: {at: /P/Dose, type: int, call: [value], write: {}}
      start: {at: /P/Start, type: bool, call: [], write: {}}
bridge:
"""


def compiled_bridge(folder, source, target, keys=""):
    source, target = source if "/" in source else f"a/{source}", target if "/" in target else f"b/{target}"
    (folder / "gateway.yaml").write_text(f"{SITE}  - {{from: {source}, to: {target}, {keys}}}")
    return compile_site(load(folder, kinds()))


class BridgedDevices:
    """The hub and the bridges of a site, between a scripted source `a` and a simulated target `b`."""

    def __init__(self, compiled, tasks):
        self.clock, self.index = LoopClock(), LayoutIndex(compiled.layouts)
        self.layouts, self.virtual = compiled.layouts, compiled.virtual
        self.written, self.offline, self.outcome, self.is_shown = [], "", Outcome.SENT, True
        self.hub = Hub(clock=self.clock, journal=self, epoch=1, image=Image([]), set_alarm=lambda _ns: None)
        self.bridges = Bridges(
            commands=self,
            read=self.read,
            device_has=self.device_has,
            clock=self.clock,
            launch=lambda _name, work: tasks.create_task(work),
        )
        self.hub._connect(self.bridges.connect(compiled.bridges), Image(compiled.layouts))
        self.hub._calculate(compiled.virtual)
        self.bridges.open()

    def is_blocked(self):
        return False

    def read(self, device, tag):
        return self.hub.image.find(device, tag)

    def device_has(self, device, tag, value):
        reading = self.read(device, tag)
        return None if reading.quality else reading.value == value

    def offline_reason(self, _device):
        return self.offline

    async def command_automatically(self, device, tag, value, *, issuer):
        await asyncio.sleep(0.01)
        if value > 100:
            return CommandResult(id="", outcome=Outcome.REJECTED, reason="above max")
        self.written.append((tag, value) if tag == "ok" else value)
        if self.is_shown:
            self.put(f"{device}/{tag}", value)
        return CommandResult(id="", outcome=self.outcome)

    def put(self, name, *values, cause=BatchCause.EVENT, **more):
        """Report values of a tag. None is a lost connection."""
        layout, column = self.index.find_point(name)
        for value in values:
            times = {"received_ns": self.clock.wall_ns(), "monotonic_ns": self.clock.monotonic_ns()}
            fields = {"kind": BatchKind.EVENT, "cause": cause, "quality": LOST if value is None else q.GOOD}
            self.hub.put(Batch(layout=layout, columns=(column,), values=(value,), **fields | more, **times))

    async def wait(self, seconds=4):
        """Let time pass, and return what was written since the last call."""
        for _ in range(seconds):
            await asyncio.sleep(0.5)
            self.hub.on_deadline(self.clock.monotonic_ns())
            self.bridges.each_second()
            await asyncio.sleep(0.5)
        written, self.written = self.written, []
        return written

    async def after(self, name, *values, **fields):
        self.put(name, *values, **fields)
        return await self.wait()

    async def reload(self, compiled):
        """Apply other settings of the bridge. The devices keep their layouts, as in a running gateway."""
        plan, _ = compile_bridges(compiled.site, self.layouts, compiled.virtual, compiled.links)
        self.hub._connect(self.bridges.connect(plan), Image(self.layouts))
        await self.bridges.reload(plan)
        return await self.wait()

    async def outage(self, **values):
        """Disconnect the target, which returns with `values`."""
        self.offline = "no response"
        await self.wait()
        self.offline = ""
        for tag, value in values.items():
            self.put(f"b/{tag}", value)
        return await self.wait(10)

    @property
    def warnings(self):
        return " ".join(self.bridges.health().warnings)


@pytest.fixture
def bridged(tmp_path):
    """Return a decorator that runs a script with one bridge."""

    def configure(*bridge):
        async def main(script):
            async with asyncio.TaskGroup() as tasks:
                await script(BridgedDevices(compiled_bridge(tmp_path, *bridge), tasks))

        return lambda script: run(main(script))

    return configure


def test_a_restarted_target_gets_its_set_point_and_then_the_quality(bridged):
    @bridged("number", "number", "quality: b/ok")
    async def _(plant):
        assert await plant.after("a/number", 30) == [30, ("ok", 0)]
        assert await plant.outage(number=30, ok=0) == []
        assert await plant.outage(ok=2, number=100) == [30, ("ok", 0)]
        assert await plant.after("b/number", None, 100) == [30, ("ok", 0)], "an outage of one scan"
        assert not plant.warnings
        assert await plant.after("a/number", None) == [("ok", 2)]
        assert await plant.outage(number=0, ok=0) == [("ok", 2)], "an outdated value is not restored"
        assert await plant.after("a/number", 30, cause=BatchCause.INTERROGATION) == [30, ("ok", 0)]


@pytest.mark.parametrize(
    ("tag", "keys", "value", "other", "written"),
    [
        ("switch", "", True, False, []),
        ("switch", "restore: on-return", True, False, [True]),
        ("double", "restore: always", 2, 1, []),
        ("number", "within: 2s", 30, 0, []),
    ],
)
def test_a_value_that_is_not_restored_is_reported(bridged, tag, keys, value, other, written):
    @bridged(tag, tag, f"quality: b/ok, {keys}")
    async def _(plant):
        await plant.after(f"a/{tag}", value)
        assert await plant.outage(**{tag: other}, ok=0) == [*written, ("ok", 0 if written else 2)]
        assert bool(plant.warnings) is not bool(written)
        await plant.after(f"b/{tag}", value)
        assert (plant.warnings, plant.read("b", "ok").value) == ("", 0)


def test_a_local_change_survives_outages_of_both_devices(bridged):
    @bridged("number", "number")
    async def _(plant):
        await plant.after("a/number", 30)
        assert await plant.after("b/number", 55) == []
        assert "found 55, expected 30" in plant.warnings
        assert await plant.outage(number=55) == []
        assert await plant.after("a/number", None, 30) == []
        assert await plant.after("a/number", 31) == [31]
        assert not plant.warnings


def test_restore_always_undoes_local_changes_but_does_not_insist(bridged):
    @bridged("number", "number", "restore: always")
    async def _(plant):
        await plant.after("a/number", 30)
        for _ in range(TRIES_MAX + 1):
            assert await plant.after("b/number", 55) == [30]
        plant.is_shown = False
        plant.put("b/number", 55)
        assert await plant.wait(60) == [30] * TRIES_MAX
        assert plant.warnings


def test_restore_never_ignores_the_target(bridged):
    @bridged("number", "number", "restore: never")
    async def _(plant):
        await plant.after("a/number", 30)
        assert (await plant.outage(number=0), plant.warnings) == ([], "")


def test_an_unreadable_target_is_restored_unless_another_sender_wrote_it(bridged):
    @bridged("number", "number")
    async def _(plant):
        plant.is_shown = False
        await plant.after("a/number", 30)
        assert await plant.outage() == [30]
        times = {"issued_ns": None, "received_ns": 0, "deadline_monotonic_ns": 0}
        command = Command(id="c", device="b", tag="number", value=5, issuer="operator", **times)
        plant.bridges.on_command_result(command, command.result(Outcome.SENT))
        assert await plant.outage() == []


@pytest.mark.parametrize("tag", ["number", "double"])
def test_a_change_is_written_after_both_devices_were_offline(bridged, tag):
    @bridged(tag, tag)
    async def _(plant):
        await plant.after(f"a/{tag}", 1)
        plant.offline = "no response"
        await plant.after(f"a/{tag}", 2)
        assert "no response" in plant.warnings
        plant.put(f"a/{tag}", None)
        assert await plant.outage(**{tag: 1}) == []
        assert await plant.after(f"a/{tag}", 2, cause=BatchCause.INTERROGATION) == [2]


def test_a_rejected_value_shows_in_the_quality_and_in_health(bridged):
    @bridged("number", "number", "quality: b/ok")
    async def _(plant):
        await plant.after("a/number", 30)
        assert await plant.after("a/number", 101) == [("ok", 2)]
        assert plant.warnings == "a/number → b/number: b/number is not up to date: above max"
        assert await plant.after("a/number", 40) == [40, ("ok", 0)]
        assert not plant.warnings


@reaches("gateway.pipeline.bridges.active_route.EDGES_MAX")
def test_edges_arrive_in_order_but_are_not_replayed_after_an_outage(bridged):
    @bridged("switch", "switch")
    async def _(plant):
        edges = [True, False] * (EDGES_MAX // 2)
        assert await plant.after("a/switch", *edges) == edges
        assert await plant.after("a/switch", *edges, True) == [True]
        assert "edges were waiting" in plant.warnings
        await plant.wait(60)
        assert not plant.warnings
        plant.put("a/switch", False, True, False)
        assert await plant.outage(switch=True) == [False]


@pytest.mark.parametrize("keys", ["", "expr: value + 0"])
def test_a_heartbeat_repeats_an_event_until_its_source_is_lost(bridged, keys):
    @bridged("number", "number", f"report: {{heartbeat: 2s}}, {keys}")
    async def _(plant):
        plant.put("a/number", 30)
        assert await plant.wait(7) == [30] * 4
        assert await plant.after("a/number", None) == []


@pytest.mark.parametrize(
    ("source", "target", "value"), [("switch", "pulse", True), ("number", "step", 2), ("double", "double", 2)]
)
def test_an_operation_is_never_repeated(bridged, source, target, value):
    @bridged(source, target, "report: {heartbeat: 1s}, restore: always")
    async def _(plant):
        plant.outcome, plant.is_shown = Outcome.UNKNOWN, False
        assert await plant.after(f"a/{source}", value) == [value]
        assert await plant.after(f"b/{target}", 0) == []
        assert await plant.outage(**{target: 0}) == []
        assert await plant.after(f"a/{source}", None, value) == []
        assert plant.warnings


@pytest.mark.parametrize(
    ("target", "keys", "position", "written", "warns"),
    [
        ("step", "", 7, [], False),
        ("double", "", 2, [], False),
        ("double", "", 1, [], True),
        ("double", "restore: never", 1, [], False),
        ("double", "restore: on-return", 1, [2], False),
    ],
)
def test_a_start_repeats_no_operation(bridged, target, keys, position, written, warns):
    @bridged("number", target, keys)
    async def _(plant):
        plant.put(f"b/{target}", position)
        await plant.wait()
        assert await plant.after("a/number", 2, cause=BatchCause.INTERROGATION) == written
        assert bool(plant.warnings) is warns
        assert await plant.after("a/number", 1, cause=BatchCause.INTERROGATION) == [1]


@pytest.mark.parametrize("fields", [{"is_retained": True}, {"quality": q.UNCERTAIN | q.SUBSTITUTED}])
def test_a_stored_value_is_no_command_after_an_expression(bridged, fields):
    @bridged("m/field", "pulse", "expr: not value, accept: uncertain, events: every")
    async def _(plant):
        assert await plant.after("m/field", False, **fields) == []
        assert await plant.after("m/field", True, False) == [False, True]


@pytest.mark.parametrize(("source", "age_s"), [("a/switch", 60), ("o/input", None)])
@pytest.mark.parametrize(("target", "written"), [("switch", [True]), ("pulse", [])])
def test_buffered_events_are_not_replayed(bridged, source, age_s, target, written):
    @bridged(source, target)
    async def _(plant):
        def old():
            return age_s and plant.clock.wall_ns() - age_s * 10**9

        assert await plant.after(source, True, False, True, source_time_ns=old()) == written
        plant.put(source, None)
        assert await plant.after(source, False, True, source_time_ns=old()) == []
        await asyncio.sleep(10)
        assert await plant.after(source, False, True, source_time_ns=old()) == [False, True], "a slow clock"


@pytest.mark.parametrize("source", ["c/alone", "c/group"])
@pytest.mark.parametrize(("buffered", "written"), [((True, False), []), ((True, False, True), [True])])
def test_buffered_events_are_not_replayed_through_a_calculated_tag(bridged, source, buffered, written):
    @bridged(source, "switch")
    async def _(plant):
        policies = dict.fromkeys(plant.virtual.read, TimePolicy(link="station", replays_events=True))
        plant.hub.source_times.configure(policies, plant.hub.image)
        plant.hub._calculate(plant.virtual)
        plant.put("o/input", False, cause=BatchCause.INTERROGATION)
        await plant.after("a/switch", False, source_time_ns=plant.clock.wall_ns())
        await plant.after("a/switch", None)
        await plant.wait(40)
        for number, value in enumerate(buffered):
            plant.put("a/switch", value, source_time_ns=plant.clock.wall_ns() - (30 - number) * 10**9)
        assert await plant.wait(12) == written
        assert await plant.after("a/switch", not value, source_time_ns=plant.clock.wall_ns()) == [not value]


def test_a_buffer_without_times_is_not_replayed_through_a_tag_with_one_input(bridged):
    @bridged("c/untimed", "switch")
    async def _(plant):
        await plant.after("o/input", False, cause=BatchCause.INTERROGATION)
        await plant.after("o/input", None)
        assert await plant.after("o/input", True, False, True, False) == []
        assert await plant.after("o/input", True, False) == [True, False]


def test_an_event_that_arrives_twice_is_one_pulse(bridged):
    @bridged("switch", "pulse")
    async def _(plant):
        for _ in range(2):
            assert await plant.after("a/switch", True, True, source_time_ns=plant.clock.wall_ns()) == [True]


def test_the_end_of_a_substitute_is_no_edge(bridged):
    @bridged("number", "step", "bad: {value: 0}")
    async def _(plant):
        assert await plant.after("a/number", None, 2, cause=BatchCause.INTERROGATION) == []
        assert await plant.after("a/number", 0, 2, None, 2) == [2]
        assert await plant.after("a/number", None, 1) == [1]


def test_a_double_command_gets_its_substitute_at_the_start(bridged):
    @bridged("double", "double", "bad: {value: 1}")
    async def _(plant):
        plant.put("b/double", 2)
        assert await plant.after("a/double", None) == [1]
        assert await plant.after("a/double", 2, cause=BatchCause.INTERROGATION) == [2]


@pytest.mark.parametrize("seconds", [0, 3])
def test_a_step_that_has_ended_is_not_sent_after_an_outage(bridged, seconds):
    @bridged("number", "step")
    async def _(plant):
        plant.offline = "no response"
        plant.put("a/number", 2)
        await plant.wait(seconds)
        plant.put("a/number", 0)
        assert await plant.outage(step=5) == []
        assert "not sent" in plant.warnings
        assert await plant.after("a/number", 2) == [2]
        assert not plant.warnings


@pytest.mark.parametrize(
    ("keys", "counts"), [("", [0, 0, 0]), ("events: every", [2, 1, 1]), ("events: changes", [0, 0, 0])]
)
def test_equal_messages_are_commands_or_states(bridged, tmp_path, keys, counts):
    @bridged("m/field", "pulse", keys)
    async def _(plant):
        written = [await plant.after("m/field", True, True)]
        for quality in q.BAD | q.STALE, LOST:
            plant.put("m/field", None, quality=quality)
            written.append(await plant.after("m/field", True))
        assert list(map(len, written)) == counts
        assert await plant.after("m/field", False, True) == [False, True]

    assert ("events: every" in " ".join(check(tmp_path, kinds()).warnings)) is not bool(keys)


@pytest.mark.parametrize(
    ("target", "written"), [("double", [2]), ("u/start", [True]), ("switch", [False, True, True])]
)
def test_telemetry_repeats_no_operation(bridged, target, written):
    @bridged("m/field", target)
    async def _(plant):
        results = [await plant.after("m/field", value) for value in (False, True, True)]
        assert [value for result in results for value in result] == written


@pytest.mark.parametrize("keys", ["within: 1h", "restore: on-return"])
def test_the_first_change_after_a_reload_is_written(bridged, tmp_path, keys):
    @bridged("switch", "double")
    async def _(plant):
        plant.put("b/double", 1)
        await plant.after("a/switch", True, cause=BatchCause.INTERROGATION)
        assert await plant.reload(compiled_bridge(tmp_path, "switch", "double", keys)) == []
        plant.put("b/double", 2)
        assert await plant.after("a/switch", False, cause=BatchCause.INTERROGATION) == [1]


def test_a_changed_bridge_still_writes_a_waiting_switch(bridged, tmp_path):
    @bridged("switch", "switch")
    async def _(plant):
        plant.offline = "no response"
        await plant.after("a/switch", False)
        await plant.reload(compiled_bridge(tmp_path, "switch", "switch", "accept: uncertain"))
        assert await plant.outage(switch=True) == [False]
        assert await plant.reload(compiled_bridge(tmp_path, "switch", "switch")) == []


def test_a_waiting_pulse_that_a_reload_drops_is_logged(bridged, tmp_path, caplog):
    @bridged("switch", "pulse")
    async def _(plant):
        await plant.after("a/switch", False)
        plant.offline = "no response"
        await plant.after("a/switch", True)
        assert await plant.reload(compiled_bridge(tmp_path, "switch", "pulse", "accept: uncertain")) == []
        assert "waiting commands are not sent" in caplog.text


@pytest.mark.parametrize("keys", ["", "events: changes", "events: every"])
def test_check_warns_if_messages_undo_a_local_change(tmp_path, keys):
    compiled_bridge(tmp_path, "m/field", "switch", keys)
    assert ("undoes a local change" in " ".join(check(tmp_path, kinds()).warnings)) is not bool(keys)


def test_a_write_that_restarts_its_device_is_not_restored_for_ever(bridged):
    @bridged("number", "number")
    async def _(plant):
        await plant.after("a/number", 30)
        for _ in range(TRIES_MAX + 1):
            await plant.wait(20)
            assert await plant.outage(number=0) == [30], "the write was not the cause"
        written = await plant.after("a/number", 99)
        for _ in range(TRIES_MAX + 2):
            written += await plant.outage(number=0)
        assert written == [99] * TRIES_MAX
        assert plant.warnings


def test_a_method_without_arguments_is_called_on_rising_edges(bridged):
    @bridged("switch", "u/start")
    async def _(plant):
        plant.put("a/switch", True, cause=BatchCause.INTERROGATION)
        assert (await plant.wait(70), plant.warnings) == ([], "")
        assert await plant.after("a/switch", False, True, False, True) == [True, True]


def test_a_call_without_a_response_is_not_repeated(bridged):
    @bridged("number", "u/dose")
    async def _(plant):
        plant.outcome, plant.is_shown = Outcome.UNKNOWN, False
        assert await plant.after("a/number", 7) == [7]
        assert await plant.after("u/dose", 6) == []


@pytest.mark.parametrize(
    ("bridge", "values", "written"),
    [
        (("double", "switch", "bad: {value: false}"), [2, 0, 1, 0, 2, 3], [True, False, True]),
        (("switch", "double"), [True, False], [2, 1]),
        (("double", "double"), [2, 0, 1, 3], [2, 1]),
        (("double", "switch", "expr: value != 0"), [1], [True]),
        (("number", "step"), [2, 0, 2, 2, 1], [2, 2, 2, 1]),
        (("step", "number"), [9], [9]),
        (("step", "step"), [1, 2], []),
        (("step", "double"), [1, 2], []),
    ],
)
def test_values_are_converted_by_kind(bridged, bridge, values, written):
    @bridged(*bridge)
    async def _(plant):
        assert repr(await plant.after(f"a/{bridge[0]}", *values)) == repr(written)


def test_check_and_explain_name_the_conversion(tmp_path):
    def explained(compiled):
        (step,) = downstream_steps(compiled, compiled.site.bridge[0].points[0].source, 1, q.GOOD)
        return step.how, step.value

    assert explained(compiled_bridge(tmp_path, "double", "switch")) == ("→ b/switch, as a switch", False)
    stopped = compiled_bridge(tmp_path, "step", "step")
    assert "not written, because a step position can only be raised" in explained(stopped)[0]
    assert "1 (lower), 2 (raise)" in stopped.site.stopped_mappings()[0].expected
    for target, keys, warning in (
        ("switch", "expr: value != 0", "also true while the double point is off"),
        ("double", "report: {heartbeat: 1s}", "never repeated"),
    ):
        compiled_bridge(tmp_path, "double", target, keys)
        assert warning in " ".join(check(tmp_path, kinds()).warnings)


def test_health_follows_the_stopped_mappings_across_reloads(tmp_path):
    async def main():
        machine = Machine(1, tmp_path)
        try:
            for source, target in ("ab", "ba"):
                machine.configure(f"{SITE}  - {{from: {source}/step, to: {target}/step}}")
                assert not await (machine.reload() if machine.is_running else machine.start())
                (problem,) = machine.gateway.site.stopped_mappings()
                warnings = (await machine.request("GET", "/healthz")).json()["warnings"]
                (warning,) = [text for text in warnings if "step" in text]
                assert problem.found in warning
                shown.add(warning)
        finally:
            await machine.stop()

    shown = set()
    run(main())
    assert len(shown) == 2
