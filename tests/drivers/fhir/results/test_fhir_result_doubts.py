"""Late messages, reused numbers and incomplete stored times never destroy a result."""

from __future__ import annotations

from typing import Any

import pytest

from tests.drivers.fhir.results.result_messages import (
    FRIDAY,
    MONDAY,
    MONDAY_LATER,
    PLACED,
    after,
    header,
    obx,
    oru,
)
from tests.drivers.fhir.validation.map_rig import bundle

pytestmark = pytest.mark.slow

JUNE, DAY = "202006100750+0100", "20200106"
CORRECTED = {25: "C"}


def point(value: str, status: str, at: str) -> str:
    return obx(value, status, more={2: "ST", 14: at})


def order(minute: int, *lines: str) -> Any:
    return bundle("hl7/orm-to-fhir", header("ORM^O01", minute), "PID|||A^^^CLINIC", *lines)


def test_a_corrected_report_adds_a_point_to_a_series_only_if_it_repeats_the_others() -> None:
    first, second = point("1", "F", MONDAY), point("2", "F", MONDAY_LATER)
    records = after(oru(first))
    assert "not marked as corrected" in str(records.send(oru(second, obr=CORRECTED)))
    assert records.send(oru(first, second, obr=CORRECTED)) == [None]
    assert records.valid() == ["A 1 final", "A 2 final"]


def test_a_corrected_report_replaces_a_text_whose_lines_have_other_times() -> None:
    lines = obx("No", more={14: MONDAY_LATER}), obx("fracture.", more={14: "20200106075501+0100"})
    records = after(oru(*lines), oru(obx("Fracture.", more={14: FRIDAY}), obr=CORRECTED, sent=1))
    assert records.valid() == ["A Fracture. final"]


def test_a_late_final_result_replaces_the_draft_that_a_correction_has_omitted() -> None:
    draft = oru(obx("1", "P"), obx("2", "P", "NA"), obr={25: "P"})
    final = oru(obx("3"), obx("4", code="NA"), obr={25: "F"}, sent=1)
    records = after(draft, oru(obx("5", "C"), obr=CORRECTED, sent=2), final)
    assert records.valid() == ["A 4 final", "A 5 corrected"]


def test_a_late_cancellation_with_another_time_leaves_a_newer_result() -> None:
    assert after(oru(obx("1"), at=FRIDAY, obr={25: "F"}, sent=5), oru(obr={25: "X"})).valid() == ["A 1 final"]


def test_a_correction_of_another_patients_report_is_dead_lettered() -> None:
    records, refiled = after(oru(obx("1"), obr=PLACED)), oru(obx("2", "C"), patient="B", obr=PLACED, sent=2)
    assert "under another patient" in str(records.send(refiled))
    assert records.send(oru(obx("", "W"), obr=PLACED, sent=1), refiled) == [None, None]
    assert records.valid() == ["B 2 corrected"]


@pytest.mark.parametrize(("specimen", "values"), [({}, "12"), ({15: "BLD"}, "2"), ({25: "P"}, "12")])
def test_preliminary_values_of_a_device_are_a_series_unless_they_have_a_specimen(
    specimen: Any, values: str
) -> None:
    times = enumerate((MONDAY, FRIDAY), 1)
    records = after(
        *(oru(obx(str(n), "P", more={14: at, 18: "D1"}), obr=specimen, sent=n) for n, at in times)
    )
    assert records.valid() == [f"A {value} preliminary" for value in values]


def test_an_unmarked_result_moves_with_its_corrected_report() -> None:
    records = after(
        oru(point("1", "F", MONDAY), obr=PLACED),
        oru(point("2", "F", FRIDAY), at=FRIDAY, obr=CORRECTED | PLACED),
    )
    assert records.valid() == ["A 2 final"]


def test_a_revision_of_a_sample_that_was_taken_after_the_report_may_only_change_the_time() -> None:
    records = after(oru(obx("1")))
    for rejection in records.send(oru(obx("2", "C"), at=JUNE), oru(at=JUNE, obr={25: "X"})):
        assert "was taken after the stored report" in str(rejection)
    assert records.send(oru(obx("1", "C"), at=JUNE)) == [None]
    assert records.valid() == ["A 1 corrected"]


def test_a_preliminary_result_that_the_final_report_omits_can_still_be_finalised() -> None:
    records = after(
        oru(obx("1", "P"), obx("2", "P", "NA"), obr={25: "P"}), oru(obx("3"), obr={25: "F"}, sent=1)
    )
    assert (records.valid(), records.reports()) == (["A 3 final"], [["3"]])
    assert records.send(oru(obx("", "U", "NA"), obr={25: "F"}, sent=2)) == [None]
    assert (records.valid(), records.reports()) == (["A 2 final", "A 3 final"], [["3", "2"]])


@pytest.mark.parametrize(
    ("newer", "report", "older", "expected"),
    [
        ("C", "C", "C", ["A new corrected"]),
        ("D", "C", "C", []),
        ("F", "C", "F", ["A new final"]),
        ("F", "C", "C", ["A new final"]),
        ("X", "X", "F", ["A new cancelled"]),
        ("P", "P", "P", ["A new preliminary"]),
        ("F", "F", "C", ["A old corrected"]),  # the sender's clock was set back
    ],
)
def test_an_older_message_does_not_undo_a_newer_one(
    newer: str, report: str, older: str, expected: list[str]
) -> None:
    assert after(oru(obx("new", newer), obr={25: report}, sent=5), oru(obx("old", older))).valid() == expected


def test_an_original_may_arrive_after_its_corrected_time() -> None:
    correction = oru(obx("2", "C"), at=MONDAY_LATER, sent=5)
    assert after(correction, oru(obx("1"))).valid() == ["A 2 corrected"]
    records = after(oru(obx("0"), at=MONDAY_LATER), correction, oru(obx("1")))
    assert records.valid() == ["A 1 final", "A 2 corrected"]


@pytest.mark.parametrize("service", [[], ["OBR|1|P1||E"]])
def test_an_older_order_does_not_undo_its_cancellation(service: list[str]) -> None:
    records = after(order(5, "ORC|CA|P1", *service), order(0, "ORC|NW|P1", "OBR|1|P1||E"))
    assert {request["status"] for request in records.resources_of_type("ServiceRequest")} == {"revoked"}


def test_a_legacy_series_without_times_is_corrected_only_where_the_point_is_known() -> None:
    records = after(oru(point("1", "F", DAY), point("2", "F", DAY), at=DAY, old=True))
    correction = point("3", "C", MONDAY_LATER)
    assert "without a time of day" in str(records.send(oru(correction)))
    assert records.valid() == ["A 1 final", "A 2 final"]
    assert records.send(oru(point("1", "F", MONDAY), correction)) == [None]
    assert records.valid() == ["A 1 final", "A 3 corrected"]


def test_a_time_that_is_added_on_the_server_resolves_a_legacy_series() -> None:
    records = after(oru(point("1", "F", DAY), point("2", "F", DAY), at=DAY, old=True))
    records.resources_of_type("Observation")[1]["effectiveDateTime"] = "2020-01-06T07:55:00+01:00"
    assert records.send(oru(point("3", "C", MONDAY_LATER))) == [None]
    assert records.valid() == ["A 1 final", "A 3 corrected"]


@pytest.mark.parametrize("status", ["F", "C"])
def test_new_value_for_date_only_legacy_result_is_dead_lettered(status: str) -> None:
    (rejection,) = after(oru(obx("1", status), at=DAY, old=True)).send(oru(obx("2")))
    assert "without a time of day" in str(rejection)


def test_the_original_does_not_undo_a_legacy_correction() -> None:
    assert after(oru(obx("2", "C"), old=True), oru(obx("1"))).valid() == ["A 2 corrected"]


@pytest.mark.parametrize("old", [False, True])
@pytest.mark.parametrize(("first", "second"), [("F", "C"), ("P", "F")])
def test_a_later_version_may_add_the_filler_number(old: bool, first: str, second: str) -> None:
    records = after(oru(obx("1", first), obr={2: "P1", 3: ""}, old=old), oru(obx("2", second), obr={2: "P1"}))
    assert (len(records.resources_of_type("Observation")), records.reports()) == (1, [["2"]])


@pytest.mark.parametrize("old", [False, True])
@pytest.mark.parametrize(("first", "second", "count"), [("", "1", 1), ("1", "", 1), ("", "2", 2)])
def test_a_correction_may_add_or_omit_the_first_sub_id(
    old: bool, first: str, second: str, count: int
) -> None:
    original = oru(obx("1", more={2: "ST", 4: first}), old=old)
    assert len(after(original, oru(obx("2", "C", more={2: "ST", 4: second}))).valid()) == count


@pytest.mark.parametrize("at", [MONDAY, "", FRIDAY])
def test_cancelled_report_without_results_cancels_its_earlier_results(at: str) -> None:
    records = after(oru(obx("1"), obx("2", code="NA")), oru(at=at, obr={25: "X"}, sent=1))
    assert records.valid() == ["A 1 cancelled", "A 2 cancelled"]


@pytest.mark.parametrize("step", [1, -1])
def test_a_final_value_verifies_an_equal_one_with_another_time(step: int) -> None:
    messages = oru(point("1", "R", MONDAY)), oru(point("1", "F", FRIDAY), sent=1)
    assert after(*messages[::step]).valid() == ["A 1 final"]


def test_a_late_withdrawal_of_another_value_leaves_the_newer_result() -> None:
    assert after(oru(obx("1")), oru(obx("2"), sent=2), oru(obx("1", "D"), sent=1)).valid() == ["A 2 final"]
