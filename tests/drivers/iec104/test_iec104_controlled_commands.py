"""The controlled station: commands from control centres, through the full gateway."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.elements import command
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.controlled import ControlledSite, Master
from tests.drivers.iec104.driver_rig import CON, TERM, run_with_server


def test_command_is_confirmed_after_the_device_write(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        registers = site.plant.registers[1]
        registers[20] = 0
        master.switch(5001, 1)
        await master.wait_for_responses(TypeId.C_SC_NA_1, CON, TERM)
        assert registers[20] & 1, "written before it was confirmed"
        await master.rest(2.5)
        master.switch(5001, 0)
        await master.wait_for_responses(TypeId.C_SC_NA_1, CON, TERM)
        await master.rest(2.5)
        registers[20] = 1
        await master.rest(2.5)
        causes = [asdu.cause for asdu in master.inbox if asdu.addresses == (1,)]
        assert causes == [Cause.RETURN_REMOTE, Cause.SPONTANEOUS], "off by command, on spontaneously"
        master.request(TypeId.C_SE_NC_1, 12.5, 0, address=3)
        await master.wait_for_responses(TypeId.C_SE_NC_1, CON, TERM)
        assert registers[22] == 125
        master.request(TypeId.C_SE_NC_1, 100.5, 0, address=3)
        (rejection,) = await master.wait_for_responses(TypeId.C_SE_NC_1, CON)
        assert rejection.negative, "above the tag's max"
        master.request(TypeId.C_SE_NC_1, 1.5, 0, address=3, test=True)
        (tested,) = await master.wait_for_responses(TypeId.C_SE_NC_1, CON)
        assert (tested.test, tested.negative, registers[22]) == (True, False, 125), "a test does nothing"
        site.plant.silent.add(1)
        master.switch(5001, 0)
        (rejection,) = await master.wait_for_responses(TypeId.C_SC_NA_1, CON)
        assert rejection.negative, "it is unknown whether the device executed the command"
        await master.rest(5)
        assert not [asdu for asdu in master.inbox if asdu.cause == TERM]

    run_with_server(tmp_path, work)


def test_select_before_operate(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        registers = site.plant.registers[1]

        async def is_done(state: int, *, select: bool = False, cause: int = Cause.ACTIVATION) -> bool:
            master.switch(2, state, select=select, double=True, cause=cause)
            (back,) = await master.wait_for_responses(TypeId.C_DC_NA_1, cause + 1)
            return not back.negative

        registers[21] = 0
        assert not await is_done(2), "this one has to be selected"
        assert await is_done(2, select=True)
        assert registers[21] == 0
        assert await is_done(2)
        assert registers[21] == 2
        assert not await is_done(1), "a selection is good for one execution"
        assert await is_done(1, select=True)
        assert not await is_done(2), "another value than was selected"
        assert not await is_done(1), "which ended the selection"
        assert await is_done(1, select=True)
        assert await is_done(1, cause=Cause.DEACTIVATION)
        assert not await is_done(1, cause=Cause.DEACTIVATION)
        assert not await is_done(1)
        assert await is_done(1, select=True)
        await master.rest(6.5)
        assert not await is_done(1), "too late"
        assert registers[21] == 2
        other = Master(site, "10.0.0.6")
        await other.start()
        other.switch(2, 1, select=True, double=True)
        await other.wait_for_responses(TypeId.C_DC_NA_1, CON)
        await master.reconnect()
        assert not await is_done(1, select=True), "another client has selected it"
        other.cut()
        await master.rest(1)
        assert await is_done(1, select=True), "its selection went with it"
        assert await is_done(1)
        assert registers[21] == 1
        assert await is_done(2, select=True), "the gateway ends with a point selected"

    run_with_server(
        tmp_path, work, server="select_timeout: 5s, clients: {one: 10.0.0.5, two: [10.0.0.6, 10.0.0.7]}"
    )


def test_time_tagged_commands_are_accepted_if_clock_is_trusted(tmp_path: Path) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        site.clock.synchronised = False
        master.request(TypeId.C_SC_TA_1, command(1), Zone().write(site.clock.wall_ns()), address=5001)
        (back,) = await master.wait_for_responses(TypeId.C_SC_TA_1, CON)
        assert not back.negative

    run_with_server(tmp_path, work, server="command_age: 10s", unsynchronised="trust")


def test_old_commands_are_rejected(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    async def work(site: ControlledSite, master: Master) -> None:
        async def is_done(age_s: float, *, invalid: bool = False) -> bool:
            time = bytearray(Zone().write(site.clock.wall_ns() - int(age_s * 1e9)))
            time[2] |= 0x80 if invalid else 0
            master.request(TypeId.C_SC_TA_1, command(1), bytes(time), address=5001)
            (back,) = await master.wait_for_responses(TypeId.C_SC_TA_1, CON)
            return not back.negative

        assert await is_done(1)
        assert not await is_done(11)
        assert not await is_done(-11), "from the future"
        assert not await is_done(1, invalid=True)
        site.clock.synchronised = False
        assert not await is_done(1), "the command's age cannot be determined"
        reasons = [
            record.reason for record in caplog.records if "time-tagged command rejected" in record.message
        ]
        assert reasons == ["the timestamp is 11 s old, `command_age` allows 10 s"], "once a minute"
        site.clock.synchronised = True
        await asyncio.sleep(61)
        site.clock.synchronised = False
        assert not await is_done(1)
        reason = caplog.records[-1].reason
        assert "unsynchronised: trust" in reason

    run_with_server(tmp_path, work, server="command_age: 10s")
