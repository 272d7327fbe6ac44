"""Every refusal names its cause, to masters in the protocol's codes and to people in words with a way out."""

from __future__ import annotations

import asyncio

import pytest

from drivers.dnp3.operating import status_of
from drivers.dnp3.refusals import request_refused
from drivers.dnp3.timekeeping import Procedure
from drivers.dnp3.wire.events import Event
from drivers.dnp3.wire.terms import Broadcast, Function, Indications, Status
from gateway.core.command import CommandResult, Outcome, RefusalCause
from tests.drivers.dnp3.far import Far, Outstation, Rig, driven
from tests.drivers.dnp3.master_rig import SITE

REJECTED, EXPIRED, UNKNOWN = Outcome.REJECTED, Outcome.EXPIRED, Outcome.UNKNOWN


@pytest.mark.parametrize(
    ("outcome", "cause", "status"),
    [
        (Outcome.SENT, None, Status.SUCCESS),
        (REJECTED, RefusalCause.VALUE, Status.OUT_OF_RANGE),
        (REJECTED, RefusalCause.NOT_WRITABLE, Status.NOT_SUPPORTED),
        (REJECTED, RefusalCause.BUSY, Status.ALREADY_ACTIVE),
        (REJECTED, RefusalCause.OVERTAKEN, Status.CANCELLED),
        (REJECTED, RefusalCause.SELECTED, Status.BLOCKED_OTHER_MASTER),
        (REJECTED, RefusalCause.NOT_SELECTED, Status.NO_SELECT),
        (REJECTED, RefusalCause.INHIBITED, Status.BLOCKED),
        (REJECTED, RefusalCause.OFFLINE, Status.DOWNSTREAM_FAIL),
        (REJECTED, RefusalCause.CROWDED, Status.PROCESSING_LIMITED),
        (REJECTED, RefusalCause.DEVICE, Status.BLOCKED),
        (REJECTED, None, Status.BLOCKED),
        (EXPIRED, RefusalCause.BUSY, Status.PROCESSING_LIMITED),
        (UNKNOWN, None, Status.UNDEFINED),
    ],
)
def test_a_master_is_told_the_true_cause(
    outcome: Outcome, cause: RefusalCause | None, status: Status
) -> None:
    assert status_of(CommandResult(id="a", outcome=outcome, cause=cause), is_offline=False) is status


@pytest.mark.parametrize(
    ("name", "procedure", "way_out"),
    [
        ("time", Procedure.LAN, "time_procedure: plain"),
        ("time written", Procedure.SERIAL, "time_procedure: plain"),
        ("time written", Procedure.PLAIN, "time_sync: never"),
        ("assigning class 2", Procedure.LAN, "event_class"),
        ("deadbands", Procedure.LAN, "event_deadband"),
        ("freeze", Procedure.LAN, "without freeze"),
    ],
)
def test_what_an_outstation_does_not_do_names_the_setting(
    name: str, procedure: Procedure, way_out: str
) -> None:
    said = request_refused(name, Indications.NO_FUNCTION, procedure=procedure)
    assert said.startswith(f"{name}: refused with NO_FUNCTION (it does not know the function); ")
    assert way_out in said


def test_a_refused_control_names_the_setting() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _asked: ([], Indications.NO_FUNCTION)
        assert "; mode: sbo in the tag's write" in (await rig.command("lamp", True)).reason
        assert "; mode: direct in the tag's write" in (await rig.command("trip", True)).reason
        rig.station.answers = lambda _asked: ([], Indications.OBJECT_UNKNOWN)
        assert (await rig.command("level", 5)).reason.endswith("at, and size in its write")

    driven(SITE, script)


def test_a_status_that_a_setting_helps_against_names_it() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.judge = lambda _asked: Status.NO_SELECT
        result = await rig.command("lamp", True)
        assert result.reason.endswith("(NO_SELECT); mode: sbo in the tag's write selects first")
        rig.station.judge = lambda _asked: Status.NOT_SUPPORTED
        result = await rig.command("lamp", True)
        assert "on and off in the tag's write" in result.reason
        assert result.cause is RefusalCause.NOT_WRITABLE
        rig.station.judge = lambda _asked: Status.LOCAL
        assert (await rig.command("lamp", True)).reason.endswith("(LOCAL)")

    driven(SITE, script)


def test_an_outstation_that_takes_no_time_in_any_way_can_be_left_alone() -> None:
    station = Outstation(functions=frozenset({Function.WRITE}))
    station.answers = lambda _asked: ([], Indications.PARAMETER_ERROR)
    receive = station.session.receive

    def without_procedure(octets: bytes, now_ns: int, *broadcast: Broadcast | None) -> list[Event]:
        is_record = octets[1] == Function.RECORD_CURRENT_TIME
        unknown = octets[:1] + bytes([Function.ACTIVATE_CONFIGURATION])
        return receive(unknown if is_record else octets, now_ns, *broadcast)

    station.session.receive = without_procedure  # type: ignore[method-assign]  # for this test

    async def script(rig: Rig) -> None:
        station.session.state = Indications.NEED_TIME
        await asyncio.sleep(1)
        reason = rig.driver.devices["rtu"].reason
        assert reason.startswith("time written: refused with PARAMETER_ERROR")
        assert "time_sync: never" in reason, "it was tried plainly already"

    driven(SITE, script, far=lambda: Far(station))
