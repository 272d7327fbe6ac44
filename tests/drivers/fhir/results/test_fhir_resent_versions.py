"""OBR-22 shows that a message with a new MSH-7 repeats an older version of its report."""

from __future__ import annotations

from typing import Any

import pytest

from drivers.fhir.results.groups import group_entries
from drivers.fhir.results.resent_versions import backdate
from drivers.fhir.updates.instructions import update_instructions, with_instructions
from tests.drivers.fhir.results.result_messages import MONDAY, MONDAY_LATER, after, obx, oru

EARLY, LATE = "202002010800+0100", "202002010810+0100"


def version(value: str, status: str, issued: str, sent: int, at: str = MONDAY) -> Any:
    return oru(obx(value, status), at=at, obr={22: issued, 25: status.replace("W", "C")}, sent=sent)


@pytest.mark.parametrize(
    ("old", "new", "at", "expected"),
    [
        ("F", "C", MONDAY, ["A 4.1 corrected"]),
        ("F", "C", MONDAY_LATER, ["A 4.1 corrected"]),
        ("P", "F", MONDAY, ["A 4.1 final"]),
        ("F", "W", MONDAY, []),
        ("F", "X", MONDAY, ["A 4.1 cancelled"]),
    ],
)
def test_a_resent_older_version_changes_nothing(old: str, new: str, at: str, expected: list[str]) -> None:
    records = after(version("6.8", old, EARLY, 0), version("4.1", new, LATE, 10, at))
    (before,) = records.resources_of_type("DiagnosticReport")
    assert records.send(version("6.8", old, EARLY, 20)) == [None]
    assert records.valid() == expected
    (report,) = records.resources_of_type("DiagnosticReport")
    assert (report["status"], report["issued"]) == (before["status"], before["issued"])


@pytest.mark.parametrize("status", ["C", "W", "X"])
def test_a_change_of_a_correction_with_an_older_time_is_dead_lettered(status: str) -> None:
    records = after(version("4.1", "C", LATE, 10))
    assert "older OBR-22" in str(records.send(version("5.0", status, EARLY, 20)))
    assert records.valid() == ["A 4.1 corrected"]
    assert records.send(version("5.0", status, EARLY, 0), version("4.1", "C", EARLY, 20)) == [None, None]
    assert records.send(version("5.0", status, "", 30)) == [None]
    assert "A 4.1 corrected" not in records.valid()


def test_an_older_time_still_advances_a_status_and_adds_a_result() -> None:
    other = oru(obx("140", code="NA"), obr={22: EARLY, 25: "F"}, sent=15)
    records = after(version("6.8", "F", LATE, 10), other, version("4.1", "C", EARLY, 20))
    assert records.valid() == ["A 140 final", "A 4.1 corrected"]


@pytest.mark.parametrize(
    "issued",
    ["", "20200201", "2020020108+0100", "202002010810+0100", "20200201081000+0100", "20200201000000+0100"],
)
def test_a_missing_or_less_precise_time_is_not_older(issued: str) -> None:
    records = after(version("4.1", "C", "20200201081030+0100", 11), version("5.0", "C", issued, 20))
    assert records.valid() == ["A 5.0 corrected"]


def test_a_stored_time_in_the_future_blocks_nothing() -> None:
    records = after(version("4.1", "C", "209902010800+0100", 10), version("5.0", "C", EARLY, 20))
    assert records.valid() == ["A 5.0 corrected"]


@pytest.mark.parametrize(("hour", "is_older"), [("02", False), ("05", True)])
def test_a_local_time_in_an_hour_that_may_repeat_is_not_older(hour: str, is_older: bool) -> None:
    (entry,) = [item for item in version("1", "C", EARLY, 0)["entry"] if "issued" in item["resource"]]
    entry["resource"]["issued"] = f"2019-10-27T{hour}:10:00+02:00"
    entry = with_instructions(entry, {**update_instructions(entry), "issued": [f"20191027{hour}10"]})
    (report,) = group_entries([entry])
    backdate(report, [{"issued": f"2019-10-27T{hour}:50:00+02:00"}])
    assert (report.backdated is not None) == is_older


@pytest.mark.parametrize(
    ("status", "reason"), [("F", "a stored correction"), ("C", "a correction has replaced")]
)
def test_a_resent_version_without_its_time_is_dead_lettered(status: str, reason: str) -> None:
    records = after(version("6.8", status, "", 0), version("4.1", "C", "", 10))
    assert reason in str(records.send(version("6.8", status, "", 20)))
    assert records.valid() == ["A 4.1 corrected"]
    assert records.send(version("6.8", "C", LATE, 30)) == [None]
    assert records.valid() == ["A 6.8 corrected"]


def test_a_resent_whole_report_without_its_time_is_dead_lettered() -> None:
    first, correction, again = (
        oru(obx(value, status), obr={25: status}, sent=sent, is_whole=True)
        for sent, (value, status) in enumerate(["1F", "2C", "1F"])
    )
    assert "a correction has replaced" in str(after(first, correction).send(again))


def test_a_correction_may_restore_the_original_value() -> None:
    records = after(version("6.8", "F", "", 0), version("4.1", "C", "", 10), version("6.8", "C", "", 20))
    assert records.valid() == ["A 6.8 corrected"]
