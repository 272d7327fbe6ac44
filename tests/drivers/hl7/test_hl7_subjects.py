"""Tests for reading what a message is about."""

from __future__ import annotations

import pytest

from drivers.hl7.documents import KIND
from drivers.hl7.identifiers import PATIENT_NUMBERS_MAX
from gateway.core.documents.clinical_identity import Identifier
from tests.support.declared_limits import reaches


def subjects(type_, segments):
    return KIND.subjects(f"MSH|^~\\&|APP|HOSP^1.2|||||{type_}|1 {segments}".replace(" ", "\r").encode())


def describe(subject):
    patients = [patient.identifiers[0] for patient in (subject.patient, subject.former_patient) if patient]
    numbers = (*patients, subject.visit, subject.former_visit, subject.order and subject.order.placer)
    texts = (
        subject.type.value,
        *(number.value for number in numbers if number),
        subject.procedure,
        subject.item,
    )
    return " ".join(filter(None, texts))


@pytest.mark.parametrize(
    ("type_", "segments", "expected"),
    [
        ("ADT^A01", f"PID|||1 PV1{'|' * 19}V", "patient 1 V, visit 1 V"),
        ("ADT", "EVN|A40 PID|||1 MRG|2 PID|||3 MRG|4", "patient 1 2, patient 3 4"),
        ("ADT^A45", "PID|||1 MRG|2||||V PV1| MRG|2||||W PV1|", "visit 1 2 V, visit 1 2 W"),
        ("ADT^A50", f"PID|||1 MRG|1||||V PV1{'|' * 19}W", "visit 1 W V"),
        ("ORM", "PID|||1 ORC|NW|P OBR||||A OBR||||B ORC|CA|Q", "order 1 P A, order 1 P B, order 1 Q"),
        (
            "ORU^R01",
            "PID|||1 ORC|RE|P OBR||||A OBX|||K OBR||Q||B OBX|||K|2",
            "result 1 P A K, result 1 Q B K^2",
        ),
        ("OUL^R22", "PID|||1 OBR||||A ORC|SC|P OBX|||K OBR||||B ORC|SC|Q", "result 1 P A K, result 1 Q B"),
        ("MDM^T10", f"PID|||1 TXA{'|' * 12}NEW|OLD", "report 1 NEW, report 1 OLD"),
        ("SIU^S12", "SCH|P|F PID|||1", "appointment 1 P F"),
        ("DFT^P03", "PID||1|||Müller no-segment", "mention 1"),
        ("ACK", "MSA|AA|1", ""),
    ],
)
def test_subjects(type_, segments, expected):
    assert ", ".join(map(describe, subjects(type_, segments))) == expected


def test_patient_number_without_an_authority_takes_the_sending_facility():
    (subject,) = subjects("ADT^A31", 'PID||7|1\\T\\2~""~3^^^&1.3&ISO^SS||DOE^JANE')
    assert subject.patient.identifiers == (Identifier("1&2", "HOSP", "1.2"), Identifier("3", "", "1.3", "SS"))
    assert (subject.patient.names, subject.other_numbers) == (("DOE JANE",), ("7",))


@reaches("drivers.hl7.identifiers.PATIENT_NUMBERS_MAX")
def test_numbers_of_a_patient_are_limited():
    (subject,) = subjects("ADT^A31", "PID|||" + "~".join(map(str, range(PATIENT_NUMBERS_MAX + 1))))
    assert len(subject.patient.identifiers) == PATIENT_NUMBERS_MAX
