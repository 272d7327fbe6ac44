"""Deletions in the simulation of objects, which race with uploads of the same content and with readers.

The laws: no disk removes a chunk that an object, an unfinished upload or a reader needs. Once all members
run, a deletion frees a disk that is short of space within `FREE_S`, and no other disk.
"""

from __future__ import annotations

import asyncio
import itertools
from collections import Counter
from collections.abc import Iterator
from contextlib import aclosing, contextmanager, suppress
from typing import TYPE_CHECKING

from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.generated.object_service_pb2 import ChunkReceipt, DownloadRequest
from gateway.cluster.storage.objects.chunk_files import digest_of
from gateway.cluster.wire.commands import Delete, Transaction
from gateway.core.errors import GatewayError
from tests.simulation.object_machines import CALL, Machine, MemoryChunks

if TYPE_CHECKING:
    from tests.simulation.object_schedule import Schedule

FREE_S = 20.0
DAMAGED = b"damaged"


class Deletions:
    """The program that deletes objects during a schedule."""

    def __init__(self, schedule: Schedule) -> None:
        self.schedule, self.chance = schedule, schedule.chance
        self.needs: Counter[tuple[bytes, str, Machine]] = Counter()
        self.violations: list[str] = []

    def watch(self, disk: MemoryChunks) -> None:
        disk.on_remove = self.check_removal

    def check_removal(self, content: bytes) -> None:
        if content == DAMAGED:
            return
        schedule = self.schedule
        users = [key for key, stored in schedule.stored.items() if stored.content == content]
        users += [
            user
            for needed, user, machine in +self.needs
            if needed == content and machine in schedule.running()
        ]
        if any(content in machine.disk.chunks.values() for machine in schedule.machines.values()):
            users = [user for user in users if user != "an upload"]  # it has stored its own copies elsewhere
        if users:
            self.violations.append(f"a chunk was freed that {users[0]} needs")
        schedule.events["freed"] += 1

    @contextmanager
    def needing(self, content: bytes, user: str, machine: Machine) -> Iterator[None]:
        self.needs[content, user, machine] += 1
        try:
            yield
        finally:
            self.needs[content, user, machine] -= 1

    async def delete(self, key: str) -> None:
        if self.schedule.stored.pop(key, None):
            await self.schedule.store.change(
                Transaction((), (Delete(key.encode()), Delete(DETAILS + key.encode())))
            )
            self.schedule.events["deleted"] += 1

    async def upload_again(self, machine: Machine, key: str, content: bytes) -> None:
        receipts = await machine.put(content)
        with self.needing(content, "an upload", machine):
            await asyncio.sleep(self.chance.uniform(0, 8))
            await machine.commit(key, content, receipts)
            self.schedule.acknowledge(key, content)

    async def reuse(self, machine: Machine, key: str, content: bytes) -> None:
        await machine.commit(key, content, [ChunkReceipt(sha256=digest_of(content), size=len(content))])
        self.schedule.acknowledge(key, content)

    async def read_slowly(self, machine: Machine, key: str, content: bytes) -> None:
        download = machine.objects.service.Download(DownloadRequest(address={"key": key}), CALL)
        async with aclosing(download) as parts:
            await anext(parts)
            with self.needing(content, "a reader", machine):
                await asyncio.sleep(self.chance.uniform(0, 8))
                assert (await anext(parts)).data == content

    async def race(self, new_key: str) -> None:
        """Delete an object while another call needs its chunk."""
        schedule, chance = self.schedule, self.chance
        key, machine = chance.choice(sorted(schedule.stored)), chance.choice(schedule.running())
        content = schedule.stored[key].content

        async def other_call() -> None:
            await asyncio.sleep(chance.choice((0, chance.uniform(0, 4))))
            calls = (self.upload_again, new_key), (self.reuse, new_key), (self.read_slowly, key)
            call, name = chance.choice(calls)
            with suppress(GatewayError, ConnectionError):  # not acknowledged
                await machine.call(call(machine, name, content))

        async def delete() -> None:
            await asyncio.sleep(chance.uniform(0, 1))
            await self.delete(key)

        await asyncio.gather(other_call(), delete())

    async def run(self) -> None:
        async with asyncio.TaskGroup() as races:
            for number in itertools.count():
                await asyncio.sleep(self.chance.uniform(0, 6))
                self.chance.choice(self.schedule.running()).disk.is_short = self.chance.random() < 0.8
                if len(self.schedule.stored) > 3:
                    races.create_task(self.race(f"copies/{number}"))

    async def check_end(self) -> None:
        schedule = self.schedule
        roomy, *short = self.chance.sample(schedule.running(), len(schedule.running()))
        for machine in schedule.running():
            machine.disk.is_short, machine.disk.is_full = machine is not roomy, False
        roomy.objects.disk.is_full = False
        await asyncio.sleep(FREE_S)
        content = self.chance.randbytes(16)
        await roomy.upload("last", content)
        schedule.acknowledge("last", content)
        await asyncio.sleep(self.chance.uniform(0, 3))
        await self.delete("last")
        await asyncio.sleep(FREE_S)
        assert not self.violations, self.violations[0]
        for machine in short:
            assert content not in machine.disk.chunks.values(), f"not freed: {machine.report}"
        assert content in roomy.disk.chunks.values(), "a disk with enough space has not waited for the sweep"
