"""Tests for converting orders into worklist entries and for the life cycle of those entries."""

from __future__ import annotations

from pathlib import Path

import pytest

from drivers.dicom.worklist.attributes import KNOWN, STATE, STUDY
from drivers.dicom.worklist.match import is_match
from drivers.dicom.worklist.orders import EntryReader, merge_steps
from drivers.dicom.worklist.store import COMPLETED, DISCONTINUED, SCHEDULED, STARTED, Message, Worklist
from drivers.hl7.documents import KIND
from gateway.core.orders import OrderControl
from tests.drivers.dicom.scenarios.worklist import order
from tests.system.waiting import ROOT

DAY_S = 86400.0


def entries(message: str, **paths: tuple[str, ...]) -> list[dict]:
    reader = EntryReader(KIND, paths)
    return merge_steps([reader.read(step.part) for step in KIND.orders(message.encode())])


def message(number: int, order: str = "CLINIC 1", keep_s: float = DAY_S) -> Message:
    return Message(order, (1, number), keep_s)


@pytest.mark.parametrize(
    ("control", "status", "expected"),
    [("NW", "", "enter"), ("RO", "", "enter"), ("XO", "", "change"), ("XO", "CM", "complete"),
     ("SC", "CM", "complete"), ("SC", "DC", "cancel"), ("CA", "", "cancel"), ("DC", "", "cancel")],
)  # fmt: skip
def test_order_control_and_status_map_to_an_action(control: str, status: str, expected: str) -> None:
    (step,) = KIND.orders(order(1, control, status=status).encode())
    assert (step.control, step.order) == (OrderControl(expected), "CLINIC 1")


def test_irrelevant_status_and_other_messages_are_ignored() -> None:
    assert KIND.orders(order(1, "SC", status="IP").encode()) == []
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


def test_entry_life_cycle(tmp_path: Path) -> None:
    worklist = Worklist(tmp_path)
    worklist.enter(message(1), entries(order(1)), is_new=True)

    def states() -> list[str]:
        return [entry[STATE] for entry in worklist.entries()]

    assert states() == [SCHEDULED]
    assert worklist.mark_started("1.9", [("1.2.3.1", "")], keep_s=DAY_S)
    assert not worklist.mark_started("1.9", [("1.2.3.1", "S1")], keep_s=DAY_S)
    assert states() == [STARTED]
    worklist.enter(message(2), entries(order(1, "XO")), is_new=False)
    assert states() == [STARTED]
    worklist.finish("1.9", DISCONTINUED)
    worklist.enter(message(3), entries(order(1, "XO")), is_new=False)
    assert states() == [SCHEDULED]
    worklist.end(message(4), is_completed=True)
    assert states() == [COMPLETED]
    worklist.end(message(5), is_completed=False)
    worklist.enter(message(1), entries(order(1)), is_new=True)  # resent manually
    assert states() == []
    worklist.close()


def test_generated_study_uid_is_kept_when_order_changes(tmp_path: Path) -> None:
    worklist, unnamed = Worklist(tmp_path), order(1).replace("ZDS|1.2.3.1", "ZDS|")
    worklist.enter(message(1), entries(unnamed), is_new=True)
    (generated,) = (entry[STUDY] for entry in worklist.entries())
    assert generated.startswith("2.25.")
    worklist.enter(message(2), entries(unnamed), is_new=False)
    assert [entry[STUDY] for entry in worklist.entries()] == [generated]
    worklist.close()


def test_order_number_of_another_patient_is_rejected(tmp_path: Path) -> None:
    worklist = Worklist(tmp_path)
    worklist.enter(message(1), entries(order(1)), is_new=True)
    other = entries(order(1).replace("PID|||1^", "PID|||2^"))
    with pytest.raises(ValueError, match="another patient"):
        worklist.enter(message(2), other, is_new=True)
    assert [entry["PatientID"] for entry in worklist.entries()] == ["1"]
    worklist.close()


def test_entries_expire(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    worklist = Worklist(tmp_path)
    worklist.enter(message(1), entries(order(1, time="202601310805")), is_new=True)
    worklist.enter(message(2, "CLINIC 2"), entries(order(2)), is_new=True)
    import time

    late = time.time() + 60 * DAY_S
    monkeypatch.setattr("drivers.dicom.worklist.store.time.time", lambda: late)
    assert [entry["PatientID"] for entry in worklist.entries()] == ["2"]  # not due until 2030
    worklist.close()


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
    manual = (ROOT / "drivers/dicom/README.md").read_text()
    for name, attribute in KNOWN.items():
        assert f"| `{name}` | {', '.join(f'`{path}`' for path in attribute.places)} |" in manual
