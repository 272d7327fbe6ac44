"""After a merge, nothing moves to the retired record, and a report stays with its results."""

from __future__ import annotations

from typing import Any

import pytest

from tests.drivers.fhir.updates.feed_messages import contents, feed, sent_twice
from tests.drivers.fhir.updates.identity_messages import NOON, History, pv1
from tests.drivers.fhir.updates.update_rig import segment

A, B, C = (f"{number}^^^HOSP" for number in "ABC")
PANEL = ["DiagnosticReport", "Observation", "Observation", "Specimen"]


def report(status: str, *codes: str, patient: str = A, at: int = 1) -> Any:
    order = segment("OBR", {3: "F1", 4: "BMP", 7: NOON, 15: "BLD" if status == "F" else "", 25: status})
    lines = [f"OBX||NM|{code}||{at}||||||{status}" for code in codes]
    return feed("R01", pv1("V1"), order, *lines, patient=patient, at=at)


def merged() -> list[Any]:
    return [feed("A01", pv1("V1")), report("F", "K", "NA"), feed("A40", f"MRG|{A}", patient=B, at=2)]


@pytest.mark.parametrize("numbers", [[A], [B], [B, A], [A, B]])
def test_a_corrected_report_moves_to_the_survivor_with_all_its_results(numbers: list[str]) -> None:
    corrections = [report("C", "K", patient=number, at=at) for at, number in enumerate(numbers, 3)]
    history = History(*merged(), *corrections, *merged(), *corrections)
    assert [type_ for type_ in history.types_of("B") if type_ in PANEL] == PANEL
    assert set(history.types_of("A")).isdisjoint(PANEL)


def test_the_messages_from_before_a_merge_change_nothing_when_they_are_sent_again() -> None:
    assert sent_twice(*merged()).types_of("B") == []


def test_a_late_version_does_not_divide_a_report() -> None:
    history = History(*merged(), report("P", "CL", patient=B, at=0))
    assert set(history.types_of("A")).isdisjoint(PANEL)


def test_a_discharge_under_the_retired_number_leaves_the_visit_with_the_survivor() -> None:
    history = History(*merged(), feed("A02", pv1("V1"), patient=B, at=3), feed("A03", pv1("V1"), at=4))
    assert (history.visits(), history.types_of("B")) == (["finished"], ["Encounter"])


def test_a_new_result_under_a_retired_number_is_filed_on_the_last_survivor() -> None:
    merges = feed("A40", f"MRG|{A}", patient=B, at=1), feed("A40", f"MRG|{B}", patient=C, at=2)
    history = sent_twice(feed("A28"), *merges, report("F", "K", "NA", at=3))
    assert history.types_of("C") == sorted([*PANEL, "Encounter", "ServiceRequest"])


def test_a_reversed_merge_swaps_the_survivor() -> None:
    history = History(*merged(), feed("A40", f"MRG|{B}", at=3), report("C", "K", patient=B, at=4))
    assert [patient.get("active") is False for patient in history.resources_of_type("Patient")] == [
        False,
        True,
    ]
    assert history.types_of("B") == []


def test_a_reversed_merge_gives_the_allergies_to_the_new_survivor() -> None:
    history = History(feed("A31", "AL1|1||X"), *merged(), feed("A40", f"MRG|{B}", at=3))
    for _ in range(2):
        (allergy,) = history.resources_of_type("AllergyIntolerance")
        assert history.number_at(allergy, "patient") == "A"
        history.accept(merged()[-1])  # late, so it changes nothing


def test_a_death_under_the_retired_number_reaches_the_survivor() -> None:
    history = History(*merged(), feed("A08", patient=A + "|" * 27 + "Y", at=3))
    assert [patient.get("deceasedBoolean") for patient in history.resources_of_type("Patient")][1]


UNKNOWN = {5: "DOE^JANE", 7: "19000101", 8: "U", 11: "^^Nowhere", 13: "111", 30: "N"}
ANN = {5: "SMITH^ANN", 7: "19700131", 8: "F", 11: "^^Bern", 13: "222", 30: "N"}
DEATH = {29: NOON, 30: "Y"}


def adt(event: str, number: str, fields: dict[int, str], *lines: str, at: int) -> Any:
    pid = segment("PID", {**fields, 3: number}).removeprefix("PID|||")
    return feed(event, *lines, patient=pid, at=at)


def identified(retired: dict[int, str] = UNKNOWN) -> list[Any]:
    """Return the messages about an emergency patient who turns out to be Ann."""
    return [adt("A28", A, retired, at=0), adt("A40", B, ANN, f"MRG|{A}", at=2)]


def details(history: History, number: str = "B") -> dict[str, Any]:
    patients = (item for item in contents(history).values() if item["resourceType"] == "Patient")
    return next(patient for patient in patients if patient["identifier"][0]["value"] == number)


@pytest.mark.parametrize("event", ["A08", "A31", "A29"])
def test_the_survivor_gets_a_death_and_keeps_its_details(event: str) -> None:
    expected = details(History(*identified()))
    del expected["deceasedBoolean"]
    update = adt(event, f"{A}~7^^^HOSP^PI", UNKNOWN | {11: "^^Basel"} | DEATH, at=3)
    history = sent_twice(*identified(), update)
    assert details(history) == expected | {"deceasedDateTime": "2020-02-01T12:00:00+01:00"}


def test_a_death_reaches_the_last_survivor() -> None:
    merge = adt("A40", C, ANN, f"MRG|{B}", at=3)
    history = sent_twice(*identified(), merge, adt("A08", A, DEATH, at=4))
    assert "deceasedDateTime" in details(history, "C")


@pytest.mark.parametrize(
    "fields",
    [
        UNKNOWN,
        ANN,
        {11: "^^NOWHERE", 13: "1-11"},
        {11: "UNKNOWN", 16: "U"},
        {13: "111~333"},
        {5: '""', 7: '""', 11: '""', 13: '""'},
        {5: "UNKNOWN^FEMALE", 7: "19010101"},
    ],
    ids=["repeated", "corrected", "in another form", "placeholders", "extended", "deleted", "another alias"],
)
def test_other_details_neither_change_the_survivor_nor_stop_the_message(fields: dict[int, str]) -> None:
    history = History(*identified(), adt("A08", A, fields, at=3))
    assert details(history) == details(History(*identified()))


@pytest.mark.parametrize("retired", [UNKNOWN, {}])
def test_a_sender_that_has_not_heard_of_a_death_does_not_undo_it(retired: dict[int, str]) -> None:
    history = History(*identified(retired), adt("A08", B, DEATH, at=3), adt("A08", A, {30: "N"}, at=4))
    assert "deceasedDateTime" in details(history)


@pytest.mark.parametrize("fields", [{30: "Y"}, {29: "20200201", 30: "Y"}])
def test_a_less_exact_death_does_not_replace_the_survivors(fields: dict[int, str]) -> None:
    history = History(*identified(), adt("A08", B, DEATH, at=3), adt("A08", A, fields, at=4))
    assert details(history)["deceasedDateTime"] == "2020-02-01T12:00:00+01:00"


@pytest.mark.parametrize("first", [{30: "Y"}, {29: "20200131", 30: "Y"}])
def test_a_corrected_time_of_death_reaches_the_survivor(first: dict[int, str]) -> None:
    updates = [adt("A08", A, fields, at=3 + n) for n, fields in enumerate([first, DEATH, {30: "Y"}])]
    survivor = details(History(*identified(), *updates, *updates))
    assert survivor["deceasedDateTime"] == "2020-02-01T12:00:00+01:00"
    assert "deceasedBoolean" not in survivor


def test_a_death_that_is_sent_again_after_its_withdrawal_changes_nothing() -> None:
    death = adt("A08", A, DEATH, at=3)
    history = History(*identified(), death, adt("A08", B, {29: '""', 30: "N"}, at=4), death)
    assert details(history) == details(History(*identified()))


def test_a_repeated_death_reaches_a_survivor_of_whom_nothing_was_said() -> None:
    merge = adt("A40", B, {}, f"MRG|{A}", at=2)
    history = History(adt("A28", A, DEATH, at=0), merge, adt("A08", A, DEATH, at=3))
    assert "deceasedDateTime" in details(history)


def test_a_message_from_before_the_retired_records_death_says_nothing_about_the_survivor() -> None:
    merge = adt("A40", B, {}, f"MRG|{A}", at=2)
    history = History(adt("A28", A, DEATH, at=1), merge, adt("A08", A, {30: "N"}, at=0))
    assert "deceasedBoolean" not in details(history)


@pytest.mark.parametrize(
    ("retired", "fields", "at", "reason"),
    [
        (UNKNOWN, {5: "ROE^MARY", 7: "19800101"} | DEATH, 3, "that neither record has"),
        (UNKNOWN | DEATH, DEATH, 3, "is stated to be alive"),
        (UNKNOWN, DEATH, 1, "is stated to be alive"),
    ],
    ids=["another patient", "denied by the merge", "older than the merge"],
)
def test_a_death_in_doubt_is_dead_lettered(
    retired: dict[int, str], fields: dict[int, str], at: int, reason: str
) -> None:
    history = History(*identified(retired))
    assert reason in history.rejection(adt("A08", A, fields, at=at))
    history.accept(adt("A08", B, fields, at=3))
    assert "deceasedDateTime" in details(history)


def test_a_death_is_withdrawn_only_under_the_surviving_number() -> None:
    history = History(*identified(), adt("A08", A, DEATH, at=3))
    assert "withdraws a death" in history.rejection(adt("A08", A, {30: "N"}, at=4))
    history.accept(adt("A08", B, {29: '""', 30: "N"}, at=4))
    history.accept(adt("A08", A, {30: "N"}, at=5))
    assert details(history) == details(History(*identified()))
