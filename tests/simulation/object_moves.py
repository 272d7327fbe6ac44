"""The end of a seed: the cluster moves its objects to an S3 server that is wrong or half works at first.

The law: each acknowledged object always has an intact copy, on a disk or in the bucket.
An object that is on a member's disk can be downloaded there. Once the server works, the move completes.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import TYPE_CHECKING

from gateway.cluster.storage.objects.object_storage import ObjectSettings
from gateway.cluster.storage.objects.s3_chunks import DAY_S
from gateway.core.errors import GatewayError
from tests.simulation.object_bucket import FAULTS, SETTINGS, S3Server
from tests.simulation.object_machines import CLOCK

if TYPE_CHECKING:
    from tests.simulation.object_schedule import Schedule

PHASES = 3


async def move_to_s3(schedule: Schedule) -> None:
    chance, server, machines = schedule.chance, S3Server(schedule.chance), schedule.running()

    def check_copies() -> None:
        for key, stored in schedule.stored.items():
            is_in_bucket = any(
                data == stored.content and stored.digest.hex() in name
                for name, data in server.objects.items()
            )
            is_on_disk = any(one.disk.chunks.get(stored.digest) == stored.content for one in machines)
            assert is_in_bucket or is_on_disk, f"{key} is lost: the S3 server {server.fault or 'works'}"

    async def use_objects() -> None:
        await schedule.upload(f"moved/{len(server.requests)}")
        for key, stored in chance.sample(sorted(schedule.stored.items()), min(3, len(schedule.stored))):
            machine = chance.choice(machines)
            if (
                machine.disk.chunks.get(stored.digest) == stored.content
                and server.fault
                and server.share == 1
            ):
                assert await machine.download(key) == stored.content
            with suppress(GatewayError):  # as a commit does; it renames a chunk of an earlier day
                await machine.objects.replicas.claim([stored.digest])

    with server.serving():
        for machine in machines:
            await machine.stop()
            machine.settings = ObjectSettings(s3=SETTINGS, cluster="plant")
            machine.disk.on_remove = lambda _content: None
            schedule.start(machine)
        for _ in range(PHASES):
            server.fault, server.share = chance.choice(FAULTS), chance.choice((1, 1, 0.3, 0.05))
            schedule.events[server.fault] += 1
            for _ in range(4):
                await asyncio.sleep(3)
                await use_objects()
                check_copies()
            CLOCK.skipped_s += chance.choice((0, DAY_S))
        server.fault = ""
        await schedule.until(
            lambda: all(one.report.unmoved == () and not one.report.lost for one in machines), "the move ends"
        )
        check_copies()
        for key, stored in schedule.stored.items():
            assert await chance.choice(machines).download(key) == stored.content
        for machine in machines:
            await machine.stop()
