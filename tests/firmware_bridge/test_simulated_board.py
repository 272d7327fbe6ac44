"""The simulated board, in virtual time: it behaves like the C agent and supports fault injection."""

import asyncio
import contextlib
import random

import pytest

from drivers.rtos.tools import actions
from firmware_bridge import files, images, standard
from firmware_bridge.agent_client import AgentClient, NoAgentError
from firmware_bridge.board import BoardRejectedError, NoResponseError, OutcomeUnknownError
from firmware_bridge.interface import Job, Lock, Task
from firmware_bridge.mcuboot import read_image
from firmware_bridge.simulation.board import TRIAL_MS, SimulatedBoard
from firmware_bridge.simulation.firmware import Firmware, PointPlan
from firmware_bridge.simulation.kernel import Acquire, Give, InterruptPlan, Kernel, Run, TaskPlan
from firmware_bridge.timing import worst_cases
from firmware_bridge.update import (
    FirmwareUpdateError,
    allow_changes,
    can_roll_back,
    read_protected_slots,
    read_rollback_warning,
)
from firmware_bridge.update_runner import run_update
from gateway.core.errors import GatewayError
from tests.firmware_bridge.board_rig import KEY, client, run_with_board, simulated_board
from tests.firmware_bridge.damaged_responses import damaged_responses
from tests.firmware_bridge.image_files import image_file
from tests.firmware_bridge.scenarios import SCENARIOS
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.__name__)
def test_simulated_board_passes_the_board_scenarios(scenario):
    run_with_board(scenario)


def test_changes_need_the_key():
    async def work(_board, agent):
        with pytest.raises(BoardRejectedError, match="access denied"):
            await agent.set_point(1, 50)

    async def main():
        async with client(simulated_board(), key=bytes(32)) as (board, agent):
            await work(board, agent)

    run(main())


def jobs_after(fault, seconds=10):
    board = simulated_board()
    if fault:
        board.set_fault(fault, is_there=True)
    board.advance(seconds * 1_000_000)
    return board


def test_jobs_meet_their_deadlines_without_faults():
    board = jobs_after(None)
    (control, _) = board.kernel.jobs
    assert control.runs == 999  # the first one is due after 10 ms
    assert control.missed == 0
    assert board.boot == 1


def test_overrunning_job_misses_its_deadline():
    board = jobs_after("overrun")
    assert board.kernel.jobs[0].missed > 100
    assert board.agent.events[-1][0] == 1


def test_priority_inversion_occurs_without_priority_inheritance():
    """`record` holds the bus and is preempted by `radio`, which does not need it."""
    waits = {fault: jobs_after(fault).kernel.locks[0].longest_wait_us for fault in (None, "inversion")}
    assert waits[None] <= 2_100
    assert waits["inversion"] > 10_000


def test_hanging_job_triggers_the_watchdog_once():
    board = jobs_after("hang")
    assert board.boot == 2
    assert not board.faults

    async def inspect(_board, agent):
        assert (await agent.about()).reset == "watchdog"

    run_with_board(inspect, board)


def test_unresponsive_board_times_out():
    async def work(board, _agent):
        with pytest.raises(NoResponseError):
            await standard.read_tasks(board)

    board = simulated_board()
    board.set_fault("silent", is_there=True)
    run_with_board(work, board)


def image(*version):
    return read_image(image_file(version))


async def update(board, new, *, health="", key=None, on_progress=lambda _text: None):
    async def check_health():
        return health

    agent = AgentClient(board, key=key)
    await run_update(board, agent, new, check_health=check_health, probation_s=10, on_progress=on_progress)


def test_healthy_firmware_is_confirmed_and_unhealthy_firmware_rolls_back():
    async def work(board, _agent):
        await update(board, image(2, 0, 1))
        (active, other) = await images.read_slots(board)
        assert (active.version, active.is_confirmed, other.version) == ("2.0.1", True, "1.4.0")
        with pytest.raises(FirmwareUpdateError, match=r"version 2\.0\.1 is running again: no room"):
            await update(board, image(3, 0, 0), health="no room on the stack")
        assert (await images.read_slots(board))[0].version == "2.0.1"
        await standard.reset(board)
        await asyncio.sleep(1)
        assert (await images.read_slots(board))[0].version == "2.0.1"

    run_with_board(work, key=None)


def test_board_with_a_key_accepts_firmware_only_with_that_key():
    async def work(board, agent):
        with pytest.raises(BoardRejectedError, match="access denied"):
            await images.upload(board, image(2, 0, 1))
        assert (await read_protected_slots(board, agent))[0].version == "1.4.0"
        with pytest.raises(
            BoardRejectedError, match="access denied"
        ):  # access was granted for that request only
            await images.read_slots(board)
        await update(board, image(2, 0, 1), key=KEY)
        with pytest.raises(BoardRejectedError, match="access denied"):
            await images.read_slots(board)
        agent = AgentClient(board, key=KEY)
        assert (await read_protected_slots(board, agent))[0].version == "2.0.1"
        await asyncio.gather(read_protected_slots(board, agent), allow_changes(agent))
        assert await images.read_slots(board), "a scan does not lock the board during an update"

    run_with_board(work)


def test_firmware_that_hangs_is_rolled_back():
    async def work(board, _agent):
        def hang(text):
            if text.endswith("on probation"):
                simulation.set_fault("hang", is_there=True)

        with pytest.raises(
            FirmwareUpdateError, match=r"version 2\.0\.0 failed: version 1\.4\.0 is running again"
        ):
            await update(board, image(2, 0, 0), on_progress=hang)
        assert (await images.read_slots(board))[0].is_confirmed

    simulation = simulated_board(None)
    run_with_board(work, simulation, key=None)


def test_an_image_that_did_not_run_is_not_confirmed():
    async def work(board, _agent):
        await images.upload(board, image(2, 0, 0))
        with pytest.raises(GatewayError, match=r"Version 2\.0\.0 has not run yet"):
            await actions.confirm(board)
        assert not (await images.read_slots(board))[1].is_confirmed

    run_with_board(work, key=None)


@pytest.mark.integration
def test_corrupted_responses_raise_only_gateway_errors():
    """`script/torture --boards 1000000` runs more iterations."""
    assert damaged_responses(4000, seed=7) > 1000


class Counting:
    """An application that records the writes to its only point."""

    def __init__(self):
        self.written = []

    def values(self, _now_us):
        return [len(self.written)]

    def write(self, _point, value):
        self.written.append(value)
        return True


def test_no_write_is_duplicated_when_a_fifth_of_messages_is_lost():
    chance, application = random.Random(3), Counting()
    firmware = Firmware(name="any", points=(PointPlan(name="a", is_writable=True),))
    simulation = SimulatedBoard(firmware, lambda: application, random_bytes=chance.randbytes)
    respond = simulation.handle

    def lossy(request, now_us):
        if chance.random() < 0.1:
            return None
        reply = respond(request, now_us)
        return None if chance.random() < 0.1 else reply

    simulation.handle = lossy

    async def work(board, agent):
        for number in range(200):
            with contextlib.suppress(OutcomeUnknownError, NoResponseError):  # four losses in a row
                await agent.set_point(0, number)
        assert board.session.timeouts > 50

    run_with_board(work, simulation, key=None)
    assert application.written == sorted(set(application.written))
    assert len(application.written) > 190


def test_upload_chunks_shrink_to_fit_a_small_buffer():
    simulation, longest = simulated_board(None), []
    respond = simulation.handle
    simulation.handle = lambda request, now_us: (
        respond(request, now_us) if len(request) <= 128 else longest.append(len(request))
    )

    async def work(board, _agent):
        new = image(2, 0, 0)
        await images.upload(board, new)
        assert (await images.read_slots(board))[1].hash == new.hash

    run_with_board(work, simulation, key=None)
    assert len(longest) < 10, "it learns how much arrives"


def test_unconfirmed_image_rolls_back_automatically():
    async def work(board, _agent):
        new = image(2, 0, 0)
        await images.upload(board, new)
        await images.set_for_test(board, new.hash)
        await standard.reset(board)
        await asyncio.sleep(5)
        assert (await images.read_slots(board))[0].version == "2.0.0"
        await asyncio.sleep(TRIAL_MS / 1000)
        assert (await images.read_slots(board))[0].version == "1.4.0"

    run_with_board(work, key=None)


def test_interrupted_upload_resumes():
    def stop(sent):
        if sent > 1000:
            raise GatewayError("the line breaks")

    async def work(board, _agent):
        new, offsets = image(2, 0, 0), []
        with pytest.raises(GatewayError, match="the line breaks"):
            await images.upload(board, new, progress=stop)
        await images.upload(board, new, progress=offsets.append)
        assert offsets[0] > 1000
        assert (await images.read_slots(board))[1].hash == new.hash

    run_with_board(work, key=None)


class BoardWithMode:
    """A board that reports its bootloader mode and has no agent."""

    def __init__(self, mode):
        self.mode = mode

    async def request(self, _group, _command, _body):
        return {"mode": self.mode}

    async def about(self):
        raise NoAgentError("none")


def test_rollback_support_is_detected_before_an_update():
    """Zephyr, "MCUboot mode": the swap modes and direct XIP with revert can restore the previous image."""
    can_revert = [asyncio.run(can_roll_back(BoardWithMode(mode))) for mode in range(10)]
    assert [mode for mode, is_so in enumerate(can_revert) if is_so] == [1, 3, 5, 9]
    assert "restart it manually" in asyncio.run(read_rollback_warning(BoardWithMode(1)))

    async def inspect(_board, agent):
        assert await read_rollback_warning(agent) == ""

    run_with_board(inspect)


def test_upload_restarts_after_the_slot_was_erased():
    async def work(board, _agent):
        new = image(2, 0, 0)
        await images.upload(board, new)
        await images.erase(board)
        assert len(await images.read_slots(board)) == 1
        offsets = []
        await images.upload(board, new, progress=offsets.append)
        assert offsets[0] < 512
        assert len(await images.read_slots(board)) == 2

    run_with_board(work, key=None)


def test_files_and_settings():
    async def work(board, _agent):
        data = bytes(range(256)) * 9
        await files.write_file(board, "/log/a", data)
        assert await files.read_file(board, "/log/a") == data
        await files.write_file(board, "/log/a", b"")
        assert await files.read_file(board, "/log/a") == b""
        with pytest.raises(BoardRejectedError, match="no such file"):
            await files.read_file(board, "/log/b")
        await files.write_setting(board, "boiler/limit", b"90")
        assert await files.read_setting(board, "boiler/limit") == b"90"
        await board.request(files.SETTINGS, 1, {"name": "boiler/limit"}, is_write=True)  # delete
        with pytest.raises(BoardRejectedError, match="no such setting"):
            await files.read_setting(board, "boiler/limit")

    run_with_board(work, key=None)


def kernel(*tasks, interrupts=()):
    events = []
    return Kernel(tasks, ["bus"], interrupts, lambda *event: events.append(event)), events


def test_interrupts_lengthen_the_run_time_of_a_task():
    task = TaskPlan(name="a", priority=1, steps=(Run(1000),), period_us=10_000, is_job=True)
    alone, _ = kernel(task)
    interrupted, _ = kernel(task, interrupts=[InterruptPlan(number=1, name="i", period_us=100, takes_us=50)])
    for simulation in (alone, interrupted):
        simulation.advance(1_000_000)
    assert alone.tasks[0].longest_us == 1000
    assert 1900 <= interrupted.tasks[0].longest_us <= 2100


def test_calculated_worst_case_bounds_the_observed_response_time():
    """With random jobs that share a lock, none finishes later after its release than calculated."""
    chance, finite = random.Random(5), 0

    def plan(number):
        steps = (Run(chance.randrange(1, 900)), Acquire(0), Run(chance.randrange(1, 400)), Give(0))
        period_us = chance.randrange(5, 50) * 1000
        return TaskPlan(
            name=f"t{number}",
            priority=10 - number,
            period_us=period_us,
            deadline_us=period_us,
            is_job=True,
            steps=steps,
        )

    for _ in range(12):
        firmware = Firmware(name="any", tasks=tuple(plan(number) for number in range(4)), locks=("bus",))
        board = SimulatedBoard(firmware, random_bytes=chance.randbytes)
        board.advance(2_000_000)
        results = []

        async def inspect(_board, agent, results=results):
            results.append(worst_cases(await agent.jobs(), await agent.tasks(), await agent.locks()))

        run_with_board(inspect, board, key=None)
        for task in board.kernel.jobs:
            worst_us = results[0][task.plan.name].worst_us
            finite += worst_us is not None
            assert worst_us is None or worst_us >= task.latest_end_us
    assert finite > 24


def job(name, task, **keys):
    times = {"period_us": 10_000, "deadline_us": 10_000, "longest_us": 1000, "latest_start_us": 0, **keys}
    return Job(name=name, task=task, runs=1, missed=0, **times)


def test_response_time_analysis_finds_the_jobs_that_can_be_late():
    """Jobs of 1, 2 and 3 ms with periods of 4, 6 and 10 ms: the last one has a worst case of 10 ms."""
    tasks = [Task(name=str(number), number=number, rank=number) for number in (1, 2, 3)]
    jobs = [
        job("quick", 1, longest_us=1000, period_us=4000, deadline_us=4000),
        job("middle", 2, longest_us=2000, period_us=6000, deadline_us=6000),
        job("slow", 3, longest_us=3000, period_us=10_000, deadline_us=9000),
    ]
    worst = worst_cases(jobs, tasks, [])
    assert [worst[entry.name].worst_us for entry in jobs] == [1000, 3000, 10_000]
    assert [worst[entry.name].is_late(entry) for entry in jobs] == [False, False, True]
    lock = Lock(name="bus", owner=None, waiting=0, inversions=1, longest_wait_us=2500)
    assert worst_cases(jobs, tasks, [lock])["middle"].is_late(jobs[1]) is True
    at_any_time = job("flush", 1, period_us=0, deadline_us=0)
    assert worst_cases([*jobs, at_any_time], tasks, [])["slow"].reason == "flush may run at any time"
    assert worst_cases([job("new", None)], tasks, [])["new"].reason == "it has not run yet"
    too_much = [job("control", 1, longest_us=30_000), job("report", 2, period_us=0, deadline_us=50_000)]
    assert worst_cases(too_much, tasks, [])["report"].is_late(too_much[1]) is True
