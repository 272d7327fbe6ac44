"""Commands with several values are checked whole, written in order, and executed at most once."""

import asyncio
import json
import re
from pathlib import Path

import pytest

from gateway.core.command import Assignment, Outcome, RejectionCause
from gateway.core.role import Role
from gateway.pipeline.translate.commands.command_group import VALUES_MAX
from tests.pipeline.commands.service_rig import Service, in_virtual_time
from tests.support.declared_limits import reaches

BAKE = [("sp", 180), ("speed", 3), ("start", True)]


def recipe(values, **keys):
    return {"id": "r", "device": "oven", "values": [{"tag": tag, "v": v} for tag, v in values], **keys}


def outcomes(reply):
    return reply["outcome"], [value["outcome"] for value in reply["values"]]


def alarm(service):
    return "".join(component.reason for component in service.dispatcher.components())


@in_virtual_time
async def test_values_are_written_in_order_and_once():
    service = Service()
    service.publish("recipe", recipe(BAKE))
    assert outcomes(await service.request("recipe", recipe(BAKE))) == ("sent", ["sent"] * 3)
    assert "already used" in (await service.request("recipe", recipe(BAKE[:2])))["reason"]
    assert "3 values" in (await service.request("json/oven/sp", {"id": "r", "v": 180}))["reason"]
    assert service.writes == BAKE


@pytest.mark.parametrize("wrong", [("sp", 251), ("sp", "hot"), ("nothing", 1), ("mode", 9), ("gas", 1)])
@in_virtual_time
async def test_one_invalid_value_stops_all(wrong):
    service = Service()
    reply = await service.request("recipe", recipe([*BAKE, wrong]))
    assert outcomes(reply) == ("rejected", ["rejected"] * 4)
    assert service.writes == []
    assert [failure.tag for failure in service.failures] == [f"oven/{wrong[0]}"]
    assert outcomes(service.audit("refused")[-1]) == outcomes(reply)


@in_virtual_time
async def test_the_first_failure_stops_the_rest():
    service = Service()
    service.failing = {"speed"}
    reply = await service.request("recipe", recipe(BAKE))
    assert (
        outcomes(reply)
        == outcomes(service.audit("commands")[-1])
        == ("unknown", ["sent", "rejected", "rejected"])
    )
    assert reply["reason"] == "oven/speed: blocked (1 of 3 values written)"
    assert service.writes == BAKE[:1]
    assert not service.gatekeeper.busy_devices()
    assert await Service(service.disk.after_crash(0)).request("recipe", recipe(BAKE)) == reply


@in_virtual_time
async def test_the_example_in_the_manual():
    manual = (Path(__file__).parents[3] / "docs/send/commands.md").read_text()
    command, response = map(json.loads, re.findall(r'(?s)(\{"id": "batch-7".*?)\n\n', manual))
    service = Service()
    service.failing = {"breaker"}
    assert await service.request("recipe", command) == response


@in_virtual_time
async def test_an_inhibit_stops_a_running_recipe():
    service = Service()
    service.publish("recipe", recipe(BAKE))
    await asyncio.sleep(0.2)
    service.gatekeeper.inhibition = lambda target: "locked" if target == "oven/start" else ""
    await service.finish()
    assert service.writes == BAKE[:2]


@in_virtual_time
async def test_a_restart_reports_what_was_written_and_resumes_nothing():
    service = Service()
    service.publish("recipe", recipe(BAKE))
    await asyncio.sleep(0.7)
    disk = service.disk
    for seed in range(2):
        restarted = Service(disk := disk.after_crash(seed))
        reply = await restarted.request("recipe", recipe(BAKE))
        assert outcomes(reply) == ("unknown", ["sent", "unknown", "rejected"])
        assert restarted.writes == []
    await service.finish()


@pytest.mark.parametrize(("tag", "keys"), [("sp", {}), ("sp", {"ttl": 3}), ("gas", {})])
@in_virtual_time
async def test_age_never_stops_a_recipe_halfway(tag, keys):
    service = Service(write_s=0.7)
    reply = await service.request("recipe", recipe([(tag, n) for n in range(24)], t=service.now_ms, **keys))
    assert (reply["outcome"], len(service.writes), alarm(service)) == ("sent", 24, "")


@in_virtual_time
async def test_a_recipe_expires_whole_while_it_waits_for_its_last_tag():
    service = Service(write_s=4)
    service.publish("json/oven/speed", 1)
    service.publish("recipe", recipe(BAKE[:2], t=service.now_ms, ttl=3))
    await service.finish()
    [reply] = [reply for reply in service.replies if "values" in reply]
    assert (reply["outcome"], service.writes, alarm(service)) == ("expired", [("speed", 1)], "")


@pytest.mark.parametrize(("failing", "is_incomplete"), [("sp", False), ("speed", True), ("start", True)])
@in_virtual_time
async def test_an_alarm_names_a_recipe_that_was_written_in_part(failing, is_incomplete):
    service = Service()
    service.failing.add(failing)
    reply = await service.request("recipe", recipe(BAKE))
    assert alarm(service) == (f"the recipe for oven is incomplete ({reply['reason']})" * is_incomplete)


@pytest.mark.parametrize("crashes_after_s", [0.7, 5])
@in_virtual_time
async def test_each_start_raises_the_alarm_until_it_has_lasted_a_minute(crashes_after_s):
    service = Service()
    service.failing.add("start")
    service.publish("recipe", recipe(BAKE))
    await asyncio.sleep(crashes_after_s)
    disk = service.disk.after_crash(0)
    await service.finish()
    for lasts_s, is_raised in [(1, True), (60, True), (0, False)]:
        restarted = Service(disk)
        restarted.gatekeeper.unfinished.on_started()
        assert alarm(restarted).startswith("the recipe for oven is incomplete") == is_raised
        await asyncio.sleep(lasts_s)
        restarted.gatekeeper.unfinished.each_second()
        await asyncio.sleep(1)
        assert restarted.writes == []
        disk = disk.after_crash(0)


@in_virtual_time
async def test_a_set_point_waits_for_a_long_recipe_on_another_link():
    service = Service()
    values = [{"device": "bay", "tag": "tap", "v": "raise"}] * 30 + [{"device": "oven", "tag": "sp", "v": 1}]
    service.publish("recipe", {"id": "r", "values": values})
    await service.request("json/oven/sp", {"id": "newer", "v": 2})
    assert service.writes[-2:] == [("sp", 1), ("sp", 2)]


@in_virtual_time
async def test_later_commands_neither_overtake_nor_replace_a_value():
    service = Service()
    service.publish("recipe", recipe(BAKE))
    service.publish("recipe", recipe([("speed", 4), ("sp", 20)], id="reversed"))
    await service.request("json/oven/speed", 0)
    assert [value for tag, value in service.writes if tag == "speed"] == [3, 4, 0]
    assert not service.failures


@reaches("gateway.pipeline.translate.commands.command_group.VALUES_MAX")
@pytest.mark.parametrize(
    "values",
    [
        [],
        {"sp": 1},
        [1],
        [{"v": 1}],
        [{"tag": "sp", "v": 1, "ttl": 9}],
        [{"tag": "sp", "v": 1}] * (VALUES_MAX + 1),
    ],
)
@in_virtual_time
async def test_a_malformed_list_is_rejected(values):
    reply = await Service().request("recipe", {"id": "r", "device": "oven", "values": values})
    assert (reply["id"], reply["outcome"]) == ("r", "rejected")


@in_virtual_time
async def test_a_recipe_for_another_gateway_gets_no_response():
    service = Service()
    service.publish("recipe", recipe(BAKE, device="elsewhere"))
    await service.finish()
    assert (service.replies, service.failures) == ([], ())


@in_virtual_time
async def test_a_user_needs_the_role_for_every_value():
    service = Service()
    values = [Assignment(device="oven", tag=tag, value=1) for tag in ("sp", "gas")]
    result = await service.dispatcher.command_all(values, issuer="ua", role=Role.OPERATOR)
    assert (result.cause, service.writes) == (RejectionCause.ROLE, [])
    result = await service.dispatcher.command_all(values, issuer="ua", role=Role.ENGINEER)
    assert result.outcome is Outcome.SENT


@in_virtual_time
async def test_a_program_needs_permission_for_every_value():
    service, body = Service(), recipe(BAKE)
    body["values"].append({"device": "bay", "tag": "breaker", "v": "on"})
    parsed, code = service.dispatcher.callers.parse_request("hmi", "", json.dumps(body).encode())
    await service.dispatcher.execute(parsed, issuer="http:hmi")
    assert (code, service.writes) == (403, [])


@in_virtual_time
async def test_a_dcmd_is_one_command_and_its_failure_is_a_node_metric():
    service = Service()
    commands, send = service.sparkplug()
    send("oven", start=True, sp=251.0)
    send("oven", **dict(BAKE))
    await service.finish()
    assert service.writes == BAKE
    assert commands.node_metrics() == {
        "Gateway/Failed Commands": 1,
        "Gateway/Last Failed Command": "rejected: oven/sp: 251.0 is above 250, the maximum "
        "(0 of 2 values written)",
    }
