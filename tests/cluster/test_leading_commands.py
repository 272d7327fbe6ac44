"""Rules with `when: leading` in a cluster without a pair, on three whole gateways in virtual time."""

from __future__ import annotations

import asyncio
import re
from functools import partial

import pytest

from gateway.cluster.commanding.service import LeadingCommands
from gateway.cluster.embedded.service import EmbeddedMember
from gateway.cluster.keyvalue.write_requests import (
    COMMANDS,
    WRITE_REQUESTS,
    WriteResponse,
    response_operations,
)
from gateway.cluster.service import CLIENTS_GROUP
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Put, Transaction
from gateway.core.command import Outcome
from tests.features.redundancy.command_rig import CommandRig, command_site
from tests.features.redundancy.rig import PLC
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


class ClusterRig(CommandRig):
    """Members 1 and 2 have the rules. The leader counts as active if it is one of them."""

    def configure(self, member, site=None):
        machine = self[member]
        machine.configure = lambda text: type(machine).configure(
            machine, re.sub(r"(?m)^redundancy:.*\n", "", text)
        )
        super().configure(member, site)

    def active(self):
        running = [member for member in (1, 2) if self[member].is_running]
        return next(
            (member for member in running if self.ports(member).service(LeadingCommands).current == member),
            None,
        )

    async def switch(self):
        await self.lead(3 - self.active())


def test_the_lead_moves_to_a_member_that_can_execute_commands(tmp_path):
    async def main():
        async with ClusterRig(tmp_path) as rig:
            await rig.lead(3)
            await rig.until(rig.active, 10)
            first = rig.active()
            rig.cut(first, PLC)
            await rig.until_active(3 - first)
            assert await rig.outcome(1, "moved") == "sent"
            assert rig.written() == [(3 - first, 1)]

    run(main())


def test_inhibits_and_ids_of_the_rules_tags_are_shared_and_work_without_a_majority(tmp_path):
    async def main():
        async with ClusterRig(tmp_path) as rig:
            assert await rig.outcome(1, "first") == "sent"
            assert await rig.override(1) is None
            assert await rig.override(1, "do=block", "count") is None
            await rig[1].kill()
            await rig.until_active(2)
            assert await rig.outcome(2, "second") == "rejected"
            assert await rig.outcome(1, "first") == "sent"
            assert [item["tag"] for item in await rig.overrides(2)] == ["plc/setpoint"]

            await rig[3].kill()
            assert await rig.release(2) == 200
            assert (await rig.write(2, 3)).outcome is Outcome.SENT
            assert await rig.inhibit_exit_code(2) == 0
            assert "may still write" in await rig.override(2, "do=inhibit&why=alone")
            await rig[1].start()
            await asyncio.sleep(8)
            assert [item["why"] for item in await rig.overrides(1) if item["kind"] == "inhibited"] == [
                "alone"
            ]
            assert rig.written() == [(1, 1), (2, 3)]

    run(main())


def test_a_leader_only_shadow_shares_its_inhibits_and_attracts_the_lead(tmp_path):
    site = command_site(
        sync=[{"match": "plc/setpoint", "uplink": "cloud", "topic": "{device}", "when": "leading"}]
    )
    del site["commands"]

    async def main():
        async with ClusterRig(tmp_path, site) as rig:
            assert await rig.override(1) is None
            await rig.lead(3)
            await rig.until(rig.active, 10)
            await rig[1].kill()
            await rig.until_active(2)
            rig.publish("plc/set", {"t": rig[2].clock.wall_ns() // 10**6, "desired": {"setpoint": 7}})
            await asyncio.sleep(2)
            assert rig.written() == []
            assert await rig.release(2) == 200
            await rig.until(lambda: rig.written() == [(2, 7)])

    run(main())


def test_a_command_needs_the_agents_timely_confirmation_that_the_site_leads(tmp_path):
    async def main():
        async with ClusterRig(tmp_path) as rig:
            machine, service = rig[1], rig.ports(1).service(EmbeddedMember)._service
            member, clock = service.member(CLIENTS_GROUP), rig.ports(1).clock

            async def apply(*changes):
                now_ns = clock.monotonic_ns()
                member.submit(Transaction((), changes), lambda _: None, now_ns, until_ns=now_ns + 10**10)
                service.wake()

            async def run_agent(response):
                while True:
                    await asyncio.sleep(0.1)
                    for key, _ in member.store.range(WRITE_REQUESTS, end_of(WRITE_REQUESTS), limit=10):
                        changes = response_operations(key.removeprefix(WRITE_REQUESTS), response)
                        await machine.call(partial(apply, *changes))

            await machine.call(partial(apply, Put(COMMANDS, b"")))
            await rig.until(lambda: member.store.get(COMMANDS))
            responses = (None, WriteResponse(is_done=False, error="south leads"), WriteResponse())
            for value, response in enumerate(responses, 1):
                agent = asyncio.create_task(run_agent(response) if response else asyncio.sleep(0))
                rig.send(value, f"command {value}")
                await asyncio.sleep(15)
                agent.cancel()
            assert rig.written() == [(1, 3)]

    run(main())
