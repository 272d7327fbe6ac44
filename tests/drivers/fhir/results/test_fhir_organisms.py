"""A susceptibility leads to its organism, however the panels are numbered and divided over messages."""

from __future__ import annotations

import pytest

from tests.drivers.fhir.updates.feed_messages import feed, sent_twice
from tests.drivers.fhir.updates.identity_messages import History
from tests.drivers.fhir.updates.update_rig import segment

pytestmark = pytest.mark.slow

NAMES = {"1": "Escherichia", "2": "Klebsiella"}
FLAGS = {"1": "S", "2": "R"}
BOTH = {"Escherichia": ["S"], "Klebsiella": ["R"]}


def obr(service: str, fields: dict[int, str] | None = None) -> str:
    return segment("OBR", {2: "P1", 3: "F1", 4: service, 7: "202002010700", 25: "F", **(fields or {})})


def culture(
    names: dict[str, str] = NAMES, status: str = "F", fields: dict[int, str] | None = None
) -> list[str]:
    results = [
        {2: "CWE", 3: "600-7^^LN", 4: key, 5: f"{name[0]}^{name}^L", 11: status}
        for key, name in names.items()
    ]
    return [obr("CULT", fields), *(segment("OBX", result) for result in results)]


def panel(number: str, fields: dict[int, str] | None = None) -> list[str]:
    parent = {26: f"600-7&Bacteria&LN^{number}^{NAMES[number]}", 29: "P1^F1", **(fields or {})}
    return [obr("MIC", parent), segment("OBX", {2: "NM", 3: "MEM", 5: number, 8: FLAGS[number], 11: "F"})]


def messages(*parts: list[str]) -> list[object]:
    return [feed("R01", *lines, at=minute) for minute, lines in enumerate(parts)]


def linked(history: History) -> dict[str, list[str]]:
    return {
        organism["valueCodeableConcept"]["coding"][0]["display"]: [
            history.resources[member["reference"]]["interpretation"][0]["coding"][0]["code"]
            for member in organism["hasMember"]
        ]
        for organism in history.resources_of_type("Observation")
        if "hasMember" in organism
    }


@pytest.mark.diagonal
@pytest.mark.parametrize(
    "numbering",
    [
        lambda _number: {},
        lambda _number: {29: ""},
        lambda number: {2: "", 3: f"F1-{number}", 29: "P1&HIS^F1&LAB"},
        lambda number: {3: f"F1-{number}", 26: f"600-7^^{NAMES[number]}"},
    ],
    ids=["same numbers", "no parent order", "own numbers", "only a name"],
)
@pytest.mark.parametrize("division", ["c12", "c1 c2", "c1 c21", "c 2 1", "1 2 c"])
def test_each_panel_is_linked_to_its_organism(division: str, numbering) -> None:
    parts = {"c": culture(), **{number: panel(number, numbering(number)) for number in NAMES}}
    history = sent_twice(
        *messages(*([line for key in keys for line in parts[key]] for keys in division.split()))
    )
    assert linked(history) == BOTH
    assert not [order for order in history.resources_of_type("ServiceRequest") if "note" in order]


@pytest.mark.parametrize(
    "fields",
    [{26: "600-7^3"}, {26: "600-7"}, {26: "600-7^1^Klebsiella"}, {29: "P9^F9"}, {26: "OTHER^2"}],
    ids=["unknown isolate", "no isolate", "contradiction", "other order", "other code"],
)
def test_a_result_whose_organism_is_in_doubt_is_kept_without_one(fields: dict[int, str]) -> None:
    history = History(*messages(culture(), panel("2", fields)))
    assert linked(history) == {}
    assert len(history.resources_of_type("Observation")) == 3


def test_a_panel_belongs_to_the_culture_with_its_time_if_a_number_is_reused() -> None:
    old = culture({"2": "Proteus"}, fields={2: "", 7: "201902010700"})
    history = History(*messages(old, panel("2", {2: "", 29: "^F1"}), culture(fields={2: ""})))
    assert linked(history) == {"Klebsiella": ["R"]}


def test_renumbered_isolates_do_not_keep_the_other_panel() -> None:
    swapped = culture({"1": "Klebsiella", "2": "Escherichia"}, status="C")
    assert linked(History(*messages(culture() + panel("1"), swapped))) == {}


def test_a_panel_that_would_replace_that_of_another_organism_is_rejected() -> None:
    first, second = (panel(number, {26: f"600-7^^{name}"}) for number, name in NAMES.items())
    history = History(*messages(culture() + first))
    assert "another organism" in history.rejection(feed("R01", *culture(), *second, at=1))


@pytest.mark.parametrize(
    ("text", "is_linked"),
    [
        ("K. pneumoniae", True),
        ("Klebsiella", True),
        ("KLEBSIELLA PNEUMONIAE (ESBL)", True),
        ("56415008&Klebsiella pneumoniae&SCT", True),
        ("K", True),
        ("Streptococcus pneumoniae", False),
        ("Klebsiella oxytoca", False),
        ("Kingella", False),
    ],
)
def test_the_text_of_a_panel_must_fit_its_isolate(text: str, is_linked: bool) -> None:
    names = {"1": "Escherichia coli", "2": "Klebsiella pneumoniae"}
    history = History(*messages(culture(names), panel("2", {26: f"600-7^2^{text}"})))
    assert linked(history) == ({"Klebsiella pneumoniae": ["R"]} if is_linked else {})


def test_an_organism_without_a_name_is_found_by_its_number() -> None:
    coded = [line.replace("K^Klebsiella^L", "56415008^^SCT") for line in culture()]
    results = History(*messages(coded, panel("2"))).resources_of_type("Observation")
    (organism,) = (result for result in results if "hasMember" in result)
    assert organism["valueCodeableConcept"]["coding"][0]["code"] == "56415008"


def test_an_isolate_that_is_corrected_to_another_species_loses_the_panel() -> None:
    corrected = culture({"1": "Staphylococcus", "2": "Klebsiella"}, status="C")
    assert linked(History(*messages(culture() + panel("1"), corrected))) == {}


@pytest.mark.parametrize("before", [[], culture({"1": "ECO", "2": "KPN"})], ids=["no culture", "other names"])
def test_a_panel_without_a_link_is_not_replaced_by_that_of_another_organism(before: list[str]) -> None:
    first, second = (panel(number, {26: f"600-7^^{name}"}) for number, name in NAMES.items())
    history = History(*messages(before + first, before + first))
    assert "another organism" in history.rejection(feed("R01", *second, at=2))


def test_the_correction_of_a_second_panel_does_not_replace_the_first() -> None:
    first, second = (panel(number, {26: f"600-7^^{name}"}) for number, name in NAMES.items())
    history = History(*messages(culture() + first + second))
    corrected = [line.replace("|F|", "|C|").removesuffix("|F") for line in second]
    assert "another organism" in history.rejection(feed("R01", corrected[0], corrected[1] + "|C", at=1))


def test_a_panel_without_a_sub_id_follows_its_identified_organism() -> None:
    rods = culture({"1": "Rods"}, status="P") + panel("1", {25: "P", 26: "600-7^^Rods"})
    final = culture({"1": "Escherichia"}) + panel("1", {26: "600-7^^Escherichia"})
    assert linked(History(*messages(rods, final))) == {"Escherichia": ["S"]}


@pytest.mark.diagonal
@pytest.mark.parametrize("order", ["cpe", "cep", "ecp", "epc"])
@pytest.mark.parametrize(
    ("ending", "valid"),
    [
        ([obr("CULT", {25: "X"})], []),
        (culture({"2": "Klebsiella"}, "D"), ["S"]),
        (culture({"2": "Proteus"}, "C"), ["S"]),
        (culture({"2": "Klebsiella oxytoca"}, "C"), ["R", "S"]),
        (culture({"2": "Multiresistant Klebsiella"}, "C"), ["R", "S"]),
    ],
    ids=["cancelled", "deleted", "another organism", "a more precise name", "a prefix"],
)
def test_a_panel_ends_with_its_culture_or_organism(ending: list[str], valid: list[str], order: str) -> None:
    parts = dict(zip("cpe", messages(culture(), panel("1") + panel("2"), ending), strict=True))
    results = sent_twice(*map(parts.get, order)).resources_of_type("Observation")
    flags = [
        item["interpretation"] for item in results if item["status"] == "final" and "interpretation" in item
    ]
    assert sorted(flag[0]["coding"][0]["code"] for flag in flags) == valid


def valid_codes(history: History) -> list[str]:
    results = [item for item in history.resources_of_type("Observation") if "valueQuantity" in item]
    return [item["code"]["coding"][0]["code"] for item in results if item["status"] != "entered-in-error"]


def test_a_corrected_organism_does_not_inherit_the_results_of_its_former_panel() -> None:
    other = [obr("MIC", {26: "600-7^2^Proteus", 29: "P1^F1"}), "OBX||NM|CIP||1|||S|||F"]
    assert valid_codes(
        History(*messages(culture() + panel("2"), culture({"2": "Proteus"}, "C") + other) * 2)
    ) == ["CIP"]


@pytest.mark.parametrize("names", [{"2": "Proteus"}, {"1": "Escherichia"}], ids=["changed", "omitted"])
def test_a_preliminary_panel_ends_with_its_preliminary_organism(names: dict[str, str]) -> None:
    draft = [
        *culture({"2": "Klebsiella"}, "P", {25: "P"}),
        panel("2", {25: "P"})[0],
        "OBX||NM|MEM||1|||R|||P",
    ]
    assert valid_codes(History(*messages(draft, culture(names)) * 2)) == []


def test_a_final_susceptibility_stays_if_the_final_culture_names_its_organism() -> None:
    named = panel("2", {25: "P", 26: "600-7^2^Gram-negative rods"})
    draft = culture({"2": "Gram-negative rods"}, "P", {25: "P"}) + named
    assert valid_codes(History(*messages(draft, culture({"2": "Klebsiella"})))) == ["MEM"]


@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize(("status", "expected"), [("F", "final"), ("C", "entered-in-error")])
def test_an_organism_does_not_inherit_the_results_of_another_with_its_number(status, expected, step):
    first = culture({"2": "Klebsiella"}, "P", {25: "P"}) + panel("2", {25: "P"})
    other = [obr("MIC", {26: "600-7^2^Proteus", 29: "P1^F1"}), "OBX||NM|CIP||1|||S|||F"]
    history = History(*messages(first, culture({"2": "Proteus"}, status) + other)[::step] * 2)
    assert linked(history) == {"Proteus": ["S"]}
    (former,) = (item for item in history.resources_of_type("Observation") if "MEM" in str(item["code"]))
    assert former["status"] == expected


def test_a_corrected_organism_ends_a_panel_that_does_not_name_it():
    first = culture() + panel("1") + panel("2", {26: "600-7^2"})
    history = History(*messages(first, culture({"2": "Proteus"}, "C")) * 2)
    results = [item for item in history.resources_of_type("Observation") if "valueQuantity" in item]
    assert [item["status"] for item in results] == ["final", "entered-in-error"]
