"""An entry or number that a message may have ended or replaced stays, and says so."""

import json
from base64 import b64encode
from itertools import permutations

import pytest

from tests.drivers.fhir.updates.feed_messages import feed, sent_twice
from tests.drivers.fhir.updates.identity_messages import History, pv1
from tests.drivers.fhir.updates.update_rig import NULL, segment
from tests.drivers.fhir.validation.map_rig import bundle

pytestmark = pytest.mark.slow

A, B, VISIT = "A^^^HOSP", "B^^^HOSP", pv1("V1")
SCH = "SCH|7|8|||||||20|min|^^^202002031000"


def marked(history, word=""):
    """Return the resources with a note, as JSON."""
    texts = map(json.dumps, history.resources.values())
    return [text for text in texts if "Check this entry" in text and word in text]


def send(event, *lines, **header):
    return feed(event, *lines, declared=(), **header)


def dose(vaccine, day, action=""):
    return segment("RXA", {3: f"202001{day}", 5: vaccine, 21: action})


def procedure(code, day, action=""):
    return segment("PR1", {3: code, 5: f"202001{day}", 20: action})


@pytest.mark.diagonal
@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    ("event", "first", "second", "word"),
    [
        ("A08", procedure("OLD", 10), procedure("NEW", 10), "OLD"),
        ("A08", procedure("P", 10), procedure("P", 11), "2020-01-10"),
        ("A08", procedure("P", 10), procedure("P", 11, "A"), None),
        ("A08", procedure("P", 10), procedure("Q", 11), None),
        ("A08", "IN1|1|GOLD|77", "IN1|1|IRON|77", "GOLD"),
        ("A08", "IN1|1|GOLD|77", "IN1|1|IRON|88", None),
        ("V04", dose("140", 10, "U"), dose("140", 11, "U"), "2020-01-10"),
        ("V04", dose("140", 10), dose("140", 11), None),
        ("A08", "AL1|1||7^Nuts", "AL1|1||7^Tree nuts", '"Nuts"'),
        ("A60", "IAM|1||7^Nuts|||A", "IAM|1||7^Tree nuts|||D", '"Nuts"'),
        ("A60", "IAM|1||7^Nuts|||A|1", "IAM|1||7^Latex|||D|2", None),
    ],
)
def test_an_entry_without_a_number_is_marked_beside_its_possible_correction(event, first, second, word, step):
    messages = [send(event, VISIT, first), send(event, VISIT, second, at=1)]
    history = sent_twice(*messages[::step])
    if word is None:
        assert not marked(history) or (step, second[-1]) == (-1, "A")
        return
    assert len(marked(history)) == len(marked(history, word)) == 1
    history.accept(send(event, VISIT, first, second, at=2))
    assert marked(history) == []


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(
    ("event", "lines"), [("S12", [SCH]), ("T02", ["TXA||DS||||||||||D1", "OBX|1|TX|||Text"])]
)
def test_an_entry_that_is_sent_again_for_another_patient_is_marked(event, lines, step):
    first, second = send(event, *lines), send(event, *lines, patient=B, at=2)
    history = sent_twice(*[first, second][::step])
    (patient,) = [
        item for item in history.resources_of_type("Patient") if item["identifier"][0]["value"] == "A"
    ]
    assert len(marked(history)) == len(marked(history, f'"Patient/{patient["id"]}"')) == 1
    history.accept(send("A40", f"MRG|{A}", patient=B, at=1))
    assert marked(history) == []
    other = [line.replace("1000", "1100").replace("Text", "Other") for line in lines]
    assert marked(History(first, send(event, *other, patient=B, at=2))) == []


@pytest.mark.parametrize("step", [1, -1])
def test_an_insurer_of_an_open_outpatient_visit_ends_with_a_note(step):
    lists = [feed("A04", pv1("V1", f2="O"), "IN1|1||77"), feed("A04", pv1("V2", f2="O"), "IN1|1||88", at=1)]
    history = sent_twice(*lists[::step])
    assert len(marked(history)) == len(marked(history, '"cancelled"')) == 1
    history.accept(feed("A08", pv1("V1", f2="O"), "IN1|1||77", "IN1|2||88", at=2))
    assert marked(history) == []


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize("deletion", ["IAM|1||X|||D|2", "IAM|1|||||D|2"])
def test_a_deletion_marks_the_same_allergen_of_a_merged_record(deletion, step):
    both = send("A60", "IAM|1||X|||A|1", patient=B), send("A60", "IAM|1||X|||A|2")
    history = sent_twice(*both, *[send("A40", f"MRG|{B}", at=1), send("A60", deletion, at=2)][::step])
    assert len(marked(history)) == len(marked(history, '"active"')) == 1


@pytest.mark.parametrize("step", [1, -1])
def test_an_allergen_of_both_merged_records_is_marked_until_it_is_repeated_in_full(step):
    rest = [send("A08", "AL1|1||X", at=1), send("A40", f"MRG|{B}", at=2)]
    history = sent_twice(send("A08", "AL1|1||X||Rash", patient=B), *rest[::step])
    assert len(marked(history)) == 1
    history.accept(send("A08", "AL1|1||X||Rash", at=3))
    allergies = history.resources_of_type("AllergyIntolerance")
    assert [item["clinicalStatus"]["coding"][0]["code"] for item in allergies] == ["inactive", "active"]
    assert marked(history) == []


def test_drafts_that_a_signed_addendum_may_replace_are_marked():
    def addendum(status, minute):
        return send("T06", segment("TXA", {2: "DS", 12: "D1", 17: status}), f"OBX|1|TX|||{minute}", at=minute)

    for arrived in permutations([addendum("IP", 0), addendum("IP", 1), addendum("AU", 2)]):
        history = History(*arrived)
        current = [
            item for item in history.resources_of_type("DocumentReference") if item["status"] == "current"
        ]
        assert all(("description" in item) == (item["docStatus"] == "preliminary") for item in current)


@pytest.mark.parametrize(("second", "count"), [(b" rest}", 1), (rb"{\rtf1 other}", 0)])
def test_attachments_that_may_be_pieces_say_so(second, count):
    files = [f"OBX|1|ED|||^^RTF^Base64^{b64encode(data).decode()}" for data in (rb"{\rtf1 text", second)]
    (document,) = History(send("T02", "TXA||DS||||||||||D1", *files)).resources_of_type("DocumentReference")
    assert json.dumps(document).count("may be the pieces of one file") == count


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize("field", [2, 4, 50])
def test_a_null_marks_the_number_that_it_may_delete(field, step):
    def update(value, minute):
        numbers = {field: value} if field < 50 else {}
        patient = segment("PID", {3: A, 4: "KEPT", **numbers})
        header = f"MSH|^~\\&|APP|CLINIC|||2020020208{minute:02}00+0100||ADT^A08|{minute}|P|2.5"
        return bundle("hl7/hl7-to-fhir", header, patient, pv1("V1", f50=value if field == 50 else ""))

    def deleted():
        numbers = [number for item in history.resources.values() for number in item.get("identifier", ())]
        return [number["value"] for number in numbers if "May have been deleted" in json.dumps(number)]

    history = sent_twice(*[update("77", 0), update(NULL, 1)][::step])
    assert deleted() == ["77"]
    history.accept(update("77", 2), update(NULL, 1))
    assert deleted() == []
