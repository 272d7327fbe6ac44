"""Orders and reports are found by either number, with or without its authority, and never by a guess."""

from __future__ import annotations

import pytest

from tests.drivers.fhir.updates.identity_messages import History, message, order, result
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import bundle

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("placed", "cancelled", "is_same"),
    [
        ("P1^HIS", "P1", True),
        ("P1", "P1^HIS", True),
        ("P1", "P1", True),
        ("P1^HIS", "P1^HIS^1.2.3^ISO", True),
        ("P1^HIS", "P1^RIS", False),
        ("P1^HIS^1.2.3^ISO", "P1^HIS^1.2.4^ISO", False),
        ("P1^^1.2.3^ISO", "P1^^1.2.4^ISO", False),
        ("P1^^one^L", "P1^^two^L", False),
    ],
)
def test_authorities_of_an_order_number(placed, cancelled, is_same):
    history = History(order("NW", placed), order("CA", cancelled, sender="LAB"))
    assert history.orders() == (["K revoked"] if is_same else ["K active", "K revoked"])


def test_a_number_without_authority_needs_a_single_order_of_the_same_patient():
    history = History(order("NW", "P1^HIS"), order("NW", "P1^RIS"), order("CA", "P1", patient="A^^^OTHER"))
    assert history.orders() == ["K active", "K active", "K revoked"]
    for transaction in (order("CA", "P1"), order("CA", "P1", service=""), result("P1", "F1")):
        assert "found 2 orders" in history.rejection(transaction)


def test_a_report_links_its_filler_number_to_the_order():
    history = History(order("NW", "P1^HIS"), result("P1", "F1", sender="LAB"))
    history.accept(result("", "F1", status="C", sender="LAB"), order("CA", "", "F1", sender="LAB"))
    assert history.orders() == ["K revoked"]


@pytest.mark.parametrize("service", ["K", ""])
def test_filler_orders_of_one_placer_order_end_separately_or_together(service):
    two = message("O01", "ORC|NW|P1|F1", "OBR||||K", "ORC|NW|P1|F2", "OBR||||K")
    history = History(two, order("NW", "P1", "F3"), two, order("CA", "P1", "F2", service))
    assert history.orders() == ["K active", "K revoked", "K active"]
    history.accept(order("CA", "P1", "", service))
    assert history.orders() == ["K revoked"] * 3


def test_a_changed_service_replaces_the_old_one():
    placed = order("NW", "P1", "F1", "LEFT")
    history = History(placed, order("XO", "P1", "F1", "RIGHT", at=1), placed)
    assert history.orders() == ["RIGHT active"]
    assert "OBR-4" in history.rejection(order("SC", "P1", "F1", "LEFT", at=2))
    history.accept(order("XO", "P1", "F1", "LEFT", at=3), order("NW", "P1", "F1", "HIP", at=4))
    assert history.orders() == ["LEFT active", "HIP active"]
    assert "several services" in history.rejection(order("XO", "P1", "F1", "RIGHT", at=5))


def test_a_change_that_overtakes_its_order_does_not_leave_the_old_service_active():
    history = History(order("XO", "P1", "F1", "RIGHT", at=1))
    assert "newer" in history.rejection(order("NW", "P1", "F1", "LEFT"))


def test_a_replaced_order_is_revoked():
    replacement = message("O01", "ORC|RP|P1", "ORC|RO|P2", "OBR||||NA")
    assert History(order("NW", "P1"), replacement).orders() == ["K revoked", "NA active"]


def test_a_cancellation_that_contradicts_the_order_is_rejected():
    history = History(order("NW", "P1", "F1"))
    assert "contradict" in history.rejection(order("CA", "P2", "F1"))
    assert "OBR-4" in history.rejection(order("CA", "P1", "F1", "NA"))


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("|F1^LAB", "|F1"),
        ("|F1", "|F1^LAB"),
        ("P1^HIS|", "P1|"),
        ("P1^HIS|", "P1|F1"),
        ("P1^HIS|F1", "P1|F1"),
    ],
)
def test_a_correction_finds_its_result_with_or_without_the_authority(first, second):
    history = History(result(*first.split("|")), result(*second.split("|"), value="5", status="C"))
    assert (history.valid(), history.reports()) == (["A 5 corrected"], [["5"]])
    assert history.types_of("A") == ["DiagnosticReport", "Observation", "ServiceRequest", "Specimen"]


def test_the_sample_numbers_of_two_facilities_stay_apart():
    history = History(result("", "17", sender="EAST"), result("", "17", value="5", sender="WEST"))
    assert history.valid() == ["A 4 final", "A 5 final"]


@pytest.mark.parametrize(
    "obx", ["NM|K||~1||||||N", "ED|K||^^^Base64^JVBERi0=", "ED|K||^TEXT^^A^words", "ED|K||^AP^DOCX^Hex^4142"]
)
def test_unusual_values_give_valid_observations(obx):
    (observation,) = History(message("R01", f"OBX||{obx}")).resources_of_type("Observation")
    assert "dataAbsentReason" not in observation
    assert "component" in observation or observation["extension"][0]["valueAttachment"]["contentType"]


@pytest.mark.parametrize("control", ["CA", "XO"])
@pytest.mark.parametrize("patient", [[], ["PID|||B^^^HOSP"]])
def test_a_change_of_an_open_order_needs_its_patient(control, patient):
    header = "MSH|^~\\&|APP|CLINIC|||20200202090000+0100||ORM^O01|1|P|2.5"
    change = bundle("hl7/orm-to-fhir", header, *patient, f"ORC|{control}|P1^HIS", "OBR||||K")
    assert "open order with this number" in History(order("NW", "P1^HIS")).rejection(change)


def test_a_change_with_another_filler_number_adds_no_order():
    assert "another filler number" in History(order("NW", "P1", "F1")).rejection(order("XO", "P1", "F2"))


def imaging(control, *numbers, is_study=False, section="CT", at=0):
    lines = []
    for number in numbers:
        lines += [f"ORC|{control}|P1", segment("OBR", {4: "K", 18: "" if is_study else number, 24: section})]
        lines += [f"ZDS|1.{number}"] * is_study
    return message("O01", *lines, at=at)


@pytest.mark.parametrize("is_study", [False, True])
def test_a_second_imaging_procedure_does_not_replace_the_first(is_study):
    history = History(*[imaging("NW", "1", is_study=is_study)] * 2)
    for control in ("NW", "CA"):
        assert "OBR-18" in history.rejection(imaging(control, "2", is_study=is_study, at=1))
    history.accept(imaging("XO", "2", is_study=is_study, at=2), imaging("CA", "2", is_study=is_study, at=3))
    assert history.orders() == ["K revoked"]


@pytest.mark.parametrize("is_study", [False, True])
def test_imaging_procedures_of_one_message_end_separately(is_study):
    history = History(imaging("NW", "1", "2", is_study=is_study), imaging("CA", "2", is_study=is_study, at=1))
    assert history.orders() == ["K active", "K revoked"]


def test_the_placer_field_of_a_laboratory_identifies_nothing():
    history = History(imaging("NW", "1", section="CH"), imaging("CA", "2", section="CH"))
    assert history.orders() == ["K revoked"]
