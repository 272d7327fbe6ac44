"""A message with two readings gets the certain one, or is dead-lettered with the reason."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from tests.drivers.fhir.results.result_messages import FRIDAY, MONDAY, MONDAY_LATER, PLACED, header, obx, oru
from tests.drivers.fhir.updates.identity_messages import MORNING, NOON, History, message, order, pv1
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import bundle, conditions, resources
from tests.drivers.hl7.editing_rig import edit

pytestmark = pytest.mark.slow

LAST, B = "202001060800+0100", "B^^^HOSP"


def version(value, status, time, *, field="OBX-14", type_="ST", sub_id=""):
    own, shared = (time, MONDAY) if field == "OBX-14" else ("", time)
    line = obx(str(value), status, more={2: type_, 4: sub_id, 14: own})
    return oru(line, at=shared, obr={25: status}, sent=value)


@pytest.mark.parametrize("time", [MONDAY_LATER, LAST])
def test_a_final_finding_replaces_all_preliminary_ones(time):
    first = version(1, "P", MONDAY)
    history = History(first, version(2, "P", MONDAY_LATER), version(3, "F", time), first)
    assert (history.valid(), history.reports()) == (["A 3 final"], [["3"]])


@pytest.mark.parametrize("form", [{"type_": "NM"}, {"field": "OBR-7"}])
def test_preliminary_results_without_a_stored_stage_may_be_a_series(form):
    history = History(*(version(*item, **form) for item in ((1, "R", MONDAY), (2, "R", MONDAY_LATER))))
    for resource in (
        *history.resources_of_type("Observation"),
        *history.resources_of_type("DiagnosticReport"),
    ):
        del resource["meta"]["source"]
    assert "or a series" in history.rejection(version(3, "F", LAST, **form))
    history.accept(version(3, "F", MONDAY, **form), version(4, "F", MONDAY_LATER, **form))
    assert [text.split()[-1] for text in history.valid()] == ["final", "final"]


@pytest.mark.parametrize(("old", "new"), [("1", "1"), ("1", ""), ("", "1")])
class TestAnAddedOrOmittedSubId:
    """A single result can have OBX-4 1 or none, also in a version with another time."""

    @pytest.mark.parametrize("field", ["OBX-14", "OBR-7"])
    def test_a_late_preliminary_result_is_not_added(self, old, new, field):
        history = History(version(2, "F", LAST, field=field, sub_id=new))
        history.accept(version(1, "P", MONDAY, field=field, sub_id=old))
        assert (history.valid(), history.reports()) == (["A 2 final"], [["2"]])

    @pytest.mark.diagonal
    @pytest.mark.parametrize("field", ["OBX-14", "OBR-7"])
    @pytest.mark.parametrize("type_", ["ST", "NM"])
    def test_the_only_preliminary_version_is_replaced(self, old, new, type_, field):
        form = {"type_": type_, "field": field}
        history = History(version(1, "P", MONDAY, sub_id=old, **form))
        history.accept(version(2, "F", FRIDAY, sub_id=new, **form))
        assert [text.split()[-1] for text in history.valid()] == ["final"]

    def test_several_preliminary_findings_are_replaced(self, old, new):
        history = History(version(1, "P", MONDAY, sub_id=old), version(2, "P", MONDAY_LATER, sub_id=old))
        history.accept(version(3, "F", LAST, sub_id=new))
        assert history.valid() == ["A 3 final"]


@pytest.mark.parametrize("sub_id", ["1", ""])
def test_a_final_text_at_another_time_replaces_all_numbered_preliminary_lines(sub_id):
    first = oru(*text_lines("abc", "P"), obr={25: "P"})
    assert History(first, version(2, "F", LAST, type_="TX", sub_id=sub_id)).valid() == ["A 2 final"]


@pytest.mark.parametrize(
    ("original", "correction", "reason"),
    [({2: "P1"}, {2: "P1", 3: ""}, "OBR-3"), ({}, {3: ""}, "OBR-3"), ({}, {2: "P1", 3: ""}, "OBR-3"),
     ({}, {26: "ORG^1"}, "OBR-26"), ({26: "ORG^1"}, {}, "OBR-26"), ({26: "ORG^1"}, {26: "ORG^2"}, "OBR-26")],
)  # fmt: skip
def test_a_correction_is_not_added_to_its_original(original, correction, reason):
    assert reason in History(oru(obx("1"), obr=original)).rejection(oru(obx("2", "C"), obr=correction))


@pytest.mark.parametrize("status", ["F", "C"])
def test_a_later_report_may_add_an_isolate_but_not_a_parent(status):
    later = oru(obx("2"), obr={25: status, 26: "ORG^2"})
    assert History(oru(obx("1", "P"), obr={25: "P", 26: "ORG^1"}), later).reports() == [["1"], ["2"]]
    assert "OBR-26" in History(oru(obx("1", "P"), obr={25: "P"})).rejection(later)


@pytest.mark.parametrize("obr", [{}, {24: "MB"}, {15: "BLD"}, {24: "MICRO"}, {24: "RAD"}])
def test_a_correction_of_finding_1_does_not_withdraw_the_others(obr):
    history = History(oru(obx("cocci", more={4: "1"}), obx("rods", more={4: "2"}), obr=obr))
    assert "separate findings" in history.rejection(oru(obx("yeast", "C", more={4: "1"}), obr=obr))
    history.accept(oru(obx("yeast", "C"), obr=obr))
    assert history.valid() == ["A yeast corrected"]


def text_lines(values, status, sub_ids="123"):
    return [obx(value, status, more={4: sub_id}) for value, sub_id in zip(values, sub_ids, strict=False)]


@pytest.mark.diagonal
@pytest.mark.parametrize("values", ["xy", "ay"])
@pytest.mark.parametrize(
    ("numbers", "obr"), [("12", {24: "MB"}), ("12", {}), ("12", {24: "OTH"}), ("13", {25: "^WHOLE"})]
)
def test_a_correction_of_several_findings_does_not_withdraw_the_others(values, numbers, obr):
    history = History(oru(*text_lines("abc", "F"), obr=obr))
    lines = text_lines(values, "C", numbers)
    assert "separate findings" in history.rejection(oru(*lines, obr=obr))
    history.accept(oru(*lines, obx("", "D", more={4: "3" if "2" in numbers else "2"}), obr=obr))
    assert history.valid() == [f"A {value} corrected" for value in values]


@pytest.mark.parametrize(("section", "status"), [("RAD", "C"), ("SP", "C"), ("PATH", "F"), ("", "")])
def test_one_edit_lets_shorter_texts_replace_stored_ones(section, status):
    step = "{each: OBR, set: {OBR-25.2: WHOLE}}"
    assert step in (Path(__file__).parents[3] / "docs/operate/upgrading.md").read_text()
    history = History(oru(*text_lines("abc", "F"), obr={24: section, 25: "F"}))
    request = segment("OBR", {3: "17", 4: "E^Electrolytes", 7: MONDAY, 24: section, 25: status})
    for minute, values in enumerate(["ay", "z"], 1):
        lines = [header("ORU^R01", minute), "PID|||A^^^CLINIC", request, *text_lines(values, "C")]
        plain = bundle("hl7/oru-to-fhir", *lines)
        assert "set OBR-25.2 to WHOLE" in history.rejection(plain)
        data = edit("\r".join(lines).encode(), yaml.safe_load(step))
        edited = bundle("hl7/oru-to-fhir", *data.decode().splitlines())
        history.accept(edited)
        assert history.valid() == [f"A {value} corrected" for value in values]
        assert history.reports() == [list(values)]
        (before,), (after,) = (resources(item, "DiagnosticReport") for item in (plain, edited))
        assert all(before.get(key) == after.get(key) for key in ("identifier", "category", "status"))


@pytest.mark.parametrize(
    "lines",
    [
        [("a", "F", "1"), ("x", "C", "3")],
        [("x", "C", "1"), ("", "F", "2")],
        [("x", "C", "1"), ("y", "C", "2"), ("c", "D", "3")],
    ],
    ids=["gap", "empty line", "deleted line"],
)
def test_no_repeated_line_shows_that_a_text_is_whole(lines):
    history = History(
        oru(*(obx(value, more={4: str(at)}) for at, value in enumerate(["a", "", "c", "d"], 1)))
    )
    correction = oru(
        *(obx(value, status, more={4: sub_id}) for value, status, sub_id in lines), obr={25: "C"}
    )
    assert "separate findings" in history.rejection(correction)


def test_a_preadmission_number_is_not_cut_at_an_ampersand():
    with pytest.raises(ValueError, match=r"PV1-5,.*& is escaped"):
        message("A01", pv1("V1", f5="12&3"))


@pytest.mark.parametrize("status", ["", "F", "C"])
def test_a_corrected_time_does_not_duplicate_unchanged_results(status):
    negative = obx("negative", code="N")
    correction = oru(obx("3", "C"), negative, at=MONDAY_LATER, obr={25: status}, sent=1)
    assert History(oru(obx("1"), negative), correction).valid() == ["A 3 corrected", "A negative final"]


@pytest.mark.parametrize("number", ["12", "^12"])
def test_a_specimen_keeps_what_follows_the_ampersand(number):
    history = History(*(oru(obx("1"), f"SPM|1|{number}{end}||BLD") for end in ("", "&3", "&3")))
    (specimen,) = history.resources_of_type("Specimen")
    assert [item["assigner"] for item in specimen["identifier"] if item["value"] == "12"] == [
        {"display": "3"}
    ]
    assert "SPM-2" in history.rejection(oru(obx("2", code="N"), f"SPM|1|{number}&4||UR"))


def test_a_correction_without_its_original_does_not_replace_an_earlier_sample():
    taken = "202002010830+0100"  # after the first report was sent
    history, correction = History(oru(obx("1"))), oru(obx("3", "C"), at=taken, sent=50)
    assert "its own original" in history.rejection(correction)
    history.accept(oru(obx("2"), at=taken, sent=40), correction)
    assert history.valid() == ["A 1 final", "A 3 corrected"]


@pytest.mark.parametrize(
    ("event", "sent", "end", "status"),
    [("A08", "0800", "1600", "in-progress"), ("A08", "0800+0100", "1600", "in-progress"),
     ("A08", "0800+0100", "0730+0000", "in-progress"), ("A08", "0800+0000", "0830+0100", "finished"),
     ("A08", "0800", "0800", "finished"), ("A08", "", "1600", "finished"),
     ("A03", "0758", "0800", "finished")],
)  # fmt: skip
def test_a_discharge_later_on_the_same_day_is_a_plan(event, sent, end, status):
    header = f"MSH|^~\\&|APP|CLINIC|||20200201{sent}||ADT^{event}|1|P|2.5"
    transaction = bundle("hl7/adt-to-fhir", header, "PID|||A", pv1("V1", f45=f"20200201{end}"))
    assert resources(transaction, "Encounter")[0]["status"] == status


def test_undoing_a_merge_is_not_reported_as_delivered():
    registration, unlink = message("A28"), message("A37", f"PID|||{B}", at=2)
    history = History(registration, unlink, message("A40", "MRG|A^^^HOSP", patient=B, at=3), registration)
    assert "unlink" in history.rejection(unlink)
    assert "undo the merge" in history.rejection(message("A28", at=4))
    for patient in history.resources_of_type("Patient"):
        del patient["link"]
    history.accept(unlink, message("A28", at=4))


def test_a_move_leaves_no_observation_of_its_period_behind():
    admission, move = (
        message("A01", pv1("V1", f44=MORNING)),
        message("A45", "MRG|A^^^HOSP||||V1", patient=B, at=2),
    )
    History(admission, message("R01", obx("1", more={14: MONDAY})), move)
    history = History(admission, message("R01", obx("1", more={14: NOON})))
    assert "Observation without a visit" in history.rejection(move)


@pytest.mark.parametrize(
    "field", ["ORC-2", "ORC-3", "OBR-2", "OBR-3", "OBX-21", "SPM-30", "SPM-31", "PV1-19", "PV1-50",
              "ORC-33", "OBR-53"]
)  # fmt: skip
def test_a_number_is_not_cut_at_an_ampersand(field):
    def translate(number):
        fields = {"PV1": {2: "I"}, "ORC": {1: "RE"}, "OBR": {4: "K"}, "OBX": {3: "K"}, "SPM": {1: "1"}}
        fields[field[:3]][int(field[4:])] = number
        return message("R01", *(segment(*item) for item in fields.items()))

    assert "'12&3'" in str(translate("12\\T\\3"))
    with pytest.raises(ValueError, match=f"{field}.*& is escaped"):
        translate("12&3")


@pytest.mark.parametrize(("numbers", "field"), [("P2|F1", "OBR-2"), ("P1|F2", "OBR-3")])
def test_order_numbers_must_agree(numbers, field):
    for common, request in (("P1|F1", "P1^HIS|"), ('""|F1', 'P1|""')):
        transaction = str(message("R01", f"ORC|RE|{common}", f"OBR||{request}|K", "OBR||P3|F3|NA"))
        assert all(f"'{number}'" in transaction for number in ("P1", "F1", "P3"))
    with pytest.raises(ValueError, match=f"{field}: expected the same"):
        message("O01", "ORC|NW|P1|F1", f"OBR||{numbers}|K")


@pytest.mark.parametrize("section", ["", "CT"])
def test_a_second_service_does_not_replace_the_first(section):
    def service(number, at):
        return message("O01", "ORC|NW|P1", segment("OBR", {4: "K", 18: number, 24: section}), at=at)

    history = History(service("1", 0), service("1", 0))
    assert "OBR-18" in history.rejection(service("2", 1))
    history.accept(order("FU", "P1", at=2))
    assert "OBR-18" in history.rejection(service("2", 3))


@pytest.mark.parametrize(
    ("time", "statuses"), [("202001060820+0100", "PF"), ("202001060650+0100", ("", "")), (FRIDAY, "PF")]
)
def test_a_preliminary_result_does_not_remain_beside_a_final_one_with_its_only_number(time, statuses):
    history = History(oru(obx("1", "P"), obr={25: statuses[0]}))
    final = oru(obx("2"), at=time, obr={25: statuses[1]}, sent=1)
    history.accept(final)
    assert (history.valid(), history.reports()) == (["A 2 final"], [["2"]])


def test_a_final_report_gets_more_results_while_an_earlier_sample_has_a_preliminary_one():
    def result(value, status, code, time):
        return oru(obx(str(value), status, code), at=time, obr={25: status}, sent=value)

    history = History(result(1, "F", "K", MONDAY), result(2, "F", "K", MONDAY_LATER))
    history.accept(result(3, "P", "HB", MONDAY), result(4, "F", "NA", MONDAY_LATER))
    assert sorted(map(sorted, history.reports())) == [["1", "3"], ["2", "4"]]


@pytest.mark.parametrize(("potassium", "kept"), [("1", []), ("2", ["A 1 final"])])
def test_only_another_value_is_kept_beside_the_final_result_of_a_preliminary_report(potassium, kept):
    first = oru(obx("1"), obx("5", "P", "HB"), obr={25: "P"}, sent=1)
    final = oru(obx(potassium), obx("6", code="HB"), at=FRIDAY, obr={25: "F"}, sent=2)
    for messages in ((first, final), (final, first)):
        assert History(*messages).valid() == [*kept, f"A {potassium} final", "A 6 final"]


def test_no_final_result_is_lost_if_a_reused_number_looks_like_an_adjusted_time():
    history = History(version(1, "P", MONDAY, field="OBR-7"), version(2, "F", MONDAY_LATER, field="OBR-7"))
    history.accept(version(3, "F", MONDAY, field="OBR-7"))
    assert history.reports() == [["2"], ["3"]]


def test_a_final_result_does_not_undo_a_correction():
    history = History(oru(obx("1")), oru(obx("2", "C"), sent=1))
    assert "newer than a stored correction" in history.rejection(oru(obx("1"), sent=2))
    history.accept(oru(obx("2"), sent=3))
    assert history.reports() == [["2"]]


def test_a_cancellation_without_the_filler_number_is_not_stored_beside_its_report():
    cancellation = oru(at="", obr={**PLACED, 3: "", 25: "X"}, sent=1)
    assert "OBR-3" in History(oru(obx("1"), obr=PLACED)).rejection(cancellation)


def test_a_pending_report_without_the_filler_number_may_arrive_last():
    pending = oru(obx("PENDING", "I"), at=FRIDAY, obr={**PLACED, 3: "", 25: "I"})
    history = History(oru(obx("1"), obr={**PLACED, 25: "F"}, sent=1), pending)
    assert (history.valid(), history.reports()) == (["A 1 final"], [["1"]])


@pytest.mark.parametrize("name", ["orm-to-fhir", "hl7-to-fhir"])
@pytest.mark.parametrize(("control", "status"), [("OC", "cancelled"), ("DC", "preliminary")])
def test_only_the_laboratory_withdraws_results_with_an_order(name, control, status):
    request = segment("OBR", {2: "P1", 3: "17", 4: "E", 25: "X"})
    ended = bundle(f"hl7/{name}", header("ORM^O01", 1), "PID|||A^^^CLINIC", f"ORC|{control}|P1|17", request)
    result = oru(obx("1", "P"), obr={**PLACED, 25: "P"})
    for messages in ((result, ended), (ended, result)):
        assert History(*messages).valid() == [f"A 1 {status}"]


def scheduled(control, start, at, obr=None, timing="^^^{}"):
    common = segment("ORC", {1: control, 2: "P1", 7: timing.format(start)})
    return message("O01", common, segment("OBR", {4: "K", **(obr or {})}), at=at)


@pytest.mark.parametrize("timing", ["^^^{}", "^^^{}^202003010000+0100", "^Q1H^^{}"])
def test_a_second_new_order_does_not_move_the_first(timing):
    first = scheduled("NW", MORNING, 0, timing=timing)
    history = History(first, scheduled("NW", "202002010600+0000", 1, timing=timing))
    assert "another start time" in history.rejection(scheduled("NW", NOON, 2, timing=timing))
    history.accept(scheduled("XO", NOON, 3, timing=timing), first)
    history.accept(order("CA", "P1", at=4), scheduled("NW", MORNING, 5, timing=timing))
    assert history.orders() == ["K active"]


@pytest.mark.parametrize(("first", "second"), [({}, {3: "F1"}), ({18: "1", 24: "CT"}, {18: "1", 24: "CT"})])
def test_the_filler_may_schedule_an_order_with_nw(first, second):
    history = History(scheduled("NW", MORNING, 0, first), scheduled("NW", NOON, 1, second))
    (stored,) = history.resources_of_type("ServiceRequest")
    assert stored["occurrenceDateTime"] == "2020-02-01T12:00:00+01:00"


@pytest.mark.parametrize(("number", "end"), [("1", "CA"), ("", "CA"), ("", "FU")])
def test_a_second_service_does_not_replace_an_ended_one(number, end):
    history = History(scheduled("NW", "", 0, {18: number}), order(end, "P1", at=1))
    assert "OBR-18" in history.rejection(scheduled("NW", "", 2, {18: "2"}))


def test_an_open_order_may_get_its_accession_number_later():
    assert History(order("NW", "P1"), scheduled("NW", "", 1, {18: "1", 24: "CT"})).orders() == ["K active"]


@pytest.mark.parametrize("field", [2, 3])
def test_the_authorities_of_an_order_number_must_agree(field):
    def translate(common, request):
        lines = segment("ORC", {1: "NW", field: common}), segment("OBR", {field: request, 4: "K"})
        return resources(message("O01", *lines), "ServiceRequest")[0]["identifier"][0]["value"]

    for pair in (("1^A", "1"), ("1", "1^A"), ("1^A", "1^A^1.2^ISO"), ("1^A^1.2^ISO", "1^B^1.2^ISO")):
        assert translate(*pair) == "1"
    for pair in (("1^A", "1^B"), ("1^A^1.2^ISO", "1^A^1.3^ISO"), ("1^A^1.2^ISO", "1^B")):
        with pytest.raises(ValueError, match=f"OBR-{field}: expected the same authority"):
            translate(*pair)


@pytest.mark.parametrize(
    ("field", "prefix"),
    [("PV1-7", ""), ("ORC-12", ""), ("OBX-16", ""), ("OBX-18", ""), ("ORC-4", ""), ("ORC-38", ""),
     ("SPM-32", ""), ("ORC-21", "^^"), ("ORC-21", "^" * 9)],
)  # fmt: skip
def test_a_number_that_is_not_used_for_matching_keeps_its_ampersand(field, prefix):
    fields = {"PV1": {19: "V1"}, "ORC": {2: "P1"}, "OBR": {4: "K"}, "OBX": {3: "K"}, "SPM": {1: "1"}}
    fields[field[:3]][int(field[4:])] = f"{prefix}12&3"
    assert "'value': '12&3'" in str(message("R01", *(segment(*item) for item in fields.items())))


@pytest.mark.parametrize(("time", "numbers"), [(MONDAY_LATER, {}), (FRIDAY, PLACED)])
def test_a_correction_replaces_the_result_of_its_order(time, numbers):
    history = History(oru(obx("1"), obr=numbers), oru(obx("2", "C"), at=time, obr=numbers, sent=1))
    assert history.valid() == ["A 2 corrected"]


def numbered(field, common, request, *results, control="RE", at=0):
    lines = segment("ORC", {1: control, field: common}), segment("OBR", {field: request, 4: "K", 7: NOON})
    return message("R01" if results else "O01", *lines, *results, at=at)


@pytest.mark.parametrize("field", [2, 3])
@pytest.mark.parametrize(
    ("first", "second", "short"), [("1^A", "1^B", "1"), ("1^A^1.2^ISO", "1^A^1.3^ISO", "1^A")]
)
def test_an_authority_that_only_orc_states_separates_orders_and_results(field, first, second, short):
    history = History(*(numbered(field, number, short, control="NW") for number in (first, second)))
    history.accept(numbered(field, first, short, obx("1")))
    assert "another authority" in history.rejection(numbered(field, second, short, obx("2")))
    history.accept(numbered(field, second, second, obx("2")))
    history.accept(numbered(field, "", first, obx("3", "C"), at=1))
    history.accept(numbered(field, second, short, control="CA", at=1))
    assert (history.orders(), history.reports()) == (["K active", "K revoked"], [["3"], ["2"]])


@pytest.mark.parametrize("field", [2, 3])
@pytest.mark.parametrize(("full", "short"), [("1^A", "1"), ("1^A^1.2^ISO", "1^A")])
def test_what_was_stored_without_the_authority_in_orc_is_updated(field, full, short):
    history = History(numbered(field, short, short, control="NW"), numbered(field, short, short, obx("1")))
    history.accept(numbered(field, full, short, obx("2", "C"), at=1))
    history.accept(numbered(field, full, short, control="CA", at=2))
    assert (history.orders(), history.valid()) == (["K revoked"], ["A 2 corrected"])


@pytest.mark.parametrize("field", [2, 3])
@pytest.mark.parametrize(("full", "short"), [("1^A", "1"), ("1^A^1.2^ISO", "1^A")])
def test_an_authority_in_orc_does_not_change_the_released_identifiers(field, full, short):
    stated, plain = (numbered(field, number, short, obx("1")) for number in (full, short))
    assert conditions(stated) == conditions(plain)


def test_orc_may_state_one_authority_in_several_forms():
    forms = enumerate(["1^A", "1^A^1.2^ISO", "1^B^1.2^ISO", "1"])
    history = History(*(numbered(3, form, "1", obx(str(at), "C"), at=at) for at, form in forms))
    assert history.valid() == ["A 3 corrected"]


def test_a_legacy_result_is_found_despite_an_authority_in_orc():
    lines = "ORC|RE||17^A", segment("OBR", {3: "17", 4: "E^Electrolytes", 7: MONDAY}), obx("2", "C")
    history = History(oru(obx("1"), old=True), message("R01", *lines, patient="A^^^CLINIC"))
    assert (history.valid(), history.reports()) == (["A 2 corrected"], [["2"]])
