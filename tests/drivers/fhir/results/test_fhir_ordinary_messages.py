"""Ordinary messages reach the server, and those that cannot say how to settle them."""

from __future__ import annotations

import re

import pytest
import yaml

from drivers.fhir.results import lateness
from drivers.fhir.updates.event_times import part_hash
from gateway.core.documents.document import Document
from gateway.pipeline.translate.documents.document_zone import SourceZone
from tests.drivers.fhir.results.result_messages import MONDAY, after, header, obx, oru
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import bundle, errors_in, resources, translator
from tests.drivers.hl7.editing_rig import edit

pytestmark = pytest.mark.slow

PID, BAD = "PID|||A^^^CLINIC", "20209999"


def omitted(name, type_, *lines):
    """Return the malformed times that a map leaves out of a message, whose result must be valid."""
    texts = set()
    data = "\r".join([header(type_), *lines]).encode()
    zone = SourceZone(on_malformed=texts.add)
    (written,) = translator(f"hl7/{name}-to-fhir").forward(Document.of("hl7v2", data), zone)
    assert errors_in(written.document.data) == []
    return texts


def order(minute, *lines):
    return bundle("hl7/orm-to-fhir", header("ORM^O01", minute), PID, *lines)


def orders(records):
    return [
        (service["code"]["coding"][0]["code"], service["status"])
        for service in records.resources_of_type("ServiceRequest")
    ]


@pytest.mark.parametrize(
    ("name", "type_", "lines"),
    [
        ("adt", "ADT^A01", [PID, segment("PV1", {19: "V", 44: BAD})]),
        ("adt", "ADT^A03", [PID, segment("PV1", {19: "V", 45: BAD})]),
        ("adt", "ADT^A08", [segment("PID", {3: "A", 29: BAD, 30: "Y"})]),
        ("orm", "ORM^O01", [PID, f"ORC|NW|P1|||||^^^{BAD}", "OBR|1|P1||K"]),
        ("oru", "ORU^R01", [PID, "OBR|1||17|K", segment("SPM", {2: "S", 18: BAD})]),
    ],
)
def test_a_malformed_time_is_left_out_and_counted(name, type_, lines):
    assert omitted(name, type_, *lines) == {BAD}


@pytest.mark.parametrize(
    ("field", "lines"),
    [
        ("PID-7", [segment("PID", {3: "A", 7: BAD})]),
        ("PV1-44", [PID, segment("PV1", {44: BAD})]),
        ("OBR-7", [PID, segment("OBR", {3: "17", 7: BAD})]),
        ("OBX-14", [PID, "OBR|1||17|K", obx("1", more={14: BAD})]),
        ("SPM-17", [PID, "OBR|1||17|K", segment("SPM", {17: BAD})]),
    ],
)
def test_a_malformed_time_that_identifies_or_dates_something_is_rejected(field, lines):
    with pytest.raises(ValueError, match=field):
        omitted("oru", "ORU^R01", *lines)


def test_a_malformed_time_neither_ends_a_visit_nor_hides_a_death():
    pid, pv1 = segment("PID", {3: "A", 29: BAD, 30: "Y"}), segment("PV1", {2: "I", 19: "V", 45: BAD})
    transaction = bundle("hl7/adt-to-fhir", header("ADT^A08"), pid, pv1)
    assert resources(transaction, "Patient")[0]["deceasedBoolean"] is True
    assert resources(transaction, "Encounter")[0]["status"] == "in-progress"


def test_valid_utf_8_needs_no_character_set():
    lines = [header("ADT^A08"), f"{PID}||Müller"]
    assert resources(bundle("hl7/adt-to-fhir", *lines), "Patient")[0]["name"][0]["family"] == "Müller"
    edited = edit("\r".join(lines).encode(), {"when": {"PID-5": "Müller"}, "set": {"PID-6": "Größe"}})
    assert edited.decode().rstrip().endswith("Müller|Größe")
    with pytest.raises(ValueError, match="MSH-18"):
        translator("hl7/adt-to-fhir").forward(Document.of("hl7v2", "\r".join(lines).encode("latin-1")))


@pytest.mark.parametrize("orc", ["P2^HIS|F1^LAB", "P1^HIS|F2^LAB", "P1^RIS|F1^LAB", "P1^HIS|F1^RIS"])
def test_contradicting_order_numbers_name_the_edit_that_settles_them(orc):
    lines = [header("ORU^R01"), PID, *[f"ORC|RE|{orc}", "OBR|1|P1^HIS|F1^LAB|K"] * 2]
    with pytest.raises(ValueError, match="add the edit") as raised:
        bundle("hl7/oru-to-fhir", *lines)
    step = yaml.safe_load(re.search(r"\{.*\}", str(raised.value))[0])
    edited = edit("\r".join(lines).encode(), step).decode().splitlines()
    report = resources(bundle("hl7/oru-to-fhir", *edited), "DiagnosticReport")[0]
    assert [number["value"] for number in report["identifier"][:2]] == ["P1", "F1"]


def test_a_cancellation_with_another_code_ends_the_only_service():
    messages = order(0, "ORC|NW|P1", "OBR|1|P1||K"), order(1, "ORC|OC|P1", "OBR|1|P1||LAB17")
    assert orders(after(*messages, *messages)) == [("K", "revoked")]
    records = after(order(0, "ORC|NW|P1", "OBR|1|P1||K", "ORC|NW|P1", "OBR|2|P1||NA"))
    assert "that the stored order with this number lacks" in str(records.send(messages[1]))


@pytest.mark.parametrize("is_order_late", [False, True])
@pytest.mark.parametrize(("orc", "status"), [("RE|P1|17||CM", "completed"), ("OC|P1|17", "revoked")])
def test_a_result_ends_its_order(orc, status, is_order_late):
    placed = order(0, "ORC|NW|P1", "OBR|1|P1||K", "NTE|1||fasting")
    result = bundle("hl7/oru-to-fhir", header("ORU^R01", 5), PID, f"ORC|{orc}", "OBR|1|P1|17|K", obx("1"))
    records = after(result, placed) if is_order_late else after(placed, result, placed)
    assert orders(records) == [("K", status)]
    assert records.resources_of_type("ServiceRequest")[0]["note"] == [{"text": "fasting"}]


def whole(minute, *lines, at=MONDAY, status="F"):
    request = segment("OBR", {3: "17", 4: "E", 7: at, 25: status})
    head = header("ORU^R01", minute)
    return bundle("hl7/oru-to-fhir", head, PID, request, *lines, declared=("whole_reports",))


def test_a_retried_whole_report_adds_nothing_to_a_newer_one():
    records = after(whole(5, obx("2", "C"), status="C"), whole(0, obx("1"), obx("9", code="NA")))
    assert records.valid() == ["A 2 corrected"]


def test_a_whole_report_that_is_retried_after_its_cancellation_is_cancelled():
    records = after(whole(5, at="", status="X"), whole(0, obx("1")))
    assert (records.valid(), records.reports()) == (["A 1 cancelled"], [["1"]])


@pytest.mark.parametrize("line", [obx("", "U"), obx("1", "U"), obx("", "F"), obx("", "D"), obx("late", "B")])
def test_a_status_or_an_addendum_withdraws_nothing(line):
    first = whole(0, "NTE|1||Comment", obx("1"), obx("2", code="NA"))
    records = after(first, whole(1, line))
    assert "A 2 final" in records.valid()
    assert ("1" in records.reports()[0], records.resources_of_type("DiagnosticReport")[0]["conclusion"]) == (
        True,
        "Comment",
    )


@pytest.mark.parametrize("statuses", ["FC", "CC", "CCC"])
def test_an_addendum_that_is_marked_as_a_correction_keeps_the_earlier_ones(statuses):
    addenda = [
        whole(minute, obx(f"Added {minute}", status, "&ADT"), status="C")
        for minute, status in enumerate(statuses, 1)
    ]
    records = after(whole(0, obx("Findings", code="&GDT")), *addenda, *addenda)
    assert records.reports() == [["Findings", "Added 1", "Added 2", "Added 3"][: len(statuses) + 1]]


VERSIONS = {
    "P": ("No growth", obx("none", "P"), "P"),
    "F": ("S. aureus\\.br\\Sensitive", obx("growth"), "F"),
    "f": ("", obx("growth"), "F"),
    "C": ("MRSA", obx("resistant", "C"), "C"),
    "U": ("", obx("", "U"), "F"),
    "A": ("Phoned", obx("one", code="&ADT"), "F"),
    "B": ("Faxed", obx("two", code="&ADT"), "F"),
}


@pytest.mark.parametrize(
    ("sent", "arrived", "conclusion"),
    [
        ("FA", "AF", "S. aureus|Sensitive|Phoned"),
        ("PFU", "PUF", "S. aureus|Sensitive"),
        ("PfU", "PUf", ""),
        ("PFAB", "PABF", "S. aureus|Sensitive|Phoned|Faxed"),
        ("PFA", "AFP", "S. aureus|Sensitive|Phoned"),
        ("PFAU", "PUAF", "S. aureus|Sensitive|Phoned"),
        ("FACB", "FABC", "MRSA|Phoned|Faxed"),
        ("FAB", "BAF", "S. aureus|Sensitive|Phoned|Faxed"),
        ("FCA", "AFC", "MRSA|Phoned"),
        ("FCA", "CAF", "MRSA|Phoned"),
    ],
)
def test_a_report_that_is_retried_after_additions_supplies_its_conclusion(sent, arrived, conclusion):
    def message(name):
        comment, line, status = VERSIONS[name]
        return oru(*[f"NTE|1||{comment}"] * bool(comment), line, obr={25: status}, sent=sent.index(name))

    records = after()
    for names in (arrived, sent):
        assert not any(records.send(*map(message, names)))
        (report,) = records.resources_of_type("DiagnosticReport")
        assert report.get("conclusion", "").replace("\n", "|") == conclusion


def test_a_report_that_is_retried_after_many_long_addenda_supplies_its_conclusion():
    comments = ["\\.br\\".join([f"Added {number}"] * 30) for number in range(6)]
    addenda = [oru(f"NTE|1||{text}", obx(text, code="&ADT"), sent=n) for n, text in enumerate(comments, 2)]
    draft = oru("NTE|1||No growth", obx("none", "P"), obr={25: "P"})
    records = after(draft, *addenda, oru("NTE|1||MRSA", obx("growth"), obr={25: "F"}, sent=1))
    (report,) = records.resources_of_type("DiagnosticReport")
    assert report["conclusion"].split("\n")[::30] == ["MRSA", *(f"Added {number}" for number in range(6))]


def test_the_times_of_a_report_have_distinct_keys():
    names = [lateness._LAST, lateness._CORRECTED, lateness._NO_ORIGINAL, lateness._FINALISED, lateness._WHOLE]
    names += [lateness._CONCLUDED, lateness._ADDED, lateness._STATED, lateness._COMPLETE, lateness._OMITTED]
    names += [lateness._PROVISIONAL, lateness._UNVERIFIED, lateness._REPEATABLE, lateness._RELEASED]
    names += [lateness._ENDED, lateness._CANCELLED]
    assert len(set(map(part_hash, names))) == len(names)
