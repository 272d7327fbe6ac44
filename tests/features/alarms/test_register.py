"""Tests of the ISA-18.2 alarm model: delays, deadbands, latching, floods and operator actions."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from gateway.core.alarms import REMOVED_COMMENT, AlarmAction, AlarmPriority, AlarmState
from gateway.core.quality import BAD, COMM_LOST, NOT_YET_READ
from gateway.features.alarms.evaluation.alarm import AlarmSpec, ClockReading, Limit, Reading
from gateway.features.alarms.evaluation.flood import WINDOW_NS
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.operating.actions import Request, rejection_reason, state_changes
from gateway.features.alarms.operating.views import AlarmViews
from gateway.features.alarms.payloads import alarm_view, state_name

S = 1_000_000_000
LOST = Reading(quality=BAD | COMM_LOST)
WALL_NS = 1_800_000_000 * S


def at(seconds: float) -> ClockReading:
    return ClockReading(WALL_NS + int(seconds * S), int(seconds * S))


def spec(source: str = "tank/level", **fields: Any) -> AlarmSpec:
    check = Limit(at=90.0, clears_at=88.0, is_above=True)
    return AlarmSpec(source=source, condition="high", check=check, **fields)


class RegisterRig:
    """An alarm register that records the state changes it reports."""

    def __init__(self, *specs: AlarmSpec, flood: int = 0, known: tuple[AlarmState, ...] = ()) -> None:
        self.changes: list[AlarmState] = []
        self.register = AlarmRegister(lambda state, _before: self.changes.append(state))
        self.register.set([*specs, AlarmSpec(source="gw", condition="flood")], at(0), known=known)
        self.register.watch_flood(self.register.get("gw:flood"), flood)

    def set_condition(
        self, holds: bool, seconds: float, source: str = "tank/level", value: float = 91
    ) -> None:
        alarm = self.register.get(f"{source}:high")
        self.register.evaluate(alarm, Reading(value=value), at(seconds), holds=holds)

    def perform(self, action: AlarmAction, seconds: float, source: str = "tank/level", **fields: Any) -> str:
        alarm = self.register.get(f"{source}:high")
        request = Request(action=action, by="anna", **fields)
        rejection = rejection_reason(request, alarm.state, shelve_max_ns=3600 * S)
        if not rejection:
            now = at(seconds)
            self.register.accept(
                self.register.propose_state(alarm, now, **state_changes(request, now.wall_ns)), now
            )
        return rejection

    def state_names(self) -> list[str]:
        return [state_name(change) for change in self.changes]

    def state(self, source: str = "tank/level") -> AlarmState:
        return self.register.get(f"{source}:high").state


def test_alarm_leaves_the_list_when_cleared_and_acknowledged_in_any_order() -> None:
    rig = RegisterRig(spec())
    rig.set_condition(True, 1)
    assert rig.perform(AlarmAction.ACKNOWLEDGE, 2, comment="seen") == ""
    assert "is already acknowledged" in rig.perform(AlarmAction.ACKNOWLEDGE, 3)
    rig.set_condition(False, 4, value=87)
    assert rig.state_names() == ["active", "acknowledged", "normal"]
    rig.set_condition(True, 5)
    assert rig.state().comment == ""  # the comment belonged to the previous occurrence
    rig.set_condition(False, 6, value=87)
    assert rig.perform(AlarmAction.ACKNOWLEDGE, 7) == ""
    assert rig.state_names()[3:] == ["active", "cleared", "normal"]
    assert not rig.register.list_alarms()
    assert "nothing to acknowledge" in rig.perform(AlarmAction.ACKNOWLEDGE, 8)
    assert [change.sequence for change in rig.changes] == sorted({change.sequence for change in rig.changes})


def test_latched_alarm_stays_until_acknowledged_after_clearing() -> None:
    rig = RegisterRig(spec(latch=True))
    rig.set_condition(True, 1)
    rig.perform(AlarmAction.ACKNOWLEDGE, 2)
    rig.set_condition(False, 3)
    assert rig.state_names() == ["active", "acknowledged", "latched"]
    assert rig.perform(AlarmAction.ACKNOWLEDGE, 4) == ""
    assert rig.state_names()[-1] == "normal"


def test_on_and_off_delays_postpone_state_changes() -> None:
    rig = RegisterRig(spec(on_delay_ns=10 * S, off_delay_ns=5 * S))
    rig.set_condition(True, 1)
    rig.set_condition(False, 9)
    rig.set_condition(True, 10)
    rig.register.due(at(19.9))
    assert rig.changes == []
    rig.register.due(at(20))
    assert (rig.state_names(), rig.state().onset_ns) == (["active"], at(20).wall_ns)
    rig.set_condition(False, 21)
    rig.set_condition(True, 25)
    rig.register.due(at(27))
    assert rig.state_names() == ["active"]
    rig.set_condition(False, 30)
    assert rig.register.deadline_ns() == 35 * S
    rig.register.due(at(35))
    assert rig.state_names() == ["active", "cleared"]
    assert rig.register.deadline_ns() is None


def test_bad_value_only_changes_the_quality_of_an_alarm() -> None:
    rig = RegisterRig(spec(on_delay_ns=10 * S))
    alarm = rig.register.get("tank/level:high")
    rig.set_condition(True, 1)
    rig.register.mark_bad_value(alarm, LOST, at(5))
    rig.register.due(at(11))
    assert rig.changes == []
    rig.set_condition(True, 12)  # 4 s of the delay have passed; the 7 s without a value do not count
    rig.register.due(at(17.9))
    assert rig.changes == []
    rig.register.due(at(18))
    assert rig.state_names() == ["active"]
    rig.register.mark_bad_value(alarm, LOST, at(19))
    rig.register.mark_bad_value(alarm, LOST, at(20))
    assert rig.state_names() == ["active", "active"]
    assert rig.state().quality == BAD | COMM_LOST
    rig.set_condition(True, 21)
    assert rig.state().quality == 0
    assert len(rig.changes) == 3


def test_a_gap_as_long_as_the_delay_restarts_it() -> None:
    rig = RegisterRig(spec(on_delay_ns=6 * S))
    rig.set_condition(True, 0)
    rig.register.mark_bad_value(rig.register.get("tank/level:high"), LOST, at(1))
    rig.register.due(at(6))
    rig.set_condition(True, 8)
    rig.register.due(at(13.9))
    assert rig.changes == []
    rig.register.due(at(14))
    assert rig.state_names() == ["active"]


def test_frequent_short_gaps_do_not_suppress_a_delayed_alarm() -> None:
    rig = RegisterRig(spec(on_delay_ns=6 * S))
    for second in range(0, 12, 3):
        rig.set_condition(True, second)
        rig.register.mark_bad_value(rig.register.get("tank/level:high"), LOST, at(second + 2))
    assert rig.state().is_active


def test_a_cleared_alarm_shows_the_value_that_raised_it() -> None:
    rig = RegisterRig(spec(unit="%"))
    rig.set_condition(True, 1, value=95)
    rig.set_condition(False, 2, value=0)
    view = alarm_view(rig.state())
    assert (view.value, view.onset_value, view.value_text()) == (0, 95, "95 %")
    assert msgspec.structs.replace(view, onset_value=1234568.5).value_text() == "1234568.5 %"
    rig.set_condition(True, 3, value=92)
    assert alarm_view(rig.state()).value_text() == "92 %"


def test_first_out_marks_the_first_alarm_of_a_group_until_acknowledged() -> None:
    specs = [spec(f"press/{name}", group="press/trip") for name in "abcd"]
    rig = RegisterRig(*specs, spec("press/other"))
    rig.set_condition(True, 1, "press/b")
    rig.set_condition(True, 1, "press/c")  # same scan, so the order is unknown
    rig.set_condition(True, 2, "press/a")
    rig.set_condition(True, 2, "press/other")
    first = {change.source for change in rig.changes if change.is_first_out}
    assert first == {"press/b", "press/c"}
    for name in "abc":
        rig.perform(AlarmAction.ACKNOWLEDGE, 3, f"press/{name}")
    rig.set_condition(True, 4, "press/d")
    assert rig.state("press/d").is_first_out


def test_flood_is_reported_once_and_all_alarms_stay_listed() -> None:
    specs = [spec(f"t/{number}") for number in range(30)]
    urgent = spec("t/urgent", priority=AlarmPriority.URGENT)
    rig = RegisterRig(*specs, urgent, flood=10)
    for number in range(20):
        rig.set_condition(True, number if number < 13 else 100 + number, f"t/{number}")
    rig.set_condition(True, 121, "t/urgent")
    assert [change.source for change in rig.changes if change.condition == "flood"] == ["gw"]
    assert [rig.state(f"t/{number}").is_suppressed for number in (9, 10, 19)] == [False, True, True]
    assert not rig.state("t/urgent").is_suppressed
    assert len(rig.register.list_alarms()) == 22
    rig.register.each_second(at(50 + WINDOW_NS / S))
    assert rig.register.flood.count == 8
    assert rig.register.flood.is_flood  # until the count falls to half the threshold
    rig.register.each_second(at(130 + WINDOW_NS / S))
    assert rig.changes[-1].name == "gw:flood"
    assert not rig.changes[-1].is_active
    rig.set_condition(True, 900, "t/29")
    assert not rig.state("t/29").is_suppressed


def test_alarm_list_is_sorted_by_priority_then_newest_first() -> None:
    high = [spec(f"t/{name}", priority=AlarmPriority.HIGH) for name in "ab"]
    rig = RegisterRig(
        *high, spec("t/low", priority=AlarmPriority.LOW), spec("t/top", priority=AlarmPriority.URGENT)
    )
    for second, name in enumerate(("top", "b", "a", "low"), start=1):
        rig.set_condition(True, second, f"t/{name}")
    nothing: Any = None  # listing does not use the other arguments
    pages = AlarmViews(rig.register, nothing, launch=nothing)
    assert [alarm.source for alarm in pages.current()] == ["t/top", "t/a", "t/b", "t/low"]


def test_shelving_expires_automatically_and_only_silences_the_alarm() -> None:
    rig = RegisterRig(spec())
    assert "at most 1h" in rig.perform(AlarmAction.SHELVE, 1, for_ns=7200 * S)
    assert "at most 1h" in rig.perform(AlarmAction.SHELVE, 1, for_ns=0)
    assert rig.perform(AlarmAction.SHELVE, 1, for_ns=600 * S) == ""
    rig.set_condition(True, 2)
    assert (rig.state_names(), rig.state().is_active) == (["shelved", "shelved"], True)
    rig.perform(AlarmAction.SHELVE, 300, for_ns=600 * S)  # extends the shelving
    rig.register.each_second(at(899))
    assert rig.state_names()[-1] == "shelved"
    rig.register.each_second(at(900))
    assert rig.state_names()[-1] == "active"
    assert "not shelved" in rig.perform(AlarmAction.UNSHELVE, 901)


def test_one_shot_shelving_ends_when_the_alarm_clears() -> None:
    rig = RegisterRig(spec())
    assert rig.perform(AlarmAction.SHELVE, 1, for_ns=600 * S, once=True) == ""
    rig.set_condition(True, 2)
    assert rig.state().is_shelved_once
    rig.set_condition(False, 3, value=87)
    assert (rig.state().shelved_until_ns, rig.state().is_shelved_once) == (None, False)
    rig.perform(AlarmAction.SHELVE, 4, for_ns=600 * S, once=True)
    rig.register.each_second(at(604))
    assert (rig.state().shelved_until_ns, rig.state().is_shelved_once) == (None, False)


def test_out_of_service_silences_the_alarm_until_it_is_back_in_service() -> None:
    rig = RegisterRig(spec(), flood=1)
    rig.perform(AlarmAction.OUT_OF_SERVICE, 1)
    rig.set_condition(True, 2)
    rig.set_condition(False, 3)
    assert set(rig.state_names()) == {"out-of-service"}
    assert rig.register.flood.count == 0
    assert rig.perform(AlarmAction.IN_SERVICE, 4) == ""
    assert rig.state_names()[-1] == "cleared"  # it occurred meanwhile and is unacknowledged


def test_confirm_requires_acknowledge_and_stale_acknowledge_is_rejected() -> None:
    rig = RegisterRig(spec())
    rig.set_condition(True, 1)
    seen = rig.state().sequence
    assert "must be acknowledged first" in rig.perform(AlarmAction.CONFIRM, 2)
    rig.set_condition(False, 3)
    assert rig.perform(AlarmAction.ACKNOWLEDGE, 4, sequence=seen) == ""
    assert rig.perform(AlarmAction.CONFIRM, 5, sequence=seen) == ""
    rig.set_condition(True, 6)
    assert "has become active again" in rig.perform(AlarmAction.ACKNOWLEDGE, 7, sequence=seen)
    assert not rig.state().is_acknowledged


def test_states_survive_a_restart_and_removed_alarms_are_cleared() -> None:
    rig = RegisterRig(spec(), spec("tank/gone"))
    rig.set_condition(True, 1)
    rig.set_condition(True, 1, "tank/gone")
    rig.perform(AlarmAction.ACKNOWLEDGE, 2)
    after = RegisterRig(
        spec(text="Tank full"), spec("tank/gone"), known=tuple(rig.register.persistent_states())
    )
    assert (after.state().is_active, after.state().is_acknowledged, after.state().text) == (
        True,
        True,
        "Tank full",
    )
    assert after.state().quality == BAD | NOT_YET_READ
    after.set_condition(True, 3)  # the condition still holds, so only the quality changes
    assert [change.is_acknowledged for change in after.changes] == [True]
    after.register.set([spec()], at(4))
    assert [(change.source, change.comment, change.is_retained) for change in after.changes[1:]] == [
        ("tank/gone", REMOVED_COMMENT, False)
    ]
    assert [alarm.spec.source for alarm in after.register.list_alarms()] == ["tank/level"]


def test_alarm_that_cleared_during_downtime_is_reported_after_restart() -> None:
    rig = RegisterRig(spec())
    rig.set_condition(True, 1)
    after = RegisterRig(spec(), known=tuple(rig.register.persistent_states()))
    after.set_condition(False, 3)
    assert [change.is_active for change in after.changes] == [False]


@pytest.mark.parametrize("ends", [False, True])
def test_delayed_alarm_is_not_raised_again_after_restart_and_clears_normally(*, ends: bool) -> None:
    """influxdata/kapacitor#1898: the alarm was raised again after its delay, or a clear
    within it was lost.
    """
    delayed = spec(on_delay_ns=600 * S)
    rig = RegisterRig(delayed)
    rig.set_condition(True, 1)
    rig.register.due(at(601))
    after = RegisterRig(delayed, known=tuple(rig.register.persistent_states()))
    after.set_condition(True, 700)
    if ends:
        after.set_condition(False, 800)
    after.register.due(at(2_000))
    assert {change.onset_ns for change in after.changes} == {at(601).wall_ns}
    assert [change.is_active for change in after.changes] == [True, False][: 1 + ends]


@pytest.mark.parametrize("action", list(AlarmAction))
def test_every_action_records_its_user_or_is_rejected_with_a_reason(action: AlarmAction) -> None:
    rig = RegisterRig(spec())
    rig.set_condition(True, 1)
    rejection = rig.perform(action, 2, comment="because", for_ns=S)
    assert bool(rejection) is (action in {AlarmAction.CONFIRM, AlarmAction.UNSHELVE, AlarmAction.IN_SERVICE})
    if not rejection:
        assert (rig.state().changed_by, rig.state().comment) == ("anna", "because")
    assert "characters" in rig.perform(AlarmAction.COMMENT, 3, comment="x" * 1001)
