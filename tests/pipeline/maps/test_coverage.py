"""The key `ignored`, the search for values that a map drops, and `gateway maps` for document maps."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.hl7.values import populated_values
from gateway.cli.main import cli
from gateway.config.mapfiles.documents import load_document_map
from gateway.core.documents.document_values import FieldPathPattern
from gateway.core.errors import ConfigError
from gateway.pipeline.maps.coverage import MapCoverage

MAP = """
map: {title: Own results, sources: []}
tables: {status: {F: final, P: preliminary}, kinds: {A: usual, B: special}}
IGNORED
read: {type: hl7v2, when: {MSH-9.1: ORU}, each: OBX}
write:
  - topic: lab
    body:
      id: {$uuid: "{OBX-4}"}
      value: "{OBX-5}"
      kind: {$first: ["{OBX-10 | kinds?}", usual]}
      status: "{OBX-11 | status}"
      day: "{OBX-14 | date}"
      time: "{OBX-19 | time}"
cases: [{name: none, example: computed, given: x, refused: MSH}]
"""
IGNORED = """
ignored:
  - {at: MSH OBX-1..3, why: Not needed.}
  - {at: OBX-14, when: {MSH-9.2: R30}, why: The day is enough.}
  - {at: OBX-5, parts: 2, when: {OBX-2: CE}, why: The code is enough.}
"""
HEADER = r"MSH|^~\&|LAB||GW||20260131080000||ORU^R01|1|P|2.5.1"
MESSAGE = (
    f"{HEADER}\rOBX|1|NM|a|7|10^5~secret|||||A|F|||202601310759+0100|||||202601310759\rOBX|2|CE|b||x^y\r"
)


def write_custom_map(folder: Path, ignored: str = IGNORED) -> Path:
    file = folder / "own.yaml"
    file.write_text(MAP.replace("IGNORED", ignored))
    return file


def run(folder: Path, *arguments: object) -> tuple[int, str]:
    done = CliRunner().invoke(cli, ["maps", "--config", str(folder), *map(str, arguments)])
    return done.exit_code, done.output


def test_outcomes_follow_from_what_the_map_does(tmp_path: Path) -> None:
    findings = MapCoverage(load_document_map(write_custom_map(tmp_path))).check(MESSAGE.encode())
    outcomes = {finding.value.place: finding.outcome.value for finding in findings}
    expected = {
        "OBX-3": "ignored",
        "OBX-4": "dropped",  # only hashed
        "OBX-5.1": "carried",
        "OBX-5.2": "dropped",  # listed only for coded values
        "OBX-5[2]": "dropped",
        "OBX-10": "carried",  # even though an unknown code gives the same result
        "OBX-11": "carried",
        "OBX-14": "dropped",  # its time of day
        "OBX-19": "carried",
        "OBX[2]-5.2": "ignored",
    }
    assert {path: outcomes[path] for path in expected} == expected
    other_event = MapCoverage(load_document_map(write_custom_map(tmp_path))).check(
        MESSAGE.replace("R01", "R30").encode()
    )
    assert [finding.why for finding in other_event if finding.value.place == "OBX-14"] == [
        "The day is enough."
    ]


def test_replacing_a_value_changes_only_its_own_field() -> None:
    data = f'{HEADER}\rPID|||a^^^b&c~d||""|e\\S\\f| \rPID|g\r'.encode()
    values = list(populated_values(data))
    assert [(item.place, item.text) for item in values if item.place.startswith("PID")] == [
        ("PID-3.1", "a"), ("PID-3.4.1", "b"), ("PID-3.4.2", "c"), ("PID-3[2]", "d"),
        ("PID-6", "e^f"), ("PID[2]-1", "g"),
    ]  # fmt: skip
    for value in values:
        assert [item.text for item in populated_values(value.replaced("x|y"))] == [
            "x|y" if item is value else item.text for item in values
        ]


@pytest.mark.parametrize(
    ("pattern", "texts"),
    [
        ("PID", "abcde"), ("PID-1", "abcd"), ("PID-1[1]", "abc"), ("PID-1[2..]", "d"), ("PID-1.2", "bc"),
        ("PID-1.2.2", "c"), ("PID-2..10", "e"), ("Z*", "f"), ("**.10", "e"),
        ("PID[2]", ""), ("PID-1.1.1.1", ""),
    ],
)  # fmt: skip
def test_field_path_patterns_match_the_expected_values(pattern: str, texts: str) -> None:
    values = populated_values(b"MSH|^~\\&|\rPID|a^b&c~d|||||||||e\rZX1|f\r")
    assert "".join(item.text for item in values if FieldPathPattern(pattern).matches(item.steps)) == texts


@pytest.mark.parametrize(
    ("ignored", "error"),
    [
        ("ignored: PID", r"expected ignored: \["),
        ("ignored: [{at: PID}]", "why"),
        ("ignored: [{at: PID--3, why: x}]", "found 'PID--3', expected a field path such as"),
        ("ignored: [{at: [PID], why: x}]", "separated by spaces"),
        ("ignored: [{at: PID, when: {PID-1: 5}, why: x}]", "a string, or a list"),
    ],
)
def test_an_invalid_entry_is_reported_with_its_line(ignored: str, error: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=rf"own\.yaml:4:\d+: .*{error}"):
        load_document_map(write_custom_map(tmp_path, ignored))


def test_the_command_shows_what_a_map_and_its_shapes_ignore(tmp_path: Path) -> None:
    code, output = run(tmp_path, write_custom_map(tmp_path))
    assert code == 0, output
    assert "OBX-5 (parts 2) if OBX-2 is CE\n           The code is enough." in output
    assert "Insurance and billing" in run(tmp_path, "adt-to-fhir")[1]
    assert "none listed" in run(tmp_path, write_custom_map(tmp_path, ""))[1]


def test_the_command_lists_dropped_field_paths_without_their_values(tmp_path: Path) -> None:
    file = tmp_path / "results.hl7"
    file.write_text(MESSAGE + MESSAGE.replace("|F|", "|Z|") + MESSAGE.replace("ORU", "ADT"))
    code, output = run(tmp_path, write_custom_map(tmp_path), file)
    assert code == 1
    assert "dropped  OBX-4 OBX-5.2 OBX-5[2] OBX-14\n" in output
    assert "document 2: rejected: OBX-11" in output
    assert "document 3: the map does not apply" in output
    assert "secret" not in output
    file.write_text(f"{HEADER}\rOBX|2|CE|b||x^y\r")
    assert run(tmp_path, write_custom_map(tmp_path), file)[0] == 0


def test_the_command_uses_the_systems_of_the_configuration(tmp_path: Path) -> None:
    file = tmp_path / "results.hl7"
    file.write_text(f"{HEADER}\rPID|||1\rOBX|1|NM|K^^LAB||4\r")
    assert "OBX-3.3" in run(tmp_path, "oru-to-fhir", file)[1]
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: gw1}\ndocuments:\n  systems: {LAB: 'urn:oid:1.2'}\n"
        f"  sources: {{lab: {{driver: folder, path: {tmp_path}/in}}}}\n"
    )
    code, output = run(tmp_path, "oru-to-fhir", file)
    assert (code, "OBX-3.3" in output) == (0, False), output
