"""Allergies, diagnoses and the other entries of a chart, through changes, merges and moves."""

from __future__ import annotations

import asyncio
import base64
import json
from itertools import permutations
from pathlib import Path
from typing import Any

import msgspec
import pytest

from drivers.dicom.documents import KIND as DICOM
from drivers.fhir.definitions.resource import read_json
from drivers.fhir.patient_types import CHART_TYPES, PATIENT_TYPES, patient_references, visit_references
from drivers.fhir.server.queries import read_query
from drivers.fhir.server.search_parameters import PARAMETERS
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document import Document
from gateway.pipeline.translate.documents.document_zone import SourceZone
from tests.drivers.fhir.map_outputs import CORPORA, outputs
from tests.drivers.fhir.rest.fhir_servers import StubResponse, destination, outcome, outgoing, serving
from tests.drivers.fhir.server.stored_resources import search_resources, store_documents
from tests.drivers.fhir.updates.feed_messages import feed
from tests.drivers.fhir.updates.identity_messages import History, pv1
from tests.drivers.fhir.updates.update_rig import segment
from tests.drivers.fhir.validation.map_rig import MAPS, errors_in, resources, translator
from tests.system.hospital.list_model import read_chart

pytestmark = pytest.mark.slow

A, B = "A^^^HOSP", "B^^^HOSP"
VISIT = pv1("V1")
SCH = "SCH|7|8|||||||20|min|^^^202002031000"


def iam(code: str, action: str, number: str = "", status: str = "") -> str:
    return segment("IAM", {1: "1", 3: code, 6: action, 7: number, 17: status})


def txa(number: str, parent: str = "", completion: str = "") -> str:
    return segment("TXA", {2: "DS", 12: number, 13: parent, 17: completion})


def chart(history: History) -> list[str]:
    return [" ".join(filter(None, fact[1:])) for fact in read_chart(history.resources)]


def owners(history: History) -> dict[str, list[str]]:
    """Return the patient numbers of the resources of each chart type."""
    return {
        type_: [
            history.resources[patient_references(resource)[0]]["identifier"][0]["value"]
            for resource in history.resources_of_type(type_)
        ]
        for type_ in CHART_TYPES
    }


def whole_chart(patient: str = A, visit: str = VISIT) -> list[Any]:
    """Return transactions with one resource of each chart type."""
    return [
        feed("A01", visit, "AL1|1||X", "DG1|1||D", "PR1|1||P", "IN1|1|GOLD|77", patient=patient),
        feed("S12", SCH, patient=patient),
        feed("T02", visit, txa("D1"), "OBX|1|TX|||Text", patient=patient),
        feed("V04", visit, "ORC|RE||31", "RXA|0|1|20200130||140", patient=patient),
    ]


@pytest.mark.parametrize(
    ("name", "event", "lines"),
    [
        ("adt-to-fhir", "A40", ["MRG|B", VISIT, "OBX|1|NM|W||70"]),
        ("orm-to-fhir", "O01", [VISIT, "ORC|CA|6", "ORC|NW|7", "OBR|1|7||K|||||||||||BLD", "OBX|1|NM|W||70"]),
        ("oru-to-fhir", "R01", [VISIT, "OBR|1|7||K", "OBX|1|NM|K||4", "SPM|1|||BLD"]),
        ("siu-to-fhir", "S12", [SCH, VISIT]),
        ("mdm-to-fhir", "T10", [VISIT, txa("D2", "D1"), "OBX|1|TX|||Text"]),
        ("vxu-to-fhir", "V04", [VISIT, "ORC|RE||31", "RXA|0|1|20200130||140"]),
    ],
)
def test_one_map_writes_what_the_others_write(name: str, event: str, lines: list[str]) -> None:
    assert feed(event, *lines) == feed(event, *lines, name=name)


def test_the_released_maps_write_no_new_types() -> None:
    transaction = feed("A01", VISIT, "AL1|1||X", "DG1|1||D", "PR1|1||P", "IN1|1|GOLD|77", name="adt-to-fhir")
    assert [entry["resource"]["resourceType"] for entry in transaction["entry"]] == ["Patient", "Encounter"]


@pytest.mark.parametrize("name", ["hl7-to-fhir", "lists-to-fhir"])
def test_a_later_list_ends_what_it_omits(name: str) -> None:
    history = History(feed("A01", VISIT, "AL1|1||X", "AL1|2||Y", "DG1|1||D", name=name))
    history.accept(feed("A08", VISIT, at=1), feed("A08", VISIT, "AL1|1||Y", at=2, name=name))
    assert chart(history) == ["A X inactive", "A Y active", "A V1 D listed"]
    history.accept(feed("A08", VISIT, "AL1|1||^No known allergies", "DG1|1||E", at=3, name=name))
    assert chart(history) == ["A X inactive", "A Y inactive", "A V1 D inactive", "A V1 E listed"]


@pytest.mark.parametrize(
    ("event", "lines", "at"),
    [
        ("A08", ["AL1|1||Y", "DG1|1||E"], 1),  # not later
        ("A08", ["AL1|1||^Unable to assess", 'DG1|1||""'], 2),
        ("A08", ['AL1|1||""', segment("DG1", {3: "E", 21: "A"})], 2),
        ("R01", ["AL1|1||Y", "OBR|1|7||K", "DG1|1||E"], 2),
        ("O01", ["ORC|NW|7", "OBR|1|7||K", segment("DG1", {3: "D", 21: "D"})], 2),
    ],
)
def test_messages_that_end_nothing(event: str, lines: list[str], at: int) -> None:
    history = History(feed("A01", VISIT, "AL1|1||X", "DG1|1||D", at=1), feed(event, VISIT, *lines, at=at))
    assert {"A X active", "A V1 D listed"} <= set(chart(history))


def test_diagnoses_without_a_visit_are_no_list() -> None:
    assert chart(History(feed("A31", "DG1|1||D"), feed("A31", "DG1|1||E", at=1))) == [
        "A D listed",
        "A E listed",
    ]


def test_a_reaction_to_an_unnamed_allergen_is_kept() -> None:
    history = History(feed("A31", "AL1|1||X"), feed("A31", "AL1|1|DA||SV|Shock", at=1))
    assert chart(history) == ["A X active", "A unknown active"]


@pytest.mark.parametrize(
    ("first", "second", "count"),
    [
        ("OTHER^Penicillin", "OTHER^Latex", 2),
        ("1^^RXNORM", "1^^SCT", 2),
        ("X^Latex", "X^LATEX", 1),
        ("X^Latex", "X", 1),
        ("7980^Penicillin^RXNORM", "7980^Penicillin G^RXNORM", 1),
    ],
)
def test_a_reused_code_does_not_overwrite_another_allergy(first: str, second: str, count: int) -> None:
    messages = feed("A60", iam(first, "A")), feed("R01", f"AL1|1||{second}", "OBR|1|7||K", at=1)
    assert len(History(*messages, *messages).resources_of_type("AllergyIntolerance")) == count


@pytest.mark.diagonal
@pytest.mark.parametrize("name", ["hl7-to-fhir", "lists-to-fhir"])
@pytest.mark.parametrize(
    ("statements", "active"),
    [
        (["NKFA"], "DNX"),
        (["NKDA^Nothing"], "FNX"),
        (["NKDA", "NKFA"], "NX"),
        (["^No known latex allergy"], "DFNX"),
    ],
)
def test_a_statement_ends_only_its_category(name: str, statements: list[str], active: str) -> None:
    listed = ["AL1|1|DA|D", "AL1|2|FA|F", "AL1|3||X"]
    history = History(
        feed("A31", *listed), feed("A31", *(f"AL1|1||{text}" for text in statements), at=2, name=name)
    )
    history.accept(feed("A31", *listed, "AL1|4|EA|N", at=1))
    assert "".join(fact[2] for fact in chart(history) if fact.endswith(" active")) == active


def test_an_update_without_a_status_does_not_revive_an_erroneous_allergy() -> None:
    history = History(feed("A60", iam("X", "A", "1", "E")), feed("A60", iam("X", "U", "1"), at=1))
    assert chart(history) == ["A X entered-in-error"]


def test_wordings_for_no_allergies_hide_no_allergen() -> None:
    texts = [
        "NKDA - No known drug allergies",
        "No Known Allergies (NKA)",
        "Denies allergies",
        "NKDA except latex",
    ]
    allergies = resources(feed("A31", *(f"AL1|1||^{text}" for text in texts)), "AllergyIntolerance")
    assert [allergy["code"]["text"] for allergy in allergies] == texts[-1:]


@pytest.mark.parametrize("line", ["AL1|1||X~Y", iam("X~Y", "A")])
def test_a_second_allergen_in_one_segment_is_not_dropped(line: str) -> None:
    with pytest.raises(ValueError, match="one allergen"):
        feed("A31", line)


@pytest.mark.parametrize(("number", "count"), [("7", 2), ("7^HOSP", 1)])
def test_numbers_without_an_authority_belong_to_their_application(number: str, count: int) -> None:
    history = History()
    for app in ("ONE", "TWO"):
        history.accept(
            feed("S12", f"SCH||{number}", app=app),
            feed("T02", txa(number), "OBX|1|TX|||Text", app=app),
            feed("V04", f"ORC|RE||{number}", "RXA|0|1|20200130||140", app=app),
        )
    assert [len(patients) for patients in owners(history).values() if patients] == [count] * 3


def test_a_file_name_belongs_to_its_application() -> None:
    history = History(*(feed("T01", segment("TXA", {16: "a.pdf"}), app=app) for app in ("ONE", "TWO")))
    assert len(history.resources_of_type("DocumentReference")) == 2


def test_a_procedure_with_a_malformed_time_passes() -> None:
    (procedure,) = History(feed("A01", VISIT, "PR1|1||P||20209999")).resources_of_type("Procedure")
    assert "performedDateTime" not in procedure


def test_lines_with_one_code_keep_their_details() -> None:
    history = History(
        feed("A31", "AL1|1||X|SV|Shock", "AL1|2||X|MI|Rash"), feed("A31", "AL1|1||X|MI|Rash", at=1)
    )
    allergies = history.resources_of_type("AllergyIntolerance")
    statuses = [(item["criticality"], item["clinicalStatus"]["coding"][0]["code"]) for item in allergies]
    assert statuses == [("high", "inactive"), ("low", "active")]


def test_action_codes_change_the_allergy_of_a_list() -> None:
    history = History(feed("A31", "AL1|1||X"), feed("A60", iam("X", "U", "5"), iam("Y", "A", "6"), at=1))
    history.accept(feed("A60", iam("", "D", "5"), iam("Y", "U", "6", "E"), at=3))
    history.accept(feed("A60", iam("Y", "U", "6"), at=2), feed("A60", iam("X", "X", "5"), at=4))
    assert chart(history) == ["A X inactive", "A Y entered-in-error"]
    history.accept(
        feed("A60", iam("Z", "U", "5"), at=5), feed("A31", "AL1|1||X", "AL1|2||Y", "AL1|3||Z", at=6)
    )
    assert chart(history) == ["A X active", "A Y active", "A Z active"]


def test_an_allergy_number_of_a_merged_record_names_no_other_allergen() -> None:
    history = History(
        feed("A60", iam("X", "A", "1"), iam("Z", "A", "2")), feed("A40", f"MRG|{A}", patient=B, at=1)
    )
    history.accept(feed("A60", iam("Y", "A", "1"), iam("Z", "D", "2"), patient=B, at=2))
    assert chart(history) == ["B X active", "B Y active", "B Z inactive"]


@pytest.mark.parametrize(
    ("before", "expected"),
    [([], ["B X active", "B Y inactive"]), (["AL1|1||X"], ["B X active", "B X inactive", "B Y inactive"])],
)
def test_a_list_covers_the_allergies_of_a_changed_number(before: list[str], expected: list[str]) -> None:
    messages = [
        feed("A31", "AL1|1||X", "AL1|2||Y"),
        *(feed("A31", line, patient=B) for line in before),
        feed("A47", f"MRG|{A}", patient=B, at=1, name="adt-to-fhir"),
        feed("A31", "AL1|1||X", patient=B, at=2),
    ]
    assert chart(History(*messages)) == chart(History(*messages, *messages)) == expected


@pytest.mark.parametrize(
    ("numbers", "at", "status"),
    [(("", ""), 3, "inactive"), (("1", "2"), 3, "active"), (("", "2"), 3, "active"), (("", ""), 1, "active")],
)
def test_a_deletion_after_a_merge_ends_indistinguishable_allergies(
    numbers: tuple[str, str], at: int, status: str
) -> None:
    history = History(
        feed("A60", iam("X", "A", numbers[0])), feed("A60", iam("X", "A", numbers[1]), patient=B)
    )
    history.accept(feed("A40", f"MRG|{A}", patient=B, at=2))
    history.accept(feed("A60", iam("X", "D", numbers[1]), patient=B, at=at))
    assert chart(history) == [f"B X {status}", "B X inactive"]


@pytest.mark.parametrize("event", ["A40", "A47"])
@pytest.mark.parametrize(("at", "status"), [(3, "inactive"), (1, "active")])
def test_a_deletion_can_overtake_its_merge(event: str, at: int, status: str) -> None:
    messages = feed("A60", iam("X", "A")), feed("A60", iam("X", "D"), patient=B, at=at)
    history = History(*messages, feed(event, f"MRG|{A}", patient=B, at=2))
    assert chart(history) == [f"B X {status}", "B X inactive"]


@pytest.mark.parametrize("order", [(0, 1, 2), (0, 2, 1)])
@pytest.mark.parametrize(("details", "status"), [("", "inactive"), ("MI|Rash", "inactive"), ("SV", "active")])
def test_an_allergy_that_the_survivor_repeats_in_full_is_active_once(order, details, status) -> None:
    messages = [
        feed("A31", f"AL1|1||X|{details}", "AL1|2||Y", declared=()),
        feed("A40", f"MRG|{A}", patient=B, at=1),
        feed("A31", "AL1|1||X|MI|Rash", patient=B, at=2, declared=()),
    ]
    assert chart(History(*(messages[at] for at in order * 2))) == [
        "B X active",
        f"B X {status}",
        "B Y active",
    ]


@pytest.mark.parametrize(("text", "is_active"), [("Penicillins", False), ("Penicillamine", True)])
def test_a_deletion_with_a_local_code_may_have_the_plural_of_its_text(text: str, is_active: bool) -> None:
    history = History(feed("A31", "AL1|1||P^PENICILLIN^L"), feed("A60", iam(f"P^{text}^L", "D"), at=1))
    assert ("A P active" in chart(history)) == is_active


@pytest.mark.parametrize("name", ["hl7-to-fhir", "lists-to-fhir"])
@pytest.mark.parametrize(("statement", "active"), [("NKA", "N"), ("NKDA", "NX")])
def test_an_empty_first_list_ends_what_an_older_list_brings_later(name, statement, active) -> None:
    empty = [feed("A31", f"AL1|1||{statement}", at=at, name=name) for at in (0, 2, 1)]
    history = History(*empty, feed("A31", "AL1|1|DA|D", "AL1|2||X", at=1), feed("A60", iam("N", "A"), at=3))
    assert "".join(fact[2] for fact in chart(history) if fact.endswith(" active")) == active
    assert len(history.resources_of_type("Patient")[0]["extension"]) == 1


def test_an_empty_list_ends_nothing_of_another_sender_or_of_the_survivor() -> None:
    history = History(feed("A28"), feed("A40", f"MRG|{A}", patient=B, at=1), feed("A31", "AL1|1||NKA", at=5))
    history.accept(feed("A31", "AL1|1||X", patient=B, at=2), feed("A31", "AL1|1||Y", at=2, app="ED"))
    assert chart(history) == ["B X active", "B Y active"]


@pytest.mark.parametrize(
    ("patient", "at", "expected"),
    [
        (B, 3, ["B X inactive", "B Y inactive"]),
        (B, 1, ["B X active", "B Y inactive"]),
        (A, 3, ["B X inactive", "B Y active"]),
    ],
    ids=["survivor", "before the merge", "retired number"],
)
def test_only_a_later_list_of_the_survivor_covers_both_records(
    patient: str, at: int, expected: list[str]
) -> None:
    history = History(feed("A31", "AL1|1||X"), feed("A31", "AL1|1||Y", patient=B))
    history.accept(
        feed("A40", f"MRG|{A}", patient=B, at=2), feed("A31", "AL1|1||NKA", patient=patient, at=at)
    )
    assert chart(history) == expected


@pytest.mark.parametrize(("at", "status"), [(1, "inactive"), (3, "active")])
def test_an_allergy_in_an_order_yields_to_a_later_list(at: int, status: str) -> None:
    order = feed("O01", "AL1|1||X", "ORC|NW|7", "OBR|1|7||K", at=at)
    assert chart(History(feed("A31", "AL1|1||Y", at=2), order, order)) == [f"A X {status}", "A Y active"]


def test_a_deletion_withdraws_each_equal_line_of_a_diagnosis() -> None:
    lines = [segment("DG1", {3: "D", 6: type_, 15: rank}) for type_, rank in ("F1", "F2", "A1")]
    history = History(
        feed("A01", VISIT, *lines), feed("A08", VISIT, segment("DG1", {3: "D", 6: "F", 21: "D"}), at=1)
    )
    assert chart(history) == ["A V1 D entered-in-error", "A V1 D entered-in-error", "A V1 D listed"]


@pytest.mark.parametrize(("at", "status"), [(1, "superseded"), (3, "current")])
def test_a_draft_that_its_signed_addendum_has_overtaken_is_superseded(at: int, status: str) -> None:
    signed = feed("T06", txa("D1", completion="AU"), "OBX|1|TX|||More", at=2)
    draft = feed("T06", txa("D1", completion="PA"), "OBX|1|TX|||Mor", at=at)
    documents = History(signed, draft, signed, draft).resources_of_type("DocumentReference")
    assert [item["status"] for item in documents] == ["current", status]


def test_a_date_of_death_for_a_living_patient_is_never_stored() -> None:
    patient = segment("PID", {3: A, 29: "20200201", 30: "N"}).removeprefix("PID|||")
    with pytest.raises(ValueError, match="expected no date of death"):
        feed("A08", patient=patient)
    (created,) = resources(feed("R01", "OBR|1|7||K", patient=patient), "Patient")
    assert created.keys().isdisjoint({"deceasedDateTime", "deceasedBoolean"})


def test_a_placeholder_code_is_told_apart_by_its_description() -> None:
    history = History(feed("A31", "DG1|1||0^Other|Gout"), feed("A31", "DG1|1||0^Other|Asthma", at=1))
    assert len(history.resources_of_type("Condition")) == 2
    first, second = (feed("A60", iam(f"OTHER^{text}", "A"))["entry"][-1] for text in ("Latex", "Egg"))
    assert first["request"] != second["request"], "for a receiver without lookups"


def test_a_merge_gives_the_whole_chart_to_the_survivor() -> None:
    history = History(*whole_chart(), feed("R01", "OBR|1|7||K", "OBX|1|NM|K||4"))
    history.accept(feed("A40", f"MRG|{A}", patient=B, at=1, name="adt-to-fhir"))
    history.accept(*whole_chart(), *whole_chart(B)[1:])
    assert owners(history) == {type_: ["B"] for type_ in CHART_TYPES}
    assert history.types_of("A") == []


def test_a_repeated_admission_does_not_change_a_retired_record() -> None:
    admission = feed("A01", patient=f"{A}~{A}")
    history = History(admission, feed("A40", f"MRG|{A}", patient=B, at=1))
    numbers = history.resources_of_type("Patient")[0]["identifier"]
    history.accept(admission)
    assert history.resources_of_type("Patient")[0]["identifier"] == numbers


def test_a_moved_visit_leaves_what_belongs_to_the_patient() -> None:
    history = History(*whole_chart())
    (visit,) = visit_references(history.resources_of_type("Condition")[0])
    history.resources_of_type("AllergyIntolerance")[0]["encounter"] = {"reference": visit}
    history.accept(feed("A45", f"MRG|{A}||||V1", VISIT, "DG1|1||D|Checked", patient=B, at=1))
    moved = {"Condition", "DocumentReference", "Immunization", "Procedure"}
    assert owners(history) == {type_: ["B" if type_ in moved else "A"] for type_ in CHART_TYPES}
    assert history.resources_of_type("Condition")[0]["code"]["text"] == "Checked"
    assert "another patient" in history.rejection(feed("T04", txa("D1"), "OBX|1|TX|||New", at=2))


def test_diagnoses_follow_a_renumbered_visit_into_its_list() -> None:
    history = History(
        feed("A01", VISIT, "DG1|1||D", "DG1|2||E"), feed("A50", f"MRG|{A}||||V1", pv1("V2"), at=1)
    )
    history.accept(feed("A08", pv1("V2"), "DG1|1||E", at=2))
    assert chart(history) == ["A V2 D inactive", "A V2 E listed"]


class Restricted(History):
    """A server that does not let the gateway search for diagnoses."""

    denial = StubResponse(403, outcome("forbidden", "no scope"))

    def process(self, request: Any) -> StubResponse:
        return self.denial if "/Condition?" in request.target else super().process(request)


@pytest.mark.parametrize("event", ["A40", "A45"])
@pytest.mark.parametrize("denial", [Restricted.denial, StubResponse(404, None), StubResponse(401, None)])
def test_a_denied_search_only_warns_unless_the_type_is_written(event: str, denial: StubResponse) -> None:
    history, change = Restricted(feed("A01", VISIT)), feed(event, f"MRG|{A}||||V1", patient=B, at=1)
    history.denial = denial

    async def send(*written: str) -> tuple[str | None, list[str]]:
        async with serving(history.respond) as server, destination(server.port, timeout="60s") as client:
            document = msgspec.structs.replace(outgoing(change, 1), written_types=frozenset(written))
            return await client.send(document), list(client.counters)

    if denial.status == 403:
        reason = asyncio.run(send("Condition"))[0] or ""
        assert "cannot find" in reason
        assert "search for Condition rejected" in reason
    warning = "merges or moves without Condition, because the server denies a search by patient"
    assert asyncio.run(send("Observation")) == (None, [warning])


class ReadOnly(History):
    """A server that rejects a transaction with one of some types."""

    types: tuple[str, ...] = ()
    denial = Restricted.denial

    def process(self, request: Any) -> StubResponse:
        is_denied = any(f'"url":"{type_}/'.encode() in request.body for type_ in self.types)
        return self.denial if is_denied else super().process(request)


@pytest.mark.parametrize(
    ("event", "denial", "types", "moved"),
    [
        ("A40", Restricted.denial, ("Condition",), ["Procedure"]),
        ("A45", StubResponse(422, outcome("business-rule", "locked")), ("Procedure",), ["Condition"]),
        ("A40", StubResponse(405, None), ("Condition", "Procedure"), []),
    ],
)
def test_a_denied_update_only_warns_unless_the_type_is_written(
    event: str, denial: StubResponse, types: tuple[str, ...], moved: list[str]
) -> None:
    history = ReadOnly(feed("A01", VISIT, "DG1|1||D", "PR1|1||P"))
    history.types, history.denial = types, denial
    change = feed(event, f"MRG|{A}||||V1", patient=B, at=1, name="adt-to-fhir")

    async def send(*written: str) -> tuple[str | None, list[str]]:
        async with serving(history.respond) as server, destination(server.port, timeout="60s") as client:
            document = msgspec.structs.replace(outgoing(change, 1), written_types=frozenset(written))
            return await client.send(document), list(client.counters)

    if denial.status != 405:
        assert str(denial.status) in (asyncio.run(send(*types))[0] or "")
    warnings = [
        f"merges or moves without {type_}, because the server rejects their update" for type_ in types
    ]
    assert asyncio.run(send("Observation")) == (None, warnings)
    assert [type_ for type_, patients in owners(history).items() if patients == ["B"]] == moved
    assert len(history.resources_of_type("Patient")) == 2


def test_the_own_server_stores_and_merges_every_type(tmp_path: Path) -> None:
    assert PATIENT_TYPES.keys() <= PARAMETERS.keys()
    result, types = feed("R01", "OBR|1|7||K", "OBX|1|NM|K||4", "SPM|1|||BLD"), list(PATIENT_TYPES)
    merge = feed("A40", f"MRG|{A}", patient=B, at=1)
    rejections, store = store_documents(tmp_path, *whole_chart(), result, image("HOSP", []), merge)
    (survivor,) = [patient for patient in search_resources(store, "Patient") if patient.get("active", True)]
    queries = [read_query(type_, f"patient={survivor['id']}", is_lenient=False) for type_ in types]
    stored = [
        read_json(item.content)["resourceType"] for query in queries for item in store.search(query).resources
    ]
    store.close()
    assert (set(rejections), stored) == ({None}, types)


def test_an_appointment_is_moved_and_cancelled() -> None:
    history = History(feed("S12", SCH.replace("|8|", "||"), "AIP|1||5^SMITH"))
    history.accept(feed("S13", "SCH|7|8|||||||1|h|^^^202002041000", at=1), feed("S15", "SCH||8", at=3))
    history.accept(feed("S14", SCH, at=0))
    (stored,) = history.resources_of_type("Appointment")
    assert (stored["status"], stored["end"], len(stored["participant"])) == (
        "cancelled",
        "2020-02-04T11:00:00+01:00",
        2,
    )


def test_events_about_resources_keep_the_rest_of_the_appointment() -> None:
    def after(event: str, *lines: str) -> list[str]:
        history.accept(feed(event, "SCH|7|8", *lines, at=int(event[1:])))
        (stored,) = history.resources_of_type("Appointment")
        assert (stored["status"], stored["start"][11:16], stored["minutesDuration"]) == (
            "arrived",
            "10:00",
            20,
        )
        return [item["coding"][0]["code"] for item in stored.get("serviceType", ())] + sorted(
            item["actor"]["display"]
            for item in stored["participant"]
            if item["status"] == "accepted" and "display" in item["actor"]
        )

    history = History(feed("S12", SCH + "|" * 14 + "ARRIVED", "AIS|1||US", "AIP|1||5^ANN", "AIL|1||R1"))
    assert after("S18", "AIS|1|A|CT|202002031015|||5|min", "AIP|1|A|6^BEN") == [
        "US",
        "CT",
        "ANN",
        "BEN",
        "R1",
    ]
    assert "any of several" in history.rejection(feed("S19", "SCH|7|8", "AIP|1|U|7^EVE", at=19))
    assert after("S19", "AIL|1|U|R2") == ["US", "CT", "ANN", "BEN", "R2"]
    assert after("S20", "AIS|1||US|||||||Cancelled") == ["CT", "ANN", "BEN", "R2"]
    assert after("S22", "AIP|1|D|5", "AIS|1|D|CT") == ["BEN", "R2"]
    with pytest.raises(ValueError, match="action code D"):
        feed("S22", "SCH|7|8", "AIP|1||6")


def resources_of(history: History) -> list[str]:
    (stored,) = history.resources_of_type("Appointment")
    staff = [item["actor"] for item in stored["participant"] if item["status"] == "accepted"]
    services = [item["coding"][0]["code"] for item in stored.get("serviceType", ())]
    return sorted([*services, *(actor["display"] for actor in staff if "display" in actor)])


@pytest.mark.diagonal
@pytest.mark.parametrize("order", list(permutations(range(4)))[::2], ids=str)
@pytest.mark.parametrize(
    ("second", "expected"),
    [(["S18", "AIS|1|A|CT", "AIP|1|A|6^BEN"], "BEN CT EVE"), (["S14", "AIP|1||6^BEN"], "BEN EVE")],
)
def test_the_newest_message_decides_about_each_resource(order, second: list[str], expected: str) -> None:
    sent = [
        feed("S12", SCH, "AIS|1||US", "AIP|1||5^ANN"),
        feed(second[0], SCH, *second[1:], at=1),
        feed("S22", "SCH|7|8", "AIS|1|D|US", "AIP|1|D|5^ANN", at=2),
        feed("S18", "SCH|7|8", "AIP|1|A|7^EVE", at=3),
    ]
    assert resources_of(History(*(sent[at] for at in order * 2))) == expected.split()


def test_a_booking_is_held_if_a_newer_modification_may_have_replaced_its_staff() -> None:
    booking, change = feed("S12", SCH, "AIP|1||5^ANN"), feed("S19", "SCH|7|8", "AIP|1|U|6^BEN", at=1)
    assert "newer modification" in History(change).rejection(booking)
    assert resources_of(History(booking, change, booking, change)) == ["BEN"]


def test_a_document_is_not_filed_for_two_patients() -> None:
    wrong, right = (feed("T02", txa("D1^HIS"), "OBX|1|TX|||Text", patient=patient) for patient in (A, B))
    history = History(wrong)
    assert "under another patient" in history.rejection(right)
    history.accept(feed("T11", txa("D1^HIS"), at=1), right)


@pytest.mark.parametrize("name", ["hl7/hl7-to-fhir", "hl7/siu-to-fhir"])
def test_no_map_applies_to_slots(name: str) -> None:
    messages = [f"MSH|^~\\&|||||||SIU^{event}\r{SCH}".encode() for event in ("", "S22", "S23", "S24")]
    assert list(map(translator(name).applies_to, messages)) == [True, True, False, False]


@pytest.mark.parametrize(("sent", "offset"), [("+0000", "+01:00"), ("-0500", "-05:00")])
def test_an_appointment_after_a_change_of_clocks_has_the_new_offset(sent: str, offset: str) -> None:
    text = f"MSH|^~\\&|||||202603020900{sent}||SIU^S14\rSCH|7||||||||||^^^202604021000{'|' * 14}No Show"
    document, zone = Document.of("hl7v2", text.encode()), SourceZone("Europe/London")
    (written,) = translator("hl7/siu-to-fhir").forward(document, zone)
    (appointment,) = resources(json.loads(written.document.data or b""), "Appointment")
    assert (appointment["start"], appointment["status"]) == (f"2026-04-02T10:00:00{offset}", "noshow")


def test_an_appointment_gets_no_invented_time() -> None:
    history = History(feed("S12", SCH, zone=""), feed("S12", "SCH|9||||||||20||^^^202002031000"))
    without_zone, without_unit = history.resources_of_type("Appointment")
    assert ("start" in without_zone, without_zone["comment"]) == (False, "Start: 202002031000")
    assert ("start" in without_unit, "end" in without_unit) == (True, False)
    with pytest.raises(ValueError, match="expected"):
        feed("S12", "SCH|9||||||||||^^^20209999")


def test_documents_keep_their_text_through_addenda_and_replacements() -> None:
    history = History(feed("T02", txa("D1", completion="IP"), "OBX|1|TX|||First"))
    history.accept(
        feed("T03", txa("D1", completion="AU"), at=1), feed("T06", txa("D1"), "OBX|1|TX|||More", at=2)
    )
    history.accept(feed("T10", txa("D2", "D1"), "OBX|1|TX|||Second", at=3), feed("T11", txa("D2"), at=4))
    documents = [
        (base64.b64decode(item["content"][0]["attachment"]["data"]), item["status"], item.get("docStatus"))
        for item in history.resources_of_type("DocumentReference")
    ]
    assert documents == [
        (b"First", "superseded", "final"),
        (b"More", "current", None),
        (b"Second", "entered-in-error", None),
    ]


@pytest.mark.parametrize("parent", ["", "D1"])
@pytest.mark.parametrize(
    ("drafts", "statuses"),
    [
        ([{}], ["superseded"]),
        ([{9: "5^ANN"}], ["current"]),
        ([{17: "AU"}], ["current"]),
        ([{}, {}], ["current", "current"]),
    ],
)
def test_a_signed_addendum_supersedes_only_its_draft(
    parent: str, drafts: list[dict[int, str]], statuses: list[str]
) -> None:
    messages = [feed("T02", txa("D1", completion="PA"), "OBX|1|TX|||Body")] + [
        feed("T06", segment("TXA", {12: "D1", 13: parent, 17: "PA", **fields}), "OBX|1|TX|||More", at=at)
        for at, fields in enumerate([*drafts, {17: "AU"}], 1)
    ]
    documents = History(*messages, *messages).resources_of_type("DocumentReference")
    assert [item["status"] for item in documents] == ["current", *statuses, "current"]


@pytest.mark.parametrize(
    ("parts", "files"),
    [
        (["JVBERi0xLjQK", "bW9yZQ=="], [b"%PDF-1.4\nmore"]),
        (["JVBERi0xLj", "QKbW9yZQ=="], [b"%PDF-1.4\nmore"]),
        (["JVBERi0xLjQ=", "bW9yZQ=="], [b"%PDF-1.4more"]),
        (["JVBERi0xLjQK", "JVBERi0xLjQ="], [b"%PDF-1.4\n", b"%PDF-1.4"]),
    ],
)
def test_the_parts_of_a_pdf_are_joined(parts: list[str], files: list[bytes]) -> None:
    lines = [f"OBX|1|ED|||^application^pdf^Base64^{part}" for part in parts]
    (stored,) = resources(
        feed("T02", txa("D1"), *lines, "OBX|3|ED|||^image^png^Base64^UE5H"), "DocumentReference"
    )
    assert [base64.b64decode(item["attachment"]["data"]) for item in stored["content"]] == [*files, b"PNG"]
    if len(files) == 1:
        with pytest.raises(ValueError, match="whole PDF files"):
            feed("T02", txa("D1"), *lines, *lines)


def test_a_notification_without_content_is_valid() -> None:
    (stored,) = History(feed("T01", txa("D1"))).resources_of_type("DocumentReference")
    assert "data" not in stored["content"][0]["attachment"]


@pytest.mark.integration
@pytest.mark.outside_data(*CORPORA)
def test_the_samples_of_vendors_become_valid_resources() -> None:
    types = set[str]()
    for name, document in outputs(load_document_map(MAPS / "hl7" / "hl7-to-fhir.yaml")):
        assert errors_in(document.data or b"") == [], name
        types.update(entry["resource"]["resourceType"] for entry in json.loads(document.data or b"")["entry"])
    assert types >= set(CHART_TYPES)


def test_a_dose_is_deleted_and_borrows_nothing_from_its_neighbour() -> None:
    dose = {3: "20200130", 5: "140"}
    history = History(feed("V04", "ORC|RE||31", segment("RXA", dose)))
    history.accept(feed("V04", "ORC|RE||31", segment("RXA", {**dose, 21: "D"}), at=1))
    assert [item["status"] for item in history.resources_of_type("Immunization")] == ["entered-in-error"]
    two = feed("V04", segment("RXA", dose), "RXR|IM", segment("RXA", {**dose, 5: "03"}))
    assert "route" not in resources(two, "Immunization")[1]


def test_patients_are_linked_and_unlinked() -> None:
    def links() -> list[str]:
        patients = history.resources_of_type("Patient")
        return [
            f"{link['type']} {history.number_at(link, 'other')}"
            for item in patients
            for link in item.get("link", ())
        ]

    link, unlink = (
        feed(event, f"PID|||{B}", at=at, name="adt-to-fhir") for at, event in enumerate(("A24", "A37"))
    )
    history = History(feed("A31", "AL1|1||X"), link, link)
    assert (links(), chart(history)) == (["seealso B", "seealso A"], ["A X active"])
    history.accept(unlink, link)
    assert links() == []


def image(issuer: str, warnings: list[str], details: dict[str, str] | None = None, **systems: str) -> Any:
    attributes = {
        "PatientID": "A",
        "IssuerOfPatientID": issuer,
        "StudyInstanceUID": "1.2.3",
        "Modality": "CT",
        **(details or {}),
    }
    document, zone = (
        Document.of("dicom", DICOM.example(attributes)),
        SourceZone(on_map_warning=warnings.append),
    )
    (written,) = translator("dicom/study-to-fhir", **systems).forward(document, zone)
    return json.loads(written.document.data or b"")


@pytest.mark.parametrize("order", [1, -1])
def test_a_study_finds_the_patient_whose_authority_has_an_oid(order: int) -> None:
    warnings: list[str] = []
    history = History(*[feed("A31", patient="A^^^HOSP&1.2.3&ISO"), image("HOSP", warnings)][::order])
    assert (len(history.resources_of_type("Patient")), warnings) == (1, [])


def test_an_image_without_an_issuer_is_not_matched_but_warns() -> None:
    warnings: list[str] = []
    image("", warnings, site="urn:oid:1.2.3")
    assert warnings == []
    history = History(feed("A31"), image("", warnings))
    assert len(history.resources_of_type("Patient")) == 2
    assert "IssuerOfPatientID" in warnings[0]
    assert "`documents.systems`" in warnings[0]


def test_an_image_that_contradicts_the_stored_patient_is_rejected() -> None:
    history = History(image("HOSP", [], {"PatientName": "Müller^A", "PatientBirthDate": "19700101"}))
    history.accept(image("HOSP", [], {"PatientName": "MUELLER^A", "PatientBirthDate": "19800101"}))
    history.accept(image("HOSP", [], {"PatientName": "OTHER^B"}))
    stranger = image("HOSP", [], {"PatientName": "OTHER^B", "PatientBirthDate": "19800101"})
    assert "PatientBirthDate" in history.rejection(stranger)


@pytest.mark.parametrize("is_left", [False, True], ids=["moved", "left with the retired record"])
def test_further_images_under_a_retired_number_join_their_study(is_left: bool) -> None:
    def study(instance: str) -> Any:
        uids = {"SeriesInstanceUID": "1.2.3.1", "SOPInstanceUID": instance, "SOPClassUID": "1.2.840.1"}
        return image("HOSP", [], uids)

    history = History(study("1.1"))
    (before,) = history.resources_of_type("ImagingStudy")
    history.accept(feed("A40", f"MRG|{A}", patient=B, at=1))
    if is_left:
        history.store(before, f"ImagingStudy/{before['id']}")
    history.accept(study("1.2"))
    (stored,) = history.resources_of_type("ImagingStudy")
    assert (history.number_at(stored, "subject"), stored["numberOfInstances"]) == ("B", 2)
