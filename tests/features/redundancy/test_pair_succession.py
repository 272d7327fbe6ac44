"""The old machine after a replacement, and the configuration of the new one."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.pair.duty import Duty
from tests.features.redundancy.machine_rig import MachineRig, SingleRig
from tests.features.redundancy.rig import SITE
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


def site_with_server(member):
    server = {"driver": "modbus", "role": "server", "listen": f"127.0.0.1:{5500 + member}"}
    return SITE | {
        "links": SITE["links"] | {"scada": server},
        "expose": [{"link": "scada", "unit": 1, "points": {"plc/count": {"at": "hr:0", "type": "uint16"}}}],
        "redundancy": {"standby_servers": "refuse"},
    }


def configuration(machine):
    return (machine.config / "gateway.yaml").read_text()


def edit(machine, old, new):
    assert old in configuration(machine)
    machine.configure(configuration(machine).replace(old, new))


async def replace_first(rig):
    await asyncio.sleep(3)
    await rig[1].kill()
    await rig.until_active(2)
    await asyncio.sleep(5)
    return await rig.replace(1, on=2, remaining=3)


async def until_ready(rig, member):
    await rig.until(lambda: rig.service(member).status().survives_failure)


@pytest.mark.parametrize(("running", "stopped"), [pytest.param(2, 3, marks=pytest.mark.long), (3, 2)])
def test_a_replaced_gateway_stays_out_once_any_member_has_rejected_it(tmp_path, running, stopped):
    async def main():
        async with MachineRig(tmp_path, site_with_server) as rig:
            await replace_first(rig)
            await rig[stopped].kill()
            rig.messages.clear()
            for _ in range(2):  # the second time, it is the first to start after a power failure
                await rig[1].start()
                await asyncio.sleep(12)
                assert not [each for each in rig.messages if each.member == 1]
                status = rig.service(1).status()
                assert not status.can_force
                assert status.closed_servers == ("scada",)
                assert ["if it was replaced" in problem for problem in status.problems] == [True]
                await rig[1].kill()
                await rig[running].kill()

    run(main())


def test_a_gateway_that_was_left_out_by_mistake_returns(tmp_path):
    async def main():
        async with MachineRig(tmp_path, SITE) as rig:
            await asyncio.sleep(3)
            await rig[2].kill()
            known = rig.service(3)._cluster_member().incoming.known
            known.remove(1)
            await rig[1].stop()
            await rig[1].start()
            await rig.until(lambda: rig.service(1).health().reasons)
            known.add(1)
            await rig.until_active(1)
            await asyncio.sleep(2)
            await asyncio.gather(rig[1].kill(), rig[3].kill())
            await rig[1].start()
            await rig.until(lambda: rig.duty(1) is Duty.ISOLATED)

    run(main())


def test_a_member_that_has_never_accepted_a_new_gateway_does_not_exclude_it(tmp_path):
    async def main():
        async with MachineRig(tmp_path, SITE) as rig:
            new = await replace_first(rig)
            rig.service(3)._cluster_member().incoming.known.remove(4)
            await rig[2].kill()
            await new.start()
            await asyncio.sleep(10)
            assert rig.service(4)._cluster_member().is_unknown_to(3)
            assert rig.service(4).status().can_force

    run(main())


def test_a_second_gateway_gets_the_edits_since_the_conversion(tmp_path):
    async def main():
        async with SingleRig(tmp_path, SITE) as rig:
            rig.convert()
            await rig[1].stop()
            edit(rig[1], "60000", "4321")
            await asyncio.gather(*(rig[member].start() for member in (1, 2, 3)))
            await until_ready(rig, 2)
            assert "4321" in configuration(rig[2])

    run(main())


@pytest.mark.parametrize(("edited", "expected"), [(2, {2, 4}), (4, {4})])
def test_a_new_gateway_gets_later_edits_but_keeps_its_own_to_itself(tmp_path, edited, expected):
    async def main():
        async with MachineRig(tmp_path, SITE) as rig:
            new = await replace_first(rig)
            await rig[2].stop()
            edit(rig[edited], "60000", "4321")
            await rig[2].start()
            await new.start()
            await until_ready(rig, 4)
            assert {member for member in (2, 4) if "4321" in configuration(rig[member])} == expected
            assert ("differs" in str(rig.service(4).status().problems)) == (edited == 4)

    run(main())
