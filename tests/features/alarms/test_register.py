"""Alarms as ISA-18.2 has them: delays, deadbands, latches, floods, and what people do."""

from __future__ import annotations

from typing import Any

import pytest

from gateway.core.alarms import GONE, AlarmAction, AlarmPriority, AlarmState
from gateway.core.quality import BAD, COMM_LOST, NOT_YET_READ
from gateway.features.alarms.actions import Request, changes, objection
from gateway.features.alarms.alarm import AlarmSpec, ClockReading, Limit, Reading
from gateway.features.alarms.flood import WINDOW_NS
from gateway.features.alarms.payloads import alarm_view, state_of
from gateway.features.alarms.register import AlarmRegister
from gateway.features.alarms.views import AlarmPages

S = 1_000_000_000
LOST = Reading(quality=BAD | COMM_LOST)
WALL_NS = 1_800_000_000 * S


def at(seconds: float) -> ClockReading:
    return ClockReading(WALL_NS + int(seconds * S), int(seconds * S))


def spec(source: str = "tank/level", **fields: Any) -> AlarmSpec:
    check = Limit(at=90.0, clears_at=88.0, is_above=True)
    return AlarmSpec(source=source, condition="high", check=check, **fields)


class Room:
    """A register, and what it told."""

    def __init__(self, *specs: AlarmSpec, flood: int = 0, known: tuple[AlarmState, ...] = ()) -> None:
        self.told: list[AlarmState] = []
        self.register = AlarmRegister(lambda state, _before: self.told.append(state))
        self.register.set([*specs, AlarmSpec(source="gw", condition="flood")], at(0), known=known)
        self.register.watch_flood(self.register.get("gw:flood"), flood)

    def turn(self, holds: bool, seconds: float, source: str = "tank/level", value: float = 91) -> None:
        alarm = self.register.get(f"{source}:high")
        self.register.judge(alarm, Reading(value=value), at(seconds), holds=holds)

    def do(self, action: AlarmAction, seconds: float, source: str = "tank/level", **fields: Any) -> str:
        alarm = self.register.get(f"{source}:high")
        request = Request(action=action, by="anna", **fields)
        why = objection(request, alarm.state, shelve_max_ns=3600 * S)
        if not why:
            now = at(seconds)
            self.register.accept(self.register.proposed(alarm, now, **changes(request, now.wall_ns)), now)
        return why

    def words(self) -> list[str]:
        return [state_of(one) for one in self.told]

    def state(self, source: str = "tank/level") -> AlarmState:
        return self.register.get(f"{source}:high").state


def test_an_alarm_leaves_the_list_when_it_is_over_and_acknowledged_in_any_order() -> None:
    room = Room(spec())
    room.turn(True, 1)
    assert room.do(AlarmAction.ACKNOWLEDGE, 2, comment="seen") == ""
    assert "acknowledged before" in room.do(AlarmAction.ACKNOWLEDGE, 3)
    room.turn(False, 4, value=87)
    assert room.words() == ["active", "acknowledged", "normal"]
    room.turn(True, 5)
    assert room.state().comment == ""  # it was about the last time
    room.turn(False, 6, value=87)
    assert room.do(AlarmAction.ACKNOWLEDGE, 7) == ""
    assert room.words()[3:] == ["active", "cleared", "normal"]
    assert not room.register.listed()
    assert "nothing to acknowledge" in room.do(AlarmAction.ACKNOWLEDGE, 8)
    assert [one.sequence for one in room.told] == sorted({one.sequence for one in room.told})


def test_a_latched_alarm_stays_until_somebody_acknowledges_it_after_it_cleared() -> None:
    room = Room(spec(latch=True))
    room.turn(True, 1)
    room.do(AlarmAction.ACKNOWLEDGE, 2)
    room.turn(False, 3)
    assert room.words() == ["active", "acknowledged", "latched"]
    assert room.do(AlarmAction.ACKNOWLEDGE, 4) == ""
    assert room.words()[-1] == "normal"


def test_a_condition_counts_once_it_held_for_its_delay() -> None:
    room = Room(spec(on_delay_ns=10 * S, off_delay_ns=5 * S))
    room.turn(True, 1)
    room.turn(False, 9)
    room.turn(True, 10)
    room.register.due(at(19.9))
    assert room.told == []
    room.register.due(at(20))
    assert (room.words(), room.state().onset_ns) == (["active"], at(20).wall_ns)
    room.turn(False, 21)
    room.turn(True, 25)
    room.register.due(at(27))
    assert room.words() == ["active"]
    room.turn(False, 30)
    assert room.register.deadline_ns() == 35 * S
    room.register.due(at(35))
    assert room.words() == ["active", "cleared"]
    assert room.register.deadline_ns() is None


def test_a_bad_value_neither_raises_nor_clears_an_alarm_and_the_alarm_says_so() -> None:
    room = Room(spec(on_delay_ns=10 * S))
    alarm = room.register.get("tank/level:high")
    room.turn(True, 1)
    room.register.doubt(alarm, LOST, at(5))
    room.register.due(at(11))
    assert room.told == []
    room.turn(True, 12)  # 4 s of the delay have passed; the 7 s without a value do not count
    room.register.due(at(17.9))
    assert room.told == []
    room.register.due(at(18))
    assert room.words() == ["active"]
    room.register.doubt(alarm, LOST, at(19))
    room.register.doubt(alarm, LOST, at(20))
    assert room.words() == ["active", "active"]
    assert room.state().quality == BAD | COMM_LOST
    room.turn(True, 21)
    assert room.state().quality == 0
    assert len(room.told) == 3


def test_a_gap_as_long_as_the_delay_restarts_it() -> None:
    room = Room(spec(on_delay_ns=6 * S))
    room.turn(True, 0)
    room.register.doubt(room.register.get("tank/level:high"), LOST, at(1))
    room.register.due(at(6))
    room.turn(True, 8)
    room.register.due(at(13.9))
    assert room.told == []
    room.register.due(at(14))
    assert room.words() == ["active"]


def test_frequent_short_gaps_do_not_suppress_a_delayed_alarm() -> None:
    room = Room(spec(on_delay_ns=6 * S))
    for second in range(0, 12, 3):
        room.turn(True, second)
        room.register.doubt(room.register.get("tank/level:high"), LOST, at(second + 2))
    assert room.state().is_active


def test_a_cleared_alarm_shows_the_value_that_raised_it() -> None:
    room = Room(spec(unit="%"))
    room.turn(True, 1, value=95)
    room.turn(False, 2, value=0)
    view = alarm_view(room.state())
    assert (view.value, view.onset_value, view.value_text()) == (0, 95, "95 %")
    room.turn(True, 3, value=92)
    assert alarm_view(room.state()).value_text() == "92 %"


def test_the_first_of_a_group_is_marked_until_somebody_has_seen_it() -> None:
    specs = [spec(f"press/{name}", group="press/trip") for name in "abcd"]
    room = Room(*specs, spec("press/other"))
    room.turn(True, 1, "press/b")
    room.turn(True, 1, "press/c")  # of the same scan: nobody knows which was first
    room.turn(True, 2, "press/a")
    room.turn(True, 2, "press/other")
    first = {one.source for one in room.told if one.is_first_out}
    assert first == {"press/b", "press/c"}
    for name in "abc":
        room.do(AlarmAction.ACKNOWLEDGE, 3, f"press/{name}")
    room.turn(True, 4, "press/d")
    assert room.state("press/d").is_first_out


def test_a_flood_is_said_once_and_nothing_is_missing_in_the_list() -> None:
    specs = [spec(f"t/{number}") for number in range(30)]
    urgent = spec("t/urgent", priority=AlarmPriority.URGENT)
    room = Room(*specs, urgent, flood=10)
    for number in range(20):
        room.turn(True, number if number < 13 else 100 + number, f"t/{number}")
    room.turn(True, 121, "t/urgent")
    assert [one.source for one in room.told if one.condition == "flood"] == ["gw"]
    assert [room.state(f"t/{number}").is_suppressed for number in (9, 10, 19)] == [False, True, True]
    assert not room.state("t/urgent").is_suppressed
    assert len(room.register.listed()) == 22
    room.register.each_second(at(50 + WINDOW_NS / S))
    assert room.register.flood.count == 8
    assert room.register.flood.is_flood  # until it is half of what began it
    room.register.each_second(at(130 + WINDOW_NS / S))
    assert room.told[-1].name == "gw:flood"
    assert not room.told[-1].is_active
    room.turn(True, 900, "t/29")
    assert not room.state("t/29").is_suppressed


def test_the_list_has_the_most_pressing_first_and_of_those_the_newest() -> None:
    high = [spec(f"t/{name}", priority=AlarmPriority.HIGH) for name in "ab"]
    room = Room(
        *high, spec("t/low", priority=AlarmPriority.LOW), spec("t/top", priority=AlarmPriority.URGENT)
    )
    for second, name in enumerate(("top", "b", "a", "low"), start=1):
        room.turn(True, second, f"t/{name}")
    nothing: Any = None  # of the rest no list needs anything
    pages = AlarmPages(room.register, nothing, launch=nothing, done=nothing)
    assert [one.source for one in pages.current()] == ["t/top", "t/a", "t/b", "t/low"]


def test_shelving_ends_by_itself_and_only_silences() -> None:
    room = Room(spec())
    assert "expected 1h at most" in room.do(AlarmAction.SHELVE, 1, for_ns=7200 * S)
    assert "expected 1h at most" in room.do(AlarmAction.SHELVE, 1, for_ns=0)
    assert room.do(AlarmAction.SHELVE, 1, for_ns=600 * S) == ""
    room.turn(True, 2)
    assert (room.words(), room.state().is_active) == (["shelved", "shelved"], True)
    room.do(AlarmAction.SHELVE, 300, for_ns=600 * S)  # longer
    room.register.each_second(at(899))
    assert room.words()[-1] == "shelved"
    room.register.each_second(at(900))
    assert room.words()[-1] == "active"
    assert "not shelved" in room.do(AlarmAction.UNSHELVE, 901)


def test_shelving_once_ends_when_the_alarm_clears() -> None:
    room = Room(spec())
    assert room.do(AlarmAction.SHELVE, 1, for_ns=600 * S, once=True) == ""
    room.turn(True, 2)
    assert room.state().is_shelved_once
    room.turn(False, 3, value=87)
    assert (room.state().shelved_until_ns, room.state().is_shelved_once) == (None, False)
    room.do(AlarmAction.SHELVE, 4, for_ns=600 * S, once=True)
    room.register.each_second(at(604))
    assert (room.state().shelved_until_ns, room.state().is_shelved_once) == (None, False)


def test_out_of_service_silences_until_somebody_ends_it() -> None:
    room = Room(spec(), flood=1)
    room.do(AlarmAction.OUT_OF_SERVICE, 1)
    room.turn(True, 2)
    room.turn(False, 3)
    assert set(room.words()) == {"out-of-service"}
    assert room.register.flood.count == 0
    assert room.do(AlarmAction.IN_SERVICE, 4) == ""
    assert room.words()[-1] == "cleared"  # it came, and nobody has seen it


def test_confirming_comes_after_acknowledging_and_a_newer_onset_is_not_acknowledged_unseen() -> None:
    room = Room(spec())
    room.turn(True, 1)
    seen = room.state().sequence
    assert "not acknowledged yet" in room.do(AlarmAction.CONFIRM, 2)
    room.turn(False, 3)
    assert room.do(AlarmAction.ACKNOWLEDGE, 4, sequence=seen) == ""
    assert room.do(AlarmAction.CONFIRM, 5, sequence=seen) == ""
    room.turn(True, 6)
    assert "became active again" in room.do(AlarmAction.ACKNOWLEDGE, 7, sequence=seen)
    assert not room.state().is_acknowledged


def test_states_outlive_a_restart_and_a_changed_configuration_ends_what_it_lacks() -> None:
    room = Room(spec(), spec("tank/gone"))
    room.turn(True, 1)
    room.turn(True, 1, "tank/gone")
    room.do(AlarmAction.ACKNOWLEDGE, 2)
    after = Room(spec(text="Tank full"), spec("tank/gone"), known=tuple(room.register.saved()))
    assert (after.state().is_active, after.state().is_acknowledged, after.state().text) == (
        True,
        True,
        "Tank full",
    )
    assert after.state().quality == BAD | NOT_YET_READ
    after.turn(True, 3)  # the condition still holds: no news but that the value is there
    assert [one.is_acknowledged for one in after.told] == [True]
    after.register.set([spec()], at(4))
    assert [(one.source, one.comment, one.is_retained) for one in after.told[1:]] == [
        ("tank/gone", GONE, False)
    ]
    assert [one.spec.source for one in after.register.listed()] == ["tank/level"]


def test_what_ended_while_the_gateway_was_stopped_is_told_after_its_start() -> None:
    room = Room(spec())
    room.turn(True, 1)
    after = Room(spec(), known=tuple(room.register.saved()))
    after.turn(False, 3)
    assert [one.is_active for one in after.told] == [False]


@pytest.mark.parametrize("ends", [False, True])
def test_an_alarm_with_a_delay_does_not_come_again_after_a_restart_and_its_end_is_told(*, ends: bool) -> None:
    """influxdata/kapacitor#1898: it came a second time after its delay, or its end in that time was lost."""
    delayed = spec(on_delay_ns=600 * S)
    room = Room(delayed)
    room.turn(True, 1)
    room.register.due(at(601))
    after = Room(delayed, known=tuple(room.register.saved()))
    after.turn(True, 700)
    if ends:
        after.turn(False, 800)
    after.register.due(at(2_000))
    assert {one.onset_ns for one in after.told} == {at(601).wall_ns}
    assert [one.is_active for one in after.told] == [True, False][: 1 + ends]


@pytest.mark.parametrize("action", list(AlarmAction))
def test_every_action_says_who_did_it_or_why_it_is_refused(action: AlarmAction) -> None:
    room = Room(spec())
    room.turn(True, 1)
    why = room.do(action, 2, comment="because", for_ns=S)
    assert bool(why) is (action in {AlarmAction.CONFIRM, AlarmAction.UNSHELVE, AlarmAction.IN_SERVICE})
    if not why:
        assert (room.state().changed_by, room.state().comment) == ("anna", "because")
    assert "characters" in room.do(AlarmAction.COMMENT, 3, comment="x" * 1001)
