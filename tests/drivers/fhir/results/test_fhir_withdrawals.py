"""A valid result is withdrawn only by a message that says so. In doubt, both versions stay."""

from base64 import b64decode
from itertools import permutations

import pytest

from tests.drivers.fhir.results.result_messages import MONDAY, PLACED, after, at, message, obx, oru
from tests.drivers.fhir.updates.update_rig import segment

pytestmark = pytest.mark.slow


def ended(control, state, report, *, sender="LAB", filler="17^LAB"):
    request = segment("OBR", {2: "P1^HIS", 3: filler, 4: "E", 7: MONDAY, 25: report})
    return message("ORM^O01", 2, f"ORC|{control}|P1^HIS|{filler}||{state}", request, sender=sender)


def result(status):
    return oru(obx("5", status), obr={2: "P1^HIS", 3: "17^LAB", 25: status})


@pytest.mark.parametrize(("status", "name"), [("P", "preliminary"), ("F", "final")])
@pytest.mark.parametrize(
    ("control", "state", "report", "sender"),
    [
        ("OD", "", "X", "LAB"),
        ("SC", "DC", "X", "LAB"),
        ("DR", "DC", "X", "LAB"),
        ("OC", "CA", "", "HIS"),
        ("OC", "CA", "X", "HIS"),
    ],
)
def test_a_discontinued_order_and_the_placer_withdraw_nothing(control, state, report, sender, status, name):
    assert after(result(status), ended(control, state, report, sender=sender)).valid() == [f"A 5 {name}"]


@pytest.mark.parametrize(("control", "filler"), [("SC", "17^LAB"), ("OC", "")])
def test_only_the_cancellation_of_its_own_report_reaches_a_final_result(control, filler):
    cancellation = ended(control, "CA", "X", filler=filler)
    assert after(result("P"), cancellation).valid() == ["A 5 cancelled"]
    records = after(result("F"))
    assert "has final results" in str(records.send(cancellation))
    assert records.send(ended("OC", "CA", "X")) == [None]
    assert records.valid() == ["A 5 cancelled"]


REPORT = "F:CT chest/Nodule left"
TEXTS = [
    ([REPORT, "F:Dr X informed"], "CT chest/Nodule left/Dr X informed"),
    ([REPORT, "A:Dr X informed"], "CT chest/Nodule left/Dr X informed"),
    ([REPORT, "F:CT chest/Nodule left/Dr X informed"], "CT chest/Nodule left/Dr X informed"),
    ([REPORT, "C:---/ADDENDUM: x"], "CT chest/Nodule left/---/ADDENDUM: x"),
    ([REPORT, "C:CT chest/ADDENDUM: x"], "CT chest/Nodule left/CT chest/ADDENDUM: x"),
    ([REPORT, "C:ADDENDUM: side/CT chest/Nodule right"], "ADDENDUM: side/CT chest/Nodule right"),
    ([REPORT, "F:Addendum: x", "C:CT/Scar"], "CT/Scar/Addendum: x"),
    ([REPORT, "P:Addendum: left", "F:Addendum: right"], "CT chest/Nodule left/Addendum: right"),
]


@pytest.mark.diagonal
@pytest.mark.parametrize(("type_", "is_stamped"), [("TX", False), ("TX", True), ("ST", False)])
@pytest.mark.parametrize(("versions", "expected"), TEXTS)
def test_a_text_is_replaced_only_by_a_correction_or_a_text_that_contains_it(
    versions, expected, type_, is_stamped
):
    def version(minute, text):
        fields = {2: type_, 14: at(minute) if is_stamped else ""}
        lines = (obx(line, text[0], more=fields) for line in text[2:].split("/"))
        return oru(*lines, obr={25: text[0]}, sent=minute)

    sent = [version(*item) for item in enumerate(versions)]
    for arrived in permutations(sent):
        (report,) = after(*arrived, *sent).resources_of_type("DiagnosticReport")
        text = b64decode(report["presentedForm"][0]["data"]).decode()
        assert text.replace("\n", "/") == expected, [sent.index(item) for item in arrived]


def test_a_corrected_screening_result_keeps_its_reflex_test():
    reflex = oru(
        obx("76", code="RNA"), obr={3: "18", 4: "RNA", 25: "F", 26: "K^^Reactive", 29: "^17"}, sent=1
    )
    records = after(oru(obx("Reactive")), reflex, oru(obx("Equivocal", "C"), sent=2))
    assert records.valid() == ["A 76 final", "A Equivocal corrected"]


def test_a_panel_that_overtakes_the_merge_gets_its_organism():
    found = oru(obx("Proteus", more={4: "1"}), patient="B", obr=PLACED)
    tested = oru(obx("R", code="OXA"), obr={3: "18", 4: "MIC", 26: "K^1", 29: "P1^17"}, sent=2)
    results = after(found, tested, message("ADT^A40", 1, "MRG|B^^^CLINIC")).resources_of_type("Observation")
    assert [item["valueString"] for item in results if "hasMember" in item] == ["Proteus"]


def test_a_growing_panel_does_not_multiply_its_values():
    def version(size):
        lines = (obx(code, code=code, more={2: "ST", 14: at(size)}) for code in "abc"[:size])
        return oru(*lines, obr={22: at(size), 25: "P" if size < 3 else "F"}, sent=size)

    for arrived in permutations(map(version, (1, 2, 3))):
        assert after(*arrived).valid() == ["A a final", "A b final", "A c final"]


def measured(value, status, minute, *, report, collected):
    line = obx(value, status, more={2: "ST", 14: at(minute), 18: "D1"})
    return oru(line, at=at(collected), obr={25: report}, sent=minute)


@pytest.mark.parametrize("step", [1, -1])
def test_preliminary_values_of_a_device_stay_until_their_sample_has_a_final_one(step):
    series = [measured(str(minute), "P", minute, report="P", collected=minute) for minute in (1, 2)]
    assert after(*series[::step]).valid() == ["A 1 preliminary", "A 2 preliminary"]
    sample = [measured("7", "P", 1, report="A", collected=0), measured("4", "F", 2, report="F", collected=0)]
    assert after(*sample[::step]).valid() == ["A 4 final"]
