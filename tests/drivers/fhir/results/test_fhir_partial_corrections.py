"""A correction of some results leaves the others, and the comment that may be about them."""

from __future__ import annotations

import pytest

from tests.drivers.fhir.results.result_messages import after, obx, oru

HAEMOLYSED = "Sample haemolysed"
SODIUM = obx("140", "C", "NA")


def conclusion_after(*lines: str) -> object:
    first = oru(f"NTE|1||{HAEMOLYSED}", obx("6.8"), obx("120", code="NA"), obr={25: "F"})
    (report,) = after(first, oru(*lines, obr={25: "C"}, sent=1)).resources_of_type("DiagnosticReport")
    return report.get("conclusion")


def test_the_comment_stays_with_the_results_that_a_correction_omits() -> None:
    assert conclusion_after(SODIUM) == HAEMOLYSED


def test_a_complete_correction_or_a_null_removes_the_comment() -> None:
    assert conclusion_after(obx("6.8"), SODIUM) is None
    assert conclusion_after('NTE|1||""', SODIUM) is None


def test_a_deleted_result_does_not_keep_the_comment() -> None:
    first = oru(obx("6.8"), obx("120", code="NA"), obr={25: "F"})
    deleted = oru("NTE|1||Critical", obx("", "D"), obx("170", "C", "NA"), obr={25: "C"}, sent=1)
    [report] = after(first, deleted, oru(SODIUM, obr={25: "C"}, sent=2)).resources_of_type("DiagnosticReport")
    assert "conclusion" not in report


def test_a_partial_correction_with_a_comment_keeps_the_stored_one() -> None:
    assert conclusion_after("NTE|1||Ward informed", SODIUM) == f"{HAEMOLYSED}\nWard informed"


def test_a_report_that_arrives_after_its_partial_correction_brings_its_comment() -> None:
    first = oru(f"NTE|1||{HAEMOLYSED}", obx("6.8"), obx("120", code="NA"), obr={25: "F"})
    correction = oru("NTE|1||Ward informed", SODIUM, obr={25: "C"}, sent=1)
    (report,) = after(correction, first, first).resources_of_type("DiagnosticReport")
    assert report["conclusion"] == f"{HAEMOLYSED}\nWard informed"


def number(value: str, status: str = "F") -> str:
    return obx(value, status, more={2: "NM"})


@pytest.mark.parametrize("line", [number("4.0", "C"), number("6.5", "W"), number("6.5")])
def test_a_change_of_one_of_two_values_without_sub_ids_is_dead_lettered(line: str) -> None:
    records = after(oru(number("6.8"), number("6.5"), obr={25: "F"}))
    assert "OBX-4" in str(records.send(oru(line, obr={25: "C"}, sent=1)))
    assert records.send(oru(number("6.8"), number("4.0", "C"), obr={25: "C"}, sent=2)) == [None]
    assert records.send(oru(line, obr={25: "C"}, sent=1)) == [None]
    values = [result["valueQuantity"]["value"] for result in records.resources_of_type("Observation")]
    assert (values, len(records.valid())) == ([6.8, 4.0], 2)


def test_a_final_value_replaces_two_preliminary_ones() -> None:
    records = after(oru(number("6.8", "P"), number("6.5", "P")), oru(number("6.6"), sent=1))
    assert records.valid() == ["A None final"]
