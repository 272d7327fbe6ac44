"""Isolates and readings stay separate, and a final result replaces its preliminary version."""

from __future__ import annotations

from base64 import b64decode
from typing import Any

import pytest

from tests.drivers.fhir.results.result_messages import MONDAY, MONDAY_LATER, after, header, obx, oru
from tests.drivers.fhir.validation.map_rig import bundle

RHYTHM = "184327^MDC_ECG_STAT_RHY^MDC"


def panel(isolate: int, value: str, status: str = "F") -> Any:
    return oru(obx(value, status), obr={26: f"ORG&Organism^{isolate}^{value}"})


def reading(minute: int, value: str, status: str = "F") -> Any:
    return oru(obx(value, status, RHYTHM), at=f"2020020108{minute:02}+0100", sent=minute)


def test_panels_of_different_isolates_are_separate() -> None:
    assert after(panel(1, "R"), panel(2, "S"), panel(2, "I", "C")).reports() == [["R"], ["I"]]


def test_correction_of_one_of_several_legacy_panels_is_dead_lettered() -> None:
    assert "OBR-26" in str(after(oru(obx("R"), obx("S"), old=True)).send(panel(2, "I", "C")))


@pytest.mark.parametrize(("code", "counts"), [("600-7^Bacteria identified", []), ("X", ["9"])])
def test_a_corrected_isolate_in_text_keeps_the_others(code: str, counts: list[str]) -> None:
    isolates = [obx(f"germ{n}", code=code, more={4: str(n)}) for n in (1, 2)]
    grouped = [obx(count, code="COUNT", more={2: "ST", 4: "2"}) for count in counts]
    records = after(oru(*isolates, *grouped), oru(obx("germ3", "C", code, {4: "1"})))
    assert records.reports() == [["germ3", "germ2", *counts]]


@pytest.mark.parametrize(
    ("at", "own_time", "expected"),
    [
        (MONDAY, MONDAY_LATER, [["2"]]),
        (MONDAY_LATER, "", [["2"]]),
        ("202001060650+0000", "", [["2"]]),
        ("202001140750+0100", "", [["2"]]),
    ],
)
def test_a_final_result_may_adjust_the_time(at: str, own_time: str, expected: list[list[str]]) -> None:
    final = oru(obx("2", more={14: own_time}), at=at, obr={25: "F"}, sent=1)
    assert after(oru(obx("1", "P"), obr={25: "P"}), final).reports() == expected


@pytest.mark.parametrize(("report", "expected"), [("F", ["new"]), ("P", ["new", "old"])])
def test_a_final_report_withdraws_preliminary_lines(report: str, expected: list[str]) -> None:
    first = oru(*(obx("old", "P", more={4: n}) for n in "12"), obr={25: "P"})
    assert after(first, oru(obx("new", more={4: "1"}), obr={25: report})).reports() == [expected]


def test_retried_results_get_the_status_of_the_newer_message() -> None:
    assert after(oru(obr={25: "X"}, sent=5), oru(obx("1"), obr={25: "F"})).valid() == ["A 1 cancelled"]
    records = after(oru(obx("", "U"), sent=5), oru(obx("1", "P")), oru(obx("2", "P"), sent=1))
    assert records.valid() == ["A 2 final"]


def test_a_new_reading_that_is_marked_as_corrected_keeps_the_previous_one() -> None:
    assert after(reading(0, "1"), reading(30, "2", "C")).reports() == [["1"], ["2"]]


def test_readings_without_a_time_are_separated_by_their_message() -> None:
    messages = [oru(obx(value, more={2: "NM"}), at="", sent=n) for n, value in enumerate("122")]
    assert [
        observation["valueQuantity"]["value"]
        for observation in after(*messages).resources_of_type("Observation")
    ] == [
        1,
        2,
    ]


def test_an_observation_that_admissions_repeat_is_stored_once() -> None:
    messages = [
        bundle("hl7/adt-to-fhir", header("ADT^A08", n), "PID|||A^^^CLINIC", obx(value, more={14: MONDAY}))
        for n, value in enumerate("1121")
    ]
    records = after(*messages)
    assert records.valid() == ["A 1 final", "A 2 final"]
    assert (
        len({len(observation["identifier"]) for observation in records.resources_of_type("Observation")}) == 1
    )


@pytest.mark.parametrize("status", ["F", "R"])
def test_new_readings_are_added_to_a_legacy_one_of_the_same_day(status: str) -> None:
    records = after(
        oru(obx("1", status, RHYTHM), at="20200201", old=True), reading(1, "2", status), reading(1, "3", "C")
    )
    assert [observation["valueString"] for observation in records.resources_of_type("Observation")] == [
        "1",
        "3",
    ]
    assert len(records.valid()) == 2


def test_an_unchanged_result_gets_a_new_time_together_with_a_correction() -> None:
    def lines(at: str, value: str, status: str) -> list[str]:
        return [obx("140", code="NA", more={14: at}), obx(value, status, more={14: at})]

    records = after(oru(*lines(MONDAY, "4", "F")), oru(*lines(MONDAY_LATER, "5", "C"), obr={25: "C"}))
    assert records.valid() == ["A 140 final", "A 5 corrected"]


def test_a_report_presents_its_valid_text_in_one_piece() -> None:
    def texts(records: Any) -> list[str]:
        (report,) = records.resources_of_type("DiagnosticReport")
        return [b64decode(form["data"]).decode() for form in report.get("presentedForm", ())]

    records = after(
        oru(obx("Größe:"), obx(""), obx("2 cm", more={2: "ST"}), obx("5", code="N", more={2: "NM"}))
    )
    assert texts(records) == ["Größe:\n\n2 cm"]
    records.send(oru(obx("3 cm", "C"), obx("Benign", code="IMP^Impression"), sent=1))
    assert texts(records) == ["K\n3 cm\n\nImpression\nBenign"]
    records.send(oru(obr={25: "X"}, sent=2))
    assert texts(records) == []
