"""The job of a substation gateway: three relays and a serial station behind the IEC 104 and DNP3 servers."""

import asyncio
import random
from itertools import product

import pytest

from tests.features.redundancy.rig import PairRig
from tests.features.redundancy.substation_rig import (
    CLOSED,
    OPEN,
    PORTS,
    Dnp3Centre,
    Iec104Centre,
    Relay,
    SerialStation,
    substation,
)
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

RECENT_MS = 2500  # for sharing a position or storing a confirmation, and the lag of the sources' clocks


class Job:
    """Moves the breakers, causes the faults, and judges what the centres have received."""

    def __init__(self, rig, seed):
        self.rig, self.chance = rig, random.Random(seed)
        clock = rig[3].clock
        self.sources = {f"q{n}": Relay(clock, 111 * n, control_model=n + 1) for n in (1, 2, 3)}
        self.sources["rtu"] = SerialStation(clock, 444)
        self.centres = [Iec104Centre(), Dnp3Centre()]
        self.commanded, self.kills_ms, self.failed = [], [], None

    async def count(self):
        while True:
            await asyncio.sleep(self.chance.uniform(0.01, 0.3))
            self.chance.choice(list(self.sources.values())).count()

    async def switch_breakers(self):
        """Let the centres take turns to move every breaker."""
        centre = self.centres[len(self.commanded) // 2 % 2]
        self.commanded.append(OPEN if len(self.commanded) % 2 else CLOSED)
        for name in self.sources:
            assert await centre.command(name, self.commanded[-1]), f"{name}\n{self.rig.log()}"
        await asyncio.sleep(self.chance.uniform(1, 2))

    async def catch_up(self):
        """Wait until each centre has an event that happens from now on, of each source."""
        goals = {name: len(source.events["count"]) for name, source in self.sources.items()}
        await self.rig.until(
            lambda: all(
                any(value > goal for value, _ in centre.events[name, "count"][-1:])
                for centre in self.centres
                for name, goal in goals.items()
            ),
            120,
        )

    async def cut_lines(self):
        for port in PORTS.values():
            for member in (1, 2):
                self.rig.cut(member, port)
        await asyncio.sleep(40)
        self.rig.heal()

    async def kill(self):
        member = self.rig.active()
        self.kills_ms.append(self.rig[3].clock.true_ns() // 10**6)
        await self.rig[member].kill()
        return member

    async def kill_and_restart(self):
        await self.rig[await self.kill()].start()

    async def take_over(self):
        self.failed = await self.kill()
        await self.rig.until_active(3 - self.failed)

    async def switch_back(self):
        await self.rig[self.failed].start()
        await asyncio.sleep(15)
        await self.rig.switch()
        await self.rig.until(lambda: all(centre.member == self.failed for centre in self.centres))

    def is_at_a_kill(self, event):
        return any(-RECENT_MS < event[1] - kill_ms <= 0 for kill_ms in self.kills_ms)

    def check(self):
        """Compare the centres' logs with the sources'. Only the documented exceptions are allowed."""
        for name, source in self.sources.items():
            assert source.operations == self.commanded, name
            for centre, (tag, events) in product(self.centres, source.events.items()):
                received, where = centre.events[name, tag], (type(centre).__name__, name, tag)
                # Events just before a kill may be repeated, and after a takeover they may be late.
                repeatable = set(filter(self.is_at_a_kill, events))
                late = repeatable if self.failed is not None else set()
                punctual, seen = [event for event in events if event not in late], set()
                log = []
                for event in received:
                    newest = max(seen, key=time_of, default=received[0])
                    if event in seen:
                        assert event in repeatable, (where, event)
                    elif event in events:
                        log.append(event)
                    else:  # the state after an outage or a start, with the gateway's time
                        assert event[0] == newest[0], (where, event)
                    seen.update({event}.intersection(events))
                assert [event for event in log if event not in late] == punctual, where
                if self.failed is None or self.rig[self.failed].is_running:
                    assert seen == set(events), where
                assert received[-1][0] == events[-1][0], where


def time_of(event):
    return event[1]


async def new_job(folder, seed):
    job = Job(PairRig(folder, substation, seed=seed, has_peers=False), seed)
    for name, source in job.sources.items():
        await asyncio.start_server(source.serve, port=PORTS[name])
    return job


@pytest.mark.parametrize("seed", [4, pytest.param(6, marks=pytest.mark.long)])
def test_centres_get_every_event_and_each_breaker_ends_as_commanded(tmp_path, seed):
    async def main():
        job = await new_job(tmp_path, seed)
        async with job.rig, asyncio.TaskGroup() as group:
            centres = [group.create_task(centre.run()) for centre in job.centres]
            await job.rig.until(lambda: all(all(centre.events.values()) for centre in job.centres))
            await job.switch_breakers()
            for fault in (job.cut_lines, job.kill_and_restart, job.take_over, job.switch_back):
                counting = group.create_task(job.count())
                await asyncio.sleep(job.chance.uniform(RECENT_MS / 1000, 4))
                await fault()
                await job.catch_up()
                if fault in {job.kill_and_restart, job.take_over}:
                    await asyncio.sleep(10)  # `command_timeout`: the failed gateway's commands have expired
                await job.switch_breakers()
                counting.cancel()
                await asyncio.sleep(3)
                job.check()
            for task in centres:
                task.cancel()

    run(main())


def test_a_start_or_a_switchover_repeats_no_event_and_hides_no_change(tmp_path):
    async def main():
        job = await new_job(tmp_path, 0)
        relay = job.sources["q1"]
        async with job.rig, asyncio.TaskGroup() as group:
            centres = [group.create_task(centre.run()) for centre in job.centres]
            await job.rig.until(lambda: all(all(centre.events.values()) for centre in job.centres))
            for _ in range(2):  # the second time, to a gateway that has been active before
                relay.count()
                await asyncio.sleep(15)
                await job.rig.switch()
                await asyncio.sleep(15)
            member = await job.kill()
            relay.change("breaker", CLOSED)
            await job.rig[member].start()
            await asyncio.sleep(20)
            for task in centres:
                task.cancel()
        for centre, (tag, events) in product(job.centres, relay.events.items()):
            assert [event for event in centre.events["q1", tag] if event in events] == events

    run(main())


def test_the_unsent_events_of_a_failed_gateway_are_reported_and_follow_with_their_times(tmp_path):
    async def main():
        job = await new_job(tmp_path, 0)
        relay, centre = job.sources["q1"], job.centres[0]
        async with job.rig, asyncio.TaskGroup() as group:
            for _ in range(2):
                await asyncio.sleep(5)
                relay.count()
            await job.take_over()
            task = group.create_task(centre.run())
            relay.count()
            await job.rig[job.failed].start()
            await asyncio.sleep(20)
            assert "`gateway redundancy switch`" in str(job.rig.service(job.failed).health().warnings)
            await job.rig.switch()
            await asyncio.sleep(15)
            task.cancel()
        assert set(relay.events["count"]) <= set(centre.events["q1", "count"])
        assert centre.events["q1", "count"][-1][0] == relay.events["count"][-1][0]

    run(main())


@pytest.mark.xfail(strict=True, raises=AssertionError, reason="they wait on the failed gateway's disk")
def test_takeover_delivers_the_events_that_the_failed_gateway_had_not_sent(tmp_path):
    async def main():
        job = await new_job(tmp_path, 0)
        relay, centre = job.sources["q1"], job.centres[0]
        async with job.rig, asyncio.TaskGroup() as group:
            for _ in range(2):
                await asyncio.sleep(5)
                relay.count()
            await job.take_over()
            task = group.create_task(centre.run())
            await asyncio.sleep(15)
            task.cancel()
        assert set(relay.events["count"]) <= set(centre.events["q1", "count"])

    run(main())
