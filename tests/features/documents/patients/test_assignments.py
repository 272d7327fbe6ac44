"""Tests of the assignment of devices to patients over time, by ADT messages and by bedside staff."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from gateway.core.documents.patients import Patient
from gateway.core.errors import StorageError
from gateway.disk.state_directory import PATIENTS
from tests.features.documents.patients.ward import NOON, S, Ward


@pytest.fixture
def ward(tmp_path: Path) -> Ward:
    return Ward(tmp_path)


def test_an_admission_a_transfer_and_a_discharge(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^3^A^CLINIC", at=10)
    ward.adt("A02", "1", "ICU^4", at=20)
    ward.adt("A03", "1", at=30)
    assert [ward.patient_number("monitor-3", at) for at in (9.9, 10, 19.9, 20, 40)] == ["", "1", "1", "", ""]
    assert [ward.patient_number("monitor-4", at) for at in (19.9, 20, 29.9, 30)] == ["", "1", "1", ""]
    assert ward.patient_number("pump-3a", 15) == "1"
    assert ward.patient_number("pump-9", 15) == ""


def test_new_patient_in_a_bed_ends_the_previous_assignment(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A01", "2", "ICU^4", at=20)  # the first patient's discharge never arrived
    assert [ward.patient_number("monitor-4", at) for at in (15, 25)] == ["1", "2"]
    ward.adt("A03", "1", at=30)
    assert ward.patient_number("monitor-4", 35) == "2"


def test_cancelled_messages_undo_what_they_cancel(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A03", "1", at=20)
    ward.adt("A13", "1", "ICU^4", at=30)
    assert [ward.patient_number("monitor-4", at) for at in (15, 25, 35)] == ["1", "1", "1"]
    ward.adt("A02", "1", "ICU^3^A", at=40)
    ward.adt("A12", "1", "ICU^4", at=50)
    assert ward.patient_number("monitor-4", 45) == "1"
    assert ward.patient_number("monitor-3", 55) == ""
    ward.adt("A11", "1", at=60)
    assert ward.patient_number("monitor-4", 65) == ""


def test_a_number_is_not_cut_at_an_ampersand(ward: Ward) -> None:
    ward.adt("A01", "12&3", "ICU^3^A" + "|" * 16 + "V&1", at=10)
    ward.adt("A01", "12&4", "ICU^4", at=20)  # another patient, and no transfer
    assert [ward.patient_number(device, 25) for device in ("monitor-3", "monitor-4")] == ["12&3", "12&4"]
    patient = ward.register.patient_of("monitor-3", NOON + 25 * S)
    assert patient is not None
    assert patient.visit == "V&1"
    ward.adt("A40", "9&&", at=30, rest="MRG|7^^^CLINIC~12&4^^^CLINIC\r")  # the ends of 9&& are padding
    ward.adt("A03", "12\\T\\3", at=40)
    assert [ward.patient_number(device, 45) for device in ("monitor-3", "monitor-4")] == ["", "9"]


def test_merge_ignores_the_same_number_from_another_hospital(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A40", "9", at=20, rest="MRG|1^^^NORTH\r")
    assert ward.patient_number("monitor-4", 25) == "1"
    ward.adt("A40", "9", at=30, rest="MRG|1^^^CLINIC\r")
    assert [ward.patient_number("monitor-4", at) for at in (15, 35)] == ["9", "9"]


def test_a_message_may_merge_several_patients_and_numbers(ward: Ward) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    ward.adt("A01", "2", "ICU^3^A", at=10)
    ward.adt("A40", "8", at=20, rest="MRG|7^^^CLINIC~1^^^CLINIC\rPID|||9^^^CLINIC\rMRG|2^^^CLINIC\r")
    assert [ward.patient_number(device, 25) for device in ("monitor-4", "monitor-3")] == ["8", "9"]
    ward.adt("A47", "80", at=30, rest="MRG|8^^^CLINIC\r")
    assert [ward.patient_number("monitor-4", at) for at in (15, 35)] == ["80", "80"]


@pytest.mark.parametrize("assign", ["adt", "confirmed"])
def test_patients_who_swap_beds_are_unassigned_from_their_devices(tmp_path: Path, assign: str) -> None:
    ward = Ward(tmp_path, assign)
    for number, bed, device in (("1", "ICU^4", "monitor-4"), ("2", "ICU^3^A", "monitor-3")):
        ward.adt("A01", number, bed, at=10)
        ward.register.assignments.assign(device, ward.register.patient_in(bed), NOON + 10 * S, by="anna")
    ward.adt("A17", "1", "ICU^3^A", at=20, rest="PID|||2^^^CLINIC\rPV1||I|ICU^4\r")
    beds = [ward.register.patient_in(bed).number for bed in ("ICU^4", "ICU^3^A")]
    assert beds == ["2", "1"]
    after = ["2", "1"] if assign == "adt" else ["", ""]  # until staff confirm it
    assert [ward.patient_number(device, 25) for device in ("monitor-4", "monitor-3")] == after


def test_leave_of_absence_suspends_the_assignment(ward: Ward) -> None:
    ward.adt("A06", "1", "ICU^4", at=10)
    ward.adt("A21", "1", "ICU^4", at=20)
    ward.adt("A22", "1", "ICU^4", at=30)
    assert [ward.patient_number("monitor-4", at) for at in (15, 25, 35)] == ["1", "", "1"]


def test_in_confirmed_mode_staff_assign_and_adt_only_unassigns(tmp_path: Path) -> None:
    ward = Ward(tmp_path, "confirmed")
    ward.adt("A01", "1", "ICU^4", at=10)
    assert ward.patient_number("monitor-4", 15) == ""
    patient = ward.register.patient_in("ICU^4")
    assert patient is not None
    ward.register.assignments.assign("monitor-4", patient, NOON + 20 * S, by="anna")
    assert [ward.patient_number("monitor-4", at) for at in (19, 21)] == ["", "1"]
    ward.adt("A01", "2", "ICU^4", at=30)
    assert ward.patient_number("monitor-4", 31) == ""


@pytest.mark.parametrize("authority", ["CLINIC", ""])  # staff may enter only the number
@pytest.mark.parametrize("is_admitted", [True, False])  # elsewhere, or before the gateway was installed
@pytest.mark.parametrize("event", ["A02", "A03"])
def test_transfer_or_discharge_ends_an_assignment_confirmed_at_another_bed(
    tmp_path: Path, event: str, is_admitted: bool, authority: str
) -> None:
    ward = Ward(tmp_path, "confirmed")
    if is_admitted:
        ward.adt("A01", "1", "ICU^3^A", at=10)
    patient = Patient(number="1", authority=authority)
    ward.register.assignments.assign("monitor-4", patient, NOON + 20 * S, by="anna")
    ward.adt("A02", "1", "ICU", at=30)  # a less specific location
    ward.adt(event, "2", "SURGERY^1", at=40)
    assert ward.patient_number("monitor-4", 45) == "1"
    ward.adt(event, "1", "SURGERY^1", at=50)
    assert [ward.patient_number("monitor-4", at) for at in (49, 51)] == ["1", ""]


def test_late_transfer_message_does_not_end_a_newer_confirmation(tmp_path: Path) -> None:
    ward = Ward(tmp_path, "confirmed")
    ward.register.assignments.assign(
        "monitor-4", Patient(number="1", authority="CLINIC"), NOON + 30 * S, by="anna"
    )
    ward.adt("A02", "1", "ICU^3^A", at=20)
    assert ward.patient_number("monitor-4", 35) == "1"


def test_message_without_a_time_zone_takes_effect_on_arrival(ward: Ward) -> None:
    message = b"MSH|^~\\&|HIS|WARD|||20260101||ADT^A01|C|P|2.5\rPID|||1\rPV1||I|ICU^4\r"
    ward.clock.now_wall_ns = NOON + 50 * S
    asyncio.run(ward.register.apply_message(message))
    assert [ward.patient_number("monitor-4", at) for at in (49, 50)] == ["", "1"]


def test_assignments_survive_a_restart_and_damage_is_reported(ward: Ward, tmp_path: Path) -> None:
    ward.adt("A01", "1", "ICU^4", at=10)
    reopened = ward.open_register()
    assert reopened.patient_of("monitor-4", NOON + 15 * S) == ward.register.patient_of(
        "monitor-4", NOON + 15 * S
    )
    assert "DOE" not in repr(reopened.assignments.all())
    (tmp_path / PATIENTS).write_bytes(b"half")
    with pytest.raises(StorageError, match="corrupt"):
        ward.open_register()


def test_authority_without_a_name_is_matched_by_its_identifier(ward: Ward) -> None:
    for number, bed in (("1^^^&1.2.3&ISO", "ICU^4"), ("1^^^&1.2.4&ISO", "ICU^3^A")):
        ward.adt("A01", f"{number}^^^", bed, at=10)
    assert [ward.patient_number(device, 15) for device in ("monitor-4", "monitor-3")] == ["1", "1"]
    ward.adt("A03", "1^^^&1.2.4&ISO^^^", at=20)
    assert [ward.patient_number(device, 25) for device in ("monitor-4", "monitor-3")] == ["1", ""]


def test_patient_stored_by_the_first_version_can_be_discharged(ward: Ward) -> None:
    ward.register.beds.patients["ICU^4"] = patient = Patient(number="1", authority="WARD")
    ward.register.assignments.assign("monitor-4", patient, NOON, by="ADT^A01")
    ward.adt("A03", "1^^^&1.2.3&ISO^^^", at=20)
    assert [ward.patient_number("monitor-4", at) for at in (15, 25)] == ["1", ""]


def test_patient_identity_is_the_number_and_its_authority() -> None:
    assert Patient(number="1", authority="A", family="X").is_same(Patient(number="1", authority="A"))
    assert not Patient(number="1", authority="A").is_same(Patient(number="1", authority="B"))
    assert msgspec.json.decode(msgspec.json.encode(Patient(number="1")), type=Patient) == Patient(number="1")
