"""A value that waits is written only to the field point, type and unit for which it was accepted."""

from __future__ import annotations

import asyncio

import pytest

from gateway.api.ports import Configuration
from gateway.core.command import Assignment
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from tests.change.write_rig import KW, A, B, play, plc, text

pytestmark = pytest.mark.slow

HOW = pytest.mark.parametrize("how", ["reload", "restart"])
BOTH, SWAPPED = {"a": plc(A), "b": plc(B)}, {"b": plc(A), "a": plc(B)}
IN_KW = BOTH | {"a": plc(A, **KW)}
UNIT = "the unit changes from W to kW"


def synced(devices, rule="newest"):
    keys = {"match": "*/sp", "uplink": "u", "topic": "x/{device}", "both_changed": rule, "within": "1h"}
    return text(devices, sync=[keys])


async def begin_waiting(site, rule="newest"):
    await site.begin(synced(BOTH, rule))
    await site.set_offline(A)
    await site.desire("x/a", {"sp": 50})


@HOW
@pytest.mark.parametrize(
    ("devices", "reason", "written"),
    [
        (IN_KW, UNIT, (A, 4000)),
        (SWAPPED, "the field point changes", (B, 4)),
        (BOTH | {"a": plc(A, scale=0.5)}, "the type changes from int to float", (A, 8)),
    ],
)
def test_a_desired_value_is_withheld_even_if_the_cloud_repeats_it(tmp_path, how, devices, reason, written):
    async def story(site):
        await begin_waiting(site)
        plan = await site.plan(synced(devices), "desired values")
        await site.change(synced(devices), how)
        await site.set_offline()
        await site.change(synced(devices), "restart")
        await site.desire("x/a", {"sp": 50})
        assert site.written == []
        assert plan == [("warning", f"a/sp: {reason}")]
        assert reason in await site.deltas()
        await site.desire("x/a", {"sp": 4})
        assert (site.written, await site.deltas()) == ([written], "")

    play(tmp_path, story)


@HOW
def test_a_desired_value_from_before_the_change_is_withheld_if_it_arrives_later(tmp_path, how):
    async def story(site):
        await site.begin(synced(BOTH))
        await site.change(synced(IN_KW), how)
        await site.desire("x/a", {"sp": 50}, age_s=30)
        assert site.written == []
        assert UNIT in await site.deltas()

    play(tmp_path, story)


def test_a_rollback_releases_a_desired_value(tmp_path):
    async def story(site):
        await begin_waiting(site)
        await site.change(synced(IN_KW))
        await site.set_offline()
        await site.change(synced(BOTH))
        assert site.written == [(A, 50)]

    play(tmp_path, story)


@pytest.mark.parametrize(("name", "rule"), [("a", "newest"), ("a", "sum"), ("renamed", "newest")])
def test_an_operator_confirms_a_withheld_value_only_by_stating_it(tmp_path, name, rule):
    async def story(site):
        await begin_waiting(site, rule)
        await site.change(synced({name: plc(A, **KW) | {"uid": "a"}}, rule))
        await site.set_offline()
        request = f"/v1/shadow?do=confirm&name={name}/sp"
        response = await site.request("PUT", request)
        assert site.written == []
        assert UNIT in str(response.json())
        await site.request("PUT", f"{request}&value=50")
        await asyncio.sleep(3)
        await site.desire(f"x/{name}", {"sp": 4})
        assert (site.written, await site.deltas()) == ([(A, 50_000), (A, 4000)], "")

    play(tmp_path, story)


async def reload_during_a_group(site, slow_values):
    """Change the unit of a group's last tag, while each value before it takes 8 s. Return the result."""
    slow = {"b": {"link": "slow", "unit": 1, "tags": plc(B)["tags"]}}
    links = {"slow": {"driver": "modbus", "host": f"127.0.0.1:{B}", "timeout": "20s"}}
    await site.begin(text(BOTH | slow, links=links))
    site.write_s, commands = {B: 8}, site.gateway._ports.host(CommandDispatcher)
    values = [Assignment(device=name, tag="sp", value=50) for name in "b" * slow_values + "a"]
    group = asyncio.ensure_future(site.call(lambda: commands.command_all(values, issuer="hmi")))
    await asyncio.sleep(0.5)
    await site.change(text(IN_KW | slow, links=links))
    return await group


def test_a_reload_lets_a_group_end_with_the_unit_for_which_it_was_accepted(tmp_path):
    async def story(site):
        result = await reload_during_a_group(site, slow_values=1)
        assert site.written == [(B, 50), (A, 50)]
        assert result.outcome.is_confirmed

    play(tmp_path, story)


def test_the_rest_of_a_group_is_rejected_after_its_tag_has_changed(tmp_path):
    async def story(site):
        result = await reload_during_a_group(site, slow_values=5)  # longer than a reload waits
        assert site.written == [(B, 50)] * 5
        assert UNIT in result.reason

    play(tmp_path, story)


def test_a_selection_does_not_hold_for_another_field_point(tmp_path):
    async def story(site):
        await site.begin(text(BOTH))
        commands = site.gateway._ports.host(CommandDispatcher)
        selected = await site.call(lambda: commands.select("a", "sp", 50, issuer="hmi"))
        await site.change(text(SWAPPED))
        result = await site.call(lambda: commands.command("a", "sp", 50, issuer="hmi", selection=selected.id))
        assert site.written == []
        assert "the field point changes" in result.reason

    play(tmp_path, story)


def bridged(devices, source="a/sp", expr="round(value)"):
    calculated = {"twice": {"expr": "2 * a/sp"}, "mean": {"expr": "mean(a/sp)", "every": "10s"}}
    return text(devices | {"c": {"tags": calculated}}, bridge=[{"from": source, "to": "b/sp", "expr": expr}])


@pytest.mark.parametrize("keys", [{}, {"expr": "round(value)"}])
def test_a_bridge_does_not_pass_its_waiting_value_to_another_field_point(tmp_path, keys):
    bridge = [{"from": "a/sp", "to": "b/sp", **keys}]

    async def story(site):
        site.offline = {B}
        await site.begin(text(BOTH, bridge=bridge))
        plan = await site.plan(text(SWAPPED, bridge=bridge), "bridges")
        await site.change(text(SWAPPED, bridge=bridge))
        await site.set_offline()
        assert site.written == [(A, 9)]
        assert plan == [("warning", "a/sp → b/sp")]

    play(tmp_path, story)


def test_a_waiting_edge_does_not_switch_another_field_point(tmp_path):
    def switching(port):
        return bridged(BOTH | {"b": plc(port, at="co:0", type="bool", unit="")}, expr="value > 0")

    async def story(site):
        site.registers |= {A: 0, 503: 0}
        await site.begin(switching(B))
        await site.set_offline(B)
        site.registers[A], site.written = 1, []
        await asyncio.sleep(5)
        await site.change(switching(503))
        assert site.written == []
        assert any("waiting commands are not sent" in log.msg for log in site.logs)
        site.registers[A] = 0
        await asyncio.sleep(5)
        assert site.written == [(503, 0)]

    play(tmp_path, story)


def test_a_bridge_does_not_restore_a_set_point_at_another_field_point(tmp_path):
    async def story(site):
        site.registers[503] = 0
        await site.begin(bridged(BOTH))
        await site.set_offline(A, B, 503)
        await site.change(bridged(BOTH | {"b": plc(503)}))
        await site.set_offline(A)
        await asyncio.sleep(45)
        assert site.written == [(B, 7)]
        await site.set_offline()
        assert site.written == [(B, 7), (503, 7)]

    play(tmp_path, story)


@pytest.mark.parametrize(("source", "end"), [("a/sp", "a"), ("a/sp", "b"), ("c/twice", "a"), ("c/mean", "a")])
def test_a_reload_that_rescales_an_unchanged_bridge_is_rejected(tmp_path, source, end):
    changed = bridged(BOTH | {end: plc(A if end == "a" else B, **KW)}, source)

    async def story(site):
        await site.begin(bridged(BOTH, source))
        site.configure(changed)
        assert f"{source} → b/sp: {end}/sp changes from W to kW" in str(await site.reload())
        await site.change(changed, "restart")
        assert f"{source} → b/sp" in str([log.consequence for log in site.logs if log.msg == "change plan"])

    play(tmp_path, story)


def test_a_wrong_label_is_corrected_in_two_steps_or_to_the_unit_of_the_other_end(tmp_path):
    async def story(site):
        await site.begin(bridged(BOTH))
        for unit in ("", "kW", "W"):
            await site.change(bridged(BOTH | {"a": plc(A, unit=unit)}))
        assert set(site.written) == {(B, 7)}

    play(tmp_path, story)


@pytest.mark.parametrize(
    ("devices", "old", "new"),
    [
        (IN_KW, "round(value)", "round(value * 1000)"),
        ({"a": plc(A, **KW), "b": plc(B, **KW)}, "value", "value"),
        (BOTH | {"a": plc(A, unit="counts")}, "round(value)", "round(value)"),
    ],
    ids=["expr adapted", "both ends", "unknown unit"],
)
def test_a_bridge_that_may_still_be_right_is_a_warning(tmp_path, devices, old, new):
    async def story(site):
        await site.begin(bridged(BOTH, expr=old))
        assert [entry[0] for entry in await site.plan(bridged(devices, expr=new), "bridges")] == ["warning"]
        await site.change(bridged(devices, expr=new))
        assert set(site.written) == {(B, 7)}

    play(tmp_path, story)


async def begin_rescaled(site, end="b"):
    """Start with one end in kW, and return the devices."""
    devices = BOTH | {end: plc(A if end == "a" else B, **KW)}
    await site.begin(bridged(BOTH))
    site.written.clear()
    await site.change(bridged(devices), "restart")
    return devices


async def is_reported(site):
    return "These bridges are stopped" in str((await site.request("GET", "/healthz")).json())


@pytest.mark.parametrize("end", "ab")
def test_a_start_stops_only_the_rescaled_bridge(tmp_path, end):
    async def story(site):
        site.registers[503] = 0
        devices = await begin_rescaled(site, end)
        devices = {"x": devices["a"], "y": devices["b"], "other": plc(503)}
        bridges = [{"from": "x/sp", "to": "y/sp", "expr": "round(value)"}]
        bridges.append({"from": "x/sp", "to": "other/sp", "expr": "round(value * 0 + 3)"})
        for how in ("reload", "restart"):
            await site.change(text(devices, bridge=bridges, alarms={}), how)
        await asyncio.sleep(40)
        assert set(site.written) == {(503, 3)}
        assert "x/sp → y/sp" in str((await site.request("GET", "/v1/alarms")).json())

    play(tmp_path, story)


@HOW
@pytest.mark.parametrize(
    ("steps", "written"),
    [
        ([bridged(BOTH)], 7),
        ([bridged(BOTH | {"b": plc(B, **KW)}, expr="value / 1000")], 7),
        ([bridged(BOTH | {"b": plc(B, **KW | {"unit": unit})}) for unit in ("", "kW")], 7000),
    ],
    ids=["undone", "converted", "accepted"],
)
def test_a_stopped_bridge_resumes(tmp_path, how, steps, written):
    async def story(site):
        await begin_rescaled(site)
        assert await is_reported(site)
        site.registers[B] = 0
        for step in steps:
            await site.change(step, how)
        assert set(site.written) == {(B, written)}
        assert not await is_reported(site)

    play(tmp_path, story)


@pytest.mark.parametrize("how", ["request", "power cut"])
def test_a_rollback_stops_the_bridge_again(tmp_path, how):
    async def story(site):
        devices = await begin_rescaled(site)
        files = {"gateway.yaml": bridged(devices, expr="value / 1000").encode()}
        transaction = site.gateway._ports.host(Configuration).transaction
        await site.call(lambda: transaction().begin(files, by="erik", why=""))
        await asyncio.sleep(3)
        assert not await is_reported(site)
        if how == "request":
            await site.call(lambda: transaction().roll_back("erik"))
        else:
            await site.change(bridged(devices), "restart")
        await asyncio.sleep(5)
        assert await is_reported(site)
        assert (B, 7000) not in site.written

    play(tmp_path, story)
