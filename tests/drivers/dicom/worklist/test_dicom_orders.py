"""Tests for converting orders into worklist entries, and for matching queries."""

from __future__ import annotations

import pytest

from drivers.dicom.worklist.attributes import KNOWN, START, START_TIME, STUDY
from drivers.dicom.worklist.match import is_entry_match, is_match
from drivers.dicom.worklist.orders import EntryReader, merge_steps
from drivers.hl7.documents import KIND
from gateway.core.documents.orders import OrderControl
from tests.drivers.dicom.scenarios.worklist import order
from tests.system.waiting import ROOT


def entries(message: str, **paths: tuple[str, ...]) -> list[dict]:
    reader = EntryReader(KIND, paths)
    return merge_steps([reader.read(step.part) for step in KIND.orders(message.encode())])


@pytest.mark.parametrize(
    ("control", "status", "expected"),
    [("NW", "", "enter"), ("RO", "", "enter"), ("XO", "", "change"), ("XO", "CM", "complete"),
     ("SC", "CM", "complete"), ("SC", "DC", "cancel"), ("CA", "", "cancel"), ("DC", "", "cancel")],
)  # fmt: skip
def test_order_control_and_status_map_to_an_action(control: str, status: str, expected: str) -> None:
    (step,) = KIND.orders(order(1, control, status=status).encode())
    assert (step.control, step.sender, step.order.placer.value) == (OrderControl(expected), "CLINIC", "1")


def test_other_messages_have_no_orders() -> None:
    assert KIND.orders(order(1).replace("ORM^O01", "ADT^A01").encode()) == ()


def test_steps_of_one_message_keep_their_own_segments() -> None:
    combined = order(1) + order(2).partition("ORC")[1] + order(2).partition("ORC")[2]
    assert [(entry["AccessionNumber"], entry[STUDY]) for entry in entries(combined)] == [
        ("A1", "1.2.3.1"),
        ("A2", "1.2.3.2"),
    ]
    shared = combined.replace("ZDS|1.2.3.1^RIS^Application^DICOM\r", "")
    # IHE: one ZDS after all orders
    assert [entry[STUDY] for entry in entries(shared)] == ["1.2.3.2", "1.2.3.2"]


def test_two_protocols_of_one_step_are_one_entry() -> None:
    first = order(1)
    request = next(line for line in first.split("\r") if line.startswith("OBR"))
    (entry,) = entries(first + request.replace("P1^Head without contrast", "P2^Head with contrast") + "\r")
    assert [code[0] for code in entry["ScheduledProtocolCodeSequence"]] == ["P1", "P2"]
    assert entry["ScheduledProcedureStepDescription"] == "Head without contrast, Head with contrast"
    with pytest.raises(ValueError, match="two modalities"):
        entries(first + request.replace("|CT|", "|MR|") + "\r")


def test_partial_birth_date_is_omitted_instead_of_rejected() -> None:
    (entry,) = entries(order(1).replace("19700101", "1970"))
    assert "PatientBirthDate" not in entry
    with pytest.raises(ValueError, match="no day at ORC-7"):
        entries(order(1, time="2030"))


def test_delimiters_in_a_name_do_not_split_it() -> None:
    (entry,) = entries(order(1, name="M\\S\\u=ster^Max\\E\\"))
    assert entry["PatientName"] == "M u ster^Max "


@pytest.mark.parametrize(
    ("dates", "times", "expected"),
    [("20300101-20300102", "200000-080000", "1/2300 2/0200"),
     ("20300101-20300103", "2000-2100", "1/2300 2/0200 2/0900 2/"),
     ("20300102-", "0800-", "2/0900"), ("-20300102", "-0800", "1/1900 1/2300 2/0200"),
     ("20300101", "1800-2000", "1/1900"), ("20300101-20300101", "1800-2000", "1/1900"),
     ("20300101-20300102", "0900", "2/0900")],
)  # fmt: skip
def test_date_and_time_ranges_form_one_period(dates: str, times: str, expected: str) -> None:
    keys = {START: dates, START_TIME: times}
    assert expected.split() == [
        start
        for start in ("1/1900", "1/2300", "2/0200", "2/0900", "2/")
        if is_entry_match(keys, {START: f"2030010{start[0]}", START_TIME: start[2:]})
    ]


@pytest.mark.parametrize(
    ("name", "asked", "value", "expected"),
    [("PatientName", "muster", "Muster^Max", False), ("PatientName", "muster*", "Muster^Max", True),
     ("PatientName", "山田*", "Yamada^Tarou=山田^太郎", True), ("PatientID", "a1", "A1", False),
     ("PatientID", "[A]1", "A1", False), ("PatientID", "*", "", True), ("PatientID", "1", "", False),
     ("ScheduledStationAETitle", "CT2", "CT1\\CT2", True), ("StudyInstanceUID", "1.2\\1.3", "1.3", True),
     ("ScheduledProcedureStepStartTime", "080000-090000", "0805", True),
     ("ScheduledProcedureStepStartTime", "080000-090000", "0901", False),
     ("ScheduledProcedureStepStartDate", "20300131", "20300131", True),
     ("ScheduledProcedureStepStartDate", "20300131-", "20300130", False),
     ("ScheduledProcedureStepStartTime", "0800-", "", False)],
)  # fmt: skip
def test_query_key_matching(name: str, asked: str, value: str, expected: bool) -> None:
    assert is_match(name, asked, value) is expected


def test_manual_lists_the_default_field_paths() -> None:
    manual = (ROOT / "docs/reference/hospital-tables.md").read_text()
    for name, attribute in KNOWN.items():
        assert f"| `{name}` | {', '.join(f'`{path}`' for path in attribute.places)} |" in manual
