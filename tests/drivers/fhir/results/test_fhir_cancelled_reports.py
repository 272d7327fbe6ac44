"""A cancelled report cancels its results, whatever OBX segments it has."""

from __future__ import annotations

import pytest

from tests.drivers.fhir.results.result_messages import MONDAY, after, obx, oru

PANEL = obx("6.8"), obx("120", code="NA")
REASON = obx("Wrong blood in tube", code="COMMENT")
CANCELLED = ["A 120 cancelled", "A 6.8 cancelled"]


@pytest.mark.parametrize("at", [MONDAY, ""])
@pytest.mark.parametrize(
    ("line", "added"),
    [
        (REASON, ["A Wrong blood in tube final"]),
        (obx("Clotted", "X", "COMMENT"), ["A Clotted cancelled"]),
        (obx("", "X", "E"), []),
        (obx("", "X"), []),
        (obx("", "F"), []),
        (obx("", ""), []),
    ],
)
def test_a_cancelled_report_with_an_obx_cancels_its_results(line: str, added: list[str], at: str) -> None:
    cancellation = oru(line, at=at, obr={25: "X"}, sent=1)
    first = oru(*PANEL, at=at or "202002010700+0100", obr={25: "F"})
    records = after(first, cancellation)
    results = records.valid()
    assert [result for result in results if result != "A None cancelled"] == CANCELLED + added
    assert records.send(cancellation, first) == [None, None]
    assert records.valid() == results


def test_a_result_that_the_cancelled_report_states_as_valid_stays() -> None:
    cancellation = oru(obx("6.8"), obx("", "X", "NA"), obr={25: "X"}, sent=1)
    assert after(oru(*PANEL, obr={25: "P"}), cancellation).valid() == ["A 120 cancelled", "A 6.8 final"]


def test_a_cancelled_report_that_repeats_all_results_as_valid_is_dead_lettered() -> None:
    records = after(oru(*PANEL, obr={25: "F"}))
    assert "set OBX-11 to X" in str(records.send(oru(*PANEL, REASON, obr={25: "X"}, sent=1)))


@pytest.mark.parametrize("lines", [(), (REASON,), (obx("", "X"),)])
def test_a_result_that_is_retried_after_a_cancellation_without_a_time_is_cancelled(
    lines: tuple[str, ...],
) -> None:
    first = oru(*PANEL, at="202002010700+0100", obr={25: "F"})
    cancellation = oru(*lines, at="", obr={25: "X"}, sent=1)
    records = after(cancellation, first, first)
    assert [report["status"] for report in records.resources_of_type("DiagnosticReport")] == ["cancelled"]
    assert [result for result in records.valid() if result.split()[1] in {"120", "6.8"}] == (
        ["A 120 cancelled"] if lines == (obx("", "X"),) else CANCELLED  # that line replaces the value
    )


def test_a_late_cancellation_keeps_a_newer_correction() -> None:
    correction = oru(obx("4.1", "C"), obr={25: "C"}, sent=5)
    records = after(oru(obx("6.8"), obr={25: "F"}), correction, oru(REASON, obr={25: "X"}, sent=1))
    assert "A 4.1 corrected" in records.valid()
