"""A cluster that stores objects while its members are added, replaced, restarted and destroyed.

The law: whatever was acknowledged stays readable after as many failures as the status promised at that
moment. Every half second, the promise of every member is compared with the disks. The schedule
also destroys as many machines as a status allows, and in the end every object must be downloaded intact.

Meanwhile objects are deleted from disks that are short of space; see `object_deletions.py`. Last, the
cluster moves to S3; see `object_moves.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections import Counter
from collections.abc import Callable, Collection
from contextlib import suppress
from random import Random
from typing import NamedTuple

from gateway.cluster.condition import failures_tolerated
from gateway.cluster.consensus.strategy import Members
from gateway.cluster.embedded import object_copies
from gateway.cluster.settings.storage import StorageSection
from gateway.cluster.storage.components import object_warnings
from gateway.cluster.storage.objects.chunk_files import digest_of
from gateway.cluster.storage.process import REPORT_INTERVAL_S
from gateway.cluster.storage.process_settings import copy_counts
from gateway.core.errors import GatewayError
from gateway.pipeline.views.source import ClusterView, MemberView
from tests.simulation.object_deletions import Deletions
from tests.simulation.object_machines import Machine, SlowStore, simulated_surroundings
from tests.simulation.object_moves import move_to_s3
from tests.support.virtual_time import now_ns, run

LAG_S = 6.0  # the status may take this long to include a new object or a damaged copy
STEPS = 6
SETTLE_S = 120.0  # time for repair once all members are running
SECTIONS = ({}, {}, {}, {"copies_min": 1}, {"copies": 1}, {"copies": 3, "copies_min": 2})


class Stored(NamedTuple):
    content: bytes
    digest: bytes
    counted_ns: int  # when the status must include it


class Schedule:
    """One seed."""

    def __init__(self, seed: int) -> None:
        self.chance = chance = Random(seed)
        self.section = StorageSection(**chance.choice(SECTIONS))
        self.store = SlowStore(chance)
        self.machines: dict[int, Machine] = {}
        self.members: list[int] = []
        self.stored: dict[str, Stored] = {}
        self.events: Counter[str] = Counter()
        self.pause_s = 1.0  # mean time between two uploads
        self.deletions = Deletions(self)

    # The gateways

    def running(self) -> list[Machine]:
        return [self.machines[number] for number in self.members if self.machines[number].objects]

    def status(self, machine: Machine) -> ClusterView:
        able = [other.number for other in self.running()]
        view = ClusterView(
            name="plant",
            member=machine.number,
            state="follower",
            survives=failures_tolerated(Members(tuple(self.members)), able, is_byzantine=False),
            members=tuple(
                MemberView(number=number, address="", role="voter", is_connected=number in able)
                for number in self.members
            ),
        )
        return object_copies.with_object_copies(view, machine.report)

    def start(self, machine: Machine) -> None:
        async def exchange_with_gateway() -> None:
            while True:
                copies, copies_min = copy_counts(self.section, len(self.members))
                objects.follow(self.members, copies=copies, copies_min=copies_min)
                machine.report = objects.status()
                await asyncio.sleep(self.chance.uniform(0.5, REPORT_INTERVAL_S))

        machine.start()
        objects = machine.objects
        machine.tasks.append(asyncio.create_task(exchange_with_gateway()))

    def add(self) -> None:
        number = len(self.machines) + 1
        self.machines[number] = Machine(number, self.store)
        self.deletions.watch(self.machines[number].disk)
        self.members.append(number)
        self.start(self.machines[number])

    # The law

    def holders(self, stored: Stored) -> set[int]:
        return {one.number for one in self.running() if one.disk.chunks.get(stored.digest) == stored.content}

    async def check_promises(self) -> None:
        while True:
            await asyncio.sleep(0.5)
            promise = max((self.status(machine).survives for machine in self.running()), default=0)
            for key, stored in self.stored.items() if promise else ():
                holders = self.holders(stored)
                assert len(holders) > promise or now_ns() < stored.counted_ns, (
                    f"the status promises {promise} failures, but {key} is only on {sorted(holders)}"
                )
            for machine in self.running():
                lost = [key for key in machine.report.lost_keys if key in self.stored]
                assert not machine.report.owner_warning, machine.report.owner_warning
                assert not lost, f"member {machine.number} wrongly reports {lost} as lost"

    def may_lose(self, numbers: Collection[int]) -> bool:
        """Return whether the objects that no status has to include yet would survive these members."""
        recent = [stored for stored in self.stored.values() if now_ns() < stored.counted_ns]
        return all(self.holders(stored).difference(numbers) for stored in recent)

    async def until(self, is_so: Callable[[], bool], what: str) -> None:
        end_ns = now_ns() + SETTLE_S * 1e9
        while not is_so():
            assert now_ns() < end_ns, f"not within {SETTLE_S} s: {what}; {[m.report for m in self.running()]}"
            await asyncio.sleep(1)

    async def check_end(self) -> None:
        copies = copy_counts(self.section, len(self.members))[0]
        for key, stored in self.stored.items():
            assert self.holders(stored), f"{key} is lost"

        def is_repaired() -> bool:
            return all(len(self.holders(stored)) >= copies for stored in self.stored.values())

        def is_clean(machine: Machine) -> bool:
            view, report = self.status(machine), machine.report
            is_honest = view.survives == min(view.spare_voters, copies - 1)
            # A disk counts as full until its next write.
            warnings = [text for text in object_warnings(report) if "disk space" not in text]
            return is_honest and not warnings and not report.members_away

        await self.until(is_repaired, "every object has all its copies")
        await asyncio.sleep(REPORT_INTERVAL_S)  # older reports may predate the last step
        await self.until(lambda: all(map(is_clean, self.running())), "health is clean")
        for key, stored in list(self.stored.items()):
            assert await self.chance.choice(self.running()).download(key) == stored.content

    # The program

    async def upload(self, key: str) -> None:
        content, machine = self.chance.randbytes(16), self.chance.choice(self.running())
        with suppress(GatewayError, ConnectionError):  # not acknowledged
            await machine.call(machine.upload(key, content))
            self.acknowledge(key, content)

    def acknowledge(self, key: str, content: bytes) -> None:
        self.stored[key] = Stored(content, digest_of(content), now_ns() + int(LAG_S * 1e9))

    async def keep_uploading(self) -> None:
        async with asyncio.TaskGroup() as uploads:
            for number in itertools.count():
                await asyncio.sleep(self.chance.uniform(0, 2 * self.pause_s))
                uploads.create_task(self.upload(f"pictures/{number}"))

    # The steps

    async def grow(self) -> None:
        if len(self.members) < 5:
            self.add()
            self.events["added"] += 1

    async def replace(self) -> None:
        """Replace a running member as the manual describes, without waiting for repair."""
        old = self.chance.choice(self.running())
        self.add()
        await asyncio.sleep(self.chance.uniform(0, 3))
        leader, self.pause_s = self.chance.choice(self.running()), 0.2
        obstacle = None
        while obstacle is None:
            with contextlib.suppress(object_copies.StillMovingError):
                obstacle = await object_copies.removal_obstacle(old.number, leader, self.members)
        self.pause_s = 3.0
        if not obstacle:
            self.members.remove(old.number)
            await asyncio.sleep(self.chance.choice((0, 3)))
            await old.stop()
            self.events["replaced"] += 1

    async def destroy(self) -> None:
        """Destroy as many machines as a status allows, then remove and replace them."""
        promise = self.status(self.chance.choice(self.running())).survives
        victims = self.chance.sample(self.running(), promise)
        if not self.may_lose([victim.number for victim in victims]):
            return
        await asyncio.gather(*[victim.stop() for victim in victims])
        for victim in victims:
            await asyncio.sleep(self.chance.uniform(0, 8))
            self.members.remove(victim.number)
            self.add()
            self.events["destroyed"] += 1

    async def restart(self) -> None:
        if len(self.members) >= 3:
            machine = self.chance.choice(self.running())
            await machine.stop()
            await asyncio.sleep(self.chance.uniform(0, 10))
            self.start(machine)
            self.events["restarted"] += 1

    async def fill_disk(self) -> None:
        disk = self.chance.choice(self.running()).disk
        disk.is_full = True
        asyncio.get_running_loop().call_later(self.chance.uniform(5, 30), setattr, disk, "is_full", False)

    async def damage_copy(self) -> None:
        """Damage a copy that is not the only one, and let the scrub reach it."""
        keys = [key for key, stored in self.stored.items() if len(self.holders(stored)) > 1]
        if keys:
            stored = self.stored[self.chance.choice(keys)]
            machine = self.machines[self.chance.choice(sorted(self.holders(stored)))]
            machine.disk.chunks[stored.digest] = b"damaged"
            for key in [key for key, other in self.stored.items() if other.digest == stored.digest]:
                self.stored[key] = stored._replace(counted_ns=now_ns() + int(2 * LAG_S * 1e9))
            with suppress(GatewayError):  # the disk is full
                await machine.objects.replicas.check_copy(stored.digest)
            self.events["damaged"] += 1

    async def run(self) -> None:
        chance = self.chance
        for _ in range(max(chance.choice((1, 3, 3, 3, 5)), self.section.copies or 1)):
            self.add()
        steps = [self.grow, self.restart, self.fill_disk, self.damage_copy, *[self.replace, self.destroy] * 3]
        background = [asyncio.create_task(self.check_promises()), asyncio.create_task(self.keep_uploading())]
        background.append(asyncio.create_task(self.deletions.run()))
        try:
            await asyncio.sleep(10)
            self.pause_s = 3.0
            while len(self.members) < 3:
                await self.grow()
            for _ in range(STEPS):
                await asyncio.sleep(chance.choice((0.5, 3, 8)))
                await chance.choice(steps)()
            background[1].cancel()
            background[2].cancel()
            await self.check_end()
            await self.deletions.check_end()
            background[0].cancel()
            await move_to_s3(self)
        finally:
            for task in background:
                task.cancel()
            results = await asyncio.gather(*background, return_exceptions=True)
            for machine in self.machines.values():
                await machine.stop()
            for result in results:
                if isinstance(result, Exception):
                    raise result


def simulate(seed: int) -> Counter[str]:
    """Run one seed and return how often each event happened. Raises `AssertionError`."""
    schedule = Schedule(seed)
    with simulated_surroundings(schedule.machines, schedule.chance):
        run(schedule.run())
    return schedule.events + Counter(stored=len(schedule.stored))


def try_seed(seed: int) -> str | None:
    """Run one seed and return the violation, or None."""
    try:
        simulate(seed)
    except Exception as error:  # noqa: BLE001 - the seed reproduces any error
        return f"seed {seed}: {error!r}"
    return None
