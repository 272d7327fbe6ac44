"""Tests of which notifications a recipient gets and when, with the real alarm register and a
virtual clock.
"""

from __future__ import annotations

import random

import msgspec
import pytest

from gateway.core.alarms import AlarmAction, AlarmPriority
from gateway.core.health.components import ComponentState
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.notifications.mail import Rejection
from gateway.features.alarms.notifications.outbox import ENTRIES_MAX
from gateway.features.alarms.payloads import alarm_view
from tests.features.alarms.notifications.recipient_rig import ANNA, BEN, RecipientRig, S, alarm
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds

URGENT = AlarmPriority.URGENT


def test_an_alarm_and_its_end_are_sent_once() -> None:
    plant = RecipientRig()
    plant.set(True)
    assert plant.run(700) == ["new:tank"]
    plant.set(False)
    assert plant.run(700) == ["over:tank"]


def test_an_alarm_that_ends_or_is_acknowledged_in_time_is_not_sent() -> None:
    plant = RecipientRig(alarm("tank"), alarm("pump"), after="2m")
    plant.set(True)
    plant.set(True, "pump")
    assert plant.run(119) == []
    plant.set(False)
    plant.perform(AlarmAction.ACKNOWLEDGE, "pump")
    assert plant.run(600) == []


def test_reminders_end_with_the_acknowledgement_even_if_one_is_queued() -> None:
    plant = RecipientRig(repeat="10m")
    plant.set(True)
    assert plant.run(1801) == ["new:tank", "reminder:tank", "reminder:tank"]
    assert plant.recipient.waiting == 1
    plant.perform(AlarmAction.ACKNOWLEDGE)
    assert plant.run(1300) == []


def test_filtered_and_silenced_alarms_are_not_sent() -> None:
    low = alarm("door", priority=AlarmPriority.MEDIUM)
    plant = RecipientRig(low, alarm("boiler"), alarm("tank"), match=["*/*", "!boiler/*"])
    plant.perform(AlarmAction.OUT_OF_SERVICE)
    for source in ("door", "boiler", "tank"):
        plant.set(True, source)
    assert plant.run(100) == []
    plant.perform(AlarmAction.IN_SERVICE)
    assert plant.run(100) == ["new:tank"]


def test_alarms_outside_the_hours_are_sent_later_only_if_still_active() -> None:
    plant = RecipientRig(alarm("tank"), alarm("pump"), hours="06:00-18:00", days=["monday"])
    plant.minute = 3 * 60
    plant.run(1)
    plant.set(True)
    plant.set(True, "pump")
    assert plant.run(100) == []
    plant.set(False, "pump")
    plant.minute = 6 * 60
    assert plant.run(100) == ["new:tank"]
    assert not plant.recipient.config.is_on_duty_at(1, plant.minute)


@pytest.mark.parametrize("restarts", [False, True])
def test_a_latched_trip_is_sent_although_it_is_short_or_chatters(restarts: bool) -> None:
    plant = RecipientRig(alarm("tank", latch=True), after="30s", repeat="2m")
    for _ in range(5):
        plant.set(True)
        plant.set(False)
        if restarts:
            plant.restart()
        assert plant.run(5) == []
    assert plant.run(10) == ["new:tank"]
    assert plant.mails[0][1][0].alarm.state == "latched"
    assert plant.run(180) == ["reminder:tank"]
    plant.perform(AlarmAction.ACKNOWLEDGE)
    assert plant.run(300) == ["over:tank"]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("before_s", "expected"), [(1, "new:tank"), (100, "reminder:tank")])
def test_the_end_of_shelving_is_sent(before_s: int, expected: str, restarts: bool) -> None:
    plant = RecipientRig(after="10s")
    plant.set(True)
    plant.run(before_s)
    plant.perform(AlarmAction.SHELVE, for_ns=100 * S)
    assert plant.run(90) == []
    if restarts:
        plant.restart(after_s=60)
    assert plant.run(300) == [expected]


@reaches("gateway.features.alarms.notifications.outbox.ENTRIES_MAX")
def test_flood_is_sent_completely_and_highest_priority_first() -> None:
    doors = [f"door{number}" for number in range(1200)]
    plant = RecipientRig(*map(alarm, doors), alarm("gas", priority=URGENT), after="1s")
    for source in (*doors, "gas"):
        plant.set(True, source)
    mails = plant.run(1600)
    assert mails[0].startswith("new:gas ")
    assert mails[0].count("new:") == ENTRIES_MAX
    assert sorted(" ".join(mails).split()) == sorted(f"new:{source}" for source in (*doors, "gas"))
    assert plant.attempts[:3] == [6, 66, 126]


def test_chatter_during_an_outage_is_counted_and_does_not_grow_the_queue() -> None:
    plant = RecipientRig()
    plant.down = {ANNA}
    for _ in range(100):
        plant.set(True)
        plant.set(False)
        plant.run(1)
    assert plant.recipient.waiting == 2
    plant.down = set()
    assert plant.run(700) == ["new:tank over:tank"]
    assert plant.mails[0][1][0].occurrences == 100


@pytest.mark.parametrize(("arrives", "expected"), [(True, "over:tank"), (False, "new:tank over:tank")])
def test_a_change_during_a_delivery_is_neither_lost_nor_repeated(arrives: bool, expected: str) -> None:
    plant = RecipientRig()
    plant.set(True)
    [ledger] = plant.recipient.ledgers
    ledger.outbox.pop_batch(lambda _: True)
    plant.set(False)
    plant.recipient.finish(ledger, {} if arrives else {ANNA: Rejection("timed out")}, plant.now)
    assert plant.run(200) == [expected]


def test_an_acknowledgement_does_not_change_what_is_already_queued() -> None:
    plant = RecipientRig()
    plant.set(True)
    plant.perform(AlarmAction.ACKNOWLEDGE)
    assert plant.run(10) == ["new:tank"]
    assert plant.mails[0][1][0].alarm.state == "active"


def test_an_urgent_alarm_does_not_wait_for_a_long_backoff() -> None:
    plant = RecipientRig(alarm("tank"), alarm("gas", priority=URGENT))
    plant.down = {ANNA}
    plant.set(True)
    plant.run(80)
    assert plant.attempts == [5, 15, 75]
    plant.set(True, "gas")
    plant.run(70)
    assert plant.attempts[3:] == [85, 115, 145]
    plant.down = set()
    assert plant.run(30) == ["new:gas new:tank"]


def test_a_rejected_address_does_not_affect_the_others_and_catches_up() -> None:
    plant = RecipientRig(alarm("tank"), alarm("pump"), mail=[ANNA, BEN])
    plant.down = {BEN}
    plant.set(True)
    assert plant.run(100) == ["new:tank"]
    plant.restart()
    component = plant.recipient.component(plant.now.monotonic_ns)
    assert (component.state, component.reason, component.pending) == (
        ComponentState.DEGRADED,
        f"450 {BEN}",
        1,
    )
    plant.set(True, "pump")
    assert plant.run(100) == ["new:pump"]
    plant.down = set()
    assert plant.run(700, BEN) == ["new:tank new:pump"]
    assert [to for to, _ in plant.mails].count(ANNA) == 2
    assert [sorted(ledger.addresses) for ledger in plant.recipient.ledgers] == [[ANNA, BEN]]
    assert plant.recipient.component(plant.now.monotonic_ns).state is ComponentState.OK


def test_a_corrected_address_gets_what_the_wrong_one_missed() -> None:
    plant = RecipientRig(mail=[ANNA, "bne@plant.example"])
    plant.down = {"bne@plant.example"}
    plant.set(True)
    plant.set(False)
    plant.run(100)
    plant.config["mail"] = [ANNA, BEN]
    plant.restart()
    assert plant.run(100, BEN) == ["new:tank over:tank"]
    assert not plant.recipient.failure_text


def test_the_end_of_an_acknowledged_alarm_is_sent_after_a_restart() -> None:
    plant = RecipientRig()
    plant.set(True)
    plant.run(100)
    plant.perform(AlarmAction.ACKNOWLEDGE)
    plant.restart()
    plant.restart()
    assert plant.run(100) == []
    plant.set(False)
    assert plant.run(100) == ["over:tank"]


def test_alarm_removed_during_a_restart_is_sent_as_cleared() -> None:
    plant = RecipientRig()
    plant.set(True)
    plant.run(100)
    plant.specs = []
    plant.restart()
    assert plant.run(100) == ["over:tank"]


def test_alarm_is_not_sent_as_cleared_before_its_value_is_read() -> None:
    plant = RecipientRig()
    plant.set(True)
    plant.run(100)
    plant.register = AlarmRegister(lambda *_: None, first=10)  # the list of alarms is lost
    plant.restart()
    assert plant.run(100) == []
    plant.set(False)
    assert plant.run(100) == ["over:tank"]


def test_state_of_an_older_release_is_migrated_completely() -> None:
    plant = RecipientRig(alarm("tank"), alarm("pump"))
    plant.set(True)
    waiting = []
    for holds in (True, False, True, False):
        plant.set(holds, "pump")
        view = alarm_view(plant.register.get("pump:high").state)
        waiting.append({"what": "new" if holds else "over", "alarm": view})
    plant.start(msgspec.json.encode({"told": {"tank:high": 1}, "waiting": waiting}))
    assert plant.run(100) == ["new:pump over:pump new:pump over:pump"]
    assert plant.recipient.to_saved(plant.now).told == {"tank:high": 1}  # for a rollback
    plant.set(False)
    assert plant.run(100) == ["over:tank"]


@seeds(6, of=20)
def test_each_address_ends_up_with_the_current_state_after_any_history(seed: int) -> None:
    chance, sources = random.Random(seed), ("tank", "pump", "gas")
    specs = alarm("tank"), alarm("pump", latch=True), alarm("gas", priority=URGENT)
    plant = RecipientRig(*specs, mail=[ANNA, BEN], after=chance.choice(["0s", "20s"]))
    for _ in range(60):
        source, step = chance.choice(sources), chance.randrange(7)
        if step < 3:
            plant.set(chance.random() < 0.6, source)
        elif step == 3:
            plant.perform(AlarmAction.ACKNOWLEDGE, source)
        elif step == 4:
            plant.perform(AlarmAction.SHELVE, source, for_ns=30 * S)
        elif step == 5:
            plant.restart(after_s=chance.randrange(40))
        else:
            plant.down = set(chance.sample([ANNA, BEN], chance.randrange(3)))
        plant.run(chance.randrange(30))
    plant.down = set()
    plant.run(800)
    for address in (ANNA, BEN):
        last = {
            notification.alarm.device: notification.what
            for to, notifications in plant.mails
            if to == address
            for notification in notifications
        }
        for source in sources:
            state = plant.register.get(f"{source}:high").state
            if state.is_active and not state.is_acknowledged:
                assert last[source] != "over"
            elif not state.is_active and not state.is_latched:
                assert last.get(source, "over") == "over"
