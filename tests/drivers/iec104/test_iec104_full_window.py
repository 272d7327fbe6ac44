"""Clock and freeze requests are built and checked when the send window opens, not when they become due."""

from __future__ import annotations

import asyncio

import pytest

from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.pair.duty import Duty, OutputGate
from tests.drivers.iec104.driver_rig import site, wait_until_started, with_values
from tests.drivers.iec104.plant import driven


@pytest.mark.parametrize("duty", [Duty.ACTIVE, Duty.ISOLATED_LAST_ACTIVE])
def test_a_clock_request_behind_a_full_window(duty):
    async def script(rig):
        gate, ages_ns = OutputGate(rig.clock, Duty.ACTIVE), []

        def respond(asdu):
            if asdu.type_id == TypeId.C_CS_NA_1:
                ages_ns.append(rig.clock.wall_ns() - Zone("UTC").read(asdu.column("time")[0])[0])
            return rig.station.confirm(asdu)

        rig.driver.use_gate(gate)
        await wait_until_started(rig)
        await asyncio.sleep(58)
        rig.station.answers, rig.station.delay_s = respond, 5
        while not rig.driver.send(Asdu(TypeId.C_IC_NA_1, Cause.ACTIVATION, 3, (0,), ((20,),))):
            pass
        await asyncio.sleep(3)
        assert ages_ns == []
        gate.set_duty(duty)
        await asyncio.sleep(9)
        assert [age_ns < 10**8 for age_ns in ages_ns] == ([True] if duty is Duty.ACTIVE else [])

    driven(site(device="clock: {every: 1m}"), script, station=with_values)
