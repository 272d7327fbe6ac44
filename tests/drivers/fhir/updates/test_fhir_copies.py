"""Messages with the surviving number overtake their merge, and nothing is stored twice."""

from __future__ import annotations

from itertools import permutations
from pathlib import Path

import pytest

from tests.drivers.fhir.server.stored_resources import search_resources, store_documents
from tests.drivers.fhir.updates.feed_messages import contents, feed
from tests.drivers.fhir.updates.identity_messages import MORNING, NOON, History, pv1
from tests.drivers.fhir.updates.update_rig import segment
from tests.system.hospital.list_model import read_chart

pytestmark = pytest.mark.slow

A, B = "A^^^HOSP", "B^^^HOSP"
WRONG = "entered-in-error"


def merge(*lines: str):
    return feed("A40", f"MRG|{A}", *lines, patient=B, at=10)


def after(*messages) -> History:
    """Return the server after some messages. Sending them again must create nothing."""
    history = History(*messages)
    paths = set(history.resources)
    history.accept(*messages)
    assert set(history.resources) == paths
    return history


def valid(history: History, type_: str) -> list:
    return [item for item in history.resources_of_type(type_) if item["status"] != WRONG]


def beds(visit) -> list[str]:
    return [f"{item['location']['display']} {item['status']}" for item in visit["location"]]


@pytest.mark.diagonal
@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
@pytest.mark.parametrize("named", [[], [pv1("V1")]], ids=["merge", "merge with PV1"])
def test_the_visit_has_the_details_and_data_of_both_copies(order: tuple[int, ...], named: list[str]) -> None:
    first = pv1("V1", f3="W1", f7="1^ANN", f10="MED", f44=MORNING), "DG1|1||D", "PR1|1||P"
    second = pv1("V1", f3="ICU", f7="2^BEN"), "DG1|1||D", "DG1|2||E", "PR1|1||P", "OBX|1|NM|WT||70"
    sent = [feed("A01", *first), merge(*named), feed("A02", *second, patient=B, at=20)]
    history = after(*(sent[at] for at in order))
    (visit,) = valid(history, "Encounter")
    assert beds(visit) == ["ICU active", "W1 completed"]
    assert history.resources[visit["location"][0]["location"]["reference"]]["name"] == "ICU"
    assert (visit["participant"][0]["individual"]["display"], "serviceType" in visit) == ("BEN", True)
    assert [fact.code for fact in read_chart(history.resources) if fact.status != WRONG] == ["D", "E"]
    assert len(visit["diagnosis"]) == 2
    data = [*valid(history, "Procedure"), *valid(history, "Observation")]
    assert [item["encounter"]["reference"] for item in data] == [f"Encounter/{visit['id']}"] * 2


@pytest.mark.diagonal
@pytest.mark.parametrize("order", [(0, 1, 2), (0, 2, 1)], ids=str)
@pytest.mark.parametrize(
    ("event", "patient", "number"), [("A40", A, "V1"), ("A47", A, "V1"), ("A45", A, "V1"), ("A50", B, "V2")]
)
def test_what_adt_repeats_under_a_new_number_is_stored_once(event, patient, number, order) -> None:
    weight, prior = "OBX|1|NM|WT||70|kg|||||F", "||||V1" * (event in {"A45", "A50"})
    sent = [
        feed("A01", pv1("V1", f44=MORNING), weight, patient=patient),
        feed(event, f"MRG|{patient}{prior}", pv1(number), patient=B, at=10),
        feed("A08", pv1(number), weight, "OBX|2|NM|HT||70|kg|||||F", patient=B, at=20),
    ]
    history = after(*(sent[at] for at in order))
    history.accept(
        feed("A08", pv1(number), weight.replace("70", "71"), patient=B, at=21),
        feed("A04", pv1("V3"), weight, patient=B, at=22),
    )
    values = [
        (item["code"]["coding"][0]["code"], item["valueQuantity"]["value"])
        for item in valid(history, "Observation")
    ]
    assert sorted(values) == [("HT", 70), ("WT", 70), ("WT", 70), ("WT", 71)]


def test_a_merge_that_repeats_the_weight_stores_it_once_on_the_own_server(tmp_path: Path) -> None:
    lines = pv1("V1"), "OBX|1|NM|WT||70"
    messages = feed("A01", *lines), merge(*lines), feed("A08", *lines, patient=B, at=20)
    rejections, store = store_documents(tmp_path, *messages)
    weights = search_resources(store, "Observation")
    store.close()
    assert (set(rejections), len(weights)) == ({None}, 1)


@pytest.mark.parametrize("fields", [{}, {"f44": MORNING}])
def test_a_visit_without_a_number_is_joined_too(fields: dict[str, str]) -> None:
    transfer = feed("A02", pv1(f3="ICU", **fields), patient=B, at=20)
    history = History(feed("A01", pv1(f3="W1", **fields)), transfer, merge())
    assert list(map(beds, valid(history, "Encounter"))) == [["ICU active", "W1 completed"]]


@pytest.mark.parametrize("change", [("A50", B), ("A45", A)])
def test_events_that_overtake_a_new_number_or_a_move_join_the_visit(change: tuple[str, str]) -> None:
    event, patient = change
    number = "V2" if event == "A50" else "V1"
    history = History(
        feed("A01", pv1("V1", f3="W1", f44=MORNING), patient=patient),
        feed("A02", pv1(number, f3="ICU"), patient=B, at=20),
        feed(event, f"MRG|{patient}||||V1", pv1(number), patient=B, at=10),
    )
    assert list(map(beds, valid(history, "Encounter"))) == [["ICU active", "W1 completed"]]


@pytest.mark.parametrize(
    ("event", "patient", "number"), [("A50", B, "V2"), ("A42", B, "V2"), ("A45", A, "V1")]
)
@pytest.mark.parametrize("at", [20, 5])
def test_entries_that_overtake_a_new_number_or_a_move_are_listed_once(event, patient, number, at) -> None:
    later = feed("A08", pv1(number), "DG1|1||D", "DG1|2||E", "PR1|1||P", patient=B, at=at, declared=())
    history = History(
        feed("A01", pv1("V1", f44=MORNING), "DG1|1||D", "PR1|1||P", patient=patient, declared=()),
        later,
        feed(event, f"MRG|{patient}||||V1", pv1(number), patient=B, at=10, declared=()),
    )
    expected = ["D", "E"] if at == 20 else ["D", "D", "E"]  # before the change, they are of two visits
    for _ in range(2):
        (visit,) = valid(history, "Encounter")
        listed = [history.resources[item["condition"]["reference"]] for item in visit["diagnosis"]]
        assert sorted(item["code"]["coding"][0]["code"] for item in listed) == expected
        assert sorted(fact.code for fact in read_chart(history.resources) if fact.status != WRONG) == expected
        assert len(valid(history, "Procedure")) == len(expected) - 1
        history.accept(later)


@pytest.mark.parametrize(
    ("start", "end", "statuses"),
    [
        (NOON, "A08", ["in-progress", "in-progress"]),
        (MORNING, "A11", ["cancelled", "in-progress"]),
        (MORNING, "A03", ["finished", "in-progress"]),
        (MORNING, "A08", ["in-progress", WRONG]),
    ],
)
def test_two_admissions_before_the_merge_are_joined_only_if_they_agree(start, end, statuses) -> None:
    own = feed("A01", pv1("V1", f44=start), patient=B, at=1)
    history = History(feed("A01", pv1("V1", f44=MORNING)), own, feed(end, pv1("V1"), at=2), merge())
    assert history.visits() == statuses


def test_a_merge_neither_ends_a_stay_nor_absorbs_a_later_booking() -> None:
    past = feed("A01", pv1("1", f44=MORNING)), feed("A03", pv1("1"), at=1)
    present = feed("A02", pv1("1", f3="W1"), patient=B, at=2)
    assert History(*past, present, merge()).visits() == ["finished", "in-progress"]
    booking = feed("A05", pv1("1", f44="202006010800"), patient=B, at=2)
    assert History(past[0], booking, merge()).visits() == ["in-progress", "planned"]


def test_copies_are_joined_on_the_own_server(tmp_path: Path) -> None:
    transfer = feed("A02", pv1("V1", f3="ICU"), "OBX|1|NM|WT||70", patient=B, at=20)
    rejections, store = store_documents(tmp_path, feed("A01", pv1("V1", f3="W1")), transfer, merge())
    visits, (weight,) = (search_resources(store, type_) for type_ in ("Encounter", "Observation"))
    store.close()
    (visit,) = [item for item in visits if item["status"] != WRONG]
    assert (set(rejections), beds(visit)) == ({None}, ["ICU active", "W1 completed"])
    assert weight["encounter"]["reference"] == f"Encounter/{visit['id']}"


@pytest.mark.parametrize(("at", "count"), [(20, 1), (5, 2)])
def test_a_numbered_entry_is_joined_only_if_it_has_overtaken_the_merge(at: int, count: int) -> None:
    def entries(state: str, **header):
        return [
            feed("T02", segment("TXA", {2: "DS", 12: "1", 17: state}), f"OBX|1|TX|||{state}", **header),
            feed("S12" if state == "IP" else "S15", "SCH|7|8", **header),
            feed("V04", "ORC|RE||31", "RXA|0|1|20200130||140", **header),
        ]

    history = History(*entries("IP"), *entries("AU", patient=B, at=at), merge())
    assert [item["docStatus"] for item in valid(history, "DocumentReference")] == ["preliminary", "final"][
        -count:
    ]
    assert [item["status"] for item in valid(history, "Appointment")] == ["booked", "cancelled"][-count:]
    assert len(valid(history, "Immunization")) == count
    before = contents(history)
    history.accept(*entries("AU", patient=B, at=at), merge())
    assert contents(history).keys() == before.keys()
    assert len(valid(history, "DocumentReference")) == count


@pytest.mark.parametrize("order", list(permutations(range(3))), ids=str)
def test_an_order_is_joined_together_with_its_visit(order: tuple[int, ...]) -> None:
    report = segment("OBR", {2: "P1", 3: "F1", 4: "K", 7: NOON, 25: "F"})
    sent = [
        feed("O01", pv1("V1"), "ORC|NW|P1||||||||||5^ANN", "OBR|1|P1||K"),
        merge(),
        feed("R01", pv1("V1"), "ORC|RE|P1|F1||CM", report, "OBX|1|NM|K||4||||||F", patient=B, at=20),
    ]
    history = after(*(sent[at] for at in order))
    (visit,), (service,) = valid(history, "Encounter"), valid(history, "ServiceRequest")
    assert (service["status"], service["requester"]["display"]) == ("completed", "ANN")
    data = [service, *valid(history, "DiagnosticReport"), *valid(history, "Observation")]
    assert [item["encounter"]["reference"] for item in data] == [f"Encounter/{visit['id']}"] * 3
