"""Where messages can be read in two ways, no value is lost without a dead letter."""

from __future__ import annotations

from base64 import b64decode
from itertools import permutations, product

import pytest

from tests.drivers.fhir.results.result_messages import (
    MONDAY,
    PLACED,
    Records,
    after,
    at,
    header,
    message,
    obx,
    oru,
)
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import bundle

pytestmark = pytest.mark.slow

PID = "PID|||A^^^CLINIC"


def point(value, status, minute, *more, report="", is_released=False, sent=None):
    request = {22: at(minute if is_released else 50), 25: report or status}
    line = obx(value, status, more={2: "ST", 14: at(minute)})
    return oru(line, *more, obr=request, sent=minute if sent is None else sent)


@pytest.mark.parametrize("minute", [1, 2, 3])
@pytest.mark.parametrize(("status", "expected"), [("C", ["A 4 corrected"]), ("W", [])])
def test_a_correction_reaches_each_release_of_a_value(minute, status, expected):
    releases = [point("6", "F", number, is_released=True) for number in (1, 2)]
    line = obx("4", status, more={2: "ST", 14: at(minute)})
    correction = oru(line, obr={22: at(3), 25: "C"}, sent=3)
    assert after(*releases, correction, *releases).valid() == expected


def test_a_correction_leaves_the_equal_points_of_a_series():
    records = after(point("6", "F", 1), point("6", "F", 2), point("4", "C", 2, sent=3))
    assert records.valid() == ["A 4 corrected", "A 6 final"]


@pytest.mark.parametrize("type_", ["ST", "TX"])
@pytest.mark.parametrize("step", [1, -1])
def test_an_equal_point_stays_beside_a_pending_test(step, type_):
    first = oru(obx("5", more={2: type_, 14: at(1)}), obx("", "I", "CK"), obr={22: at(5), 25: "P"}, sent=5)
    second = oru(obx("5", more={2: type_, 14: at(6)}), obr={22: at(9), 25: "F"}, sent=9)
    assert after(*[first, second][::step]).valid() == ["A 5 final"] * 2


def test_a_point_without_a_value_does_not_cancel_the_previous_one():
    first, failed = point("5", "F", 1), point("", "X", 2, report="F")
    records = after(first)
    assert "next point of a series" in str(records.send(failed))
    assert records.send(point("", "X", 2, obx("5", more={2: "ST", 14: at(1)}), report="F")) == [None]
    assert records.valid() == after(failed, first).valid() == ["A 5 final", "A None cancelled"]


@pytest.mark.parametrize(("field", "status"), [*product(["OBX-14", "OBR-7"], "CD"), ("OBR-7", "X")])
def test_a_correction_that_overtakes_its_original_takes_no_other_value_unnoticed(field, status):
    def version(value, status, minute, sent):
        if field == "OBX-14":
            return point(value, status, minute, report="F", sent=sent)
        lines, report = ([], "X") if status == "X" else ([obx(value, status)], "F")
        return oru(*lines, at=at(minute), obr={25: report}, sent=sent)

    messages = version("5", "F", 1, 1), version("7", "F", 2, 2), version("8", status, 2, 3)
    for arrived in permutations(messages):
        records = Records()
        if reasons := list(filter(None, records.send(*arrived))):
            assert "has already replaced the value of 2020-02-01T07:01" in reasons[0]
            assert records.send(version("5", "F", 1, 4)) == [None]
        valid = [result for result in records.valid() if not result.endswith("cancelled")]
        assert valid == ["A 5 final", *["A 8 corrected"] * (status == "C")]


def service(code, value, status, minute):
    return oru(obx(value, status), obr={**PLACED, 4: code, 25: status}, sent=minute)


@pytest.mark.parametrize("step", [1, -1])
def test_a_draft_under_another_service_stays_with_a_note(step):
    records = after(*[service("CT1", "None", "P", 0), service("CT2", "Bleed", "F", 1)][::step] * 2)
    notes = {item["status"]: item.get("note", []) for item in records.resources_of_type("Observation")}
    assert (["CT2" in note["text"] for note in notes["preliminary"]], notes["final"]) == ([True], [])


def test_the_final_report_of_a_changed_order_replaces_the_draft():
    placed, changed = (
        message("ORM^O01", minute, f"ORC|{control}|P1|17", f"OBR||P1|17|{code}")
        for minute, control, code in ((0, "NW", "CT1"), (2, "XO", "CT2"))
    )
    records = after(placed, service("CT1", "None", "P", 1), changed, service("CT2", "Bleed", "F", 3))
    assert records.valid() == ["A Bleed final"]


@pytest.mark.diagonal
@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    ("type_", "lines", "status"),
    [
        ("ORM^O01", ["ORC|OC|P1|17", "OBR||P1|17|E"], "cancelled"),
        ("ORM^O01", ["ORC|CR|P1"], "cancelled"),
        ("ORU^R01", ["ORC|OC|P1|17", f"OBR||P1|17|E|||{MONDAY}"], "cancelled"),
        ("ORM^O01", ["ORC|OC|P1|17", "OBR||P1|17|OTHER", "ORC|SC|P1|17", "OBR||P1|17|E"], "preliminary"),
        ("ORM^O01", ["ORC|OD|P1|17"], "preliminary"),
        ("ORM^O01", ["ORC|CA|P1|17"], "preliminary"),
    ],
)
def test_the_laboratory_cancels_unfinished_results_with_their_order(type_, lines, status, step):
    placed = [message("ORM^O01", 0, "ORC|NW|P1|17", f"OBR||P1|17|{code}") for code in ("E", "OTHER")]
    records = after(*placed, *[service("E", "7", "P", 1), message(type_, 2, *lines)][::step] * 2)
    assert records.valid() == [f"A 7 {status}"]
    assert [report["status"] for report in records.resources_of_type("DiagnosticReport")] == [status]
    assert records.send(service("E", "4", "F", 3)) == [None]
    assert records.valid() == ["A 4 final"]


def test_a_cancelled_order_with_final_results_needs_a_report_status():
    records = after(service("E", "7", "F", 1))
    assert "set OBR-25 to X" in str(records.send(message("ORM^O01", 2, "ORC|OC|P1|17")))


def from_sender(sender, value, status, minute, numbers="|17", time=MONDAY):
    request = f"OBR||{numbers}|E|||{time}" + "|" * 18 + status
    return message("ORU^R01", minute, request, "SPM|1|S1", obx(value, status), sender=sender)


def test_two_applications_of_a_facility_count_their_samples_independently():
    messages = from_sender("LAB", "4", "F", 0), from_sender("POC", "6", "F", 1)
    records = after(*messages, from_sender("POC", "7", "C", 2), *messages)
    assert (records.valid(), records.reports()) == (["A 4 final", "A 7 corrected"], [["4"], ["7"]])
    assert "sender (MSH-3)" in str(records.send(from_sender("OTHER", "8", "C", 3)))
    records = after(from_sender("LAB", "4", "P", 0), from_sender("POC", "6", "F", 1, time=at(1)))
    assert records.valid() == ["A 4 preliminary", "A 6 final"]


@pytest.mark.parametrize("numbers", ["|17^LAB", "P1|17"])
def test_an_authority_or_both_numbers_identify_a_report_whoever_sends_it(numbers):
    records = after(from_sender("LAB", "4", "F", 0, numbers), from_sender("POC", "6", "C", 1, numbers))
    assert records.valid() == ["A 6 corrected"]


@pytest.mark.parametrize(
    ("status", "code", "heading"), [("F", "R&ADT", ""), ("B", "R", ""), ("C", "R", "Addendum: ")]
)
def test_addenda_follow_their_text_in_the_order_in_which_they_were_sent(status, code, heading):
    addenda = [oru(obx(f"{heading}{number}", status, code), sent=number) for number in (1, 2)]
    for arrived in permutations([oru(obx("a", code="R"), obx("b", code="R")), *addenda]):
        (report,) = after(*arrived, *arrived).resources_of_type("DiagnosticReport")
        lines = b64decode(report["presentedForm"][0]["data"]).decode().split("\n")
        assert [line for line in lines if line not in {"", "R", code}] == [
            "a",
            "b",
            f"{heading}1",
            f"{heading}2",
        ]


@pytest.mark.parametrize("sub_ids", [("", ""), ("1", "2")])
def test_a_blank_line_of_a_final_text_does_not_finalise_the_draft(sub_ids):
    def text(values, status, sent):
        lines = (obx(value, status, more={4: sub_id}) for value, sub_id in zip(values, sub_ids, strict=True))
        return oru(*lines, obr={25: status}, sent=sent)

    assert after(text("ab", "P", 0), text(["c", ""], "F", 1)).reports() == [["c", None]]


MERGE = bundle("hl7/adt-to-fhir", header("ADT^A40", 1), PID, "MRG|B^^^CLINIC")


def test_a_correction_that_overtakes_the_merge_is_delivered_by_a_retry():
    correction = oru(obx("2", "C"), obr=PLACED, sent=2)
    records = after(oru(obx("1"), patient="B", obr=PLACED))
    assert "merge the patients" in str(records.send(correction))
    assert records.send(MERGE, correction) == [None, None]
    assert (records.valid(), len(records.resources_of_type("ServiceRequest"))) == (["A 2 corrected"], 1)


@pytest.mark.parametrize("request_", [[], [segment("OBR", {2: "P1", 4: "E"})]])
def test_a_cancellation_that_overtakes_the_merge_ends_the_order(request_):
    placed = message("ORM^O01", 0, "ORC|NW|P1", "OBR||P1||E", "NTE|1||fasting", patient="B")
    records = after(placed, message("ORM^O01", 2, "ORC|CA|P1", *request_), MERGE, placed)
    orders = [item for item in records.resources_of_type("ServiceRequest") if "code" in item]
    valid = [(item["status"], item["note"]) for item in orders if item["status"] != "entered-in-error"]
    assert valid == [("revoked", [{"text": "fasting"}])]
