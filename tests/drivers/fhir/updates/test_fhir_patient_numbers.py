"""Patients with several numbers, and numbers that change."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.drivers.fhir.updates.timed_results import oru
from tests.drivers.fhir.updates.update_rig import NULL, adt, local, remote

A, B = "A^^^CLINIC", "B^^^CLINIC"


def numbers(patients: list[Any]) -> list[str]:
    return sorted(
        "".join(identifier["value"] for identifier in patient["identifier"]) for patient in patients
    )


@pytest.mark.parametrize("is_local", [False, True])
def test_any_record_number_finds_the_patient(tmp_path: Path, is_local: bool) -> None:
    history = adt("A01"), adt("A08", {3: f"{B}~{A}"}), adt("A40", {3: B}, {}, f"MRG|{A}"), adt("A03", {3: B})
    of = local(tmp_path, *history) if is_local else remote(*history)
    assert (numbers(of("Patient")), "link" in of("Patient")[0]) == (["AB"], False)
    assert [visit["status"] for visit in of("Encounter")] == ["finished"]


def test_a_correction_finds_the_patient_by_a_later_number() -> None:
    of = remote(oru(8, "F", "old"), oru(8, "C", "new", f"{B}~{A}"))
    assert (len(of("Patient")), [observation["valueString"] for observation in of("Observation")]) == (
        1,
        ["new"],
    )


@pytest.mark.parametrize(
    ("shared", "first", "second"),
    [("0^^^CLINIC^AN", {}, {}), ("0", {7: "19700131"}, {7: "19800131"}), ("0", {5: "DOE^A"}, {5: "DOE^B"})],
)
def test_a_shared_number_does_not_join_two_people(shared: str, first: Any, second: Any) -> None:
    of = remote(adt("A01", {3: f"{A}~{shared}", **first}), adt("A01", {3: f"{B}~{shared}", **second}))
    assert numbers(of("Patient")) == ["A0", "B0"]


@pytest.mark.parametrize("listed", [f"{B}~{A}", f"{A}~{B}"])
@pytest.mark.parametrize("is_known", [False, True])
def test_a_merge_may_list_the_retired_number(listed: str, is_known: bool) -> None:
    merge = adt("A40", {3: listed}, {}, f"MRG|{A}")
    of = remote(adt("A01"), *[adt("A28", {3: B})] * is_known, merge, merge, adt("A08", {3: f"{B}~{A}"}))
    assert numbers(of("Patient")) == ["A", "B"]
    assert [patient.get("active") for patient in of("Patient")] == [False, None]


@pytest.mark.parametrize("is_local", [False, True])
def test_a_new_number_keeps_the_demographics(tmp_path: Path, is_local: bool) -> None:
    history = (
        adt("A01", {5: "DOE", 7: "19700131", 8: "F", 20: "D"}),
        adt("A47", {3: B, 5: "ROE", 8: NULL}, {}, f"MRG|{A}"),
    )
    of = local(tmp_path, *history) if is_local else remote(*history)
    (new,) = [patient for patient in of("Patient") if patient.get("active") is not False]
    assert (numbers([new]), new["birthDate"], "gender" in new) == (["BD"], "1970-01-31", False)
    assert new["name"] == [{"family": "ROE"}]
