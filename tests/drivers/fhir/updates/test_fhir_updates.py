"""The update semantics of HL7 v2, from the message to the resource on the server."""

from __future__ import annotations

import json
from collections.abc import Callable
from itertools import permutations
from pathlib import Path
from typing import Any

import pytest

from drivers.fhir.updates.event_times import LENGTH_MAX, PartTimes, parse_event_time, part_hash
from drivers.fhir.updates.instructions import update_instructions
from drivers.fhir.updates.merging import merge_resource
from drivers.fhir.updates.parts import part_name, split_resource
from drivers.fhir.updates.visit_events import with_event
from gateway.core.errors import LinkError
from tests.drivers.fhir.updates.update_rig import NULL, Server, adt, local, remote, segment
from tests.drivers.fhir.validation.map_rig import errors_in

FIELDS = {
    "PID": {
        5: "DOE^JANE", 6: "ROE", 7: "197001310830+0100", 8: "F", 9: "JAY^J", 11: "1 Main St^^Town",
        13: "11~12^WPN", 14: "21~22^^CP", 15: "de", 16: "M", 17: "CHR", 20: "D1", 23: "Bern", 25: "2",
        26: "CH", 28: "CH", 29: "20200130", 35: "DOG", 39: "T1", 40: "31^PRN",
    },
    "PV1": {
        3: "W1", 4: "E", 5: "PRE", 6: "W0", 7: "7^A", 8: "8^B", 9: "9^C", 10: "MED", 11: "XRAY", 13: "R",
        14: "7", 15: "A0", 16: "VIP", 17: "17^D", 36: "01", 37: "HOME", 38: "VEG", 42: "W2", 44: "20200101",
        45: "20200102", 52: "52^E",
    },
    "PD1": {3: "PRACTICE", 4: "4^G", 6: "H", 14: "PARISH"},
    "NK1": {2: "DOE^JOHN"},
    "PV2": {1: "W3", 3: "PAIN", 8: "20200101", 9: "20200103", 11: "2", 13: "13^F", 22: "Y", 25: "1", 38: "A"},
}  # fmt: skip


def message(fields: dict[str, dict[int, str]]) -> Any:
    others = [segment(name, fields[name]) for name in ("PD1", "NK1", "PV2") if fields.get(name)]
    return adt("A08", fields.get("PID", {}), fields.get("PV1", {}), *others)


def merged(stored: Any, entry: Any) -> Any:
    return merge_resource(stored, entry["resource"], update_instructions(entry), now_s=2e9)


def applied(stored: Any, entry: Any) -> Any:
    return with_event(stored, entry["resource"], merged(stored, entry), update_instructions(entry), now_s=2e9)


def apply_transactions(*bundles: Any, apply: Callable[[Any, Any], Any] = merged) -> list[Any]:
    """Return the patient and the visit after these transactions, merged without a server."""
    state: list[Any] = [None, None]
    for transaction in bundles:
        state = [apply(stored, entry) for stored, entry in zip(state, transaction["entry"], strict=True)]
    return state


def content(resources: list[Any]) -> list[str]:
    ignored = {"meta.source", "subject", "status"}
    return sorted(
        str(piece)
        for resource in resources
        for piece in split_resource(resource)
        if piece.part not in ignored
    )


def at(minute: int) -> str:
    return f"2020013108{minute:02}00+0100"


@pytest.mark.integration
def test_each_field_stays_when_empty_and_only_it_is_deleted_by_a_null() -> None:
    full = message(FIELDS)
    complete = content(apply_transactions(full))
    for name, fields in FIELDS.items():
        for number, value in fields.items():
            rest = content(apply_transactions(message({**FIELDS, name: {**fields, number: ""}})))
            assert rest != complete, (name, number)
            assert content(apply_transactions(full, message({name: {number: NULL}}))) == rest, (name, number)
            assert content(apply_transactions(full, message({name: {number: value}}))) == complete, (
                name,
                number,
            )


def test_the_transaction_is_valid_for_receivers_that_do_not_merge() -> None:
    nulls = {name: dict.fromkeys(fields, NULL) for name, fields in FIELDS.items()}
    for transaction in (message(FIELDS), message(nulls)):
        assert errors_in(json.dumps(transaction).encode()) == []
        assert [entry["request"]["method"] for entry in transaction["entry"]] == ["PUT", "PUT"]
    assert "telecom" not in message(nulls)["entry"][0]["resource"]


@pytest.mark.parametrize("is_local", [False, True])
def test_a_transfer_changes_only_what_it_names(tmp_path: Path, is_local: bool) -> None:
    history = (
        adt("A01", {3: "A^^^CLINIC~X^^^OTHER", 7: "19700131", 8: "F", 13: "11"}, {2: "I", 3: "W1", 7: "7^A"}),
        adt("A02", {13: NULL}, {3: "W2"}),
    )
    of = local(tmp_path, *history) if is_local else remote(*history)
    (patient,), (visit,) = of("Patient"), of("Encounter")
    assert (patient["birthDate"], patient["gender"], "telecom" in patient) == ("1970-01-31", "female", False)
    assert [identifier["value"] for identifier in patient["identifier"]] == ["A", "X"]
    assert (visit["status"], visit["class"]["code"], len(visit["participant"])) == ("in-progress", "IMP", 1)
    assert [(item["location"]["display"], item["status"]) for item in visit["location"]] == [
        ("W2", "active"),
        ("W1", "completed"),
    ]
    assert visit["subject"] == {"reference": f"Patient/{patient['id']}"}


def test_fields_that_share_an_element() -> None:
    first = adt("A08", {11: "1 Main St^^Town", 25: "2", 29: "20200130"})
    patient, _ = apply_transactions(first, adt("A08", {12: "North", 24: "Y", 30: "Y"}))
    assert patient["address"] == [{"line": ["1 Main St"], "city": "Town", "district": "North"}]
    assert (patient["deceasedDateTime"], patient["multipleBirthInteger"]) == ("2020-01-30", 2)
    assert "deceasedBoolean" not in patient
    patient, _ = apply_transactions(first, adt("A08", {12: "North"}), adt("A08", {12: NULL, 30: "N"}))
    assert patient["address"] == [{"line": ["1 Main St"], "city": "Town"}]
    assert (patient["deceasedBoolean"], "deceasedDateTime" in patient) == (False, False)


@pytest.mark.parametrize("zeros", ["00000000", "0000", "00000000000000"])
def test_a_date_of_zeros_is_an_empty_field(zeros: str) -> None:
    unknown = adt("A08", {7: zeros, 29: zeros}, {2: "I", 44: zeros, 45: zeros})
    patient, visit = apply_transactions(adt("A01", {7: "19700131"}), unknown)
    assert (patient["birthDate"], visit["status"], "period" in visit) == ("1970-01-31", "in-progress", False)


@pytest.mark.parametrize(
    ("events", "status"),
    [
        ("A01 A03 A08 A02 A01 A05", "finished"),
        ("A01@1 A03@2 A08@3 A01@4", "in-progress"),
        ("A01 A03 A13", "in-progress"),
        ("A01@1 A03@4 A13@3", "finished"),
        ("A01@1 A03@2 A08@4 A13@3", "in-progress"),
        ("A08@3 A03@2", "finished"),
        ("A01@1 A13@3 A03@2", "in-progress"),
        ("A01 A11 A08 A01", "cancelled"),
        ("A01@1 A11@2 A01@3", "in-progress"),
        ("A01@1 A01@3 A11@2", "in-progress"),
        ("A05 A01 A05", "in-progress"),
        ("A01 A23 A02", "entered-in-error"),
    ],
)
def test_the_status_of_a_visit(events: str, status: str) -> None:
    steps = [step.partition("@") for step in events.split()]
    _, visit = apply_transactions(
        *(adt(event, {}, {2: "I"}, at=at(int(minute or 0))) for event, _, minute in steps), apply=applied
    )
    assert visit["status"] == status


def test_a_code_without_a_translation_does_not_leave_the_old_value() -> None:
    assert "gender" not in apply_transactions(adt("A01", {8: "F"}), adt("A08", {8: "?"}))[0]


def test_a_cancelled_discharge_has_no_end() -> None:
    _, visit = apply_transactions(
        adt("A03", {}, {36: "01", 44: "20200101", 45: "20200102"}),
        adt("A13", {}, {45: "20200102"}),
        apply=applied,
    )
    assert (visit["period"], "hospitalization" in visit) == ({"start": "2020-01-01"}, False)


@pytest.mark.parametrize(
    ("events", "active"),
    [
        ("A29", False),
        ("A01 A29 A08 A01", False),
        ("A29 A28", None),
        ("A29@1 A01@2", None),
        ("A01@2 A29@1", None),
    ],
)
def test_a_deleted_person_is_not_active(events: str, active: bool | None) -> None:
    steps = [step.partition("@") for step in events.split()]
    patient, _ = apply_transactions(*(adt(event, at=at(int(minute or 0))) for event, _, minute in steps))
    assert patient.get("active") is active


def test_the_order_of_arrival_does_not_matter_where_times_differ() -> None:
    history = [
        adt("A01", {5: "ONE", 7: "19700131", 11: "Old St", 13: "11"}, {2: "I", 3: "W1"}, at=at(1)),
        adt("A08", {11: "New St", 13: NULL}, at=at(2)),
        adt("A02", {5: "TWO"}, {3: "W2"}, at=at(3)),
        adt("A03", {}, {45: "20200131"}, at=at(4)),
    ]
    for order in permutations(history):
        assert content(apply_transactions(*order)) == content(apply_transactions(*history))
        assert apply_transactions(*order, apply=applied)[1]["status"] == "finished"


@pytest.mark.parametrize(
    ("first", "second", "is_applied"),
    [
        ("20200131090000", "20200131085959", False),
        ("20200131090000+0200", "20200131083000+0100", True),
        ("20200131090030", "202001310900", True),  # may be the same minute
        ("20200131090000", "20200131", True),
        ("20200131090000+0000", "20200131080000", True),  # in an unknown zone
        ("20201025025000", "20201025021000", True),  # clocks may have been set back
        ("20990131090000", "20200131080000", True),  # the sender's clock was wrong
        ("20200131090000", "nonsense", True),
    ],
)
def test_only_a_certainly_older_message_is_held_back(first: str, second: str, is_applied: bool) -> None:
    patient, _ = apply_transactions(adt("A08", {8: "F"}, at=first), adt("A08", {8: "M"}, at=second))
    assert (patient["gender"] == "male") is is_applied


def test_recorded_time_takes_precedence_over_header_time() -> None:
    resent = adt("A08", {8: "M"}, {}, f"EVN||{at(1)}", at=at(3))
    assert apply_transactions(adt("A08", {8: "F"}, at=at(2)), resent)[0]["gender"] == "female"


def test_times_fit_into_the_server_and_only_grow() -> None:
    times, expected = PartTimes(None), {}
    for minute in range(25):
        expected[f"part{minute}"] = time = parse_event_time(at(minute))
        assert time is not None
        times.record(f"part{minute}", time)
    assert len(times.source()) <= LENGTH_MAX
    read = PartTimes(f"{times.source()}#request")
    for part, time in expected.items():
        assert time is not None
        assert (stored := read.get(part)) is not None
        assert stored >= time
    assert read.get("part23") == expected["part23"]


def test_parts_of_the_shipped_map_have_times_of_their_own() -> None:
    nulls = message({name: dict.fromkeys(fields, NULL) for name, fields in FIELDS.items()})
    for entry, deleting in zip(message(FIELDS)["entry"], nulls["entry"], strict=True):
        parts = {one.part for one in split_resource(entry["resource"]) if not one.is_member} | {"active"}
        parts |= set(map(part_name, update_instructions(deleting)["delete"]))
        assert len(set(map(part_hash, parts))) == len(parts)


def test_a_concurrent_change_and_unknown_elements_survive() -> None:
    server = Server()
    server.send(adt("A01", {13: "11", 17: "CHR"}))
    (patient,) = server.resources_of_type("Patient")
    foreign = {
        "identifier": [*patient["identifier"], {"system": "urn:other", "value": "9"}],
        "extension": [*patient["extension"], {"url": "https://other.example/x", "valueString": "x"}],
        "telecom": [*patient["telecom"], {"system": "email", "value": "a@b.example"}],
        "managingOrganization": {"display": "Other"},
    }
    server.before_write = lambda: server.change("Patient", **foreign) if len(server.writes) == 2 else None
    assert server.send(adt("A08", {8: "F", 13: "11", 17: "CHR"})) == [None]
    (patient,) = server.resources_of_type("Patient")
    assert patient == {**patient, **foreign, "gender": "female"}
    assert [write["entry"][0]["request"].get("ifMatch") for write in server.writes] == [
        None,
        'W/"1"',
        'W/"2"',
    ]
    assert not any("link" in entry for write in server.writes for entry in write["entry"])


def test_a_concurrent_create_is_merged_into() -> None:
    server, transaction = Server(), adt("A01", {8: "F"})
    foreign = {**transaction["entry"][0]["resource"], "id": "x", "gender": "unknown", "birthDate": "1970"}
    server.before_write = lambda: server.kept.update({"Patient/x": server.kept.get("Patient/x", foreign)})
    assert server.send(transaction) == [None]
    (patient,), (_,) = server.resources_of_type("Patient"), server.resources_of_type("Encounter")
    assert (patient["gender"], patient["birthDate"]) == ("female", "1970")


def test_endless_conflicts_are_retried_and_ambiguous_conditions_rejected() -> None:
    server = Server()
    server.send(adt("A01"))
    server.before_write = lambda: server.change("Patient")
    with pytest.raises(ExceptionGroup) as raised:
        server.send(adt("A08"))
    assert raised.group_contains(LinkError, match="repeated version conflicts")
    server.kept["Patient/twin"] = {**server.resources_of_type("Patient")[0], "id": "twin"}
    assert "several resources of type Patient" in str(server.send(adt("A08"))[0])


def test_a_bundle_without_instructions_replaces_as_before() -> None:
    server, without_instructions = Server(), adt("A08")
    for entry in without_instructions["entry"]:
        del entry["link"]
    server.send(adt("A01", {8: "F"}), without_instructions)
    assert (server.writes[1], "gender" in server.resources_of_type("Patient")[0]) == (
        without_instructions,
        False,
    )


@pytest.mark.parametrize("is_local", [False, True])
def test_merges_keep_data_links_and_visits(tmp_path: Path, is_local: bool) -> None:
    survivor = {3: "B^^^CLINIC"}
    history = (
        adt("A01", {7: "19700131"}, at=at(1)),
        *[adt("A40", survivor, {19: "W"}, f"MRG|{old}^^^CLINIC", at=at(2)) for old in "ACA"],
        adt("A01", at=at(3)),
        adt("A03", survivor, at=at(4)),
    )
    of = local(tmp_path, *history) if is_local else remote(*history)
    patients = {patient["identifier"][0]["value"]: patient for patient in of("Patient")}
    assert (patients["A"]["active"], patients["A"]["birthDate"]) == (False, "1970-01-31")
    assert [link["other"]["reference"] for link in patients["B"]["link"]] == [
        f"Patient/{patients[old]['id']}" for old in "AC"
    ]
    assert [
        encounter["status"] for encounter in of("Encounter") if encounter["identifier"][0]["value"] == "V"
    ] == ["finished"]


def test_a_visit_number_that_is_reused_for_another_patient_is_another_visit() -> None:
    other = {3: "B^^^CLINIC"}
    of = remote(adt("A03", {}, {3: "W1"}), adt("A01", other), adt("A02", other, {3: "W2"}))
    first, second = of("Encounter")
    assert (first["status"], first["location"][0]["location"]["display"]) == ("finished", "W1")
    assert (second["status"], second["location"][0]["location"]["display"]) == ("in-progress", "W2")
    assert first["subject"] != second["subject"]
