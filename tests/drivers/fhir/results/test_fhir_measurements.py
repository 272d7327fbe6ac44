"""Categories, vital signs, repeated readings and the PDF of a report."""

from __future__ import annotations

import base64

import pytest

from drivers.fhir.results.identity import WITHDRAWN, path_of, targets
from tests.drivers.fhir.server.stored_resources import search_resources, store_documents
from tests.drivers.fhir.updates.feed_messages import feed, sent_twice
from tests.drivers.fhir.updates.identity_messages import History, pv1
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import resources

pytestmark = pytest.mark.slow

SYSTOLIC, MMHG = "150021^MDC_PRESS_BLD_NONINV_SYS^MDC", "266016^MDC_DIM_MMHG^MDC"
LABORATORY = ("result_category=laboratory",)
PDF = b"%PDF-1.4 a report"


def reading(minute: int, fields: dict[int, str] | None = None, obr: dict[int, str] | None = None, **header):
    request = segment("OBR", {3: f"N{minute}", 4: "MON", 7: f"2020020208{minute:02}", **(obr or {})})
    result = {
        2: "NM",
        3: SYSTOLIC,
        5: "120",
        6: MMHG,
        11: "R",
        14: "202002020755",
        18: "M1",
        **(fields or {}),
    }
    return feed("R01", request, segment("OBX", result), at=minute, **header)


def values(history: History) -> list[str]:
    results = history.resources_of_type("Observation")
    return [f"{result['valueQuantity']['value']} {result['status']}" for result in results]


def codes(concepts) -> list[str]:
    return [coding["code"] for concept in concepts for coding in concept.get("coding", ())]


@pytest.mark.parametrize(
    ("code", "section", "declared", "result", "report"),
    [
        ("K", "", (), [], []),
        ("K", "CH", (), ["laboratory"], ["CH", "LAB"]),
        ("K", "LAB", (), ["laboratory"], ["LAB"]),
        ("K", "PT", (), [], ["PT"]),
        ("K", "", LABORATORY, ["laboratory"], ["LAB"]),
        ("K", "RAD", LABORATORY, ["imaging"], ["RAD"]),
        ("8867-4^^LN", "", (), ["vital-signs"], []),
        ("8867-4^^L", "", (), [], []),
        ("2708-6^^LN", "BG", (), ["laboratory"], ["BG", "LAB"]),
        (SYSTOLIC, "", (), ["vital-signs"], []),
    ],
)
def test_a_category_comes_from_the_code_the_section_or_the_route(
    code, section, declared, result, report
) -> None:
    transaction = reading(0, {3: code}, {24: section}, declared=declared)
    assert codes(resources(transaction, "Observation")[0].get("category", ())) == result
    assert codes(resources(transaction, "DiagnosticReport")[0].get("category", ())) == report


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        (SYSTOLIC, ["150021", "8480-6"]),
        ("x^MDC_PULS_OXIM_SAT_O2^MDC", ["x", "2708-6", "59408-5"]),
        ("150344^MDC_TEMP^MDC", ["150344"]),
        ("147842^^L", ["147842"]),
        ("147842^^MDC^76282-3^^LN", ["147842", "76282-3"]),
    ],
)
def test_a_vital_sign_gets_its_loinc_code_after_its_own(code: str, expected: list[str]) -> None:
    assert codes([resources(reading(0, {3: code}), "Observation")[0]["code"]]) == expected


def test_a_unit_changes_only_if_the_route_asks() -> None:
    kept, changed = (resources(reading(0, declared=keys), "Observation")[0] for keys in ((), ("ucum_units",)))
    assert kept["valueQuantity"] == {
        "value": 120,
        "unit": "MDC_DIM_MMHG",
        "system": "urn:iso:std:iso:11073:10101",
        "code": "266016",
    }
    assert changed["valueQuantity"] == {
        "value": 120,
        "unit": "mm[Hg]",
        "system": "http://unitsofmeasure.org",
        "code": "mm[Hg]",
    }
    assert kept["identifier"] == changed["identifier"]


def test_a_repeated_reading_is_one_result_of_all_its_reports() -> None:
    history = sent_twice(reading(0), reading(1), reading(2))
    assert values(history) == ["120 preliminary"]
    assert [len(report["result"]) for report in history.resources_of_type("DiagnosticReport")] == [1, 1, 1]


@pytest.mark.parametrize(
    "fields", [{5: "121"}, {6: "kPa"}, {14: "202002020756"}, {18: "M2"}, {20: "LA"}, {3: "150022^^MDC"}]
)
def test_readings_that_differ_stay_apart(fields: dict[int, str]) -> None:
    assert len(values(History(reading(0), reading(1, fields)))) == 2


def test_the_readings_of_two_patients_stay_apart() -> None:
    assert len(values(History(reading(0), reading(1, patient="B^^^HOSP")))) == 2


@pytest.mark.parametrize(
    ("code", "obr"), [("K", {}), ("K", {24: "CH"}), (SYSTOLIC, {24: "CH"}), ("29463-7^^LN", {15: "UR"})]
)
def test_laboratory_results_are_never_merged(code: str, obr: dict[int, str]) -> None:
    assert len(values(History(reading(0, {3: code}, obr), reading(1, {3: code}, obr)))) == 2


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({11: "F"}, "120 final"),
        ({5: "130", 11: "C"}, "130 corrected"),
        ({5: "", 11: "W"}, "120 entered-in-error"),
    ],
)
def test_a_reading_is_changed_under_the_number_that_repeated_it(
    fields: dict[int, str], expected: str
) -> None:
    change = reading(2, fields, {3: "N1", 7: "202002020801"})
    assert values(sent_twice(reading(0), reading(1), change)) == [expected]


def around_a_merge(fields: dict[int, str], order: str, event: str = "A40") -> list:
    """Return a reading of A (0), the merge into B (1), and two readings of B (2, 3) with these fields."""
    later = [reading(minute, fields, patient="B^^^HOSP") for minute in (2, 3)]
    messages = [reading(0), feed(event, "MRG|A^^^HOSP", patient="B^^^HOSP", at=1), *later]
    return [messages[int(number)] for number in order]


@pytest.mark.parametrize("order", ["0123", "0213", "0231", "1230"])
@pytest.mark.parametrize(("event", "status"), [("A40", "R"), ("A40", "F"), ("A47", "R")])
def test_a_reading_that_is_repeated_under_the_surviving_number_is_one_result(order, event, status) -> None:
    messages = around_a_merge({11: status}, order, event)
    history = History()
    for _ in range(2):
        history.accept(*messages)
        (valid,) = [item for item in history.resources_of_type("Observation") if item["status"] != WITHDRAWN]
        assert valid["status"] == {"R": "preliminary", "F": "final"}[status]
        reports = history.resources_of_type("DiagnosticReport")
        assert [targets(report, "result") for report in reports] == [[path_of(valid)]] * 3


@pytest.mark.parametrize("order", ["012", "021"])
@pytest.mark.parametrize("fields", [{5: "121"}, {14: "202002020756"}, {18: "M2"}, {20: "LA"}, {3: "1^^MDC"}])
def test_readings_that_differ_stay_apart_in_a_merge(fields: dict[int, str], order: str) -> None:
    history = History(*around_a_merge(fields, order))
    assert [item["status"] for item in history.resources_of_type("Observation")] == ["preliminary"] * 2


@pytest.mark.parametrize("order", ["0123", "0231"])
def test_the_own_server_joins_the_readings_of_a_merged_patient_too(tmp_path, order: str) -> None:
    rejections, store = store_documents(tmp_path, *around_a_merge({}, order))
    statuses = [item["status"] for item in search_resources(store, "Observation")]
    store.close()
    assert (set(rejections), statuses.count("preliminary")) == ({None}, 1)


def test_a_weight_that_adt_repeats_is_one_result_for_each_visit_and_value() -> None:
    sent = [("V1", 70), ("V1", 70), ("V1", 72), ("V1", 72), ("V2", 72)]
    messages = [
        feed("A08", pv1(visit), f"OBX|1|NM|WT||{kg}|kg|||||F", at=at) for at, (visit, kg) in enumerate(sent)
    ]
    assert values(sent_twice(*messages)) == ["70 final", "72 final", "72 final"]


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def report(*results: tuple[str, str, str, str], at: int = 0):
    lines = [
        segment("OBX", {2: type_, 3: code, 5: value, 11: status}) for type_, code, value, status in results
    ]
    return feed("R01", "OBR|1|7||PATH|||202002010700", *lines, at=at)


def forms(history: History) -> list[bytes]:
    (stored,) = history.resources_of_type("DiagnosticReport")
    return [base64.b64decode(form["data"]) for form in stored.get("presentedForm", ())]


@pytest.mark.parametrize(
    "values",
    [
        [("ED", f"^AP^PDF^Base64^{encoded(PDF)}")],
        [("ED", f"^AP^^Base64^{encoded(PDF)}")],
        [("CE", f"PDF^{encoded(PDF)}")],
        [("CE", f"^AP^PDF^Base64^{encoded(PDF)}")],
        [("ED", f"^AP^PDF^Base64^{encoded(part)}") for part in (PDF[:8], PDF[8:])],
    ],
)
def test_a_pdf_is_the_presented_form_of_its_report(values: list[tuple[str, str]]) -> None:
    history = sent_twice(report(*((type_, "PDF", value, "F") for type_, value in values)))
    assert forms(history) == [PDF]
    assert not [
        result for result in history.resources_of_type("Observation") if "valueCodeableConcept" in result
    ]


def test_the_presented_forms_follow_their_results() -> None:
    first, second, third = (f"^AP^PDF^Base64^{encoded(PDF + end)}" for end in (b"1", b"2", b"3"))
    history = History(report(("ED", "MAIN", first, "F")), report(("ED", "MORE", second, "F"), at=1))
    history.accept(report(("ED", "MAIN", third, "C"), at=2))
    assert forms(history) == [PDF + b"3", PDF + b"2"]
    history.accept(report(("ED", "MAIN", "", "W"), at=3))
    assert forms(history) == [PDF + b"2"]


@pytest.mark.parametrize(
    ("device", "beds", "count"),
    [("M1", ["", ""], 1), ("", ["1", "1"], 1), ("", ["1", "2"], 2), ("", ["", ""], 2)],
)
def test_a_monitor_without_a_patient_repeats_readings_too(device: str, beds: list[str], count: int) -> None:
    result = segment("OBX", {2: "NM", 3: SYSTOLIC, 5: "120", 11: "R", 14: "202002020755", 18: device})
    messages = [
        feed("R01", f"PV1||I|{bed}", f"OBR|1||N{at}|MON", result, patient="^^^Hospital^PI", at=at)
        for at, bed in enumerate(beds)
    ]
    history = sent_twice(*messages)
    assert len(values(history)) == count
    assert [len(report["result"]) for report in history.resources_of_type("DiagnosticReport")] == [1, 1]


@pytest.mark.parametrize("numbers", [(0, 1), (1, 0)])
def test_a_repeated_reading_is_cancelled_with_the_last_of_its_reports(numbers: tuple[int, int]) -> None:
    history = History(reading(0), reading(1))
    for number, status in zip(numbers, ["preliminary", "cancelled"], strict=True):
        request = segment("OBR", {3: f"N{number}", 4: "MON", 7: f"20200202080{number}", 25: "X"})
        history.accept(feed("R01", request, at=2 + number))
        assert values(history) == [f"120 {status}"]


@pytest.mark.parametrize("numbers", [(0, 1), (1, 0)])
def test_a_repeated_reading_is_withdrawn_when_the_last_of_its_reports_omits_it(
    numbers: tuple[int, int],
) -> None:
    whole = {"declared": ("whole_reports",)}
    history = History(reading(0, **whole), reading(1, **whole))
    for step, (number, status) in enumerate(zip(numbers, ["preliminary", "entered-in-error"], strict=True)):
        request = {3: f"N{number}", 7: f"20200202080{number}"}
        history.accept(reading(2 + step, {3: "150022^^MDC", 5: "80"}, request, **whole))
        assert values(history) == [f"120 {status}", "80 preliminary"]
        assert [len(report["result"]) for report in history.resources_of_type("DiagnosticReport")] == [1, 1]
