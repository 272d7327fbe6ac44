"""A burst waits for as long as its link makes progress, and never for another link."""

import asyncio
from collections import Counter, defaultdict

import pytest

from gateway.core.command import Arrival, Outcome, Policy
from gateway.core.point import Point, ValueType
from gateway.pipeline.commands.checks import Queue, Writable
from gateway.pipeline.translate.commands.command import ParsedCommand
from tests.pipeline.commands.gatekeeper_rig import SECOND, WALL, GatekeeperRig, LoopClock
from tests.pipeline.commands.service_rig import in_virtual_time
from tests.support.declared_limits import reaches

DRIVER_QUEUE = 64
TIMEOUT_S = 3


class Plant(GatekeeperRig):
    """Devices are named LINK-NUMBER. Like a driver, a link has a short queue in which commands expire."""

    def __init__(self, targets, *, write_s, at_once=1, dead=()):
        super().__init__(clock=LoopClock())
        self.write_s, self.dead = write_s, set(dead)
        self.lines = defaultdict(lambda: asyncio.Semaphore(at_once))
        self.queued = Counter()
        self.written = []
        names = [target.split("/") for target in targets]
        points = [
            Point(
                device=device, tag=tag, type=ValueType.BOOL if tag == "run" else ValueType.INT, writable=True
            )
            for device, tag in names
        ]
        self.gatekeeper.use_points(
            {
                point.name: Writable(point=point, queue=Queue.NEVER if point.tag == "run" else Queue.EVERY)
                for point in points
            }
        )
        self.gatekeeper.pacing.links = {device: device.partition("-")[0] for device, _ in names}
        self.route.execute = self.write
        self.start_s = asyncio.get_running_loop().time()

    def now_s(self):
        return asyncio.get_running_loop().time() - self.start_s

    async def write(self, command, _on_sent):
        link = command.device.partition("-")[0]
        if self.queued[link] >= DRIVER_QUEUE:
            return command.result(Outcome.REJECTED, "the driver's queue is full")
        self.queued[link] += 1
        try:
            async with self.lines[link]:
                if self.clock.monotonic_ns() > command.deadline_monotonic_ns:
                    return command.result(Outcome.EXPIRED, "expired in the driver")
                if command.device in self.dead:
                    await asyncio.sleep(TIMEOUT_S)
                    return command.result(Outcome.UNKNOWN, "no response")
                self.written.append((command.target, command.value))
                await asyncio.sleep(self.write_s)
                return command.result(Outcome.SENT)
        finally:
            self.queued[link] -= 1

    async def set(self, target, value=1, ttl_s=None):
        """Return the outcome of a command, and when it ended."""
        device, tag = target.split("/")
        parsed = ParsedCommand(
            device=device, tag=tag, value=value, id=None, issued_ns=WALL, ttl_ns=None, reply_topic=None
        )
        policy = Policy(ttl_ns=ttl_s and ttl_s * SECOND)
        result = await self.gatekeeper.execute_parsed(
            parsed, self.route, lambda _: None, issuer="uplink:cloud", arrival=Arrival(), policy=policy
        )
        return result.outcome, self.now_s()

    async def burst(self, targets, **options):
        return await asyncio.gather(*(self.set(target, n, **options) for n, target in enumerate(targets)))


def devices(count, link="a"):
    return [f"{link}-{number}/sp" for number in range(count)]


BURSTS = {
    "1,000 devices": devices(1000),
    "300 tags": [f"a-1/sp{number}" for number in range(300)],
    "300 values": ["a-1/sp"] * 300,
}


@pytest.mark.parametrize(("name", "write_s"), [*((name, 0.05) for name in BURSTS), ("300 tags", 2.5)])
@in_virtual_time
async def test_a_burst_on_a_serial_line_is_written_in_order_and_without_pauses(name, write_s):
    targets = BURSTS[name]
    plant = Plant(targets, write_s=write_s)
    await plant.burst(targets)
    assert plant.written == [(target, n) for n, target in enumerate(targets)]
    assert plant.now_s() == pytest.approx(len(targets) * write_s)


@in_virtual_time
async def test_devices_that_answer_side_by_side_are_written_side_by_side():
    plant = Plant(devices(600), write_s=0.5, at_once=DRIVER_QUEUE)
    await plant.burst(devices(600))
    assert len(plant.written) == 600
    assert plant.now_s() < 8


@in_virtual_time
async def test_a_burst_delays_neither_another_link_nor_long_another_device():
    tags = BURSTS["300 tags"]
    plant = Plant([*tags, "a-2/sp", "b-1/sp"], write_s=0.1)
    *_, neighbour, other = await plant.burst([*tags, "a-2/sp", "b-1/sp"])
    assert other == (Outcome.SENT, pytest.approx(0.1))
    assert neighbour == (Outcome.SENT, pytest.approx(0.5))


@in_virtual_time
async def test_a_switching_command_overtakes_a_burst_but_not_the_commands_for_its_device():
    own = [f"a-150/sp{number}" for number in range(9)]
    targets = [*devices(200), *own]
    plant = Plant([*targets, "a-150/run"], write_s=0.1)
    burst = asyncio.ensure_future(plant.burst(targets))
    await asyncio.sleep(1)
    outcome, at_s = await plant.set("a-150/run", value=True)
    await burst
    assert (outcome, at_s < 4) == (Outcome.SENT, True)
    written = [target for target, _ in plant.written if target.startswith("a-150/")]
    assert written == ["a-150/sp", *own, "a-150/run"]


@in_virtual_time
async def test_a_stop_replaces_the_start_that_still_waits_for_the_link():
    targets = [f"a-{number}/run" for number in range(200)]
    plant = Plant(targets, write_s=0.1)
    starts = asyncio.gather(*(plant.set(target, value=True) for target in targets))
    await asyncio.sleep(1.5)
    assert (await plant.set("a-150/run", value=False))[0] is Outcome.SENT
    assert (await starts)[150] == (Outcome.REJECTED, pytest.approx(1.5))
    assert dict(plant.written) == {target: target != "a-150/run" for target in targets}
    assert len(plant.written) == 200


@in_virtual_time
async def test_health_warns_if_a_reload_or_an_outage_ends_a_burst():
    plant = Plant(devices(100), write_s=0.1)
    burst = asyncio.ensure_future(plant.burst(devices(100)))
    await asyncio.sleep(1)
    assert not plant.gatekeeper.failures.warnings()
    plant.offline = "a reload is closing its link"
    await burst
    assert "accepted commands were not sent" in str(plant.gatekeeper.failures.warnings())


@pytest.mark.parametrize("at_once", [1, DRIVER_QUEUE])
@pytest.mark.parametrize("which", [slice(None, None, 5), slice(4, 40)])
@in_virtual_time
async def test_dead_devices_in_a_burst_fail_alone(which, at_once):
    targets = devices(100)
    dead = {target.partition("/")[0] for target in targets[which]}
    plant = Plant(targets, write_s=0.05, at_once=at_once, dead=dead)
    await plant.burst(targets)
    assert {target.partition("/")[0] for target, _ in plant.written} == set(
        plant.gatekeeper.pacing.links
    ) - dead


@reaches("gateway.pipeline.commands.admission.DEADLINE_NS")
@in_virtual_time
async def test_a_queue_that_stands_expires_after_ten_seconds():
    targets = BURSTS["300 tags"]
    plant = Plant(targets, write_s=0.1)
    burst = asyncio.ensure_future(plant.burst(targets))
    await asyncio.sleep(1.95)
    plant.dead.update(plant.gatekeeper.pacing.links)
    results = await burst
    assert len(plant.written) == 20
    assert results[-1] == (Outcome.EXPIRED, pytest.approx(2 + TIMEOUT_S + 10))
    assert plant.now_s() <= results[-1][1] + TIMEOUT_S


@in_virtual_time
async def test_a_ttl_also_ends_the_wait_in_a_queue_that_moves():
    targets = devices(100)
    plant = Plant(targets, write_s=0.3)
    results = await plant.burst(targets, ttl_s=5)
    assert Counter(outcome for outcome, _ in results) == {Outcome.SENT: 17, Outcome.EXPIRED: 83}
