"""Only a correction changes a final result (HL7 table 0085), so a later "pending" does not."""

from __future__ import annotations

from itertools import permutations

import pytest

from tests.drivers.fhir.results.result_messages import MONDAY_LATER, after, obx, oru


@pytest.mark.parametrize("pending", ["I", "O", "P"])
@pytest.mark.parametrize(("code", "status"), [("F", "final"), ("C", "corrected")])
def test_a_pending_result_leaves_the_final_one(code: str, status: str, pending: str) -> None:
    final = oru(obx("6.8", code), obr={25: code})
    added = oru(obx("", pending), obx("120", code="NA"), obr={25: "P"}, sent=1)
    for messages in permutations([final, added]):
        records = after(*messages, *messages)
        assert records.valid() == ["A 120 final", f"A 6.8 {status}"]
        assert records.reports() == [["6.8", "120"]]


@pytest.mark.parametrize("placeholder", ["PENDING", '""'])
def test_the_placeholder_of_a_pending_result_replaces_no_final_value(placeholder: str) -> None:
    records = after(oru(obx("6.8"), obr={25: "F"}), oru(obx(placeholder, "I"), obr={25: "I"}, sent=1))
    assert records.valid() == ["A 6.8 final"]


def test_a_pending_result_leaves_all_lines_of_a_final_text() -> None:
    records = after(oru(obx("one"), obx("two")), oru(obx("", "I"), sent=1))
    assert records.valid() == ["A one final", "A two final"]


def test_a_cancelled_report_still_cancels_a_result_that_it_names_as_pending() -> None:
    records = after(oru(obx("6.8")), oru(obx("", "I"), obr={25: "X"}, sent=1))
    assert records.valid() == ["A 6.8 cancelled"]


@pytest.mark.parametrize("placeholder", ["PENDING", ""])
@pytest.mark.parametrize("is_whole", [False, True])
def test_a_pending_version_leaves_the_final_report(is_whole: bool, placeholder: str) -> None:
    final = oru(obx("6.8"), obx("120", code="NA"), obr={25: "F"}, is_whole=is_whole)
    records = after(final, oru(obx(placeholder, "I"), obr={25: "I"}, sent=1, is_whole=is_whole))
    assert records.valid() == ["A 120 final", "A 6.8 final"]
    assert [report["status"] for report in records.resources_of_type("DiagnosticReport")] == ["final"]


def test_an_added_pending_test_reopens_the_report() -> None:
    added = oru(obx("", "I"), obx("", "I", "NA"), obr={25: "I"}, sent=1)
    records = after(oru(obx("6.8"), obr={25: "F"}), added)
    assert records.valid() == ["A 6.8 final", "A None registered"]
    assert [report["status"] for report in records.resources_of_type("DiagnosticReport")] == ["registered"]


@pytest.mark.parametrize("is_whole", [False, True])
def test_a_pending_result_without_a_time_leaves_the_final_one(is_whole: bool) -> None:
    final = oru(obx("6.8", more={14: MONDAY_LATER}), obr={25: "F"}, is_whole=is_whole)
    added = oru(obx("", "I"), obx("120", code="NA"), obr={25: "P"}, sent=1, is_whole=is_whole)
    assert after(final, added).valid() == ["A 120 final", "A 6.8 final"]


@pytest.mark.parametrize("status", ["I", "P", "F", "U"])
def test_a_status_alone_does_not_revive_a_cancelled_value(status: str) -> None:
    cancelled = oru(obx("6.8"), obx("see note")), oru(obr={25: "X"}, sent=1)
    records = after(*cancelled, oru(obx("", status), obr={25: "P"}, sent=2))
    assert records.valid() == ["A 6.8 cancelled", "A see note cancelled"]
    assert records.send(oru(obx("4.1"), obx("redrawn"), obr={25: "F"}, sent=3)) == [None]
    assert records.valid() == ["A 4.1 final", "A redrawn final"]
