"""A commanded switch reports with cause 11 until it is in position, and its termination follows."""

from __future__ import annotations

import json

import pytest

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import SELECT, Quality
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.command import Action, Operation, RejectionCause
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from tests.drivers.iec104.bay import (
    BREAKER,
    CONFIRMED,
    DONE,
    FAILED,
    ISOLATOR,
    MOVING,
    OFF,
    ON,
    REJECTED,
    TAP,
    Bay,
    play,
    position,
)
from tests.drivers.iec104.controlled import Master

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("cause", [Cause.SPONTANEOUS, Cause.RETURN_REMOTE])
def test_the_termination_follows_the_end_position_and_a_later_trip_is_spontaneous(tmp_path, cause):
    async def story(bay):
        await bay.command(OFF)
        await bay.move(MOVING, cause=cause)
        await bay.rest(7)
        assert bay.seen() == [CONFIRMED, (MOVING, 11)]
        await bay.move(OFF, cause=cause)
        await bay.terminate()
        await bay.move(ON)
        assert bay.seen() == [(OFF, 11), DONE, (ON, 3)]

    play(tmp_path, story)


def test_a_trip_right_after_closing_is_spontaneous_also_for_a_centre_that_is_away(tmp_path):
    async def story(bay):
        await bay.move(OFF)
        await bay.command(ON)
        await bay.move(MOVING, ON, MOVING, OFF)
        await bay.terminate()
        events = [(OFF, 3), (MOVING, 11), (ON, 11), (MOVING, 3), (OFF, 3)]
        seen = bay.seen()
        assert [item for item in seen if item not in {CONFIRMED, DONE}] == events
        assert seen.index(DONE) > seen.index((ON, 11))
        await bay.command(OFF)
        backup = Master(bay.site, "10.0.0.6")
        await backup.start()
        await backup.rest(1)
        assert bay.seen(master=backup)[-5:] == events

    play(tmp_path, story, ("listen: 127.0.0.1", "listen: 127.0.0.1, clients: {a: 10.0.0.5, b: 10.0.0.6}"))


def test_a_switch_that_does_not_arrive_gets_a_negative_termination_at_the_timeout(tmp_path):
    async def story(bay):
        await bay.command(OFF)
        await bay.move(MOVING)
        await bay.rest(13)
        assert bay.seen() == [CONFIRMED, (MOVING, 11)]
        await bay.rest(2)
        await bay.move(OFF)
        assert bay.seen() == [FAILED, (OFF, 3)]

    play(tmp_path, story, ("double, write: {}", "double, write: {timeout: 15s}"))


def test_a_position_that_the_device_does_not_report_is_read_before_the_timeout(tmp_path):
    async def story(bay):
        await bay.command(OFF)
        bay.site.station.values[0] = position(BREAKER, OFF)
        await bay.rest(10)
        assert bay.seen() == [CONFIRMED, (OFF, 11), DONE]

    play(tmp_path, story)


def test_a_command_for_the_current_position_does_not_hide_a_trip(tmp_path):
    async def story(bay):
        await bay.command(ON)
        await bay.terminate()
        await bay.move(OFF)
        assert bay.seen() == [CONFIRMED, DONE, (OFF, 3)]

    play(tmp_path, story)


@pytest.mark.parametrize("cause", [Cause.RETURN_REMOTE, Cause.RETURN_LOCAL])
def test_a_station_keeps_its_own_cause_and_an_interrogation_does_not_repeat_the_event(tmp_path, cause):
    async def story(bay):
        await bay.move(OFF, cause=cause)
        bay.site.server.state.devices.read_now("rtu")
        await bay.rest(2)
        assert bay.seen() == [(OFF, cause)]

    play(tmp_path, story)


def test_a_negative_termination_of_the_station_is_passed_on(tmp_path):
    async def story(bay):
        await bay.command(OFF)
        await bay.terminate(negative=True)
        await bay.move(OFF)
        assert bay.seen() == [CONFIRMED, FAILED, (OFF, 3)]

    play(tmp_path, story)


def test_a_negative_termination_after_the_end_position_is_passed_on(tmp_path):
    async def story(bay):
        await bay.command(OFF)
        await bay.move(OFF)
        await bay.terminate()
        assert bay.seen() == [CONFIRMED, (OFF, 11), DONE]
        await bay.command(ON)
        await bay.move(ON)
        await bay.terminate(negative=True)
        assert bay.seen() == [CONFIRMED, (ON, 11), FAILED]
        await bay.command(OFF)
        await bay.move(OFF)
        await bay.rest(4)
        assert bay.seen() == [CONFIRMED, (OFF, 11), DONE], "a missing termination fails nothing"

    play(tmp_path, story)


def audited_failures(bay):
    files = sorted((bay.site.state / "audit").glob("commands-*.jsonl"))
    lines = [json.loads(line) for file in files for line in file.read_text().splitlines()]
    return [(line["value"], line["outcome"]) for line in lines if line.get("step") == "termination"]


@pytest.mark.diagonal
@pytest.mark.parametrize("delay_s", [0, 2.6])
@pytest.mark.parametrize("before", ["a start", "an edit", "a missing termination"])
def test_the_first_negative_termination_is_passed_on_and_audited(tmp_path, before, delay_s):
    async def story(bay):
        if before == "a start":
            await bay.move(OFF)
        else:
            await bay.command(OFF)
            await bay.move(OFF)
        if before == "an edit":
            await bay.terminate()
            bay.site.edit("driver: iec104, host:", "driver: iec104, t3: 30s, host:")
            assert await bay.site.gateway._reloader.reload() == ()
        await bay.rest(5)
        bay.seen()
        await bay.command(ON)
        await bay.move(ON)
        await bay.rest(delay_s)
        await bay.terminate(negative=True)
        assert bay.seen() == [CONFIRMED, (ON, 11), FAILED]
        assert audited_failures(bay) == [(ON, "unknown")]

    play(tmp_path, story)


def test_a_negative_termination_that_is_too_late_for_the_centre_is_logged_and_audited(tmp_path, caplog):
    async def story(bay):
        await bay.command(OFF)
        await bay.move(OFF)
        await bay.rest(5)
        assert audited_failures(bay) == []
        await bay.terminate(negative=True)
        assert bay.seen() == [CONFIRMED, (OFF, 11), DONE]
        assert audited_failures(bay) == [(OFF, "unknown")]
        assert "a command failed after its confirmation" in caplog.text

    play(tmp_path, story)


def test_a_missing_termination_does_not_delay_the_next_command(tmp_path):
    async def story(bay):
        for state in OFF, ON, OFF:
            await bay.command(state)
            await bay.move(state)
        expected = [[CONFIRMED, (state, 11), DONE] for state in (OFF, ON, OFF)]
        assert bay.seen() == [item for items in expected for item in items]

    play(tmp_path, story)


@pytest.mark.diagonal
@pytest.mark.parametrize("end", ["position", "timeout", "negative termination"])
@pytest.mark.parametrize(("first", "second"), [(OFF, ON), (ON, OFF), (OFF, OFF)])
def test_a_moving_switch_blocks_itself_for_every_centre(tmp_path, end, first, second):
    def sent(bay):
        return [
            (*asdu.addresses, *asdu.columns[0]) for _, asdu in bay.site.station.asked if asdu.type_id == 46
        ]

    async def story(bay):
        backup = Bay(bay.site, Master(bay.site, "10.0.0.6"))
        await backup.master.start()
        await bay.move(ON + OFF - first)
        await bay.command(first)
        await bay.move(MOVING)
        for centre in bay, backup:
            await centre.rest(1)
            centre.seen()
            await centre.command(second)
            await centre.command(second | SELECT)
            assert centre.seen() == [REJECTED, REJECTED]
        assert sent(bay) == [(BREAKER, first)]
        if end == "position":
            await bay.move(first)
        elif end == "timeout":
            await bay.rest(5.5)
        else:
            await bay.terminate(negative=True)
        await bay.command(second)
        assert sent(bay) == [(BREAKER, first), (BREAKER, second)]

    play(tmp_path, story, ("listen: 127.0.0.1", "listen: 127.0.0.1, clients: {a: 10.0.0.5, b: 10.0.0.6}"))


def test_a_moving_switch_does_not_hold_back_a_trip(tmp_path):
    async def story(bay):
        await bay.command(OFF, ISOLATOR)
        bay.site.station.peer.send(Asdu(TypeId.M_DP_NA_1, Cause.SPONTANEOUS, 3, (ISOLATOR,), ((MOVING,),)))
        await bay.move(OFF)
        assert bay.seen() == [(OFF, 3)]

    play(tmp_path, story, ("pulse: long", "termination: wait"))


def test_a_centre_that_is_away_gets_the_cause_after_the_server_has_restarted(tmp_path):
    async def story(bay):
        await bay.command(OFF)
        await bay.move(MOVING, OFF, ON)
        bay.site.edit("listen: 127.0.0.1", "listen: 127.0.0.1, t3: 30s")
        assert await bay.site.gateway._reloader.reload() == ()
        await bay.rest(1)
        backup = Master(bay.site, "10.0.0.6")
        await backup.start()
        await backup.rest(1)
        assert bay.seen(master=backup)[-3:] == [(MOVING, 11), (OFF, 11), (ON, 3)]

    play(tmp_path, story, ("listen: 127.0.0.1", "listen: 127.0.0.1, clients: {a: 10.0.0.5, b: 10.0.0.6}"))


@pytest.mark.parametrize(
    "edit",
    [
        ("      tap:", "      amps: {at: 9, type: float}\n      tap:"),
        ("scale: 10}", "scale: 10, deadband: 1}"),
        ("driver: iec104, host:", "driver: iec104, t3: 30s, host:"),
    ],
)
def test_an_edit_of_the_station_repeats_no_position(tmp_path, edit):
    async def story(bay):
        await bay.command(OFF)
        await bay.move(OFF)
        await bay.terminate()
        bay.seen()
        bay.site.station.values[1] = position(ISOLATOR, OFF)  # it moves during the reload
        bay.site.edit(*edit)
        assert await bay.site.gateway._reloader.reload() == ()
        await bay.rest(5)
        assert [(asdu.addresses, asdu.columns[0]) for asdu in bay.master.inbox] == [((ISOLATOR,), (OFF,))]

    play(tmp_path, story)


def test_a_tag_that_a_reload_has_served_is_not_repeated_after_an_edit_of_its_link(tmp_path):
    served = "      rtu/isolator: {at: 4, type: double, write: true}\n"

    async def story(bay):
        for edit, events in [
            (("      rtu/tap:", f"{served}      rtu/tap:"), [(ON, 3)]),
            (("driver: iec104, host:", "driver: iec104, t3: 30s, host:"), []),
        ]:
            bay.site.edit(*edit)
            assert await bay.site.gateway._reloader.reload() == ()
            await bay.rest(5)
            assert bay.seen(ISOLATOR) == events

    play(tmp_path, story, (served, ""))


def test_a_position_that_was_invalid_in_a_response_after_an_edit_is_sent_again(tmp_path):
    async def story(bay):
        bay.site.edit("scale: 10}", "scale: 10, deadband: 1}")
        values, bay.site.station.values = bay.site.station.values, []
        assert await bay.site.gateway._reloader.reload() == ()
        bay.master.interrogate()
        await bay.rest(1)
        assert bay.seen()[-1] == (ON | Quality.IV | Quality.NT, 20)
        bay.site.station.values = values
        bay.site.server.state.devices.read_now("rtu")
        await bay.rest(2)
        assert bay.seen() == [(ON, 3)]

    play(tmp_path, story)


def test_a_step_waits_for_the_termination_unless_the_last_two_had_none(tmp_path):
    async def story(bay):
        await bay.command(2, TAP)
        await bay.rest(4)
        assert bay.seen(TAP) == [CONFIRMED]
        await bay.terminate(negative=True)
        assert bay.seen(TAP) == [FAILED]
        for _ in range(2):
            await bay.command(2, TAP)
            assert bay.seen(TAP) == [CONFIRMED]
            await bay.rest(10)
            assert bay.seen(TAP) == [DONE], "a missing termination fails nothing"
        await bay.command(2, TAP)
        assert bay.seen(TAP) == [CONFIRMED, DONE]

    play(tmp_path, story)


@pytest.mark.parametrize("keys", ["pulse: long", "termination: wait", "verify: readback, within: 9s"])
@pytest.mark.parametrize("is_one_at_a_time", [False, True])
def test_a_moving_switch_blocks_others_only_if_the_site_asks_for_that(tmp_path, keys, is_one_at_a_time):
    async def story(bay):
        await bay.command(OFF, ISOLATOR)
        await bay.move(MOVING, at=ISOLATOR)
        await bay.command(OFF)
        assert bay.seen() == [REJECTED if is_one_at_a_time and keys != "pulse: long" else CONFIRMED]

    limit = ("common_address: 3", "common_address: 3\n    commands_at_once: 1")
    play(tmp_path, story, ("pulse: long", keys), *[limit] * is_one_at_a_time)


def test_a_timed_pulse_is_an_operation_that_a_station_lacks(tmp_path):
    async def story(bay):
        commands = bay.site.gateway._ports.host(CommandDispatcher)
        pulse = Action(Operation.PULSE, 500_000_000)
        result = await commands.command("rtu", "horn", True, issuer="test", action=pulse)
        assert result.cause is RejectionCause.OPERATION
        assert "pulse: true" in result.reason

    play(tmp_path, story, ("      tap:", "      horn: {at: 8, type: single, write: {}}\n      tap:"))
