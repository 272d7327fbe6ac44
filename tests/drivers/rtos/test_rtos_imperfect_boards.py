"""Boards that measure less than they report, have too many tasks, or answer late."""

import asyncio
import math

import pytest

from drivers.rtos.address import parse_address
from drivers.rtos.figures import FigureReader
from drivers.rtos.firmware import Firmware
from drivers.rtos.health_tags import HealthTagFinder
from drivers.rtos.points import BoardPoints
from drivers.rtos.tools.actions import statistics
from firmware_bridge.agent_client import ABOUT, GROUP, POINTS, SET, TASKS, VALUES, AgentClient
from firmware_bridge.board import BoardRejectedError, NoResponseError, NotSentInTimeError, OutcomeUnknownError
from firmware_bridge.standard import read_tasks
from firmware_bridge.wire import errors
from firmware_bridge.wire.message import read_message
from firmware_bridge.wire.session import Request
from gateway.core import quality as q
from gateway.core.errors import GatewayError
from tests.aio.memory import LoopClock
from tests.firmware_bridge.board_rig import ABOUT_RESPONSE, ForgetfulBoard, run_with_board, simulated_board
from tests.support.virtual_time import run

TASKSTAT, STATISTIC, STATISTIC_LIST = (0, 2), (2, 0), (2, 1)


class ScriptedBoard:
    """Responds by group and command. A number is an error code, and a function gets the request's body."""

    def __init__(self, responses):
        self.responses = responses

    async def request(self, group, command, body=None, **_options):
        response = self.responses.get((group, command), errors.NOT_SUPPORTED)
        response = response(body) if callable(response) else response
        if isinstance(response, int):
            raise BoardRejectedError(
                Request(group=group, command=command, error=(response, None), times_sent=1)
            )
        return response


def with_agent(responses, **about):
    return {(GROUP, ABOUT): {**ABOUT_RESPONSE, "nonce": "1", "sessions": 0, **about}, **responses}


def read(responses, *addresses, float_points=()):
    async def main():
        board, clock = ScriptedBoard(responses), LoopClock()
        agent = AgentClient(board)
        firmware = Firmware("boiler", board, agent, clock)
        reader = FigureReader(board, agent, firmware, BoardPoints(agent, clock), str, float_points)
        return await reader.read([parse_address(at) for at in addresses])

    return run(main())


def test_zeros_for_unmeasured_figures_are_bad():
    task = {"prio": 2, "tid": 1, "state": 2, "stksiz": 512, "stkuse": 0, "runtime": 0, "cswcnt": 0}
    figures = ("stack_size", "stack_free", "stack_used", "load")
    size, free, used, load = read(
        {TASKSTAT: {"tasks": {"a": task}}}, *[f"task:a.{figure}" for figure in figures]
    )
    assert (size.value, size.quality) == (2048, q.GOOD)
    assert free.quality == used.quality == load.quality == q.BAD | q.CONFIG_FAULT
    assert "CONFIG_INIT_STACKS" in free.reason
    assert "CONFIG_THREAD_RUNTIME_STATS" in load.reason


def test_a_pool_without_its_counts_is_not_shown_as_empty():
    [free] = read({(0, 3): {"small": {"blksiz": 16}}}, "pool:small.free")
    assert free.value is None


@pytest.mark.parametrize(
    ("priorities", "switches", "ranking"),
    [
        pytest.param({"idle": 9, "a": 255, "b": 240}, 0, {"b": -16, "a": -1, "idle": 9}, id="Zephyr 3.1"),
        pytest.param({"idle": 15, "work": -1}, 0, {"work": -1, "idle": 15}, id="Zephyr 4"),
        pytest.param({"idle": 255, "main": 127}, 0, {"main": 127, "idle": 255}, id="Mynewt"),
        pytest.param({"log": 200, "main": 127}, 9, {"main": 127, "log": 200}, id="Mynewt without idle"),
    ],
)  # fmt: skip
def test_priorities_are_ranked_per_operating_system(priorities, switches, ranking):
    tasks = {name: {"prio": priority, "cswcnt": switches} for name, priority in priorities.items()}
    listed = run(read_tasks(ScriptedBoard({TASKSTAT: {"tasks": tasks}})))
    assert [(task.name, task.priority) for task in listed] == list(ranking.items())


GROUPS = {
    STATISTIC_LIST: {"stat_list": ["net", "motor"]},
    STATISTIC: lambda body: errors.TOO_LONG if body["name"] == "net" else {"fields": {"starts": 3}},
}


def test_oversized_statistics_group_is_reported_and_others_are_read():
    motor, net = run(statistics(ScriptedBoard(GROUPS), ()))
    assert motor.split() == ["motor.starts", "3"]
    assert net.startswith("group net: the response does not fit")
    with pytest.raises(GatewayError, match=r"group net: .*NETBUF_SIZE"):
        run(statistics(ScriptedBoard(GROUPS), ["net"]))
    net, motor = read(GROUPS, "statistic:net.sent", "statistic:motor.starts")
    assert (net.quality, motor.value) == (q.BAD | q.CONFIG_FAULT, 3)


def test_busy_board_is_device_failure_not_missing_address():
    assert read({STATISTIC: errors.BUSY}, "statistic:motor.starts")[0].quality == q.BAD | q.DEVICE_FAILURE


def test_an_incomplete_list_of_tasks_gives_no_ranks_or_loads():
    listing = {(GROUP, TASKS): {"tasks": [[1, "a", 3, 0, 512, 100, 7]], "unlisted": 1}}
    addresses = ("task:a.stack_free", "task:a.rank", "task:a.load", "task:b.state")
    free, *others = read(with_agent(listing, system="Zephyr 4.4"), *addresses)
    assert free.value == 100
    assert all(figure.value is None and "raise EDGE_ZEPHYR_THREADS" in figure.reason for figure in others)


def test_older_freertos_firmware_without_tasks_has_too_many():
    responses = with_agent({(GROUP, TASKS): {"tasks": []}}, system="FreeRTOS V11.1.0")
    assert "raise EDGE_FREERTOS_TASKS" in read(responses, "task:a.state")[0].reason


def test_extreme_values_affect_only_their_own_tags():
    values = {"infinite": math.inf, "as_float": 2**53 + 1, "as_int": 2**53 + 1, "exact": 2**60}
    responses = {
        (GROUP, POINTS): {"points": [[name, "", 0, 0] for name in values]},
        (GROUP, VALUES): {
            "values": [[number, value, 0] for number, value in enumerate(values.values())],
            **dict.fromkeys(("now", "cursor", "start"), 0),
        },
    }
    addresses = [*(f"point:{name}" for name in values), "board:reset"]
    figures = read(
        with_agent(responses, reset="St\ufffdrung"), *addresses, float_points={"as_float", "exact"}
    )
    assert [figure.value for figure in figures] == [None, None, 2**53 + 1, 2**60, None]


def test_health_tags_are_discovered_when_board_starts_responding():
    def no_response(_body):
        raise NoResponseError("no answer")

    async def main():
        board, tags = ScriptedBoard({TASKSTAT: no_response}), {}
        agent = AgentClient(board)
        finder = HealthTagFinder("boiler", board, agent, Firmware("boiler", board, agent, LoopClock()))
        finder.take_tags = lambda _device, found: tags.update(found)
        finder.request_discovery()
        task = asyncio.create_task(finder.run())
        await asyncio.sleep(1)
        board.responses = {TASKSTAT: {"tasks": {"a": {"stksiz": 8, "stkuse": 2}}}}
        await asyncio.sleep(10)
        task.cancel()
        assert (list(tags), finder.warning) == (["task.a.stack_free"], "")

    run(main())


@pytest.mark.parametrize(
    ("code", "times_sent", "error"),
    [
        (errors.TOO_LONG, 1, OutcomeUnknownError),
        (errors.TIMED_OUT, 1, OutcomeUnknownError),
        (errors.NOT_SUPPORTED, 2, OutcomeUnknownError),
        (errors.NOT_SUPPORTED, 1, BoardRejectedError),
        (257, 2, BoardRejectedError),
    ],
)
def test_an_error_that_does_not_rule_out_the_change_leaves_it_unknown(code, times_sent, error):
    with pytest.raises(error):
        run(AgentClient(ForgetfulBoard(code, times_sent=times_sent, starts_anew=False)).set_point(0, 5))


def test_a_repeated_change_is_unknown_if_the_board_denies_it_and_falls_silent():
    class Restarting(ForgetfulBoard):
        async def request(self, *request, **options):
            if self.changes:
                raise NoResponseError("no answer")
            return await super().request(*request, **options)

    with pytest.raises(OutcomeUnknownError):
        run(AgentClient(Restarting(errors.ACCESS_DENIED, times_sent=2, starts_anew=True)).set_point(0, 5))


@pytest.mark.parametrize(
    ("lost", "error", "sent"), [(SET, OutcomeUnknownError, 2), (ABOUT, NotSentInTimeError, 0)]
)
def test_an_expired_change_is_neither_repeated_nor_sent(lost, error, sent):
    """The first two requests of one kind are lost, which takes 4 s."""
    board, commands = simulated_board(), []
    respond = board.handle

    def lossy(request, now_us):
        commands.append(read_message(request).command)
        return None if commands[-1] == lost and commands.count(lost) <= 2 else respond(request, now_us)

    async def work(_board, agent):
        with pytest.raises(error):
            await agent.set_point(1, 50, within_s=3)
        assert commands.count(SET) == sent

    board.handle = lossy
    run_with_board(work, board)


def test_a_withdrawn_change_is_not_repeated():
    board, commands = simulated_board(), []
    respond = board.handle

    def lossy(request, now_us):
        commands.append(read_message(request).command)
        return None if commands[-1] == SET else respond(request, now_us)

    async def work(_board, agent):
        with pytest.raises(OutcomeUnknownError):
            await agent.set_point(1, 50, is_withdrawn=lambda: SET in commands)
        assert commands.count(SET) == 1

    board.handle = lossy
    run_with_board(work, board)
