"""Who had which device when, as ADT messages and people at the bed say it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.core.errors import StorageError
from gateway.core.patients import Patient
from gateway.disk.state_directory import PATIENTS
from tests.features.documents.patients.ward import NOON, S, Ward


@pytest.fixture
def ward(tmp_path: Path) -> Ward:
    return Ward(tmp_path)


def test_an_admission_a_transfer_and_a_discharge(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^3^A^CLINIC", at=10)
    ward.adt("A02", "1", "ICU^4", at=20)
    ward.adt("A03", "1", at=30)
    assert [ward.who("monitor-3", at) for at in (9.9, 10, 19.9, 20, 40)] == ["", "1", "1", "", ""]
    assert [ward.who("monitor-4", at) for at in (19.9, 20, 29.9, 30)] == ["", "1", "1", ""]
    assert ward.who("pump-3a", 15) == "1"
    assert ward.who("pump-9", 15) == ""


def test_the_next_patient_in_a_bed_ends_what_was_said_of_the_last_one(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A01", "2", "ICU^4", at=20)  # the discharge of the first one never came
    assert [ward.who("monitor-4", at) for at in (15, 25)] == ["1", "2"]
    ward.adt("A03", "1", at=30)
    assert ward.who("monitor-4", 35) == "2"


def test_cancelled_messages_undo_what_they_cancel(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A03", "1", at=20)
    ward.adt("A13", "1", "ICU^4", at=30)
    assert [ward.who("monitor-4", at) for at in (15, 25, 35)] == ["1", "1", "1"]
    ward.adt("A02", "1", "ICU^3^A", at=40)
    ward.adt("A12", "1", "ICU^4", at=50)
    assert ward.who("monitor-4", 45) == "1"
    assert ward.who("monitor-3", 55) == ""
    ward.adt("A11", "1", at=60)
    assert ward.who("monitor-4", 65) == ""


def test_a_merge_and_the_same_number_of_another_hospital(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A40", "9", at=20, rest="MRG|1^^^NORTH\r")
    assert ward.who("monitor-4", 25) == "1"
    ward.adt("A40", "9", at=30, rest="MRG|1^^^CLINIC\r")
    assert [ward.who("monitor-4", at) for at in (15, 35)] == ["9", "9"]


def test_a_message_may_merge_several_patients_and_numbers(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A01", "2", "ICU^3^A", at=10)
    ward.adt("A40", "8", at=20, rest="MRG|7^^^CLINIC~1^^^CLINIC\rPID|||9^^^CLINIC\rMRG|2^^^CLINIC\r")
    assert [ward.who(device, 25) for device in ("monitor-4", "monitor-3")] == ["8", "9"]
    ward.adt("A47", "80", at=30, rest="MRG|8^^^CLINIC\r")
    assert [ward.who("monitor-4", at) for at in (15, 35)] == ["80", "80"]


@pytest.mark.parametrize("assign", ["adt", "confirmed"])
def test_patients_who_swap_their_beds_leave_their_devices(tmp_path: Path, assign: str) -> None:
    ward = Ward(tmp_path, assign)
    for number, bed, device in (("1", "ICU^4", "monitor-4"), ("2", "ICU^3^A", "monitor-3")):
        ward.adt("A01", number, bed, at=10)
        ward.register.assignments.begin(device, ward.register.patient_in(bed), NOON + 10 * S, by="anna")
    ward.adt("A17", "1", "ICU^3^A", at=20, rest="PID|||2^^^CLINIC\rPV1||I|ICU^4\r")
    beds = [ward.register.patient_in(bed).number for bed in ("ICU^4", "ICU^3^A")]
    assert beds == ["2", "1"]
    after = ["2", "1"] if assign == "adt" else ["", ""]  # until somebody confirms it
    assert [ward.who(device, 25) for device in ("monitor-4", "monitor-3")] == after


def test_a_leave_of_absence_ends_what_devices_measure(ward: Ward) -> None:
    ward.adt("A06", "1", "ICU^4", at=10)
    ward.adt("A21", "1", "ICU^4", at=20)
    ward.adt("A22", "1", "ICU^4", at=30)
    assert [ward.who("monitor-4", at) for at in (15, 25, 35)] == ["1", "", "1"]


def test_without_adt_only_people_assign_and_messages_end_it(tmp_path: Path) -> None:
    ward = Ward(tmp_path, "confirmed")
    ward.adt("A01", "1", "ICU^4", at=10)
    assert ward.who("monitor-4", 15) == ""
    patient = ward.register.patient_in("ICU^4")
    assert patient is not None
    ward.register.assignments.begin("monitor-4", patient, NOON + 20 * S, by="anna")
    assert [ward.who("monitor-4", at) for at in (19, 21)] == ["", "1"]
    ward.adt("A01", "2", "ICU^4", at=30)
    assert ward.who("monitor-4", 31) == ""


@pytest.mark.parametrize("authority", ["CLINIC", ""])  # people may name the number alone
@pytest.mark.parametrize("is_admitted", [True, False])  # elsewhere; or before the gateway was there
@pytest.mark.parametrize("event", ["A02", "A03"])
def test_who_leaves_leaves_a_device_that_was_confirmed_at_another_bed(
    tmp_path: Path, event: str, is_admitted: bool, authority: str
) -> None:
    ward = Ward(tmp_path, "confirmed")
    if is_admitted:
        ward.adt("A01", "1", "ICU^3^A", at=10)
    patient = Patient(number="1", authority=authority)
    ward.register.assignments.begin("monitor-4", patient, NOON + 20 * S, by="anna")
    ward.adt("A02", "1", "ICU", at=30)  # says less of the bed
    ward.adt(event, "2", "SURGERY^1", at=40)
    assert ward.who("monitor-4", 45) == "1"
    ward.adt(event, "1", "SURGERY^1", at=50)
    assert [ward.who("monitor-4", at) for at in (49, 51)] == ["1", ""]


def test_a_transfer_that_is_told_late_ends_nothing_that_was_confirmed_since(tmp_path: Path) -> None:
    ward = Ward(tmp_path, "confirmed")
    ward.register.assignments.begin(
        "monitor-4", Patient(number="1", authority="CLINIC"), NOON + 30 * S, by="anna"
    )
    ward.adt("A02", "1", "ICU^3^A", at=20)
    assert ward.who("monitor-4", 35) == "1"


def test_a_message_without_a_zone_counts_when_it_comes(ward: Ward) -> None:
    message = b"MSH|^~\\&|HIS|WARD|||20260101||ADT^A01|C|P|2.5\rPID|||1\rPV1||I|ICU^4\r"
    ward.clock.now_wall_ns = NOON + 50 * S
    asyncio.run(ward.register.take(message))
    assert [ward.who("monitor-4", at) for at in (49, 50)] == ["", "1"]


def test_it_is_known_after_a_restart_and_damage_is_said(ward: Ward, tmp_path: Path) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    again = ward.opened()
    assert again.patient_of("monitor-4", NOON + 15 * S) == ward.register.patient_of(
        "monitor-4", NOON + 15 * S
    )
    assert "DOE" not in repr(again.assignments.all())
    (tmp_path / PATIENTS).write_bytes(b"half")
    with pytest.raises(StorageError, match="damaged"):
        ward.opened()


def test_an_authority_without_a_name_is_known_by_its_identifier(ward: Ward) -> None:
    for number, place in (("1^^^&1.2.3&ISO", "ICU^4"), ("1^^^&1.2.4&ISO", "ICU^3^A")):
        ward.adt("A01", f"{number}^^^", place, at=10)
    assert [ward.who(device, 15) for device in ("monitor-4", "monitor-3")] == ["1", "1"]
    ward.adt("A03", "1^^^&1.2.4&ISO^^^", at=20)
    assert [ward.who(device, 25) for device in ("monitor-4", "monitor-3")] == ["1", ""]


def test_somebody_whom_the_first_version_knew_by_the_sender_leaves(ward: Ward) -> None:
    ward.register.beds.patients["ICU^4"] = known = Patient(number="1", authority="WARD")
    ward.register.assignments.begin("monitor-4", known, NOON, by="ADT^A01")
    ward.adt("A03", "1^^^&1.2.3&ISO^^^", at=20)
    assert [ward.who("monitor-4", at) for at in (15, 25)] == ["1", ""]


def test_a_patient_is_a_number_with_its_authority() -> None:
    assert Patient(number="1", authority="A", family="X").is_same(Patient(number="1", authority="A"))
    assert not Patient(number="1", authority="A").is_same(Patient(number="1", authority="B"))
    assert msgspec.json.decode(msgspec.json.encode(Patient(number="1")), type=Patient) == Patient(number="1")
