"""Every lookup of a patient is checked: second numbers, contradicting details, and messages about nobody."""

from __future__ import annotations

import json
from itertools import count

import pytest

from gateway.core.documents.document import Document
from gateway.pipeline.translate.documents.document_zone import SourceZone
from tests.drivers.fhir.updates.identity_messages import History
from tests.drivers.fhir.updates.update_rig import local, segment
from tests.drivers.fhir.validation.map_rig import bundle, translator

ANNA = {3: "1", 4: "7", 5: "FIRST^ANNA", 7: "19580312"}
BEN = {3: "7", 4: "9", 5: "SECOND^BEN", 7: "19900704"}
NOBODY = {3: "^^^Hospital^PI"}
ALLERGY = "AL1|1|DA|^Penicillin"
SECONDS = count()


def lines(type_, pid, *segments):
    second = next(SECONDS)
    time = f"2020020208{second // 60 % 60:02}{second % 60:02}+0100"
    return [f"MSH|^~\\&|APP|CLINIC|||{time}||{type_}|{second}|P|2.5", segment("PID", pid), *segments]


def adt(pid, *segments, event="A08"):
    return bundle("hl7/hl7-to-fhir", *lines(f"ADT^{event}", pid, *segments), declared=("complete_lists",))


def oru(pid, *segments, value="4", sample="S1"):
    result = f"OBR|1||{sample}|K|||202002020700+0100", f"OBX|1|ST|K||{value}||||||F"
    return bundle("hl7/hl7-to-fhir", *lines("ORU^R01", pid, *segments, *result))


def unmarked(history):
    """Leave the patients as 0.5.0 wrote them."""
    for patient in history.resources_of_type("Patient"):
        for identifier in patient["identifier"]:
            identifier.pop("use", None)
    return history


def families(history, type_="Patient"):
    patients = [
        resource if type_ == "Patient" else history.resources[subject["reference"]]
        for resource in history.resources_of_type(type_)
        for subject in [resource.get("subject", resource.get("patient"))]
    ]
    return sorted(patient["name"][0]["family"] for patient in patients)


@pytest.mark.parametrize("field", [2, 4])
@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("is_old", [False, True])
def test_a_record_number_that_is_another_patients_second_number(field, order, is_old):
    anna = {**ANNA, 4: "", field: "7"}
    first, second = [anna, BEN][::order]
    history = History(adt(first, ALLERGY))
    (unmarked(history) if is_old else history).accept(adt(second, ALLERGY))
    history.accept(adt(anna, ALLERGY), adt(BEN, ALLERGY), oru({3: "1"}), oru({3: "7"}))
    history.accept(adt({**BEN, 5: "THIRD^BOB", 7: "19910101"}))
    for type_ in ("Patient", "AllergyIntolerance", "Observation"):
        assert families(history, type_) == ["FIRST", "THIRD"]
    tokens = [
        (number["system"], number["value"])
        for patient in history.resources_of_type("Patient")
        for number in patient["identifier"]
    ]
    assert len(set(tokens)) == len(tokens)


@pytest.mark.parametrize("order", [1, -1])
def test_the_gateways_own_server_keeps_them_apart_too(tmp_path, order):
    of = local(tmp_path, *[adt(pid) for pid in [ANNA, BEN][::order] * 2], oru(BEN))
    assert sorted(patient["name"][0]["family"] for patient in of("Patient")) == ["FIRST", "SECOND"]


def test_two_records_of_an_earlier_release_that_share_a_number_work_again():
    history = unmarked(History(adt(BEN), adt(ANNA)))
    numbers = history.resources_of_type("Patient")[1]["identifier"]
    numbers[1]["system"] = numbers[0]["system"]
    history.accept(oru(BEN), adt(BEN), adt(ANNA), oru({3: "7"}))
    assert families(history, "Observation") == ["SECOND"]


def test_two_new_patients_in_one_message_stay_two():
    history = History(adt(ANNA, segment("PID", BEN), event="A17"), oru({3: "7"}))
    assert (families(history), families(history, "Observation")) == (["FIRST", "SECOND"], ["SECOND"])


@pytest.mark.parametrize("send", [adt, oru])
@pytest.mark.parametrize(
    "numbers", [{3: "7", 4: ""}, {3: "L^^^LAB", 2: "1"}, {3: "L^^^LAB", 4: "1"}, {3: "L^^^LAB~7"}]
)
class TestMatchThroughSecondNumber:
    def test_equal_details_find_the_patient(self, send, numbers):
        history = History(adt(ANNA), send({**ANNA, **numbers, 5: "Fírst^Anna^M"}, ALLERGY))
        assert len(families(history)) == 1
        history.accept(adt(BEN, ALLERGY), adt(BEN, ALLERGY), adt(BEN, "AL1|1||NKA"))
        allergies = history.resources_of_type("AllergyIntolerance")
        assert [allergy["clinicalStatus"]["coding"][0]["code"] for allergy in allergies] == [
            "active",
            "inactive",
        ]
        assert len(set(families(history, "AllergyIntolerance"))) == 2

    @pytest.mark.diagonal
    @pytest.mark.parametrize("other", [{5: "FIRST^EVA"}, {5: "OTHER^ANNA"}, {7: "19580313"}])
    def test_one_other_detail_is_another_patient(self, send, numbers, other):
        pid = {**ANNA, **numbers, **other}
        history = History(adt(ANNA), send(pid), adt(ANNA), send(pid))
        assert len(families(history)) == 2

    @pytest.mark.diagonal
    @pytest.mark.parametrize("missing", [{5: "FIRST"}, {5: "^ANNA"}, {7: ""}, {7: "1958"}])
    def test_a_missing_detail_is_in_doubt(self, send, numbers, missing):
        assert "second number" in History(adt(ANNA)).rejection(send({**ANNA, **numbers, **missing}))


def test_a_further_number_in_pid_3_is_the_patients_own():
    history = History(adt({**ANNA, 3: "1~7", 4: ""}), adt(BEN))
    assert families(history) == ["SECOND"]


def test_a_number_in_pid_2_and_pid_3_is_the_patients_own():
    history = History(adt({**ANNA, 2: "1"}), oru({3: "1"}), adt({**BEN, 2: "1", 3: "1"}))
    assert families(history, "Observation") == ["SECOND"]


def test_a_sender_with_only_pid_2_changes_its_own_patients_but_no_others():
    history = History(adt({2: "5", 5: "A^B"}), adt({2: "5", 5: "C^D"}), oru({2: "5"}), adt(ANNA))
    assert families(history) == ["C", "FIRST"]
    assert "PID-2" in history.rejection(adt({**BEN, 2: "1", 3: ""}))


@pytest.mark.parametrize(("event", "mrg"), [("A40", "MRG|7"), ("A47", "MRG|7"), ("A45", "MRG|7||||V")])
def test_a_merge_or_move_does_not_take_a_patient_by_her_second_number(event, mrg):
    history = History(adt(ANNA, segment("PV1", {2: "I", 19: "V"}), event="A01"))
    assert "second number" in history.rejection(adt({**BEN, 3: "8"}, mrg, event=event))


def test_a_result_with_another_name_and_date_of_birth_waits_for_the_operator():
    history, wrong = History(adt(ANNA)), {**BEN, 3: "1"}
    reason = history.rejection(oru(wrong))
    assert "PID-5" in reason
    assert "PID-7" in reason
    history.accept(oru({**wrong, 7: ""}))


@pytest.mark.parametrize(
    "details",
    [
        {5: "MULLER"},
        {5: "mueller^x"},
        {5: ""},
        {5: "^BEN"},
        {7: ""},
        {7: "1958"},
        {7: "19580312"},
        {5: "BORN"},
    ],
)
def test_what_is_no_contradiction(details):
    history = History(adt({**ANNA, 5: "Müller^ANNA~BORN^^^^^^M"}), oru({**BEN, 3: "1", **details}))
    assert families(history, "Observation") == ["Müller"]


@pytest.mark.parametrize("is_late", [False, True])
def test_a_result_under_a_former_name_arrives(is_late):
    unknown = {3: "1", 5: "TRAUMA^ALPHA", 7: "19000101"}
    changes = [adt(unknown), adt({**ANNA, 5: "FRIST^ANNA"}), adt(ANNA)]
    history = History(*changes[:: -1 if is_late else 1], adt(ANNA), oru(unknown))
    (patient,) = history.resources_of_type("Patient")
    assert (len(patient["name"]), families(history, "Observation")) == (1, ["FIRST"])
    assert "TRAUMA" not in json.dumps(patient)


def test_a_result_with_the_details_of_a_merged_record_arrives():
    unknown = {3: "2", 5: "TRAUMA^ALPHA", 7: "19000101"}
    history = History(adt(unknown), adt(ANNA, "MRG|2", event="A40"))
    history.accept(oru({**unknown, 3: "1"}), oru({**ANNA, 3: "2"}))


def test_the_lists_of_an_adt_message_may_arrive_before_its_new_name():
    renamed = bundle("hl7/lists-to-fhir", *lines("ADT^A08", {**BEN, 3: "1"}, ALLERGY))
    assert families(History(adt(ANNA), renamed), "AllergyIntolerance") == ["FIRST"]


def test_monitors_without_a_patient_create_none_and_replace_no_results():
    first, second = oru(NOBODY, "PV1||I|ICU^1", value="60"), oru(NOBODY, "PV1||I|ICU^2", value="90")
    history = History(first, second, first)
    results = history.resources_of_type("Observation")
    assert [(result["valueString"], "subject" in result) for result in results] == [
        ("60", False),
        ("90", False),
    ]
    assert (families(history), len(history.resources_of_type("ServiceRequest"))) == ([], 2)


@pytest.mark.parametrize(
    ("type_", "segments"),
    [("ORU^R01", [ALLERGY]), ("ORM^O01", ["ORC|NW|P1", "OBR|1|P1||K"]), ("ADT^A31", [])],
)
def test_what_needs_a_patient_is_dead_lettered_without_one(type_, segments):
    assert "PID-3" in History().rejection(bundle("hl7/hl7-to-fhir", *lines(type_, NOBODY, *segments)))


def test_a_named_patient_without_a_number_gets_a_record():
    assert families(History(oru({**NOBODY, 5: "FIRST"})), "Observation") == ["FIRST"]


def test_the_first_repetition_with_a_number_identifies_the_patient():
    pid = {**ANNA, 3: "^03^^^NI~N77^^^^PI", 4: ""}
    history = History(adt(pid, ALLERGY), adt(pid, ALLERGY), adt(pid, "AL1|1||NKA"))
    (allergy,), (patient,) = map(history.resources_of_type, ("AllergyIntolerance", "Patient"))
    assert allergy["clinicalStatus"]["coding"][0]["code"] == "inactive"
    assert [number["value"] for number in patient["identifier"]] == ["N77"]


@pytest.mark.parametrize(
    ("number", "facility", "systems", "warns"),
    [
        ("1", "LAB", {}, True),
        ("1", "LAB", {"site": "urn:oid:1.2"}, True),
        ("1", "", {}, True),
        ("1", "LAB", {"LAB": "urn:oid:1.2"}, False),
        ("1", "", {"site": "urn:oid:1.2"}, False),
        ("1^^^HOSP", "LAB", {}, False),
        ("1^^^&1.2&ISO", "LAB", {}, False),
        ("", "LAB", {}, False),
    ],
)
def test_a_sender_without_an_authority_is_told_about_systems(number, facility, systems, warns):
    warnings = []
    text = "\r".join(lines("ORU^R01", {3: number})).replace("CLINIC", facility)
    zone = SourceZone(on_map_warning=warnings.append)
    translator("hl7/hl7-to-fhir", **systems).forward(Document.of("hl7v2", text.encode()), zone)
    assert ["`documents.systems`" in warning for warning in warnings] == [True] * warns


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("first", "second", "records"),
    [("BABY^A", "BABY^B", 2), ("ANNA^M.", "ANNA^Maria", 1), ("ANNA", "ANNA^MARIA", 1)],
)
def test_twins_are_told_apart_by_their_second_given_names(first, second, records, order):
    twins = [{**ANNA, 5: f"TWIN^{first}"}, {**ANNA, 3: "7", 4: "9", 5: f"TWIN^{second}"}]
    assert len(History(*map(adt, twins[::order])).resources_of_type("Patient")) == records


@pytest.mark.parametrize("stored", [[], [ANNA]])
def test_two_people_with_one_number_in_one_message_wait_for_the_operator(stored):
    first = "OBR|1||S0|K|||202002020700+0100", "OBX|1|ST|K||5||||||F"
    history = History(*map(adt, stored))
    assert "two PID segments" in history.rejection(oru(ANNA, *first, segment("PID", {**BEN, 3: "1"})))
    history.accept(oru(ANNA, *first, segment("PID", {3: "1"})))
    assert families(history, "Observation") == ["FIRST", "FIRST"]


@pytest.mark.parametrize("send", [adt, oru])
@pytest.mark.parametrize("number", ["", "1"])
def test_a_message_with_only_pid_4_finds_the_patient_with_equal_details(send, number):
    anna = {**ANNA, 3: ""}
    history = History(send({**ANNA, 3: number}), send(anna), send({**BEN, 3: "", 4: "7"}), send(anna))
    assert families(history) == ["FIRST", "SECOND"]


def test_the_lists_of_a_patient_with_only_pid_4_continue():
    anna = {**ANNA, 3: ""}
    history = History(adt(anna, ALLERGY), adt(anna, ALLERGY), adt(anna, "AL1|1||NKA"))
    (allergy,) = history.resources_of_type("AllergyIntolerance")
    assert allergy["clinicalStatus"]["coding"][0]["code"] == "inactive"


@pytest.mark.parametrize("send", [adt, oru])
@pytest.mark.parametrize("field", [2, 4])
def test_a_stranger_with_the_only_number_of_a_patient_without_pid_3_is_a_new_patient(send, field):
    anna = {**ANNA, 3: "", 4: "", field: "7"}
    history = History(adt(anna, ALLERGY), send(BEN), adt(BEN, ALLERGY), adt(anna, ALLERGY))
    history.accept(oru(anna, sample="S2"), oru({3: "7"}), adt(BEN, "AL1|1||NKA"))
    for type_ in ("Patient", "AllergyIntolerance", "Observation"):
        assert families(history, type_) == ["FIRST", "SECOND"]
    allergies = history.resources_of_type("AllergyIntolerance")
    assert [allergy["clinicalStatus"]["coding"][0]["code"] for allergy in allergies] == ["active", "inactive"]


@pytest.mark.xfail(strict=True, reason="the stored number does not show that it came from PID-2")
def test_a_stranger_does_not_change_a_patient_that_an_earlier_release_knew_only_by_pid_2():
    history = unmarked(History(adt({**ANNA, 2: "7", 3: "", 4: ""})))
    history.accept(adt(BEN))
    assert families(history) == ["FIRST", "SECOND"]
