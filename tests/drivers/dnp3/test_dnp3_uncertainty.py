"""The master reports only what it knows for certain about its link, a string or the outcome of a control."""

from __future__ import annotations

import asyncio

import pytest

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.controls import with_statuses
from drivers.dnp3.wire.terms import Indications, Status
from gateway.core.command import Outcome
from gateway.core.quality import describe
from tests.drivers.dnp3.master_rig import SITE, batches_from
from tests.drivers.dnp3.remote_end import Rig, run_driver
from tests.support.virtual_time import now_ns


def test_a_link_is_up_only_once_an_outstation_sends_values() -> None:
    async def script(rig: Rig) -> None:
        rig.far.is_unresponsive = True
        for _ in range(60):
            await asyncio.sleep(1)
            assert not rig.driver.report(now_ns()).is_up
        rig.far.is_unresponsive = False
        await asyncio.sleep(90)
        assert rig.driver.report(now_ns()).is_up

    run_driver(SITE, script)


@pytest.mark.parametrize("status", [Status.HARDWARE_ERROR, Status.DOWNSTREAM_FAIL])
def test_a_failure_is_unknown_for_an_operate_and_rejected_for_a_select(status: Status) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.control_status = lambda _request: status
        assert (await rig.command("lamp", True)).outcome is Outcome.UNKNOWN
        assert (await rig.command("trip", True)).outcome is Outcome.REJECTED

    run_driver(SITE, script)


def test_success_together_with_an_error_indication_is_unknown() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda request: (
            with_statuses(request.objects, [Status.SUCCESS]),
            Indications.PARAMETER_ERROR,
        )
        assert (await rig.command("lamp", True)).outcome is Outcome.UNKNOWN

    run_driver(SITE, script)


def test_invalid_utf8_string_is_bad_and_affects_no_other_point() -> None:
    (batch,) = batches_from(codec.indexed_objects(110, 2, (0, 1), (b"\xb0C", "°".encode())))
    rows = [(value, describe(quality)) for _, value, quality, _ in batch.rows()]
    assert rows == [(None, "bad/invalid"), ("°", "good")]
