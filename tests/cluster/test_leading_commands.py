"""Rules with `when: leading` in a cluster without a pair, on three whole gateways in virtual time."""

from __future__ import annotations

import asyncio
import re

import pytest

from gateway.cluster.commanding.service import LeadingCommands
from gateway.core.command import Outcome
from tests.features.redundancy.command_rig import CommandRig, command_site
from tests.features.redundancy.rig import PLC
from tests.support.virtual_time import run

pytestmark = pytest.mark.simulation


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
