"""Controls through the driver: every way, every status, selections, read-backs, and what nobody answered."""

from __future__ import annotations

import asyncio

import pytest

from drivers.dnp3.command import COMMANDS, COMMANDS_MAX
from drivers.dnp3.control import REFUSALS
from drivers.dnp3.wire.terms import Function, Indications, Status
from gateway.core.command import Outcome
from tests.declared_limits import reaches
from tests.drivers.dnp3.far import Far, Outstation, Rig, driven
from tests.drivers.dnp3.master_rig import SITE
from tests.drivers.dnp3.plant import ONLINE
from tests.drivers.iec104.plant import command


def crobs(rig: Rig) -> list[tuple[str, tuple[int, ...], list[int]]]:
    """What each control was: function, points, and the fields of the first."""
    found = []
    for one in rig.station.asked:
        (objects,) = one.objects
        found.append(
            (Function(one.function).name, tuple(objects.indexes), [c[0] for c in objects.columns[:-1]])
        )
    return found


def test_select_before_operate_with_all_that_was_configured() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        result = await rig.command("trip", True)
        assert result.outcome is Outcome.SENT
        close = [0x41, 2, 500, 50]
        assert crobs(rig) == [("SELECT", (2,), close), ("OPERATE", (2,), close)]
        assert rig.station.asked[1].selection == rig.station.asked[0].number
        assert (await rig.command("trip", False)).outcome is Outcome.SENT
        assert crobs(rig)[3] == ("OPERATE", (2,), [0x81, 1, 400, 100])

    driven(SITE, script)


def test_direct_operate_of_relays_and_of_analog_outputs_in_every_size() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        assert (await rig.command("lamp", False)).outcome is Outcome.SENT
        assert (await rig.command("level", 12.1)).outcome is Outcome.SENT
        assert (await rig.command("count", -5)).outcome is Outcome.SENT
        variations = [one.objects[0].variation for one in rig.station.asked]
        assert rig.station.names() == ["DIRECT_OPERATE", "DIRECT_OPERATE", "SELECT", "OPERATE"]
        assert variations == [1, 3, 2, 2]

    driven(SITE, script)


@pytest.mark.parametrize("status", [one for one in Status if one is not Status.SUCCESS])
def test_every_refusal_has_its_reason(status: Status) -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.judge = lambda _asked: status
        result = await rig.command("lamp", True)
        assert result.outcome is REFUSALS[status][0]
        assert status.name in result.reason
        result = await rig.command("trip", True)
        assert result.outcome is Outcome.REJECTED  # nothing was operated
        assert rig.station.names()[1:] == ["SELECT"]

    driven(SITE, script)


def test_what_cannot_be_written_is_refused_before_anything_is_sent() -> None:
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

    driven(SITE, script)


def test_a_request_that_is_refused_as_a_whole_changed_nothing() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _asked: ([], Indications.PARAMETER_ERROR)
        result = await rig.command("lamp", True)
        assert (result.outcome, "PARAMETER_ERROR" in result.reason) == (Outcome.REJECTED, True)
        rig.station.answers = lambda asked: (asked.objects * 2, Indications(0))
        assert (await rig.command("lamp", True)).outcome is Outcome.UNKNOWN  # that is no echo

    driven(SITE, script)


def test_without_an_answer_nobody_knows() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _asked: None
        result = await rig.command("lamp", True)
        assert (result.outcome, "no response" in result.reason) == (Outcome.UNKNOWN, True)
        assert rig.station.names() == ["DIRECT_OPERATE"]  # and it is not sent again
        result = await rig.command("trip", True)
        assert result.outcome is Outcome.REJECTED  # only a selection: nothing was changed

    driven(SITE, script)


def test_one_that_has_no_answer_says_so() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        result = await rig.command("horn", True)
        assert (result.outcome, "nobody says" in result.reason) == (Outcome.UNKNOWN, True)
        await asyncio.sleep(0.1)
        assert rig.station.names() == ["DIRECT_OPERATE_NO_ACK"]

    driven(SITE, script)


def test_a_command_whose_turn_does_not_come_is_not_sent() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _asked: None
        first = asyncio.ensure_future(rig.command("lamp", True))
        await asyncio.sleep(0.1)
        late = await rig.command("lamp", False, within_s=2)
        assert late.outcome is Outcome.EXPIRED
        await first
        await asyncio.sleep(10)
        assert rig.station.names() == ["DIRECT_OPERATE"]

    driven(SITE, script)


def test_the_read_back_of_another_point_proves_it() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        asking = asyncio.ensure_future(rig.command("shown", True))
        await asyncio.sleep(0.5)
        rig.station.plant.points[3][0][1] = ONLINE | 0x80  # no event: it is read
        result = await asking
        assert (result.outcome, result.value) == (Outcome.VERIFIED, 2)
        result = await rig.command("shown", False)
        assert (result.outcome, "did not show 1" in result.reason) == (Outcome.UNKNOWN, True)
        rig.station.plant.points[40][1][3] = 0.1
        assert (await rig.command("exact", 0.1)).outcome is Outcome.VERIFIED

    driven(SITE, script)


def test_commands_go_out_in_their_order_and_before_polls() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.delay_s = 0.5
        asking = [asyncio.ensure_future(rig.command("level", value)) for value in range(8)]
        await asyncio.sleep(5.5)  # a poll is due meanwhile
        reads = rig.station.plant.reads
        assert [(await one).outcome for one in asking] == [Outcome.SENT] * 8
        assert [one.objects[0].columns[0][0] for one in rig.station.asked] == list(range(8))
        assert rig.station.plant.reads == reads

    driven(SITE, script)


@reaches("drivers.dnp3.command.COMMANDS_MAX")
def test_one_more_than_there_may_be_is_refused() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.far.delay_s = 0.1
        results = await asyncio.gather(*(rig.command("level", value) for value in range(COMMANDS_MAX + 1)))
        assert [one.outcome for one in results] == [Outcome.SENT] * COMMANDS_MAX + [Outcome.REJECTED]
        (commands,) = [one for one in rig.driver.levels() if one.bound is COMMANDS]
        assert (commands.depth, commands.limit, commands.lost) == (0, COMMANDS_MAX, 1)

    driven(SITE, script)


def test_two_commands_may_show_on_the_same_point() -> None:
    text = SITE + '      other: {at: "bo:7", write: {verify: readback, shown_by: breaker, within: 3s}}\n'

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        asking = [asyncio.ensure_future(rig.command(tag, True)) for tag in ("shown", "other")]
        await asyncio.sleep(0.5)
        rig.station.plant.points[3][0][1] = ONLINE | 0x80
        assert {(await one).outcome for one in asking} == {Outcome.VERIFIED}

    driven(text, script)


# --- selections of others: a control centre's SELECT is confirmed only after this one -----------------------


def test_a_selection_made_before_is_operated_without_another() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        selected = await rig.driver.select(command("trip", True, name="s"))
        assert selected.outcome is Outcome.ACCEPTED
        await asyncio.sleep(2)
        assert (await rig.command("trip", True, selection="s")).outcome is Outcome.SENT
        assert rig.station.names() == ["SELECT", "OPERATE"]
        again = await rig.command("trip", True, selection="s")
        assert (again.outcome, "no such selection" in again.reason) == (Outcome.REJECTED, True)

    driven(SITE, script)


def test_a_selection_is_refused_as_the_outstation_refuses_it() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.judge = lambda _asked: Status.LOCAL
        refused = await rig.driver.select(command("trip", True, name="s"))
        assert (refused.outcome, "local control" in refused.reason) == (Outcome.REJECTED, True)
        direct = await rig.driver.select(command("lamp", True, name="d"))
        assert direct.outcome is Outcome.ACCEPTED  # it has none

    driven(SITE, script)


def test_a_selection_that_is_cancelled_or_too_old_operates_nothing() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        await rig.driver.select(command("trip", True, name="s"))
        await rig.driver.cancel("s")
        assert (await rig.command("lamp", True)).outcome is Outcome.SENT  # at once
        assert (await rig.command("trip", True, selection="s")).outcome is Outcome.REJECTED
        await rig.driver.select(command("trip", True, name="t"))
        await asyncio.sleep(20)
        late = await rig.command("trip", True, selection="t")
        assert (late.outcome, "selected" in late.reason) == (Outcome.REJECTED, True)
        assert "OPERATE" not in rig.station.names()

    driven(SITE, script)


def test_commands_end_with_their_link() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(1)
        rig.station.answers = lambda _asked: None
        asking = asyncio.ensure_future(rig.command("lamp", True))
        await asyncio.sleep(0.1)
        rig.far.cut()
        result = await asking
        assert (result.outcome, "link was lost" in result.reason) == (Outcome.UNKNOWN, True)

    driven(SITE, script, far=lambda: Far(Outstation()))
