"""A merge moves the whole record, and later messages under the retired number reach the survivor."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from drivers.fhir.rest import delivery
from drivers.fhir.updates import survivors
from tests.drivers.fhir.rest.fhir_servers import StubResponse, destination, outcome, outgoing, serving
from tests.drivers.fhir.updates.feed_messages import contents, feed, sent_twice
from tests.drivers.fhir.updates.identity_messages import NOON, History, pv1
from tests.drivers.fhir.updates.update_rig import segment
from tests.support.declared_limits import reaches

A, B, C = (f"{number}^^^HOSP" for number in "ABC")
PANEL = ["DiagnosticReport", "Observation", "Observation", "Specimen"]
RECORD = sorted([*PANEL, "Encounter", "ServiceRequest"])


def report(status: str, *codes: str, patient: str = A, at: int = 1) -> Any:
    order = segment("OBR", {3: "F1", 4: "BMP", 7: NOON, 15: "BLD" if status == "F" else "", 25: status})
    lines = [f"OBX||NM|{code}||{at}||||||{status}" for code in codes]
    return feed("R01", pv1("V1"), order, *lines, patient=patient, at=at)


def merged() -> list[Any]:
    return [feed("A01", pv1("V1")), report("F", "K", "NA"), feed("A40", f"MRG|{A}", patient=B, at=2)]


@pytest.mark.parametrize("numbers", [[A], [B], [B, A], [A, B]])
def test_a_corrected_report_moves_to_the_survivor_with_all_its_results(numbers: list[str]) -> None:
    corrections = [report("C", "K", patient=number, at=at) for at, number in enumerate(numbers, 3)]
    history = History(*merged(), *corrections, *merged(), *corrections)
    assert [type_ for type_ in history.types_of("B") if type_ in PANEL] == PANEL
    assert set(history.types_of("A")).isdisjoint(PANEL)


@pytest.mark.parametrize("event", ["A40", "A47"])
def test_the_whole_record_moves_and_names_its_former_patient(event: str) -> None:
    history = sent_twice(*merged()[:2], feed(event, f"MRG|{A}", patient=B, at=2))
    assert (history.types_of("A"), history.types_of("B")) == ([], RECORD)
    tag = {"system": "urn:edge-gateway:former-patient", "code": next(iter(history.resources))}
    assert [item["meta"]["tag"] for item in history.resources.values() if "subject" in item] == [[tag]] * 6


@pytest.mark.parametrize("message", ["merge", "correction", "discharge", "new result"])
def test_a_record_that_was_only_linked_moves_when_a_message_finds_a_part_of_it(message: str) -> None:
    history = History(*merged()[:2])
    left = {path: resource for path, resource in history.resources.items() if "subject" in resource}
    history.accept(merged()[2])
    history.resources |= left
    messages = {
        "merge": merged()[2],
        "correction": report("C", "K", patient=B, at=3),
        "discharge": feed("A03", pv1("V1"), at=3),
        "new result": feed("R01", pv1("V1"), "OBR|1||F2|CL", "OBX||NM|CL||1", patient=B, at=3),
    }
    history.accept(messages[message])
    assert history.types_of("A") == []


class Small(History):
    """A server that rejects a transaction with more than four entries, once `is_limited` is set."""

    is_limited = False

    def process(self, request: Any) -> StubResponse:
        if self.is_limited and request.method == "POST" and len(request.resource["entry"]) > 4:
            return StubResponse(413, outcome("too-costly", "too many entries"))
        return super().process(request)


@reaches("drivers.fhir.updates.survivors.MOVED_RESOURCES_MAX")
@reaches("drivers.fhir.rest.delivery.MERGE_TRANSACTIONS_MAX")
def test_a_large_record_moves_in_a_limited_number_of_small_transactions(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def send() -> tuple[str | None, list[str]]:
        async with serving(history.respond) as server, destination(server.port, timeout="60s") as client:
            return await client.send(outgoing(merged()[2], 1)), list(client.counters)

    monkeypatch.setattr(survivors, "MOVED_RESOURCES_MAX", 2)
    monkeypatch.setattr(delivery, "MERGE_TRANSACTIONS_MAX", 3)
    history = Small(feed("A01", pv1("V1"), "AL1|1||X"), report("F", *"KLMNO"))
    history.is_limited = True
    assert asyncio.run(send()) == (None, ["merges that have moved only a part of a large record"])
    assert history.types_of("A") == ["Observation"] * 4
    assert asyncio.run(send()) == (None, [])
    assert history.types_of("A") == []


def test_a_late_version_does_not_divide_a_report() -> None:
    history = History(*merged(), report("F", "CL", patient=B, at=0))
    assert set(history.types_of("A")).isdisjoint(PANEL)


def test_a_discharge_under_the_retired_number_leaves_the_visit_with_the_survivor() -> None:
    history = History(*merged(), feed("A02", pv1("V1"), patient=B, at=3), feed("A03", pv1("V1"), at=4))
    assert (history.visits(), history.types_of("B")) == (["finished"], RECORD)


def test_a_new_result_under_a_retired_number_is_filed_on_the_last_survivor() -> None:
    merges = feed("A40", f"MRG|{A}", patient=B, at=1), feed("A40", f"MRG|{B}", patient=C, at=2)
    history = sent_twice(feed("A28"), *merges, report("F", "K", "NA", at=3))
    assert history.types_of("C") == RECORD


def test_a_reversed_merge_swaps_the_survivor() -> None:
    history = History(*merged(), feed("A40", f"MRG|{B}", at=3), report("C", "K", patient=B, at=4))
    assert [patient.get("active") is False for patient in history.resources_of_type("Patient")] == [
        False,
        True,
    ]
    assert history.types_of("B") == []


def test_a_reversed_merge_gives_the_allergies_to_the_new_survivor() -> None:
    history = History(feed("A31", "AL1|1||X"), *merged(), feed("A40", f"MRG|{B}", at=3))
    for _ in range(2):
        (allergy,) = history.resources_of_type("AllergyIntolerance")
        assert history.number_at(allergy, "patient") == "A"
        patients = history.resources_of_type("Patient")
        assert [patient.get("active") is False for patient in patients] == [False, True]
        history.accept(merged()[-1])  # late, so it changes nothing


def test_a_death_under_the_retired_number_reaches_the_survivor() -> None:
    history = History(*merged(), feed("A08", patient=A + "|" * 27 + "Y", at=3))
    assert [patient.get("deceasedBoolean") for patient in history.resources_of_type("Patient")][1]


UNKNOWN = {5: "DOE^JANE", 7: "19000101", 8: "U", 11: "^^Nowhere", 13: "111", 30: "N"}
ANN = {5: "SMITH^ANN", 7: "19700131", 8: "F", 11: "^^Bern", 13: "222", 30: "N"}
DEATH = {29: NOON, 30: "Y"}


def adt(event: str, number: str, fields: dict[int, str], *lines: str, at: int) -> Any:
    pid = segment("PID", {**fields, 3: number}).removeprefix("PID|||")
    return feed(event, *lines, patient=pid, at=at)


def identified(retired: dict[int, str] = UNKNOWN) -> list[Any]:
    """Return the messages about an emergency patient who turns out to be Ann."""
    return [adt("A28", A, retired, at=0), adt("A40", B, ANN, f"MRG|{A}", at=2)]


def details(history: History, number: str = "B") -> dict[str, Any]:
    patients = (item for item in contents(history).values() if item["resourceType"] == "Patient")
    return next(patient for patient in patients if patient["identifier"][0]["value"] == number)


@pytest.mark.parametrize("event", ["A08", "A31", "A29"])
def test_the_survivor_gets_a_death_and_keeps_its_details(event: str) -> None:
    expected = details(History(*identified()))
    del expected["deceasedBoolean"]
    update = adt(event, f"{A}~7^^^HOSP^PI", UNKNOWN | DEATH, at=3)
    history = sent_twice(*identified(), update)
    assert details(history) == expected | {"deceasedDateTime": "2020-02-01T12:00:00+01:00"}


def test_a_death_reaches_the_last_survivor() -> None:
    merge = adt("A40", C, ANN, f"MRG|{B}", at=3)
    history = sent_twice(*identified(), merge, adt("A08", A, DEATH, at=4))
    assert "deceasedDateTime" in details(history, "C")


@pytest.mark.parametrize(
    ("fields", "at"),
    [
        (UNKNOWN, 3),
        (ANN, 3),
        ({5: '""', 7: '""', 8: '""', 11: '""', 13: '""'}, 3),
        ({5: "UNKNOWN^MALE", 7: "190101011200", 8: "M", 9: "ALIAS"}, 3),
        ({16: "M"}, 1),
    ],
    ids=["repeated", "corrected", "deleted", "another alias", "before the merge"],
)
def test_details_that_leave_the_survivor_as_it_is(fields: dict[int, str], at: int) -> None:
    history = History(*identified(), adt("A08", A, fields, at=at))
    assert details(history) == details(History(*identified()))


@pytest.mark.parametrize("order", [1, -1])
def test_the_newest_address_and_number_win_under_either_patient_number(order: int) -> None:
    updates = [
        adt("A08", B, {11: "^^Thun"}, at=3),
        adt("A08", A, UNKNOWN | {11: "^^Basel", 13: "333"}, at=4),
        adt("A08", B, {13: "444"}, at=5),
    ]
    history = sent_twice(*identified(), *updates[::order])
    assert details(history) == details(
        History(*identified(), adt("A08", B, {11: "^^Basel", 13: "444"}, at=3))
    )
    history.accept(adt("A08", A, {11: '""', 13: '""'}, at=6))
    assert details(history).keys() & {"address", "telecom"} == {"telecom"}, (
        "its sender knows only the address"
    )


@pytest.mark.parametrize("retired", [UNKNOWN, {}])
def test_a_sender_that_has_not_heard_of_a_death_does_not_undo_it(retired: dict[int, str]) -> None:
    history = History(*identified(retired), adt("A08", B, DEATH, at=3), adt("A08", A, {30: "N"}, at=4))
    assert "deceasedDateTime" in details(history)


@pytest.mark.parametrize("fields", [{30: "Y"}, {29: "20200201", 30: "Y"}])
def test_a_less_exact_death_does_not_replace_the_survivors(fields: dict[int, str]) -> None:
    history = History(*identified(), adt("A08", B, DEATH, at=3), adt("A08", A, fields, at=4))
    assert details(history)["deceasedDateTime"] == "2020-02-01T12:00:00+01:00"


@pytest.mark.parametrize("first", [{30: "Y"}, {29: "20200131", 30: "Y"}])
def test_a_corrected_time_of_death_reaches_the_survivor(first: dict[int, str]) -> None:
    updates = [adt("A08", A, fields, at=3 + n) for n, fields in enumerate([first, DEATH, {30: "Y"}])]
    survivor = details(History(*identified(), *updates, *updates))
    assert survivor["deceasedDateTime"] == "2020-02-01T12:00:00+01:00"
    assert "deceasedBoolean" not in survivor


def test_a_death_that_is_sent_again_after_its_withdrawal_changes_nothing() -> None:
    death = adt("A08", A, DEATH, at=3)
    history = History(*identified(), death, adt("A08", B, {29: '""', 30: "N"}, at=4), death)
    assert details(history) == details(History(*identified()))


@pytest.mark.parametrize(("alive_at", "is_dead"), [(None, True), (0, True), (1, False), (2, False)])
def test_a_merge_passes_on_a_death_unless_it_may_be_outdated(alive_at: int | None, is_dead: bool) -> None:
    alive = [] if alive_at is None else [adt("A28", B, {30: "N"}, at=alive_at)]
    history = History(*alive, adt("A28", A, DEATH, at=1), adt("A40", B, {}, f"MRG|{A}", at=3))
    assert ("deceasedDateTime" in details(history)) == is_dead


def test_a_repeated_death_reaches_a_survivor_of_whom_nothing_was_said() -> None:
    history = History(adt("A28", A, DEATH, at=0), adt("A40", B, {}, f"MRG|{A}", at=2))
    survivor = history.resources_of_type("Patient")[1]
    del survivor["deceasedDateTime"], survivor["meta"]["source"]  # the merge did not pass it on
    history.accept(adt("A08", A, DEATH, at=3))
    assert "deceasedDateTime" in details(history)


def test_a_message_from_before_the_retired_records_death_says_nothing_about_the_survivor() -> None:
    merge = adt("A40", B, {}, f"MRG|{A}", at=2)
    history = History(adt("A28", A, DEATH, at=1), merge, adt("A08", A, {30: "N"}, at=0))
    assert "deceasedBoolean" not in details(history)


@pytest.mark.parametrize(
    ("retired", "fields", "at", "reason"),
    [
        (UNKNOWN, {5: "ROE^MARY", 7: "19800101"} | DEATH, 3, "that neither record has"),
        (UNKNOWN | DEATH, DEATH, 3, "is stated to be alive"),
        (UNKNOWN, DEATH, 1, "is stated to be alive"),
    ],
    ids=["another patient", "denied by the merge", "older than the merge"],
)
def test_a_death_in_doubt_is_dead_lettered(
    retired: dict[int, str], fields: dict[int, str], at: int, reason: str
) -> None:
    history = History(*identified(retired))
    assert reason in history.rejection(adt("A08", A, fields, at=at))
    history.accept(adt("A08", B, fields, at=3))
    assert "deceasedDateTime" in details(history)


def test_a_death_is_withdrawn_only_under_the_surviving_number() -> None:
    history = History(*identified(), adt("A08", A, DEATH, at=3))
    assert "withdraws a death" in history.rejection(adt("A08", A, {30: "N"}, at=4))
    history.accept(adt("A08", B, {29: '""', 30: "N"}, at=4))
    history.accept(adt("A08", A, {30: "N"}, at=5))
    assert details(history) == details(History(*identified()))


@pytest.mark.diagonal
@pytest.mark.parametrize("event", ["A01", "A04", "A05"])
@pytest.mark.parametrize("fields", [UNKNOWN, ANN, {}])
def test_a_new_visit_under_the_retired_number_belongs_to_the_survivor(event: str, fields: Any) -> None:
    history = History(*identified())
    stranger = adt(event, A, {5: "ROE^RICHARD", 7: "19551111"}, pv1("V9"), at=3)
    assert "undo the merge" in history.rejection(stranger)
    history.accept(adt(event, A, fields, pv1("V9"), at=4))
    assert (history.types_of("A"), history.types_of("B")) == ([], ["Encounter"])
    assert (details(history)["name"][0]["family"], details(history, "A")["active"]) == ("SMITH", False)
