"""Tests for controls through the driver: all modes and statuses, selections, read-backs and missing
responses.
"""

from __future__ import annotations

import asyncio

import pytest

from drivers.dnp3.control import STATUS_FAILURES
from drivers.dnp3.polling.command import COMMANDS, COMMANDS_MAX
from drivers.dnp3.wire.terms import Function, Indications, Status
from gateway.core.command import Outcome
from tests.drivers.dnp3.master_rig import SITE
from tests.drivers.dnp3.plant import ONLINE
from tests.drivers.dnp3.remote_end import Outstation, RemoteEnd, Rig, run_driver
from tests.drivers.iec104.plant import command
from tests.support.declared_limits import reaches


def crobs(rig: Rig) -> list[tuple[str, tuple[int, ...], list[int]]]:
    """Return the function, the point indexes and the first point's fields for each control received."""
    controls = []
    for request in rig.station.asked:
        (objects,) = request.objects
        controls.append(
            (Function(request.function).name, tuple(objects.indexes), [c[0] for c in objects.columns[:-1]])
        )
    return controls


def test_select_before_operate_uses_all_configured_fields() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        result = await rig.command("trip", True)
        assert result.outcome is Outcome.SENT
        close = [0x41, 2, 500, 50]
        assert crobs(rig) == [("SELECT", (2,), close), ("OPERATE", (2,), close)]
        assert rig.station.asked[1].selection == rig.station.asked[0].number
        assert (await rig.command("trip", False)).outcome is Outcome.SENT
        assert crobs(rig)[3] == ("OPERATE", (2,), [0x81, 1, 400, 100])

    run_driver(SITE, script)


def test_direct_operate_of_relays_and_of_analog_outputs_in_every_size() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert (await rig.command("lamp", False)).outcome is Outcome.SENT
        assert (await rig.command("level", 12.1)).outcome is Outcome.SENT
        assert (await rig.command("count", -5)).outcome is Outcome.SENT
        variations = [request.objects[0].variation for request in rig.station.asked]
        assert rig.station.names() == ["DIRECT_OPERATE", "DIRECT_OPERATE", "SELECT", "OPERATE"]
        assert variations == [1, 3, 2, 2]

    run_driver(SITE, script)


@pytest.mark.parametrize("status", [status for status in Status if status is not Status.SUCCESS])
def test_every_error_status_gives_an_outcome_and_reason(status: Status) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.control_status = lambda _request: status
        result = await rig.command("lamp", True)
        assert result.outcome is STATUS_FAILURES[status][0]
        assert status.name in result.reason
        result = await rig.command("trip", True)
        assert result.outcome is Outcome.REJECTED  # nothing was operated
        assert rig.station.names()[1:] == ["SELECT"]

    run_driver(SITE, script)


def test_invalid_value_is_rejected_before_sending() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        for tag, value in (
            ("lamp", 2), ("lamp", "on"), ("level", 3001), ("level", True), ("level", float("nan")),
            ("count", 40_000), ("count", 1.5), ("breaker", True),
        ):  # fmt: skip
            result = await rig.command(tag, value)
            assert result.outcome is Outcome.REJECTED
            assert result.reason
        assert rig.station.asked == []

    run_driver(SITE, script)


def test_error_indication_rejects_control_and_wrong_echo_is_unknown() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _request: ([], Indications.PARAMETER_ERROR)
        result = await rig.command("lamp", True)
        assert (result.outcome, "PARAMETER_ERROR" in result.reason) == (Outcome.REJECTED, True)
        rig.station.answers = lambda request: (request.objects * 2, Indications(0))
        assert (await rig.command("lamp", True)).outcome is Outcome.UNKNOWN  # not a valid echo

    run_driver(SITE, script)


def test_control_without_response_has_unknown_outcome() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _request: None
        result = await rig.command("lamp", True)
        assert (result.outcome, "no response" in result.reason) == (Outcome.UNKNOWN, True)
        assert rig.station.names() == ["DIRECT_OPERATE"]  # no retry
        result = await rig.command("trip", True)
        assert result.outcome is Outcome.REJECTED  # only the SELECT was sent, so nothing changed

    run_driver(SITE, script)


def test_no_ack_control_has_unknown_outcome() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        result = await rig.command("horn", True)
        assert (result.outcome, "without acknowledgement" in result.reason) == (Outcome.UNKNOWN, True)
        await asyncio.sleep(0.1)
        assert rig.station.names() == ["DIRECT_OPERATE_NO_ACK"]

    run_driver(SITE, script)


def test_command_that_expires_in_the_queue_is_not_sent() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _request: None
        first = asyncio.ensure_future(rig.command("lamp", True))
        await asyncio.sleep(0.1)
        late = await rig.command("lamp", False, within_s=2)
        assert late.outcome is Outcome.EXPIRED
        await first
        await asyncio.sleep(10)
        assert rig.station.names() == ["DIRECT_OPERATE"]

    run_driver(SITE, script)


def test_command_is_verified_by_reading_back_another_point() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        pending = asyncio.ensure_future(rig.command("shown", True))
        await asyncio.sleep(0.5)
        rig.station.plant.points[3][0][1] = ONLINE | 0x80  # no event, so the driver must read it
        result = await pending
        assert (result.outcome, result.value) == (Outcome.VERIFIED, 2)
        result = await rig.command("shown", False)
        assert (result.outcome, "1 was not read back" in result.reason) == (Outcome.UNKNOWN, True)
        rig.station.plant.points[40][1][3] = 0.1
        assert (await rig.command("exact", 0.1)).outcome is Outcome.VERIFIED

    run_driver(SITE, script)


def test_commands_are_sent_in_order_and_before_polls() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.delay_s = 0.5
        pending = [asyncio.ensure_future(rig.command("level", value)) for value in range(8)]
        await asyncio.sleep(5.5)  # a poll is due meanwhile
        reads = rig.station.plant.reads
        assert [(await task).outcome for task in pending] == [Outcome.SENT] * 8
        assert [request.objects[0].columns[0][0] for request in rig.station.asked] == list(range(8))
        assert rig.station.plant.reads == reads

    run_driver(SITE, script)


@reaches("drivers.dnp3.polling.command.COMMANDS_MAX")
def test_trip_beyond_the_queue_limit_is_rejected() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.delay_s = 0.1
        set_points = [rig.command("level", value) for value in range(COMMANDS_MAX)]
        results = await asyncio.gather(*set_points, rig.command("trip", False))
        assert [result.outcome for result in results] == [Outcome.SENT] * COMMANDS_MAX + [Outcome.REJECTED]
        (commands,) = [level for level in rig.driver.levels() if level.bound is COMMANDS]
        assert (commands.depth, commands.limit, commands.lost) == (0, COMMANDS_MAX, 1)

    run_driver(SITE, script)


def test_two_commands_can_share_a_read_back_point() -> None:
    text = SITE + '      other: {at: "bo:7", write: {verify: readback, shown_by: breaker, within: 3s}}\n'

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        pending = [asyncio.ensure_future(rig.command(tag, True)) for tag in ("shown", "other")]
        await asyncio.sleep(0.5)
        rig.station.plant.points[3][0][1] = ONLINE | 0x80
        assert {(await task).outcome for task in pending} == {Outcome.VERIFIED}

    run_driver(text, script)


# Forwarded selections: a control centre's SELECT is confirmed only after the outstation's


def test_existing_selection_is_operated_without_a_second_select() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        selected = await rig.driver.select(command("trip", True, name="s"))
        assert selected.outcome is Outcome.ACCEPTED
        await asyncio.sleep(2)
        assert (await rig.command("trip", True, selection="s")).outcome is Outcome.SENT
        assert rig.station.names() == ["SELECT", "OPERATE"]
        repeated = await rig.command("trip", True, selection="s")
        assert (repeated.outcome, "no longer has this selection" in repeated.reason) == (
            Outcome.REJECTED,
            True,
        )

    run_driver(SITE, script)


def test_selection_rejected_by_outstation_is_rejected() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.control_status = lambda _request: Status.LOCAL
        rejected = await rig.driver.select(command("trip", True, name="s"))
        assert (rejected.outcome, "local control" in rejected.reason) == (Outcome.REJECTED, True)
        direct = await rig.driver.select(command("lamp", True, name="d"))
        assert direct.outcome is Outcome.ACCEPTED  # direct mode needs no SELECT

    run_driver(SITE, script)


def test_cancelled_or_expired_selection_is_not_operated() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        await rig.driver.select(command("trip", True, name="s"))
        await rig.driver.cancel("s")
        assert (await rig.command("lamp", True)).outcome is Outcome.SENT  # not delayed
        assert (await rig.command("trip", True, selection="s")).outcome is Outcome.REJECTED
        await rig.driver.select(command("trip", True, name="t"))
        await asyncio.sleep(20)
        late = await rig.command("trip", True, selection="t")
        assert (late.outcome, "selection is no longer active" in late.reason) == (Outcome.REJECTED, True)
        assert "OPERATE" not in rig.station.names()

    run_driver(SITE, script)


def test_connection_loss_ends_command_with_unknown_outcome() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _request: None
        pending = asyncio.ensure_future(rig.command("lamp", True))
        await asyncio.sleep(0.1)
        rig.far.cut()
        result = await pending
        assert (result.outcome, "connection lost" in result.reason) == (Outcome.UNKNOWN, True)

    run_driver(SITE, script, far=lambda: RemoteEnd(Outstation()))


@pytest.mark.parametrize("tag", ["lamp", "horn"])
def test_the_link_layer_does_not_repeat_a_control_that_was_given_up(tag: str) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.is_unresponsive = True
        assert (await rig.command(tag, True, within_s=1.5)).outcome is Outcome.UNKNOWN
        rig.far.is_unresponsive = False
        await asyncio.sleep(10)
        assert rig.station.names() == []
        assert (await rig.command("lamp", False)).outcome is Outcome.SENT

    run_driver(SITE.replace("driver: dnp3,", "driver: dnp3, confirmed_data: true,"), script)
