"""Insurers, allergies that other applications repeat, document numbers and findings about vaccinations."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from script.releases import Release
from tests.drivers.fhir.updates.feed_messages import feed, sent_twice
from tests.drivers.fhir.updates.identity_messages import History, pv1
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import bundle, resources
from tests.support.release import unpack_release
from tests.system.hospital.list_model import read_chart
from tests.system.hospital.week import DECLARED, WEEK

pytestmark = pytest.mark.slow

PDF = base64.b64encode(b"%PDF-1.4").decode()


def insurers(history: History) -> list[str]:
    return [
        f"{item['payor'][0]['identifier']['value']} {item['status']}"
        for item in history.resources_of_type("Coverage")
    ]


def document(event: str, number: str, parent: str = "", at: int = 0, **header):
    return feed(event, segment("TXA", {2: "DS", 12: number, 13: parent}), "OBX|1|TX|||Text", at=at, **header)


def documents(history: History) -> list[str]:
    return [
        f"{item['masterIdentifier']['value']} {item['status']}"
        for item in history.resources_of_type("DocumentReference")
    ]


@pytest.fixture(scope="module")
def released_map(tmp_path_factory: pytest.TempPathFactory) -> str:
    folder: Path = unpack_release(tmp_path_factory.mktemp("maps") / "release", Release.V0_5_0)
    return str(folder / "translation_maps" / "documents" / "hl7" / "hl7-to-fhir")


@pytest.mark.parametrize(
    ("event", "lines", "declared", "first"),
    [
        ("A08", ["IN1|1|GOLD|88"], ("complete_lists",), "cancelled"),
        ("A08", ["IN1|1|GOLD|88"], (), "active"),
        ("A08", ["IN1|1|GOLD|88", "IN1|2"], ("complete_lists",), "active"),
        ("O01", ["IN1|1|GOLD|88"], ("complete_lists",), "active"),
    ],
)
def test_insurers_follow_the_rule_for_lists(event: str, lines: list[str], declared, first: str) -> None:
    history = sent_twice(
        feed("A01", "IN1|1|GOLD|77", declared=declared), feed(event, *lines, at=1, declared=declared)
    )
    assert insurers(history) == [f"77 {first}", "88 active"]


def test_the_latest_list_of_insurers_counts() -> None:
    history = History(feed("A08", "IN1|1|GOLD|88", at=1), feed("A01", "IN1|1|GOLD|77"))
    assert insurers(history) == ["88 active", "77 cancelled"]
    history.accept(feed("A08", "IN1|1|GOLD|77", at=2))
    assert insurers(history) == ["88 cancelled", "77 active"]


@pytest.mark.parametrize("removal", ["AL1|1||NKA", "IAM|1||X|||D"])
@pytest.mark.parametrize(("minute", "copy"), [(0, "inactive"), (2, "inactive"), (4, "active")])
def test_a_copy_in_a_result_ends_with_the_entry_of_the_list(removal: str, minute: int, copy: str) -> None:
    history = History(
        feed("A01", "AL1|1||X", "IN1|1|GOLD|77", at=1),
        feed("R01", "AL1|1||X", "AL1|2||Y", "IN1|1|GOLD|77", "OBR|1|7||K", app="LAB", at=minute),
        feed("A08", removal, "IN1|1|GOLD|88", at=3),
    )
    assert [f"{fact.code} {fact.status}" for fact in read_chart(history.resources)] == [
        f"X {copy}",
        "X inactive",
        "Y active",
    ]
    assert insurers(history)[1] == ("77 active" if copy == "active" else "77 cancelled")


def test_a_list_does_not_end_the_allergy_in_another_admission() -> None:
    history = History(
        feed("A01", "AL1|1||X"),
        feed("A04", "AL1|1||X", app="ED", declared=()),
        feed("A08", "AL1|1||NKA", at=1),
    )
    assert [fact.status for fact in read_chart(history.resources)] == ["active", "inactive"]


def test_document_numbers_in_the_third_component() -> None:
    history = sent_twice(
        document("T02", "^^100"),
        document("T10", "^^101", "^^100", at=1),
        document("T06", "^^102", "^^101", at=2),
        document("T11", "^^102", at=3),
    )
    assert documents(history) == ["100 superseded", "101 current", "102 entered-in-error"]


def test_such_an_addendum_of_the_last_release_is_found_again(released_map: str) -> None:
    history = History(document("T06", "^^102", "^^101", name=released_map))
    history.accept(document("T06", "^^102", "^^101"), document("T11", "^^102", at=1))
    assert documents(history) == ["102 entered-in-error"]


def test_a_week_that_the_last_release_wrote_gets_no_duplicates(released_map: str) -> None:
    history = History(*(bundle(released_map, *lines, declared=("complete_lists",)) for lines in WEEK))
    before = set(history.resources)
    history.accept(*(bundle("hl7/hl7-to-fhir", *lines, declared=DECLARED) for lines in WEEK))
    added = [resource for path, resource in history.resources.items() if path not in before]
    assert [resource["code"]["coding"][0]["code"] for resource in added] == ["30945-0"]  # which it left out
    (stay,) = [visit for visit in history.resources_of_type("Encounter") if visit["status"] == "finished"]
    assert [len(item["period"]) for item in stay["location"]] == [2, 2, 2, 2]


@pytest.mark.parametrize(
    ("stated", "type_", "value", "expected"),
    [
        ("RTF", "TX", "Text", "text/rtf; charset=utf-8"),
        ("TX", "TX", "Text", "text/plain; charset=utf-8"),
        ("PDF", "TX", "See the archive", "text/plain; charset=utf-8"),
        ("PDF", "TX", PDF, "application/pdf"),
        ("AP", "ED", f"^AP^Octet-stream^Base64^{PDF}", "application/pdf"),
        ("image/png", "ED", "^^^Base64^AAAA", "image/png"),
        ("PDF", "ED", "^^JPEG^Base64^AAAA", "image/jpeg"),
    ],
)
def test_the_content_type_of_a_document(stated: str, type_: str, value: str, expected: str) -> None:
    (written,) = resources(feed("T02", f"TXA|1|DS|{stated}", f"OBX|1|{type_}|||{value}"), "DocumentReference")
    assert [content["attachment"]["contentType"] for content in written["content"]] == [expected]


def test_the_findings_of_a_vaccination_are_results_of_their_dose() -> None:
    def vaccination(finding: str, minute: int):
        given = ["ORC|RE||31", "RXA|0|1|20200130||140", "OBX|1|CE|64994-7^^LN|1|V01||||||F"]
        withheld = ["ORC|RE||9999", "RXA|0|1|20200130||998", f"OBX|2|CE|30945-0^^LN|1|{finding}||||||F"]
        return feed("V04", pv1("V1"), *given, *withheld, at=minute)

    history = sent_twice(vaccination("EGG", 0), vaccination("EGG", 1), vaccination("LATEX", 2))
    assert [
        (
            result["valueCodeableConcept"]["coding"][0]["code"],
            history.resources[result["partOf"][0]["reference"]]["status"],
        )
        for result in history.resources_of_type("Observation")
    ] == [("V01", "completed"), ("EGG", "not-done"), ("LATEX", "not-done")]


def test_times_with_z_or_a_bare_plus_are_read() -> None:
    transaction = feed("R01", "OBR|1|7||K|||20200201070000Z", patient="A^^^HOSP||||20000101+^D")
    assert resources(transaction, "Patient")[0]["birthDate"] == "2000-01-01"
    assert resources(transaction, "DiagnosticReport")[0]["effectiveDateTime"] == "2020-02-01T07:00:00+00:00"


@pytest.mark.parametrize("event", ["O01", "R01"])
def test_each_order_keeps_its_own_form_of_a_repeated_diagnosis(event: str) -> None:
    sides = "left", "right"
    lines = [(f"ORC|NW|{side}", f"OBR||{side}||XR", f"DG1|1||M17|Knee {side}") for side in sides]
    orders = History(feed(event, *lines[0], *lines[1])).resources_of_type("ServiceRequest")
    assert [order["reasonCode"][0]["text"] for order in orders] == ["Knee left", "Knee right"]


@pytest.mark.parametrize(
    ("event", "line"), [("A08", "EVN"), ("T02", "TXA|1|CN||||||||||7"), ("V04", "RXA|0|1|20200101||08")]
)
def test_a_repeated_diagnosis_is_one_condition_for_each_form(event: str, line: str) -> None:
    lines = "DG1|1||D||20190101", "DG1|2||D||20190101", "DG1|3||D||20200101"
    history = sent_twice(feed(event, pv1("V1"), line, *lines))
    dates = [diagnosis["onsetDateTime"] for diagnosis in history.resources_of_type("Condition")]
    assert dates == ["2019-01-01", "2020-01-01"]


@pytest.mark.parametrize(
    ("common", "detail", "kept"),
    [
        ({12: "5^ANN"}, {16: "6^BEN"}, ["Requester in OBR-16: 6^BEN"]),
        ({12: "5^ANN"}, {16: "77^Ann"}, []),
        ({7: "1^^^202002031000^^S"}, {5: "S", 27: "1^^^20200203100000^^S"}, []),
        (
            {7: "1^^^202002031000^^R"},
            {5: "S", 27: "2^^^202002041000"},
            ["Priority in OBR-5: S", "Quantity in OBR-27: 2", "Start in OBR-27: 202002041000"],
        ),
    ],
)
def test_an_order_keeps_the_fields_that_disagree(common, detail, kept: list[str]) -> None:
    def texts() -> list[str]:
        (order,) = history.resources_of_type("ServiceRequest")
        return [line for item in order.get("extension", ()) for line in item["valueString"].splitlines()]

    history = History(
        feed("O01", segment("ORC", {1: "NW", 2: "7", **common}), segment("OBR", {4: "K", **detail}))
    )
    assert texts() == kept
    history.accept(feed("O01", "ORC|XO|7", "OBR||||K", at=1))
    assert texts() == []


def person(fields: dict[int, str], *lines: str, at: int = 0):
    return feed(
        "A08", *lines, patient=segment("PID", {3: "A^^^HOSP", **fields}).removeprefix("PID|||"), at=at
    )


KNOWN = {5: "DOE^JANE^M^^DR", 11: "1 Main St^Flat 2^Town^^1000", 35: "DOG", 36: "PUG"}


def test_a_null_deletes_its_component() -> None:
    history = History(person(KNOWN), person({5: '^^^^""', 11: '^^^^""'}, at=1))
    (patient,) = history.resources_of_type("Patient")
    assert patient["name"] == [{"family": "DOE", "given": ["JANE", "M"]}]
    assert patient["address"] == [{"line": ["1 Main St", "Flat 2"], "city": "Town"}]


@pytest.mark.parametrize(
    ("fields", "lines"), [({5: '^^""'}, []), ({11: '^""'}, []), ({36: '""'}, []), ({}, ['NK1|1||||""'])]
)
def test_a_null_is_held_only_if_it_is_unclear_what_it_deletes(fields: dict[int, str], lines) -> None:
    null = person(fields, *lines, at=1)
    history = History(person(KNOWN, "NK1|1|DOE^JOHN|||555"))
    assert "without the rest" in history.rejection(null)
    whole = {5: 'DOE^JANE^""', 11: '1 Main St^""', 35: "DOG", 36: '""'}
    history.accept(person(whole, 'NK1|1|DOE^JOHN|||""', at=2), null)
    History(person({}), null)


def insured(event: str, visit: str, insurer: int, minute: int, class_: str = "I"):
    return feed(event, pv1(visit, f2=class_), f"IN1|1|GOLD|{insurer}", at=minute)


def test_the_insurer_of_an_open_stay_outlasts_the_list_of_another_visit() -> None:
    history = sent_twice(insured("A01", "V1", 77, 0), insured("A04", "V2", 88, 1, "O"))
    assert insurers(history) == ["77 active", "88 active"]
    history.accept(insured("A03", "V1", 77, 2), insured("A08", "V2", 88, 3, "O"))
    assert insurers(history) == ["77 cancelled", "88 active"]


def test_an_insurer_ends_when_the_last_open_stay_omits_it() -> None:
    history = History(insured("A01", "V1", 77, 0), insured("A05", "V2", 77, 1), insured("A08", "V1", 88, 2))
    assert insurers(history) == ["77 active", "88 active"]
    history.accept(insured("A08", "V2", 88, 3))
    assert insurers(history) == ["77 cancelled", "88 active"]


def test_a_registration_that_was_never_ended_keeps_no_insurer() -> None:
    history = History(insured("A04", "V1", 77, 0, "O"), insured("A04", "V2", 88, 1, "O"))
    assert insurers(history) == ["77 cancelled", "88 active"]


@pytest.mark.parametrize("before", [[], [("A04", "V0", 77, 0, "O")]], ids=["new", "cancelled"])
def test_a_late_list_of_an_open_stay_keeps_its_insurer(before: list[tuple[str, str, int, int, str]]) -> None:
    earlier = [insured(*arguments) for arguments in before]
    history = sent_twice(*earlier, insured("A04", "V2", 88, 2, "O"), insured("A01", "V1", 77, 1))
    assert sorted(insurers(history)) == ["77 active", "88 active"]


@pytest.mark.parametrize(("event", "insurer"), [("A08", 99), ("A03", 77)])
def test_a_late_list_keeps_no_insurer_if_its_stay_has_a_later_one_or_has_ended(
    event: str, insurer: int
) -> None:
    later = insured(event, "V1", insurer, 1), insured("A04", "V2", 88, 2, "O")
    assert "77 cancelled" in insurers(sent_twice(*later, insured("A01", "V1", 77, 0)))


def test_the_copies_that_the_last_release_wrote_for_each_message_join_the_list(
    released_map: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def update(minute: int, allergen: str = "X", **header):
        lines = pv1("V1"), f"AL1|1||{allergen}", "DG1|1||D", "IN1|1|GOLD|77"
        return feed("A08", *lines, patient="^03^^^NI~N77^^^^PI", at=minute, **header)

    def allergies() -> list[str]:
        stored = history.resources_of_type("AllergyIntolerance")
        return sorted(item["clinicalStatus"]["coding"][0]["code"] for item in stored)

    with monkeypatch.context() as patch:  # that release did not relate the lists of two messages
        patch.setattr("drivers.fhir.updates.former_lists.derived_urn", str)
        history = History(*(update(minute, name=released_map) for minute in range(3)))
    assert allergies() == ["active"] * 3
    before = set(history.resources)
    history.accept(*map(update, range(4)))
    assert (set(history.resources), allergies()) == (before, ["active", "inactive", "inactive"])
    history.accept(update(4, "NKA"))
    assert allergies() == ["inactive"] * 3
