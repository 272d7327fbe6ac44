"""After a merge, nothing moves to the retired record, and a report stays with its results."""

from __future__ import annotations

from typing import Any

import pytest

from tests.drivers.fhir.updates.feed_messages import feed, sent_twice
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


@pytest.mark.xfail(strict=True, reason="PID changes the record that has its number")
def test_a_death_under_the_retired_number_reaches_the_survivor() -> None:
    history = History(*merged(), feed("A08", patient=A + "|" * 27 + "Y", at=3))
    assert [patient.get("deceasedBoolean") for patient in history.resources_of_type("Patient")][1]
