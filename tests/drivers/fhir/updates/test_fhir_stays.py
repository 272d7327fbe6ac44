"""The status, beds and diagnoses of a visit are those that the messages gave."""

from __future__ import annotations

from itertools import permutations

import pytest

from drivers.fhir.updates.beds import BEDS_MAX, with_beds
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


@reaches("drivers.fhir.updates.beds.BEDS_MAX")
def test_the_oldest_beds_of_an_endless_stay_are_left_out() -> None:
    earlier = [{"location": {"display": str(number)}, "status": "completed"} for number in range(BEDS_MAX)]
    stored = {
        "status": "in-progress",
        "location": [*earlier, {"location": {"display": "A"}, "status": "active"}],
    }
    sent = {"status": "in-progress", "location": [{"location": {"display": "B"}, "status": "active"}]}
    names = [
        item["location"]["display"] for item in with_beds(stored, sent, sent, {"beds": ["move"]})["location"]
    ]
    assert names == ["B", *map(str, range(1, BEDS_MAX)), "A"]


def test_a_return_to_a_bed_is_a_stay_of_its_own() -> None:
    history = sent_twice(
        move("A02", "W0", 0), move("A02", "W1", 10), move("A02", "W0", 20), move("A08", "W0", 30)
    )
    assert beds(history) == ["W0 active 20-", "W0 completed 00-10", "W1 completed 10-20"]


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
