"""The status, beds and diagnoses of a visit are those that the messages gave."""

from __future__ import annotations

from itertools import permutations

import pytest

from drivers.fhir.updates import visit_events
from drivers.fhir.updates.event_times import parse_event_time
from drivers.fhir.updates.instructions import with_instructions
from drivers.fhir.updates.pending import with_list
from drivers.fhir.updates.sets import with_part_time
from tests.drivers.fhir.updates.feed_messages import feed, sent_twice
from tests.drivers.fhir.updates.identity_messages import History, pv1
from tests.drivers.fhir.updates.update_rig import segment
from tests.support.declared_limits import reaches
from tests.system.hospital.list_model import read_chart

pytestmark = pytest.mark.slow

VISIT = pv1("V1")


def dg1(code: str, type_: str = "", rank: str = "") -> str:
    return segment("DG1", {3: code, 6: type_, 15: rank})


def chart(history: History) -> list[str]:
    return [f"{fact.visit} {fact.code} {fact.status}".strip() for fact in read_chart(history.resources)]


def move(event: str, bed: str, minute: int, prior: str = "", **fields: str):
    return feed(event, pv1("V1", f3=bed, f6=prior, **fields), at=minute)


def beds(history: History) -> list[str]:
    """Return each bed with its status and minutes, the current one first."""
    (visit,) = history.resources_of_type("Encounter")
    return [
        f"{item['location']['display']} {item.get('status')} "
        + "-".join(item.get("period", {}).get(name, "")[14:16] for name in ("start", "end"))
        for item in visit["location"]
    ]


def ranks(history: History) -> dict[str, int | None]:
    (visit,) = history.resources_of_type("Encounter")
    return {
        history.resources[item["condition"]["reference"]]["code"]["coding"][0]["code"]: item.get("rank")
        for item in visit.get("diagnosis", ())
    }


@pytest.mark.parametrize(
    ("event", "line"),
    [
        ("S12", "SCH|7|8"),
        ("O01", "OBR|1|7||K"),
        ("R01", "OBR|1|7||K"),
        ("T02", "TXA|1|DS"),
        ("V04", "RXA|0|1|20200130||140"),
    ],
)
def test_only_adt_starts_a_visit(event: str, line: str) -> None:
    history = History(feed(event, pv1("V1", f3="W1"), line))
    assert (history.visits(), beds(history)) == (["unknown"], ["W1 None -"])
    history.accept(move("A05", "W1", 1))
    assert (history.visits(), beds(history)) == (["planned"], ["W1 planned -"])
    history.accept(move("A01", "W2", 2, f44="202002020802"))
    assert (history.visits(), beds(history)) == (["in-progress"], ["W2 active 02-"])


def test_the_bed_of_an_order_is_not_part_of_the_stay() -> None:
    history = History(feed("O01", pv1("V1", f3="W1"), "OBR|1|7||K"), move("A01", "W2", 2, f44="202002020802"))
    assert beds(history) == ["W2 active 02-"]


@pytest.mark.diagonal
@pytest.mark.parametrize("order", list(permutations(range(4)))[::3])
@pytest.mark.parametrize("has_prior", [False, True])
def test_a_stay_has_all_its_beds_in_any_order_of_arrival(order: tuple[int, ...], has_prior: bool) -> None:
    messages = [move("A01", "W0", 0, f44="202002020800")]
    messages += [move("A02", f"W{number}", number * 10, f"W{number - 1}" * has_prior) for number in (1, 2, 3)]
    history = sent_twice(*(messages[at] for at in order), move("A03", "W3", 40, f45="202002020840"))
    assert beds(history) == [
        "W3 completed 30-40",
        "W0 completed 00-10",
        "W1 completed 10-20",
        "W2 completed 20-30",
    ]


def test_a_cancelled_transfer_and_discharge_leave_no_trace() -> None:
    history = sent_twice(
        move("A01", "W0", 0, f44="202002020800"),
        move("A02", "W1", 10, "W0"),
        move("A12", "W0", 11, "W1"),
        move("A03", "W0", 20, f45="202002020820"),
        move("A13", "W0", 21),
    )
    assert beds(history) == ["W0 active 00-"]


def test_the_bed_of_a_cancelled_admission_is_not_occupied() -> None:
    history = sent_twice(move("A01", "W0", 0, f44="202002020800"), move("A11", "W0", 1))
    assert beds(history) == ["W0 None 00-"]


def ended() -> History:
    return History(move("A04", "ED", 0, f44="202002020800"), move("A03", "ED", 10, f45="202002020810"))


@pytest.mark.parametrize(("start", "bed"), [("202002020810", "ICU active 10-"), ("", "ICU active 15-")])
def test_an_admission_after_the_discharge_continues_the_visit(start: str, bed: str) -> None:
    history = ended()
    history.accept(move("A01", "ICU", 15, f44=start))
    assert (history.visits(), beds(history)) == (["in-progress"], [bed, "ED completed 00-10"])
    history.accept(move("A11", "ICU", 16))
    assert (history.visits(), beds(history)) == (["finished"], ["ED completed 00-10"])


@pytest.mark.parametrize("bed", ["ED", "ICU"])
def test_a_new_admission_that_is_dated_before_the_discharge_is_dead_lettered(bed: str) -> None:
    assert "recorded after the visit's discharge" in ended().rejection(
        move("A01", bed, 15, f44="202002020800")
    )


def test_an_emergency_visit_continues_when_its_admission_is_cancelled() -> None:
    start = {"f44": "202002020800"}
    history = History(move("A04", "ED", 0, **start), move("A02", "CT", 5), move("A01", "ICU", 10, **start))
    assert beds(history) == ["ICU active 10-", "ED completed 00-05", "CT completed 05-10"]
    history.accept(move("A11", "ICU", 11))
    assert (history.visits(), beds(history)) == (["in-progress"], ["CT active 05-", "ED completed 00-05"])


def test_a_cancellation_without_its_transfer_removes_no_other() -> None:
    history = History(move("A02", "W0", 0), move("A02", "W1", 10), move("A12", "W1", 21))
    assert beds(history) == ["W1 active 10-", "W0 completed 00-10"]


def test_a_visit_without_events_continues_from_its_period_and_beds() -> None:
    sent = [move("A01", "W0", 0, f44="202002020800"), move("A02", "W2", 20), move("A02", "W9", 25)]
    sent += [move("A12", "W2", 26), move("A03", "W2", 27, f45="202002020827"), move("A13", "W2", 28)]
    history = History(*sent)
    (visit,) = history.resources_of_type("Encounter")
    visit = with_part_time(visit, "cancelled move", parse_event_time("20200202082600+0100"))
    history.store(with_list(visit, "_status", []), f"Encounter/{visit['id']}")
    for again in sent:
        history.accept(again)
        assert (history.visits(), beds(history)) == (["in-progress"], ["W2 active 20-", "W0 completed 00-20"])
    history.accept(feed("A02", "EVN||||||202002020810", pv1("V1", f3="W1"), at=30))
    assert beds(history) == ["W2 active 20-", "W0 completed 00-10", "W1 completed 10-20"]


def test_a_visit_that_is_ended_on_the_server_stays_finished() -> None:
    history = History(move("A01", "W0", 0, f44="202002020800"))
    (visit,) = history.resources_of_type("Encounter")
    history.store({**visit, "status": "finished"}, f"Encounter/{visit['id']}")
    history.accept(move("A08", "W0", 5))
    assert (history.visits(), beds(history)) == (["finished"], ["W0 completed 00-"])


def test_repeated_updates_do_not_lengthen_the_list_of_events() -> None:
    history = History(move("A01", "W0", 0), *(move("A08", "W0", minute) for minute in range(1, 6)))
    assert len(visit_events.stored_events(history.resources_of_type("Encounter")[0])) == 3


def test_a_map_that_names_only_beds_keeps_its_own_status() -> None:
    history = History(move("A01", "W0", 0, f44="202002020800"))
    patient, visit = (transaction := move("A03", "W1", 9, f45="202002020809"))["entry"]
    instructions = {"merge": ["true"], "beds": ["move"], "moved": ["2020-02-02T08:05:00+01:00"]}
    history.accept({**transaction, "entry": [patient, with_instructions(visit, instructions)]})
    assert (history.visits(), beds(history)) == (["finished"], ["W1 completed 05-09", "W0 completed 00-05"])


def test_an_update_with_a_discharge_time_can_be_the_first_message() -> None:
    history = History(move("A08", "W0", 9, f45="202002020805"))
    assert (history.visits(), beds(history)) == (["finished"], ["W0 completed -05"])
    history.accept(move("A13", "W0", 10))
    assert history.visits() == ["in-progress"]


@reaches("drivers.fhir.updates.visit_events.EVENTS_MAX")
def test_the_oldest_beds_of_an_endless_stay_are_left_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(visit_events, "EVENTS_MAX", 8)
    history = History(*(move("A02", f"W{minute}", minute) for minute in range(9)))
    assert [bed[:2] for bed in beds(history)] == ["W8", "W6", "W7"]


def test_a_return_to_a_bed_is_a_stay_of_its_own() -> None:
    history = sent_twice(
        move("A02", "W0", 0), move("A02", "W1", 10), move("A02", "W0", 20), move("A08", "W0", 30)
    )
    assert beds(history) == ["W0 active 20-", "W0 completed 00-10", "W1 completed 10-20"]


@pytest.mark.diagonal
@pytest.mark.parametrize(("start", "end"), [("A01", "A11"), ("A01", "A23"), ("A05", "A38"), ("A14", "A27")])
@pytest.mark.parametrize("repeated", [[], [dg1("D")]])
def test_cancelling_a_visit_withdraws_only_its_diagnoses(start: str, end: str, repeated: list[str]) -> None:
    history = sent_twice(
        feed("A01", pv1("V0"), dg1("D")),
        feed(start, VISIT, dg1("D"), "AL1|1||X", "OBX|1|NM|WT||70||||||F", at=1),
        feed(end, VISIT, *repeated, at=3),
        feed("A08", VISIT, dg1("D"), dg1("E"), at=2),
    )
    assert chart(history) == ["X active", "V0 D listed", "V1 D entered-in-error", "V1 E entered-in-error"]
    assert [result["status"] for result in history.resources_of_type("Observation")] == ["final"]


@pytest.mark.parametrize(
    ("events", "status"),
    [(["A04"], "in-progress"), (["A01", "A21"], "onleave"), (["A04", "A03"], "finished")],
)
@pytest.mark.parametrize(("plan", "end"), [("A14", "A27"), ("A05", "A38")])
def test_cancelling_a_pending_admission_leaves_a_visit_that_has_started(
    plan: str, end: str, events: list[str], status: str
) -> None:
    sent = [feed(event, VISIT, dg1("D"), at=minute) for minute, event in enumerate(events)]
    history = sent_twice(*sent, feed(plan, VISIT, at=5), feed(end, VISIT, at=6))
    assert (history.visits(), chart(history)) == ([status], ["V1 D listed"])


def test_a_new_admission_brings_back_only_the_diagnoses_that_it_states() -> None:
    history = sent_twice(
        feed("A01", VISIT, dg1("D"), dg1("E")), feed("A11", VISIT, at=1), feed("A01", VISIT, dg1("E"), at=2)
    )
    assert chart(history) == ["V1 D entered-in-error", "V1 E listed"]


@pytest.mark.parametrize("names", [["hl7-to-fhir"], ["adt-to-fhir", "lists-to-fhir"]])
@pytest.mark.parametrize("declared", [(), ("complete_lists",)])
def test_the_visit_names_its_principal_diagnosis(names: list[str], declared: tuple[str, ...]) -> None:
    sent = [[dg1("D", "F", "1"), dg1("E", "F", "2")], [dg1("E", "F", "1")]]
    history = sent_twice(
        *(
            feed("A08", VISIT, *lines, at=at, name=name, declared=declared)
            for at, lines in enumerate(sent)
            for name in names
        )
    )
    assert ranks(history) == ({"E": 1} if declared else {"D": None, "E": 1})
    assert history.resources_of_type("Encounter")[0]["diagnosis"][0]["use"]["coding"][0]["code"] == "F"


@pytest.mark.parametrize(
    ("event", "lines", "type_"),
    [
        ("O01", ["ORC|NW|7", "OBR|1|7||CT"], "ServiceRequest"),
        ("R01", ["OBR|1|7||CT"], "ServiceRequest"),
        ("S12", ["SCH|7|8"], "Appointment"),
    ],
)
def test_the_diagnosis_of_an_order_or_booking_is_only_its_reason(
    event: str, lines: list[str], type_: str
) -> None:
    history = History(feed(event, VISIT, *lines, "DG1|1||R91^Rule out lung cancer"))
    assert chart(history) == []
    assert history.resources_of_type(type_)[0]["reasonCode"] == [
        {"coding": [{"code": "R91", "display": "Rule out lung cancer"}]}
    ]


@pytest.mark.diagonal
@pytest.mark.parametrize(
    ("start", "status"),
    [
        ("", "unknown"),
        ("20200601", "unknown"),
        ("202006010900+0200", "unknown"),
        ("202002020800", "in-progress"),
    ],
)
@pytest.mark.parametrize("event", ["A08", "A54"])
def test_an_update_starts_a_booked_visit_only_after_its_admission_time(
    event: str, start: str, status: str
) -> None:
    visit = pv1("V1", f2="O", f44=start)
    assert sent_twice(feed("S12", visit, "SCH|7|8"), feed(event, visit, at=1)).visits() == [status]


@pytest.mark.parametrize(
    ("events", "part", "expected"),
    [
        (("A03", "A13"), "status", ["W0 completed 00-22"]),
        (("A02", "A12"), "cancelled move", ["W2 active 22-", "W0 completed 00-22"]),
    ],
)
def test_a_backdated_event_follows_the_cancellation_of_a_visit_without_events(
    events: tuple[str, str], part: str, expected: list[str]
) -> None:
    event, cancellation = events
    bed, cancelled = expected[0][:2], move(event, "W1" if event == "A02" else "W0", 20)
    history = History(move("A01", "W0", 0, f44="202002020800"), cancelled, move(cancellation, "W0", 25))
    (visit,) = history.resources_of_type("Encounter")
    visit = with_part_time(visit, part, parse_event_time("20200202082500+0100"))
    history.store(with_list(visit, "_status", []), f"Encounter/{visit['id']}")
    history.accept(cancelled)
    assert beds(history) == ["W0 active 00-"]
    history.accept(feed(event, "EVN||20200202082200", pv1("V1", f3=bed), at=30))
    assert beds(history) == expected


def test_a_transfer_that_is_dated_before_the_admission_gives_the_present_bed() -> None:
    transfer = feed("A02", "EVN||||||202002020805", pv1("V1", f3="W1"), at=20)
    history = sent_twice(move("A01", "W0", 10, f44="202002020810"), transfer)
    assert beds(history) == ["W1 active 05-", "W0 completed 10-"]


def test_a_correction_with_the_number_of_a_movement_changes_its_time_and_bed() -> None:
    def movement(event: str, number: int, bed: str, minute: int, at: int):
        return feed(event, pv1("V1", f3=bed), f"ZBE|{number}^HIS|2020020208{minute:02}", at=at)

    moves = [movement("A02", number, f"W{number}", number * 10, number * 10) for number in (1, 2)]
    history = sent_twice(move("A01", "W0", 0, f44="202002020800"), *moves, movement("Z99", 1, "W9", 25, 30))
    assert beds(history) == ["W9 active 25-", "W0 completed 00-20", "W2 completed 20-25"]


@pytest.mark.parametrize(("occurred", "minute"), [("", 30), ("202002020825", 25), ("202002020810", 30)])
def test_an_admission_follows_the_transfers_of_an_emergency_visit(occurred: str, minute: int) -> None:
    ordered = "202002020810"
    admission = feed("A01", f"EVN||||||{occurred}", pv1("V1", f3="ICU", f44=ordered), at=30)
    history = sent_twice(move("A04", "ED", 0, f44="202002020800"), move("A02", "CT", 20), admission)
    for update in (move("A08", "ICU", 35, f44=ordered), move("A31", "ED", 40, f44="202002020801")):
        history.accept(update)
        assert beds(history) == [f"ICU active {minute}-", "ED completed 00-20", f"CT completed 20-{minute}"]
        assert history.resources_of_type("Encounter")[0]["period"]["start"][11:16] == "08:00"
    history.accept(move("A11", "ICU", 45))
    assert (history.visits(), beds(history)) == (["in-progress"], ["CT active 20-", "ED completed 00-20"])


@pytest.mark.parametrize("bed", ["ED", "ICU"])
def test_an_admission_that_repeats_the_period_of_a_finished_visit_changes_nothing(bed: str) -> None:
    history = ended()
    history.accept(move("A01", bed, 15, f44="202002020800", f45="202002020810"))
    assert (history.visits(), beds(history)) == (["finished"], ["ED completed 00-10"])


@pytest.mark.parametrize(
    ("event", "patient", "number"), [("A42", "A", "V2"), ("A50", "A", "V3"), ("A45", "B", "V1")]
)
def test_a_feed_that_changes_a_visit_can_be_sent_again(event: str, patient: str, number: str) -> None:
    lines = pv1("V1", f3="W0", f44="202002020801"), dg1("E"), "AL1|1||X", "IN1|1|GOLD|77"
    history = sent_twice(
        feed("A01", pv1("V2", f44="202002020800"), dg1("D")),
        feed("A01", *lines, "OBX|1|NM|WT||70||||||F", at=1),
        *(move("A08", "W0", minute) for minute in (2, 3, 4)),
        feed(event, "MRG|A^^^HOSP||||V1", pv1(number), patient=f"{patient}^^^HOSP", at=9),
    )
    assert history.rejection(move("A02", "W1", 5)), "a late transfer is not dropped"
    assert history.rejection(feed("A01", *lines, dg1("F"), at=1)), "nor is a further diagnosis"
