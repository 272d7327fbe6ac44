"""`gateway cluster put` of an all-or-none key at a cluster member."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from gateway.cluster.wire.commands import Outcome
from tests.cluster.storage.sites.agreement.agreement_rig import GatewayMember, running_plant
from tests.cluster.storage.sites.plant import user_keys
from tests.support.virtual_time import run


def test_key_is_written_at_all_sites_or_rejected() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north, south, _ = plant.sites.values()
            member = GatewayMember(north)
            running = asyncio.create_task(member.run())
            outcome = await member.put(b"released/1", b"a")
            assert isinstance(outcome, Outcome)
            assert outcome.is_done
            assert not outcome.error
            await asyncio.sleep(1)
            assert user_keys(south) == user_keys(north) == {b"released/1": b"a"}
            plant.cut("north", "south")
            assert "south does not respond" in (await member.put(b"released/1", b"b")).error
            await north.crash()
            rejected = await member.put(b"released/1", b"c")
            assert "no member is currently the agent for this site" in rejected.error
            await north.start()
            plant.heal()
            await asyncio.sleep(60)
            assert user_keys(south) == user_keys(north) == {b"released/1": b"a"}
            left = [key for key, _ in north.copy.range(b"\x00sites/wr", b"\x00sites/ws")]
            assert not left, "questions and answers are taken away"
            running.cancel()
            with suppress(asyncio.CancelledError):
                await running

    run(main())
