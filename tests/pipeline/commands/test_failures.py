"""Senders without a response: failures are visible, and a slider ends at its last value."""

import asyncio

import pytest

from gateway.pipeline.commands.failures import LOGGED_MAX, RECENT_MAX
from gateway.pipeline.plan.advice.dead_ends import dead_ends
from tests.pipeline.commands.service_rig import Service, compiled_site, in_virtual_time
from tests.support.declared_limits import reaches


@pytest.mark.parametrize("write_s", [0.3, 0.55, 0.6, 0.7, 4])
@pytest.mark.parametrize("source", ["json", "raw", "sparkplug"])
@in_virtual_time
async def test_the_last_value_of_a_slider_reaches_the_device(source, write_s):
    service = Service(write_s=write_s)
    _, send = service.sparkplug()
    for value in range(1, 41):
        if source == "sparkplug":
            send("oven", sp=value)
        else:
            service.publish(f"{source}/oven/sp", value)
        await asyncio.sleep(0.05)
    await service.finish()
    assert service.writes == sorted(service.writes)
    assert service.writes[-1] == ("sp", 40)


@in_virtual_time
async def test_a_burst_without_responses_is_whole_if_the_device_keeps_up():
    service = Service(write_s=0.02)
    for value in range(300):
        service.publish("json/oven/sp", value / 2)
    await service.finish()
    assert service.writes == [("sp", value / 2) for value in range(300)]


@reaches("gateway.pipeline.commands.point_queue.UNANSWERED_NS")
@in_virtual_time
async def test_a_stream_without_responses_never_falls_far_behind():
    service = Service(write_s=0.6)
    for value in range(250):
        service.publish("json/oven/sp", value)
        await asyncio.sleep(0.2)
        assert value - service.writes[-1][1] < 6 / 0.2
    await service.finish()
    assert service.writes[-1] == ("sp", 249)


@pytest.mark.parametrize(
    ("tag", "values", "written"),
    [(tag, *case) for tag in ("lamp", "start") for case in (([1, 0], [1, 0]), ([0, 1], [0]))],
)
@in_virtual_time
async def test_only_off_waits_for_a_busy_output(tag, values, written):
    service = Service(write_s=3)
    for value in values:
        service.publish(f"json/oven/{tag}", bool(value))
        await asyncio.sleep(1)
    await service.finish()
    assert service.writes == [(tag, value) for value in written]


@in_virtual_time
async def test_a_slider_does_not_replace_commands_that_get_a_response():
    service = Service()
    for value in range(40):
        service.publish("json/oven/sp", {"id": f"n{value}", "v": value} if value < 5 else value)
    await service.finish()
    assert [value for _, value in service.writes[:5]] == list(range(5))


@in_virtual_time
async def test_a_repeated_failure_is_counted_and_logged_once_a_minute(caplog):
    service = Service()
    for pause_s in (1, 1, 60, 0):
        await service.request("json/oven/sp", 251)
        await asyncio.sleep(pause_s)
    assert [(line.target, getattr(line, "not_logged", 0)) for line in caplog.records] == [
        ("oven/sp", 0),
        ("oven/sp", 2),
    ]
    [failure] = service.failures
    assert (failure.request, failure.issuer, failure.count) == ("251.0", "uplink:cloud", 4)
    samples = next(iter(service.dispatcher.metrics())).samples
    assert {sample.labels: sample.value for sample in samples if sample.value} == {(("cause", "value"),): 4}
    await asyncio.sleep(24 * 3600 + 1)
    assert service.failures == ()


@reaches("gateway.pipeline.commands.failures.RECENT_MAX")
@reaches("gateway.pipeline.commands.failures.LOGGED_MAX")
@in_virtual_time
async def test_a_flood_of_failures_is_bounded(caplog):
    service = Service()
    for number in range(50):
        await service.dispatcher.reject("oven", f"t{number}", 1, issuer="scada", reason="two\nlines")
    assert (len(service.failures), len(caplog.records)) == (RECENT_MAX, LOGGED_MAX)
    assert (service.failures[0].tag, service.failures[0].reason) == ("oven/t49", r"two\nlines")


@in_virtual_time
async def test_failures_of_devices_selections_and_bridges_are_listed():
    service = Service()
    service.failing = {"sp"}
    await service.dispatcher.command("oven", "sp", 1, issuer="server")
    await service.dispatcher.select("oven", "sp", 251, issuer="master")
    await service.dispatcher.command_automatically("oven", "sp", 1, issuer="bridge")
    assert [failure.issuer for failure in service.failures] == ["bridge", "master", "server"]


def test_check_recommends_queue_for_home_assistant_and_sparkplug():
    warnings = [(problem.path, problem.found.partition(":")[0]) for problem in dead_ends(compiled_site())]
    tags = {0: "oven/start, oven/lamp", 1: "oven/lamp", 4: "oven/start, oven/lamp"}
    assert warnings == [(("commands", index), f"{tags[index]} without queue") for index in tags]


@in_virtual_time
async def test_commands_that_fit_in_their_time_are_all_written():
    service = Service(write_s=0.6)
    for value in range(13):
        service.publish("json/oven/sp", value)
    await service.finish()
    assert [value for _, value in service.writes] == list(range(13))


@pytest.mark.parametrize("tag", ["sp", "speed"])
@pytest.mark.parametrize("source", ["raw", "sparkplug"])
@in_virtual_time
async def test_the_last_value_of_a_burst_reaches_the_device(source, tag):
    service = Service()
    _, send = service.sparkplug()
    for value in [1] * 300 + [2]:
        if source == "sparkplug":
            send("oven", **{tag: value})
        else:
            service.publish(f"raw/oven/{tag}", value)
    await service.finish()
    assert service.writes[-1] == (tag, 2)
