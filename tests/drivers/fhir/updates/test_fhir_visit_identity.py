"""No visit is invented or left open, and its data follow when it is moved, merged or renumbered."""

from __future__ import annotations

import pytest

from drivers.fhir.definitions.resource import write_json
from drivers.fhir.rest.order_keys import targets_of
from drivers.fhir.updates import visit_data
from tests.drivers.fhir.server.stored_resources import search_resources, store_documents
from tests.drivers.fhir.updates.identity_messages import MORNING, NOON, History, message, order, pv1, result
from tests.support.declared_limits import reaches
from tests.system.hospital.server import RequestError

pytestmark = pytest.mark.slow

B = "B^^^HOSP"
ALL_TYPES = ["DiagnosticReport", "Encounter", "Observation", "ServiceRequest", "Specimen"]


def events(names: str, visit: str, **header):
    return [message(name, visit, at=minute, **header) for minute, name in enumerate(names.split())]


def stay():
    """Return an admission, an order, and a result that names only its order."""
    return [
        message("A01", pv1("V1^^^HIS", f44=MORNING), account="C1"),
        order("NW", "P1^HIS", "F1", "K", pv1("V1")),
        result("P1", "F1"),
    ]


def move(at: int = 1):
    return message("A45", "MRG|A^^^HOSP||||V1", pv1("V1"), patient=B, at=at)


def test_a_pv1_without_number_or_time_is_no_visit():
    history = History(*events("A28 A31 A08", pv1(f3="W1")), message("A31", pv1(), account="C1"))
    history.accept(result("P1", "F1", pv1(f3="W1")))
    assert (history.visits(), history.valid()) == ([], ["A 4 final"])


@pytest.mark.parametrize("account", ["", "C1"])
@pytest.mark.parametrize("start", ["", MORNING, "202002010700"])
def test_events_without_a_visit_number_find_the_open_visit(account, start):
    transfer = message("A02", pv1(f3="W2"), account=account, at=1)
    history = History(message("A01", pv1(f44=start), account=account), transfer)
    history.accept(message("A03", pv1(f44=start), account=account, at=2), transfer)
    assert history.visits() == ["finished"]
    readmission = message("A01", pv1(f44=start and NOON), account=account, at=3)
    history.accept(readmission, readmission)
    assert history.visits() == ["finished", "in-progress"]


def test_a_result_that_overtakes_the_admission_joins_it_by_the_account():
    history = History(result("P1", "F1", pv1(), account="C1"))
    assert history.visits() == ["unknown"]
    history.accept(message("A01", pv1("V1"), account="C1"))
    assert history.visits() == ["in-progress"]


def test_an_update_without_a_number_applies_to_the_only_open_visit():
    history = History(message("A01", pv1("V1")), message("A08", pv1(f2="O", f45=NOON)))
    assert history.visits() == ["in-progress"]
    history.accept(message("A08", pv1(f45=NOON)))
    assert history.visits() == ["finished"]


def test_a_visit_in_doubt():
    history = History(*(message("A01", pv1(f"V1^^^{name}"), account="C1") for name in ("EAST", "WEST")))
    for number in ("V1", ""):
        assert "found 2 visits" in history.rejection(message("A03", pv1(number)))
    history.accept(result("P1", "F1", pv1(), account="C1"))
    assert "encounter" not in history.resources_of_type("Observation")[0]


@pytest.mark.parametrize(
    ("names", "status"),
    [
        ("A05 A08", "planned"),
        ("A05 A02", "in-progress"),
        ("A31", "unknown"),
        ("A01 A21 A08", "onleave"),
        ("A01 A21 A22", "in-progress"),
        ("A01 A21 A52", "in-progress"),
        ("A01 A21 A22 A53", "onleave"),
        ("A01 A21 A03 A22", "finished"),
    ],
)
def test_status(names, status):
    assert History(*events(names, pv1("V1"))).visits() == [status]


@pytest.mark.parametrize(("event", "bed"), [("A26", "W1"), ("A02", "W2")])
def test_a_reserved_bed_is_released(event, bed):
    history = History(
        message("A15", pv1("V1", f3="W1", f42="W2")), message(event, pv1("V1", f3=bed, f42="W2"))
    )
    (place,) = [
        item
        for item in history.resources_of_type("Encounter")[0]["location"]
        if item["status"] != "completed"
    ]
    assert (place["location"]["display"], place["status"]) == (bed, "active")


@pytest.mark.parametrize(
    ("event", "status", "number"),
    [("A42", "entered-in-error", "V2"), ("A50", "entered-in-error", "V2"), ("A06", "finished", "V1")],
)
def test_the_prior_visit_ends(event, status, number):
    change = message(event, "MRG|A^^^HOSP||||V1", pv1("V2"), at=1)
    history = History(*stay(), change, change, result("P2", "F2", pv1("V1")))
    assert history.visits() == [status, "in-progress"]
    orders = history.resources_of_type("ServiceRequest")
    assert [history.number_at(stored, "encounter") for stored in orders] == [number] * 2


def test_a_retired_number_changes_nothing_until_it_is_given_back():
    change = message("A50", "MRG|||||V1", pv1("V2"), at=1)
    history = History(*stay(), change)
    assert "merged or changed" in history.rejection(message("A11", pv1("V1"), at=2))
    history.accept(message("A50", "MRG|||||V2", pv1("V1"), at=3))
    assert history.visits() == ["in-progress", "entered-in-error"]
    assert "newer message" in history.rejection(change)


@pytest.mark.parametrize(
    "lines",
    [
        ("A45", "MRG|A^^^HOSP||||V1", pv1("V1")),
        ("A45", "MRG|A^^^HOSP&1.2.3&ISO||||V1"),
        ("A45", "MRG|A^^^HOSP", pv1("V1")),
        ("A45", pv1("V1^^^HIS")),
        ("A44", "MRG|A^^^HOSP||C1"),
        ("A44", "MRG|A^^^HOSP||C1", pv1("V1")),
    ],
)
def test_data_follow_a_moved_visit(lines):
    moved = message(*lines, patient=B, account="C2", at=1)
    history = History(*stay(), message("A01", pv1("V9"), account="C9"), moved, moved)
    history.accept(result("P1", "F1", value="5", status="C", patient=B, at=2))
    assert (history.types_of("A"), history.types_of("B")) == (["Encounter"], ALL_TYPES)
    assert history.valid() == ["B 5 corrected"]


def test_late_messages_do_not_bring_a_moved_visit_back():
    history = History(*stay(), move())
    admission, *others = stay()
    history.accept(admission)
    assert (history.types_of("A"), history.types_of("B")) == ([], ALL_TYPES)
    for late in (message("A02", pv1("V1", f3="W1")), *others):
        assert "under another patient" in history.rejection(late)
    history.accept(message("A45", f"MRG|{B}||||V1", pv1("V1"), at=2), *stay())
    assert history.types_of("A") == ALL_TYPES
    assert "newer message" in history.rejection(move())


@pytest.mark.parametrize(("placed", "is_held"), [("20200202", True), ("20200101", False), ("", False)])
def test_an_ended_order_without_a_visit_stops_the_move_of_its_period(placed, is_held):
    new = message("O01", f"ORC|NW|P2|F2||||||{placed}", "OBR||||K")
    history = History(*stay(), new, order("CA", "P2", "F2", at=1))
    (reason,) = history.send(move(2))
    assert ("ServiceRequest without a visit" in reason) if is_held else reason is None


@pytest.mark.parametrize(("start", "is_held"), [(MORNING, True), ("202002020900+0100", False)])
def test_a_completed_order_without_a_time_stops_the_move_unless_it_ended_earlier(start, is_held):
    done = message("O01", "ORC|SC|P2|F2||CM", "OBR||||K")
    (reason,) = History(done, message("A01", pv1("V1", f44=start), at=1)).send(move(2))
    assert ("ServiceRequest without a visit" in reason) if is_held else reason is None


def test_each_mrg_of_a_move_has_its_own_visit():
    lines = [line for number in ("V1", "V2") for line in (f"MRG|A^^^HOSP||||{number}", pv1(number))]
    history = History(*(message("A01", pv1(f"V{n}")) for n in "123"), message("A45", *lines, patient=B))
    assert [history.number_at(visit, "subject") for visit in history.resources_of_type("Encounter")] == [
        *"BBA"
    ]


def test_a_merge_or_move_never_takes_the_visit_of_a_third_patient():
    history = History(*stay())
    assert "MRG-1" in history.rejection(message("A45", "MRG|A^^^OTHER", pv1("V1^^^HIS"), patient=B))
    history.accept(message("A40", "MRG|A^^^OTHER", pv1("V1^^^HIS"), patient=B))
    assert history.types_of("A") == ALL_TYPES


def test_an_account_cannot_move_if_the_visits_do_not_name_theirs():
    history = History(message("A01", pv1("V1")))
    assert "MRG-5" in history.rejection(message("A44", "MRG|A^^^HOSP||C1", patient=B, account="C1"))


@pytest.mark.parametrize("event", ["A41", "A49"])
def test_a_visit_is_found_by_its_new_account(event):
    history = History(message("A01", pv1(), account="C1"), message(event, "MRG|||C1", account="C2"))
    history.accept(message("A03", pv1(), account="C2"))
    assert history.visits() == ["finished"]


@pytest.mark.parametrize(
    ("accession", "day", "owner"), [("F1", "02", "B"), ("X", "01", "A"), ("X", "02", None)]
)
def test_a_study_follows_its_order_or_stops_the_move(accession, day, owner):
    history = History(*stay())
    type_ = {"coding": [{"system": "http://terminology.hl7.org/CodeSystem/v2-0203", "code": "ACSN"}]}
    study = {
        "resourceType": "ImagingStudy",
        "identifier": [{"type": type_, "value": accession}],
        "status": "available",
        "subject": history.resources_of_type("Encounter")[0]["subject"],
        "started": f"2020-{day}-01",
    }
    history.store(study, "ImagingStudy/s")
    if owner is None:
        assert "ImagingStudy without a visit" in history.rejection(move())
    else:
        history.accept(move())
        assert "ImagingStudy" in history.types_of(owner)


@reaches("drivers.fhir.updates.visit_data.VISIT_RESOURCES_MAX")
def test_a_move_is_all_or_nothing(monkeypatch):
    assert "without a visit" in History(*stay(), result("P2", "F2")).rejection(move())
    assert "another visit" in History(*stay()[:2], result("P1", "F1", pv1("V2"))).rejection(move())
    monkeypatch.setattr(visit_data, "VISIT_RESOURCES_MAX", 3)
    assert "more than 3" in History(*stay()).rejection(move())


def test_a_denied_search_for_the_data_does_not_block_the_queue():
    class Restricted(History):
        def _search(self, type_, parameters):
            if type_ == "ImagingStudy":
                raise RequestError(403, "forbidden")
            return super()._search(type_, parameters)

    assert "403" in Restricted(*stay()).rejection(move())


def test_a_move_on_a_server_whose_searches_lag():
    class Lagging(History):
        def _page(self, url):
            return {"resourceType": "Bundle", "type": "searchset"}

    history = Lagging(*stay(), move())
    assert (history.types_of("A"), history.types_of("B")) == ([], ALL_TYPES)


def test_a_move_on_the_local_server(tmp_path):
    rejections, store = store_documents(tmp_path, *stay(), move())
    subjects = [item["subject"] for type_ in ALL_TYPES for item in search_resources(store, type_)]
    (new,) = [item for item in search_resources(store, "Patient") if item["identifier"][0]["value"] == "B"]
    store.close()
    assert not any(rejections)
    assert subjects == [{"reference": f"Patient/{new['id']}"}] * len(ALL_TYPES)


def test_a_move_waits_for_the_messages_of_the_prior_patient():
    assert targets_of(write_json(stay()[2])).patients < targets_of(write_json(move())).patients


@pytest.mark.parametrize(
    ("authorities", "count"),
    [
        ("HOSP HOSP&1.2.3&ISO", 1),
        ("HOSP&1.2.3&ISO HOSP", 1),
        ("HOSP HOSP&1.2.3&ISO HOSP&1.2.4&ISO", 2),
        ("HOSP OTHER", 2),
        ("HOSP &1.2.3&ISO", 2),
    ],
)
def test_authorities_of_a_patient_number(authorities, count):
    history = History(*(message("A28", patient=f"A^^^{name}") for name in authorities.split()))
    assert len(history.resources_of_type("Patient")) == count


@pytest.mark.parametrize("account", ["", "C1"])
def test_an_update_that_fits_several_visits_still_updates_the_patient(account):
    history = History(*(message("A04", pv1(number), account=account) for number in ("V1", "V2")))
    history.accept(message("A08", pv1(f3="W1"), account=account, birth="19700101", at=1))
    assert history.resources_of_type("Patient")[0]["birthDate"] == "1970-01-01"
    assert not any("location" in visit for visit in history.resources_of_type("Encounter"))
    assert "2 visits" in history.rejection(message("A08", pv1(f45=NOON), account=account, at=2))


@pytest.mark.parametrize("is_admitted", [True, False])
def test_a_move_leaves_no_open_order_without_a_visit_behind(is_admitted):
    history = History(*[message("A01", pv1("V1"))] * is_admitted, order("NW", "P1"))
    moved = message("A45", "MRG|A^^^HOSP||||V1", pv1("V1"), patient=B, at=2)
    assert "ServiceRequest without a visit" in history.rejection(moved)
    history.accept(order("CA", "P1", at=1), moved)


def test_a_move_of_a_record_with_results_is_not_ignored():
    history = History(result("P1", "F1"))
    assert "without a visit" in history.rejection(message("A43", "MRG|A^^^HOSP", patient=B))
    history.accept(message("A43", "MRG|A^^^HOSP"))
