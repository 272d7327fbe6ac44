"""Converting, replacing and restoring, on whole gateways in virtual time."""

from __future__ import annotations

import asyncio
import json
import shutil

import pytest

from gateway.api.ports import Configuration
from gateway.api.users.store import User, UserStore
from gateway.cluster.embedded.service import EmbeddedMember
from gateway.core.alarms import Alarms
from gateway.core.command import RejectionCause
from gateway.core.errors import GatewayError
from gateway.core.pair.duty import Duty
from gateway.features.backup.restore import CannotStartError, Check
from gateway.pipeline.flow.hub import Hub
from tests.features.redundancy.command_rig import command_site
from tests.features.redundancy.machine_rig import MachineRig, SingleRig, replacement_on
from tests.features.redundancy.rig import BROKER
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
SITE = command_site(
    {
        "parts": {"at": "hr:4", "type": "uint16", "alarm": {"high": 10}},
        "made": {"expr": "prev + parts - prev(parts)", "start": 0},
    },
    publish=[{"uplink": "cloud", "match": "plc/*", "topic": "{gateway}/{tag}"}],
) | {"commands": []}


def epoch(rig, member):
    return rig.ports(member).host(Hub).position[0]


def voters(rig, member):
    return sorted(rig.ports(member).service(EmbeddedMember).running_member._voters())


def totals(rig, name="north"):
    return {json.loads(each.payload)["v"] for each in rig.messages if each.topic == f"{name}/made"} - {None}


async def count_to(rig, number):
    rig.registers[4] = number
    await asyncio.sleep(3)


async def switch_when_ready(rig):
    await rig.until(lambda: rig.active() and rig.service(rig.active()).pair.role.is_partner_ready)
    await rig.switch()


@pytest.mark.parametrize("order", [(2, 3, 1), pytest.param((1, 3, 2), marks=pytest.mark.long)])
def test_a_converted_gateway_keeps_its_data_in_any_order_of_starts(tmp_path, order):
    async def main():
        rule = {"uplink": "cloud", "match": "plc/setpoint", "topic": "set", "reply": "ack"}
        async with SingleRig(tmp_path, SITE | {"commands": [rule]}) as rig:
            await count_to(rig, 0)
            assert await rig.outcome(7, "before") == "sent"
            await rig.override(1)
            UserStore(rig[1].state).replace({"anna": (None, User(role="viewer", password="the-hash"))})
            rig.cut(1, BROKER)
            for number in (4000, 5000):
                await count_to(rig, number)
            rig.convert()
            await rig[1].stop()
            for stream in list(rig.network.streams):
                stream.reset()
            rig.heal()
            rig.messages.clear()
            for member in order:
                await rig[member].start()
                await asyncio.sleep(15 if member == 3 else 6)
                assert rig.active() != 2
            await switch_when_ready(rig)
            await count_to(rig, 5001)
            assert rig.active() == 2
            assert totals(rig, "North_A") == {4000, 5000, 5001}
            assert (await rig.write(2, 1)).cause is RejectionCause.INHIBITED
            assert list(UserStore(rig[2].state).read()) == ["anna"]
            await rig.release(2)
            assert (await rig.outcome(7, "before"), rig.written()) == ("sent", [(1, 7)])
            assert [rig.service(member).status().problems for member in (1, 2)] == [(), ()]

    run(main())


@pytest.mark.parametrize(
    ("old", "working", "leader"), [(1, 2, 3), pytest.param(2, 1, 1, marks=pytest.mark.long)]
)
def test_a_new_gateway_takes_the_place_of_the_old_one(tmp_path, old, working, leader):
    async def main():
        async with MachineRig(tmp_path, SITE) as rig:
            await rig.lead(leader)
            await count_to(rig, 500)
            alarms = rig.ports(1).service(Alarms)
            assert await rig[1].call(lambda: alarms.acknowledge("plc/parts:high", by="anna")) == ""
            await rig.override(1)
            with pytest.raises(GatewayError, match="still running"):
                await rig.replace(old, on=working, remaining=3)
            backup, used = rig.back_up(working), epoch(rig, old)
            await rig[old].kill()
            await rig.until_active(working)
            await asyncio.sleep(5)
            term = rig.service(working).pair.gate.term
            rig.messages.clear()

            new = await rig.replace(old, on=working, remaining=3)
            new.clock.step(-3600 * 10**9)
            await new.start()
            new.clock.step(3600 * 10**9)
            assert epoch(rig, 4) > used
            assert epoch(rig, 4) % 2 == used % 2
            await switch_when_ready(rig)
            await count_to(rig, 501)
            assert rig.service(working).pair.gate.term == term
            assert not rig.ports(working).host(Configuration).restart_pending()
            assert voters(rig, 3) == [working, 3, 4]
            assert (await rig.write(4, 1)).cause is RejectionCause.INHIBITED
            assert rig.ports(4).service(Alarms).find("plc/parts:high").is_acknowledged

            await rig[old].start()
            await asyncio.sleep(12)
            assert not [each for each in rig.messages if each.member == old]
            assert not rig.service(old).status().can_force
            assert "if it was replaced" in rig.service(old).health().reasons[0]
            assert totals(rig) - {500} == {501}
            assert [rig.service(member).status().problems for member in (working, 4)] == [(), ()]

            before = epoch(rig, working)
            await rig[working].stop()
            with pytest.raises(CannotStartError, match="members 1, 2, 3, but this is"):
                rig.restore(working, backup, check=Check.REPAIRABLE)
            await rig[working].start()
            assert epoch(rig, working) in range(before + 2, before + 3600, 2)

    run(main())


def test_a_new_voter_decides_a_failover(tmp_path):
    async def main():
        async with MachineRig(tmp_path, SITE) as rig:
            await rig[3].kill()
            await asyncio.sleep(5)
            await (await rig.replace(3, on=1, remaining=2)).start()
            await rig.until(lambda: voters(rig, 2) == voters(rig, 4) == [1, 2, 4])
            await asyncio.sleep(1)
            await rig[1].kill()
            await rig.until_active(2)
            await rig[4].kill()
            await asyncio.sleep(5)
            with pytest.raises(GatewayError, match="needs a majority"):
                await replacement_on(rig[2], 1, 5).follow()

    run(main())


def test_a_newcomer_without_its_partner_waits_until_it_is_forced(tmp_path):
    async def main():
        async with SingleRig(tmp_path, SITE) as rig:
            rig.convert()
            await rig[1].kill()
            await asyncio.gather(rig[2].start(), rig[3].start())
            await rig[2].stop()
            await rig[2].start()
            await asyncio.sleep(20)
            assert rig.duty(2) is Duty.STANDBY
            assert "caught up with gateway 1" in str(rig.service(2).status().problems)
            await rig.force(2)
            await asyncio.sleep(1)
            await rig[2].stop()
            await rig[2].start()
            await rig.until_active(2)

    run(main())


def test_a_newcomer_must_be_forced_before_it_replaces_its_partner(tmp_path):
    async def main():
        async with SingleRig(tmp_path, SITE) as rig:
            rig.convert()
            await rig[1].stop()
            await asyncio.gather(*(rig[member].start() for member in (1, 2, 3)))
            await rig.until_active(1)
            await rig[1].kill()
            await asyncio.sleep(5)
            await rig.until(lambda: rig.service(2).status().has_majority)
            await asyncio.sleep(5)
            with pytest.raises(GatewayError, match=r"`gateway redundancy force`.*Nothing was changed"):
                await rig.replace(1, on=2, remaining=3)
            await rig.force(2)
            await (await rig.replace(1, on=2, remaining=3)).start()
            await switch_when_ready(rig)
            await rig.until_active(4)

    run(main())


def test_a_gateway_whose_place_is_edited_skips_the_epochs_of_its_partner(tmp_path):
    async def main():
        async with MachineRig(tmp_path, SITE) as rig:
            await rig[1].stop()
            await rig[1].start()
            used = epoch(rig, 1)
            await asyncio.gather(rig[1].kill(), rig[2].kill())
            await asyncio.sleep(10)
            rig.configure(2, SITE | {"redundancy": {"first": 2}})
            await rig[2].start()
            assert epoch(rig, 2) > used

    run(main())


def test_a_restore_keeps_the_consensus_state_or_names_the_replacement(tmp_path):
    async def main():
        async with MachineRig(tmp_path, SITE) as rig:
            backup = rig.back_up(2)
            await count_to(rig, 100)
            await rig[2].stop()
            await count_to(rig, 5000)
            rig.messages.clear()
            assert not rig.restore(2, backup).warnings
            await rig[2].start()
            await asyncio.sleep(5)
            await switch_when_ready(rig)
            await count_to(rig, 5001)
            assert min(totals(rig)) >= 5000

            await rig[2].stop()
            shutil.rmtree(rig[2].state)
            with pytest.raises(CannotStartError, match="gateway redundancy replace DIR 2"):
                rig.restore(2, backup, check=Check.REPAIRABLE)
            assert {path.name for path in rig[2].state.iterdir()} <= {"lock"}

    run(main())
