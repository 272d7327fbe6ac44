"""Scenarios that every boiler board must pass, both the C agent and the simulated board."""

import asyncio

import pytest

from firmware_bridge import standard
from firmware_bridge.agent_client import BoardRestartedError
from firmware_bridge.board import BoardRejectedError
from gateway.core.errors import GatewayError
from tests.firmware_bridge.buffer_requests import free_buffer, read_buffer


async def until(poll, condition):
    while not condition(result := await poll()):  # noqa: ASYNC110 - the board may be another process
        await asyncio.sleep(0.02)
    return result


def control_task(tasks):
    return next(task for task in tasks if task.name == "control")


async def declarations_can_be_read(board, agent):
    about = await agent.about()
    assert (about.name, about.signed, about.watchdog) == ("boiler 1.4", True, 500)
    assert {task.name for task in await agent.tasks()} >= {"agent", "control"}
    points = [(point.name, point.unit, point.is_writable) for point in await agent.points()]
    assert points[:2] == [("temperature", "°C", False), ("setpoint", "°C", True)]
    control, flush = await agent.jobs()
    assert (control.name, control.period_us, flush.name, flush.runs) == ("control", 10_000, "flush", 0)
    assert [lock.name for lock in await agent.locks()] == ["bus"]
    assert await standard.longest_message(board) == 512
    ran = await until(agent.jobs, lambda jobs: jobs[0].runs)
    assert ran[0].task == control_task(await agent.tasks()).number
    assert ran[1].task is None
    timer = (await agent.timers())[0]
    assert 0 <= timer.left_ms <= timer.period_ms


async def only_changes_are_reported_and_a_restart_is_detected(board, agent):
    first = await agent.values(0)
    values = {point.number: point.value for point in first.values}
    assert (values[1], values[3]) == (60.0, None)
    await agent.set_point(1, 72.5)
    later = await agent.values(first.cursor)
    assert {point.number for point in later.values} <= {0, 1, 2}
    assert {point.value for point in later.values if point.number == 1} == {72.5}
    with pytest.raises(BoardRejectedError, match="access denied"):
        await standard.reset(board)
    await agent.open_service(5000)
    await standard.reset(board)
    while True:
        try:
            restarted = await agent.values(0)
            break
        except GatewayError:
            await asyncio.sleep(0.05)
    assert restarted.start != first.start
    with pytest.raises(BoardRestartedError):  # its points may have been renumbered
        await agent.set_point(1, 44)
    await agent.set_point(1, 44)
    assert (await agent.about()).uptime < 30_000


async def firmware_permissions_are_enforced(_board, agent):
    for change, message in (
        (agent.set_point(1, 300), "rejects this value"),
        (agent.set_point(1, True), "rejects this value"),
        (agent.set_point(0, 3), "access denied"),
        (agent.set_point(9, 3), "no such entry"),
        (agent.start_job(0), "access denied"),
        (agent.control("suspend", 2, for_ms=1000), "access denied"),
        (agent.control("priority", 99, for_ms=1000), "no such entry"),
        (agent.control("mask", 1, for_ms=1000), "no such entry"),
        (agent.control("suspend", 2, for_ms=10**7), "an invalid parameter"),
    ):
        with pytest.raises(BoardRejectedError, match=message):
            await change
    await agent.start_job(1)
    await until(agent.jobs, lambda jobs: jobs[1].runs == 1)


async def priority_is_restored_when_its_lease_expires(_board, agent):
    task = control_task(await agent.tasks())
    await agent.control("priority", task.number, for_ms=3000, value=1)
    assert control_task(await agent.tasks()).priority == 1
    await until(agent.tasks, lambda tasks: control_task(tasks).priority == task.priority)
    events, *_ = await agent.events(0)
    assert "lease ended" in {event.kind for event in events}


async def recipe_is_passed_in_a_buffer(_board, agent):
    recipe = b"setpoint 71.5" + b" " * 900  # more than fits in one message
    handle = await agent.fill_buffer(recipe, for_ms=60_000)
    assert await read_buffer(agent, handle) == recipe
    (number,) = [point.number for point in await agent.points() if point.name == "recipe"]
    with pytest.raises(BoardRejectedError, match="rejects this value"):
        await agent.set_point(number, handle + 1)
    await agent.set_point(number, handle)
    values = {point.number: point.value for point in (await agent.values(0)).values}
    assert values[1] == 71.5
    await free_buffer(agent, handle)
    with pytest.raises(BoardRejectedError, match="no such entry"):
        await read_buffer(agent, handle)
    assert (await agent.log(0)).lines[0].text == "started"


SCENARIOS = [
    declarations_can_be_read,
    only_changes_are_reported_and_a_restart_is_detected,
    firmware_permissions_are_enforced,
    priority_is_restored_when_its_lease_expires,
    recipe_is_passed_in_a_buffer,
]
