"""A result that a message may have ended gets a note, and a doubtful cancellation is dead-lettered."""

from itertools import permutations

import pytest

from drivers.fhir.results.identity import REPORTER
from tests.drivers.fhir.results.result_messages import MONDAY, PLACED, WRONG, after, at, message, obx, oru
from tests.drivers.fhir.updates.update_rig import segment

pytestmark = pytest.mark.slow

MERGE = "ADT^A40", 1, "MRG|B^^^CLINIC"


def notes(records, start):
    """Return the notes with this start, by the value of their valid result."""
    return {
        result["valueString"]: note["text"]
        for result in records.resources_of_type("Observation")
        for note in result.get("note", ())
        if note["text"].startswith(start) and result["status"] != WRONG
    }


@pytest.mark.parametrize(
    ("versions", "kept"),
    [
        (["F:CT chest/Nodule left", "C:Dr X informed"], ["CT chest", "Nodule left"]),
        (["F:CT chest/Nodule left", "C:CT chest/ADDENDUM: x/Dr X informed"], ["Nodule left"]),
        (["F:Cyst/Stone/Scar", "C:Cyst/Stone"], ["Scar"]),
        (
            ["F:CT chest/Nodule left", "C:Dr X informed", "C:Dr Y too"],
            ["CT chest", "Dr X informed", "Nodule left"],
        ),
        (["F:CT chest/Scar/Nodule left", "C:CT chest/Scar/Nodule right"], []),
        (["P:CT chest/Pending", "C:Scar"], []),
        (["F:4", "C:5"], []),
    ],
)
def test_a_correction_that_may_be_an_addendum_keeps_the_text_in_a_note(versions, kept):
    sent = [
        oru(*(obx(line, text[0]) for line in text[2:].split("/")), obr={25: text[0]}, sent=minute)
        for minute, text in enumerate(versions)
    ]
    for arrived in permutations(sent):
        records = after()
        for messages in (arrived, sent[-1:], sent):
            assert not any(records.send(*messages))
            assert records.reports() == [versions[-1][2:].split("/")]
            texts = notes(records, "This correction").values()
            assert sorted(line for text in texts for line in text.split("\n")[1:]) == kept


def test_a_correction_without_sub_ids_keeps_the_numbered_findings_in_a_note():
    findings = oru(obx("Cyst", more={4: "1"}), obx("Stone", more={4: "2"}), obr={25: "F"})
    records = after(findings, oru(obx("Scar", "C"), obr={25: "C"}, sent=1))
    assert notes(records, "This correction")["Scar"].split("\n")[1:] == ["Cyst", "Stone"]


def cancellation(status, sender="LAB", service="E", filler="17^LIS", type_="ORM^O01"):
    request = segment("OBR", {2: "P1^CPOE", 3: filler, 4: service, 7: MONDAY, 25: status})
    return message(type_, 2, f"ORC|OC|P1^CPOE|{filler}", request, sender=sender)


def result(status="F"):
    return oru(obx("5", status), obr={2: "P1^CPOE", 3: "17^LIS", 25: status}, sent=1)


@pytest.mark.parametrize(("status", "report"), [("F", "X"), ("P", "X"), ("P", "")])
def test_only_the_application_that_reported_results_cancels_them(status, report):
    records = after(result(status))
    before = records.valid()
    assert "from another application" in str(records.send(cancellation(report, "HIS")))
    assert records.valid() == before
    assert "from another application" in str(after(cancellation(report, "HIS")).send(result(status)))
    for sender in ("LAB", "LIS"):
        assert after(result(status), cancellation(report, sender)).valid() == ["A 5 cancelled"]


@pytest.mark.parametrize(("status", "report"), [("F", "X"), ("P", "")])
def test_a_report_whose_sender_was_not_stored_is_not_cancelled_on_a_guess(status, report):
    def as_released():
        records = after(result(status))
        (stored,) = records.resources_of_type("DiagnosticReport")
        stored["identifier"] = [item for item in stored["identifier"] if item["system"] != REPORTER]
        return records

    records = as_released()
    before = records.valid()
    assert "send it as ORU^R01" in str(records.send(cancellation(report, "HIS")))
    assert records.valid() == before
    for server, accepted in (
        (records, cancellation("X", type_="ORU^R01")),
        (as_released(), cancellation(report, "LIS")),
    ):
        assert (server.send(accepted), server.valid()) == ([None], ["A 5 cancelled"])


@pytest.mark.parametrize(("value", "status"), [("4", "C"), ("6", "W"), ("6", "C")])
def test_a_correction_marks_the_equal_values_that_may_be_its_other_releases(value, status):
    def released(value, status, minute, sent):
        return oru(obx(value, status, more={2: "ST", 14: at(minute)}), obr={25: "F"}, sent=sent)

    sent = [released(text, "F", minute, minute) for minute, text in enumerate("656")]
    sent.append(released(value, status, 2, 3))
    records = after()
    for _ in range(2):
        assert not any(records.send(*sent))
        assert {"A 5 final", "A 6 final"} <= set(records.valid())
        assert list(notes(records, "May be outdated")) == ["6"] * ((value, status) != ("6", "C"))
    assert records.send(released("4", "C", 0, 4)) == [None]
    assert notes(records, "May be outdated") == {}


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize("report", ["", "X"])
def test_a_cancelled_profile_marks_the_results_of_its_parts(report, step):
    profile, part = (
        message("ORM^O01", 0, "ORC|NW|P1^CPOE|17^LIS", f"OBR||P1^CPOE|17^LIS|{code}")
        for code in ("PROFILE", "E")
    )
    messages = [result(), cancellation(report, service="PROFILE")][::step]
    assert "PROFILE" in notes(after(profile, *messages, *messages), "May be cancelled")["5"]
    assert notes(after(profile, part, *messages), "May be cancelled") == {}


@pytest.mark.parametrize(("name", "status"), [("Klebsiella", "F"), ("Klebsiella", "C"), ("Proteus", "F")])
def test_a_panel_without_a_name_is_marked_if_its_organism_may_have_changed(name, status):
    first = oru(obx("Proteus", "P", more={4: "1"}), obr={**PLACED, 25: "P"})
    panel = oru(obx("R", code="OXA"), obr={3: "18", 4: "MIC", 25: "F", 26: "K^1", 29: "P1^17"}, sent=1)
    second = oru(obx(name, status, more={4: "1"}), obr={**PLACED, 25: status}, sent=2)
    for arrived in permutations([first, panel, second]) if name != "Proteus" else [(first, panel, second)]:
        records = after(*arrived, first, panel, second)
        is_unmarked = "A R final" in records.valid() and not notes(records, "Check the organism")
        assert is_unmarked == (name == "Proteus")


@pytest.mark.parametrize(("time", "service"), [(MONDAY, "E"), (at(5), "E"), (MONDAY, "OTHER")])
def test_a_specimen_that_overtakes_the_merge_is_stored_once(time, service):
    draft = oru("SPM|1|S1||BLD", obx("1", "P"), patient="B", obr={25: "P"})
    final = oru("SPM|1|S1", obx("2"), at=time, obr={4: service, 25: "F"}, sent=2)
    records = after(draft, final, message(*MERGE))
    for _ in range(2):
        (specimen,) = [item for item in records.resources_of_type("Specimen") if item.get("status") != WRONG]
        assert specimen["type"]["coding"][0]["code"] == "BLD"
        references = {
            reference["reference"]
            for item in records.resources.values()
            if "specimen" in item and item["status"] != WRONG
            for reference in (item["specimen"] if isinstance(item["specimen"], list) else [item["specimen"]])
        }
        assert references == {f"Specimen/{specimen['id']}"}
        assert records.send(final) == [None]


def test_a_correction_that_overtakes_the_merge_and_fits_several_values_marks_them():
    series = oru(obx("1", more={14: at(1)}), obx("2", more={14: at(2)}), patient="B")
    records = after(series, oru(obx("3", "C", more={14: at(3)}), sent=2), message(*MERGE))
    assert sorted(notes(records, "May be outdated")) == ["1", "2"]
