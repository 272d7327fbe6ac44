"""Only a correction changes a final result (HL7 table 0085), so a later "pending" does not."""

from __future__ import annotations

from itertools import permutations

import pytest

from tests.drivers.fhir.results.result_messages import after, obx, oru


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
