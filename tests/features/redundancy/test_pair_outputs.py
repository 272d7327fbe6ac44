"""Bridges and pulses across a change of the active role."""

from __future__ import annotations

import asyncio

import pytest

from gateway.core.command import Outcome
from gateway.core.contracts.pulses import SharedPulseStore
from gateway.core.pair.duty import Duty
from gateway.pipeline.bridges.bridges import Bridges
from tests.features.redundancy.command_rig import CommandRig, command_site
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]

TAGS = {
    "source": {"at": "hr:2", "type": "uint16"},
    "button": {"at": "hr:3", "type": "bool", "bit": 0},
    "horn": {"at": "hr:4", "type": "bool", "bit": 0, "write": {"pulse": "2s"}},
}
BRIDGES = [{"from": "plc/source", "to": "plc/setpoint"}, {"from": "plc/button", "to": "plc/horn"}]


@pytest.mark.parametrize("is_shared", [True, False])
def test_a_bridge_writes_each_change_once(tmp_path, is_shared):
    site = command_site(TAGS, bridge=BRIDGES)
    site["links"]["plc"]["shared"] = is_shared

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            await asyncio.sleep(3)
            rig.writes.clear()
            rig.registers[2:4] = 5, 1
            await rig.until(lambda: rig.written(4))
            assert rig.ports(2).service(Bridges).health().warnings == ()
            await rig.switch()
            await asyncio.sleep(3)
            assert rig.written(4) == [(1, 1), (1, 0)]
            assert rig.written() == ([(1, 5)] if is_shared else [(1, 5), (2, 5)])
            rig.writes.clear()
            await rig[2].kill()
            rig.registers[2:4] = 6, 0
            await rig.until_active(1)
            await asyncio.sleep(3)
            rig.registers[3] = 1
            await asyncio.sleep(4)
            assert rig.written() == [(1, 6)]
            assert rig.written(4) == [(1, 1), (1, 0)]

    run(main())


def test_the_partner_ends_a_pulse_and_the_returning_gateway_does_not(tmp_path):
    site = command_site(TAGS | {"horn": {"at": "hr:4", "type": "bool", "bit": 0, "write": {"pulse": "9s"}}})

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            pulses = rig.ports(1).host(SharedPulseStore)
            assert (await rig.write(1, True, "horn")).outcome is Outcome.SENT
            rig.isolate(1)
            await asyncio.sleep(11)
            assert rig.written(4) == [(1, 1), (2, 0), (2, 0)]  # again when the first write has expired
            assert "may still be on" in next(pulses.components()).reason
            rig.heal()
            await rig.until(lambda: rig.duty(1) is Duty.STANDBY and rig.service(1).status().has_majority)
            await asyncio.sleep(2)
            rig.registers[4] = 1
            await rig.switch()
            await asyncio.sleep(2)
            assert rig.registers[4] == 1
            assert not list(pulses.components())

    run(main())


def test_the_partner_ends_a_pulse_that_started_while_the_role_was_forced(tmp_path):
    site = command_site({"horn": {"at": "hr:4", "type": "bool", "bit": 0, "write": {"pulse": "30s"}}})

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            for member in (2, 3):
                await rig[member].kill()
            await rig.force(1)
            assert (await rig.write(1, True, "horn")).outcome is Outcome.SENT
            await rig[1].kill()
            for member in (2, 3):
                await rig[member].start()
            await rig.until_active(2)
            await rig[1].start()  # only its disk knows of the pulse
            await rig.until(lambda: not rig.registers[4])
            assert rig.written(4) == [(1, 1), (2, 0)]

    run(main())
