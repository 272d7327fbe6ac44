"""A result replaces its own earlier version on a FHIR server, and nothing else."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from drivers.fhir.results.identity import observed_value
from gateway.config.mapfiles.documents import load_document_map
from tests.drivers.fhir.results.result_messages import (
    FRIDAY,
    LEGACY,
    MONDAY,
    MONDAY_LATER,
    PLACED,
    WRONG,
    after,
    header,
    obx,
    oru,
)
from tests.drivers.fhir.server.stored_resources import search_resources, store_documents
from tests.drivers.fhir.updates.update_rig import NULL
from tests.drivers.fhir.validation.map_rig import bundle, conditions, errors_in, resources

pytestmark = pytest.mark.slow


def orm(*lines: str, patient: str = "A") -> Any:
    return bundle("hl7/orm-to-fhir", header("ORM^O01"), f"PID|||{patient}^^^CLINIC", *lines)


def merge(old: str, new: str, event: str = "A40") -> Any:
    return bundle("hl7/adt-to-fhir", header(f"ADT^{event}"), f"PID|||{new}^^^CLINIC", f"MRG|{old}^^^CLINIC")


def test_the_transaction_alone_separates_patients_and_times() -> None:
    def identities(**message: Any) -> set[str]:
        transaction = oru(obx("1"), "SPM|1|S1", **message)
        assert errors_in(json.dumps(transaction).encode()) == []
        return set(conditions(transaction))

    first = identities()
    assert not first & identities(patient="B")
    assert len(first & identities(at=FRIDAY)) == 2  # the patient and the order
    assert first == identities(at="20200106075000.0") == identities(obr={4: "E^Other text"}, sent=1)
    assert identities(at="202010250230+0200") != identities(at="202010250230+0100")  # the hour that repeats


def test_a_reused_number_is_a_new_result() -> None:
    records = after(oru(obx("1")), oru(obx("2"), patient="B"), oru(obx("3"), at=FRIDAY), oru(obx("4", "C")))
    assert records.valid() == ["A 3 final", "A 4 corrected", "B 2 final"]
    assert records.reports() == [["4"], ["2"], ["3"]]


@pytest.mark.diagonal
@pytest.mark.parametrize("old", [False, True])
@pytest.mark.parametrize("is_numbered", [False, True])
@pytest.mark.parametrize("at", [MONDAY, FRIDAY])
def test_a_correction_replaces_all_lines_and_keeps_other_results(
    old: bool, is_numbered: bool, at: str
) -> None:
    lines = [obx(f"line{n}", code="R^Report", more={4: str(n) * is_numbered}) for n in (1, 2, 3)]
    corrected = obx("normal", "C", "R^Revised report", {4: "1" * is_numbered})
    records = after(
        oru(*lines, obx("other"), obr=PLACED, old=old),
        oru(corrected, at=at, obr={**PLACED, 4: "E^Renamed", 25: "^WHOLE" * is_numbered}),
    )
    others = [] if is_numbered else ["other"]  # `WHOLE` covers all texts of the report
    assert records.valid() == ["A normal corrected", *(f"A {text} final" for text in others)]
    assert records.reports() == [["normal", *others]]
    assert len(records.resources_of_type("ServiceRequest")) == 1


def test_other_isolates_and_other_parts_of_a_report_stay() -> None:
    isolates = [obx(f"germ{n}", more={2: "ST", 4: str(n)}) for n in (1, 2)]
    records = after(
        oru(*isolates, obx("seen", code="X&GDT"), obx("meant", code="X&IMP")),
        oru(obx("germ3", "C", more={2: "ST", 4: "1"}), obx("revised", "C", "X&IMP")),
    )
    assert records.valid() == ["A germ2 final", "A germ3 corrected", "A revised corrected", "A seen final"]


@pytest.mark.diagonal
@pytest.mark.parametrize("old", [False, True])
@pytest.mark.parametrize("at", [MONDAY, ""])
@pytest.mark.parametrize(("status", "expected"), [("D", []), ("W", []), ("U", ["A 1 final", "A 2 final"])])
def test_a_status_applies_to_all_lines(old: bool, at: str, status: str, expected: list[str]) -> None:
    records = after(oru(obx("1", "P"), obx("2", "P"), old=old), oru(obx("", status), at=at))
    assert records.valid() == expected
    assert [observation["effectiveDateTime"] for observation in records.resources_of_type("Observation")] == [
        "2020-01-06T07:50:00+01:00"
    ] * 2


def test_a_deletion_or_an_addition_does_not_reach_another_sample() -> None:
    records = after(oru(obx("1")), oru(obx("2"), at=FRIDAY), oru(obx("", "D"), at=FRIDAY))
    assert records.valid() == ["A 1 final"]
    records = after(oru(obx("1")), oru(obx("2", code="NA"), at=FRIDAY), oru(obx("3", "C"), at=FRIDAY))
    assert records.valid() == ["A 1 final", "A 2 final", "A 3 corrected"]


def test_a_status_does_not_restore_a_withdrawn_value() -> None:
    assert after(oru(obx("1")), oru(obx("", "W")), oru(obx("", "U"))).valid() == []


def test_a_blank_line_of_a_correction_does_not_keep_the_wrong_text() -> None:
    records = after(oru(obx("a"), obx("wrong")), oru(obx("b", "C"), obx("", "C")))
    assert records.valid() == ["A None corrected", "A b corrected"]


def test_a_new_value_loses_the_flag_and_keeps_other_empty_fields() -> None:
    first = oru(
        obx("6.8", more={2: "NM", 6: "mmol/L", 7: "3-5", 8: "H", 14: MONDAY_LATER, 17: "ISE", 20: "ARM"})
    )
    (result,) = after(first, oru(obx("4.1", "C", more={2: "NM", 6: "mmol/L", 20: NULL}))).resources_of_type(
        "Observation"
    )
    assert {"interpretation", "bodySite"}.isdisjoint(result)
    assert {"referenceRange", "method"} <= result.keys()
    assert result["effectiveDateTime"] == "2020-01-06T07:55:00+01:00"
    (result,) = after(first, oru(obx("120", "C", more={2: "NM", 6: "mg/L"}))).resources_of_type("Observation")
    assert "referenceRange" not in result


def test_a_corrected_time_moves_the_result_its_report_and_its_specimen() -> None:
    records = after(
        oru(obx("1"), "SPM|1|S1"),
        oru(obx("3", "C"), "SPM|1|S1", at=MONDAY_LATER),
        oru(obx("2"), "SPM|1|S1", at=FRIDAY),
    )
    assert records.valid() == ["A 2 final", "A 3 corrected"]
    assert (
        records.resources_of_type("DiagnosticReport")[0]["effectiveDateTime"] == "2020-01-06T07:55:00+01:00"
    )
    assert (records.reports(), len(records.resources_of_type("Specimen"))) == ([["3"], ["2"]], 2)


@pytest.mark.parametrize("message", [(obx("2", "C"),), (obx("", "D"),), ()])
def test_a_correction_that_fits_several_and_has_the_time_of_none_is_dead_lettered(message: Any) -> None:
    records = after(oru(obx("1")), oru(obx("2"), at=FRIDAY))
    (rejection,) = records.send(oru(*message, at=MONDAY_LATER, obr={25: "C" if message else "X"}))
    assert "fits 2 stored resources of type DiagnosticReport" in str(rejection)
    assert records.valid() == ["A 1 final", "A 2 final"]


def test_another_placer_number_is_another_order() -> None:
    records = after(oru(obx("1"), obr={2: "P1"}), oru(obx("2", "C"), at=FRIDAY, obr={2: "P2"}))
    assert records.valid() == ["A 1 final", "A 2 corrected"]


def test_without_an_order_number_a_correction_finds_only_the_same_time() -> None:
    records = after(
        oru(obx("1"), obr={3: ""}),
        oru(obx("2", "C"), obr={3: ""}, sent=1),
        oru(obx("3", "C"), obr={3: ""}, sent=2, at=FRIDAY),
    )
    assert records.valid() == ["A 2 corrected", "A 3 corrected"]


def test_a_result_that_was_announced_without_a_time_gets_one() -> None:
    records = after(oru(obx("", "I"), "SPM|1|S1", at="", obr={25: "I"}), oru(obx("1"), "SPM|1|S1"))
    assert (records.valid(), records.reports(), len(records.resources_of_type("Specimen"))) == (
        ["A 1 final"],
        [["1"]],
        1,
    )


@pytest.mark.parametrize("at", [MONDAY, FRIDAY])
def test_resent_original_does_not_undo_its_correction(at: str) -> None:
    original = oru(obx("a", more={4: "1"}), obx("b", more={4: "2"}), "SPM|1|S1", obr={**PLACED, 25: "F"})
    records = after(
        original,
        oru(obx("c", "C", more={4: "1"}), "SPM|1|S1", at=at, obr={**PLACED, 25: "C^WHOLE"}, sent=5),
        original,
    )
    assert (records.valid(), records.reports()) == (["A c corrected"], [["c"]])
    assert [report["status"] for report in records.resources_of_type("DiagnosticReport")] == ["corrected"]


def test_a_newer_result_may_use_a_time_that_was_corrected() -> None:
    records = after(oru(obx("1")), oru(obx("1", "C"), at=FRIDAY, sent=1), oru(obx("2"), sent=2))
    assert records.valid() == ["A 1 corrected", "A 2 final"]


@pytest.mark.parametrize("old", [False, True])
@pytest.mark.parametrize(("event", "at"), [("A40", MONDAY), ("A47", FRIDAY)])
def test_a_correction_under_the_surviving_number_replaces_the_result(old: bool, event: str, at: str) -> None:
    records = after(
        oru(obx("1"), obr=PLACED, old=old),
        oru(obx("2"), patient="D"),
        merge("A", "B", event),
        merge("B", "C", event),
        oru(obx("3", "C"), patient="C", at=at, obr=PLACED),
    )
    assert (records.valid(), records.reports()) == (["C 3 corrected", "D 2 final"], [["3"], ["2"]])


def test_a_result_that_was_filed_under_both_numbers_is_corrected_once() -> None:
    records = after(
        oru(obx("1")), oru(obx("1"), patient="B"), merge("A", "B"), oru(obx("2", "C"), patient="B")
    )
    assert records.valid() == ["B 2 corrected"]
    assert [report["status"] for report in records.resources_of_type("DiagnosticReport")] == [
        WRONG,
        "unknown",
    ]


def test_a_legacy_result_is_not_taken_by_another_patient_or_time() -> None:
    records = after(oru(obx("1"), old=True), oru(obx("2", "C"), patient="B"), oru(obx("3"), at=FRIDAY))
    assert records.valid() == ["A 1 final", "A 3 final", "B 2 corrected"]
    assert records.send(oru(obx("1"))) == [None]
    assert (
        len(records.resources_of_type("Observation"))
        == len(records.resources_of_type("DiagnosticReport"))
        == 3
    )


@pytest.mark.parametrize(
    ("value", "status", "expected"),
    [("1", "F", ["A 1 final"]), ("2", "C", ["A 2 corrected"])],
)
def test_a_legacy_result_with_only_a_date(value: str, status: str, expected: list[str]) -> None:
    assert after(oru(obx("1"), at="20200106", old=True), oru(obx(value, status))).valid() == expected


@pytest.mark.parametrize(("type_", "value"), [("ST", "low"), ("NM", "<5")])
def test_a_legacy_result_without_its_unit_and_hour_is_recognised(type_: str, value: str) -> None:
    line = obx(value, more={2: type_, 6: "mg/L"})
    assert len(after(oru(line, at="20200106", old=True), oru(line)).resources_of_type("Observation")) == 1


def test_the_legacy_map_of_these_tests_writes_the_released_identifiers() -> None:
    ((case, _),) = load_document_map(Path(f"{LEGACY}.yaml")).cases
    written = bundle(LEGACY, *case.given)["entry"][1:]
    expected = case.expect[0].payload["entry"][1:]
    assert [entry["request"]["url"] for entry in written] == [entry["request"]["url"] for entry in expected]


def test_a_concurrent_change_of_a_result_survives() -> None:
    records = after(oru(obx("1")))
    (stored,) = records.resources_of_type("Observation")
    changed = {**stored, "method": {"text": "theirs"}}
    records.before_write.append(lambda: records.store(changed, f"Observation/{stored['id']}"))
    assert records.send(oru(obx("2", "C"))) == [None]
    assert [
        (observation["valueString"], observation["method"])
        for observation in records.resources_of_type("Observation")
    ] == [("2", {"text": "theirs"})]


def test_built_in_server_also_supersedes_results(tmp_path: Path) -> None:
    history = (
        oru(obx("a"), obx("b"), obr=PLACED, old=True),
        merge("A", "B"),
        oru(obx("c", "C"), patient="B", at=FRIDAY, obr=PLACED),
    )
    rejections, store = store_documents(
        tmp_path, *history, oru(obx("d", "C"), patient="B", at=MONDAY_LATER, obr=PLACED)
    )
    results = sorted(
        (observation["valueString"], observation["status"])
        for observation in search_resources(store, "Observation")
    )
    store.close()
    assert (rejections, results) == ([None] * 4, [("b", WRONG), ("d", "corrected")])


@pytest.mark.parametrize("old", [False, True])
@pytest.mark.parametrize(
    ("lines", "expected"),
    [
        (["ORC|CA|P1|||SC", "OBR|1|P1||E"], ["revoked", "active", "active"]),
        (["ORC|CA|P1"], ["revoked", "revoked", "active"]),
        (["ORC|XO|P1", "OBR|1|P1||E^Electrolytes"], ["active", "active", "active"]),
    ],
)
def test_a_cancellation_revokes_the_order_of_its_patient(
    old: bool, lines: list[str], expected: list[str]
) -> None:
    new = ["ORC|NW|P1", "OBR|1|P1||E^Electrolytes", "ORC|NW|P1", "OBR|2|P1||G^Glucose"]
    first = bundle(LEGACY, header("ORM^O01"), "PID|||A^^^CLINIC", *new) if old else orm(*new)
    orders = after(first, orm(*new[:2], patient="B"), orm(*lines)).resources_of_type("ServiceRequest")
    assert [order["status"] for order in orders] == expected
    assert [order["code"]["coding"][0]["code"] for order in orders] == ["E", "G", "E"]


@pytest.mark.parametrize(
    ("type_", "value", "expected"),
    [
        ("NM", "<5", {"valueQuantity": {"value": 5, "comparator": "<", "unit": "mg/L"}}),
        ("NM", ">= 0.5", {"valueQuantity": {"value": 0.5, "comparator": ">=", "unit": "mg/L"}}),
        ("NM", "4,1", {"valueString": "4,1 mg/L"}),
        ("NM", "10^5", {"valueString": "10^5 mg/L"}),
        ("ST", "<5", {"valueString": "<5 mg/L"}),
        ("SN", "<^4,1", {"valueString": "< 4,1 mg/L"}),
        ("ST", "", {}),
        ("SN", "", {}),
    ],
)
def test_a_value_keeps_its_unit_and_comparator(type_: str, value: str, expected: Any) -> None:
    (result,) = resources(oru(obx(value, more={2: type_, 6: "mg/L"})), "Observation")
    assert observed_value(result) == expected


@pytest.mark.parametrize(("first", "second"), ["AB", "BA"])
@pytest.mark.parametrize(
    ("statuses", "valid"), [("PF", ["B 2 final"]), ("FC", ["B 2 corrected"]), ("FX", [])]
)
def test_versions_under_two_numbers_give_one_result_whenever_the_merge_arrives(
    first: str, second: str, statuses: str, valid: list[str]
) -> None:
    lines = [] if statuses[1] == "X" else [obx("2", statuses[1])]
    versions = [
        oru(obx("1", statuses[0]), patient=first, obr={25: statuses[0]}),
        oru(*lines, patient=second, obr={25: statuses[1]}, sent=1),
    ]
    for at in range(3):
        results = after(*versions[:at], merge("A", "B"), *versions[at:]).valid()
        assert [result for result in results if not result.endswith("cancelled")] == valid, at
