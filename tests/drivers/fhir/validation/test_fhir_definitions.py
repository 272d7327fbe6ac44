"""The compiled definitions match the official ones."""

from __future__ import annotations

import io
import json
import runpy
import tarfile
from decimal import Decimal
from pathlib import Path

import pytest

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.resource import UnreadableResourceError, read_json, write_json
from drivers.fhir.definitions.standard import read_standard, standard_urls
from tests.support.outside_data import SHARED
from tests.support.peers import require

OFFICIAL = SHARED / "medical" / "fhir" / "definitions"
SCRIPT = Path(__file__).parents[4] / "script" / "fhir-definitions"
SNOMED = "http://snomed.info/sct"
DEFINITIONS = Definitions()


def test_a_type_has_its_elements_with_types_and_cardinality() -> None:
    patient = DEFINITIONS.type("Patient")
    assert patient is not None
    link = patient.root.children["link"]
    assert (link.min, link.max) == (0, None)
    other = link.children["other"]
    assert (other.min, other.max, other.types[0].code) == (1, 1, "Reference")
    assert [url.rpartition("/")[2] for url in other.types[0].target_profiles] == ["Patient", "RelatedPerson"]
    kind = link.children["type"].binding
    assert kind is not None
    assert (kind.strength, kind.value_set) == ("required", "http://hl7.org/fhir/ValueSet/link-type|4.0.1")
    assert list(patient.root.children["deceased"].keys()) == ["deceasedBoolean", "deceasedDateTime"]
    assert "dom-6" in {constraint.key for constraint in patient.root.constraints}


def test_content_reference_shares_children() -> None:
    questionnaire = DEFINITIONS.type("Questionnaire")
    assert questionnaire is not None
    item = questionnaire.root.children["item"]
    assert item.children["item"].children is item.children


def test_every_structure_can_be_read() -> None:
    structures = [DEFINITIONS.type(url) for url in DEFINITIONS.urls() if "/StructureDefinition/" in url]
    assert len(structures) == 649
    assert None not in structures


def test_a_version_is_compared() -> None:
    url = "http://hl7.org/fhir/ValueSet/link-type"
    assert DEFINITIONS.resource(f"{url}|4.0.1") == DEFINITIONS.resource(url)
    assert DEFINITIONS.resource(f"{url}|5.0.0") is None


@pytest.mark.integration
@pytest.mark.outside_data(OFFICIAL)
@pytest.mark.parametrize("name", ["Meta", "Binary"])
def test_packager_additions_are_removed(name: str) -> None:
    official = json.loads((OFFICIAL / f"StructureDefinition-{name}.json").read_bytes())
    compiled = DEFINITIONS.type(name)
    assert compiled is not None
    names = [element["path"].partition(".")[2] for element in official["snapshot"]["element"]]
    assert list(compiled.root.children) == names[1:]


def test_no_codes_of_snomed_ct_are_listed() -> None:
    """Each user needs a licence for them."""
    value_sets = [DEFINITIONS.resource(url) or {} for url in standard_urls() if "/ValueSet/" in url]
    rules = [
        rule for value_set in value_sets for part in value_set.get("compose", {}).values() for rule in part
    ]
    of_snomed = [rule for rule in rules if rule.get("system") == SNOMED]
    assert len(of_snomed) > 100
    assert [rule for rule in of_snomed if "concept" in rule] == []
    assert "concept" not in (DEFINITIONS.resource(SNOMED) or {})


@pytest.mark.interop
def test_script_reproduces_bundled_definitions() -> None:
    script, packed = runpy.run_path(str(SCRIPT)), io.BytesIO()
    folder = Path(require("fhir")) / "node_modules/@medplum/definitions/dist/fhir/r4"
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name in (*script["STRUCTURES"], *script["CODES"]):
            archive.add(folder / f"{name}.json", f"{script['FOLDER']}{name}.json")
    packed.seek(0)
    with tarfile.open(fileobj=packed) as archive:
        lines, _copyrights = script["compile_definitions"](archive)
    assert list(lines) == list(standard_urls())
    for url, line in lines.items():
        assert json.loads(line, parse_float=Decimal) == read_standard(url), url


@pytest.mark.parametrize(
    "number", ["4.10", "10.10", "0", "-3", "1.000", "123456789012345678901234567890", "0.1234567890123456789"]
)  # fmt: skip
def test_numbers_keep_all_their_digits(number: str) -> None:
    text = f'{{"resourceType":"Observation","value":{number}}}'.encode()
    assert write_json(read_json(text)) == text


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"", "found an empty file"),
        (b'{"a": }', "found invalid JSON"),
        (b"[1]", "found JSON that is not an object"),
        (b'{"a": {"b": 1, "b": 1}}', "found 'b' twice"),
        (b'{"a": "x\\u0022:", "b": 1, "b" : 1}', "found 'b' twice"),
        (b'{"a":' * 100_000, "found JSON with too many levels of nesting"),
        (b'{"a":' * 2000 + b"1" + b"}" * 2000, "found JSON with too many levels of nesting"),
        (b'{"a": 1e-9999999999999999999999}', "found a number with an excessively large exponent"),
        (b'{"a": ' + b"9" * 5000 + b"}", "found unreadable JSON"),
        (b'{"a": "\xff"}', "found a byte sequence that is not valid UTF-8"),
        ('{"a": 1}'.encode("utf-16"), "found text in UTF-16"),
    ],
)
def test_unreadable_json_is_explained(data: bytes, expected: str) -> None:
    with pytest.raises(UnreadableResourceError) as raised:
        read_json(data)
    assert str(raised.value).startswith(expected)


def test_strings_that_resemble_keys_are_not_keys() -> None:
    data = b'{"div": "<p class=\\"a\\": b>", "b": "\\u0022:"}'
    assert read_json(data)["b"] == '":'
