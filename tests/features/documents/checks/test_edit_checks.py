"""`gateway check` on edits. Messages and positions are covered by tests/cases/config/documents-edits."""

from __future__ import annotations

import re
from itertools import product
from pathlib import Path
from textwrap import indent

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from gateway.config.load import check
from gateway.config.secrets.inventory import read_inventory
from gateway.core.documents.document_paths import DocumentFilter
from gateway.features.documents.checks.route_overlap import are_disjoint
from gateway.features.documents.plan import edit_lines
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds

ROOT = Path(__file__).parents[4]
SITE = """
version: 1
gateway: {name: gw}
documents:
  sources:
    ward: {driver: hl7, listen: "127.0.0.1:2575"}
    clinic: {driver: hl7, listen: "127.0.0.1:2576"}
    scans: {driver: folder, path: /srv/scans}
  destinations:
    lab: {driver: folder, path: /srv/lab}
  routes:
"""
EDIT = "edit: [{remove: ZPI}]"


def check_routes(directory, *routes):
    (directory / "gateway.yaml").write_text(SITE + "".join(f"    - {{to: lab, {keys}}}\n" for keys in routes))
    return check(directory, kinds())


@pytest.mark.parametrize(
    ("first", "second", "is_valid"),
    [
        ("from: ward", "from: clinic", True),
        ("from: ward", "from: [clinic, ward]", False),
        ("type: hl7v2", "type: file", True),
        ("from: ward", f"type: hl7v2, {EDIT}", True),
        ("from: ward", "from: ward, edit: [{remove: ZPD}]", False),
        ("from: ward", "from: ward, map: oru-r01-to-observation", True),
        ("from: ward, where: {MSH-9.1: ADT}", "from: ward, where: {MSH-9.1: [ORU, 'OM*']}", True),
        ("from: ward, where: {MSH-9.1: ADT}", "from: ward, where: {MSH-9.1: '!ADT'}", True),
        ("from: ward, where: {MSH-4: 'A*'}", "from: ward, where: {MSH-4: '!A*'}", True),
        ("from: ward, where: {MSH-4: 'A*'}", "from: ward, where: {MSH-4: '*B'}", False),
        ("from: ward, where: {MSH-4: '!A'}", "from: ward, where: {MSH-4: '!*'}", False),
        ("from: ward, where: {MSH-4: A}", "from: ward, where: {MSH-3: B}", False),
        ("from: ward, where: {'OBX[*]-2': ED}", "from: ward, where: {'OBX[*]-2': NM}", False),
        ("from: ward, where: {$sender_address: 127.0.0.1}", "where: {$sender_address: 127.0.0.2}", True),
        ("from: ward, where: {$sender_address: 127.0.0.1}", "where: {$sender_address: 127.0.0.0/8}", False),
    ],
)
def test_a_destination_gets_one_version_of_a_document(tmp_path, first, second, is_valid):
    errors = check_routes(tmp_path, f"{first}, {EDIT}", second).errors
    assert ["can send the same document" in error for error in errors] == ([] if is_valid else [True])


GLOBS = ["".join(text) for size in (1, 2, 3) for text in product("ab*", repeat=size)]
PATTERNS = st.lists(st.sampled_from(GLOBS + [f"!{text}" for text in GLOBS]), min_size=1, max_size=3)
VALUES = [{}, *({"p": "".join(text)} for size in range(1, 6) for text in product("ab", repeat=size))]


@settings(max_examples=100)
@given(PATTERNS, PATTERNS)
def test_no_value_matches_two_disjoint_filters(first, second):
    if are_disjoint({"p": first}, {"p": second}):
        left, right = DocumentFilter({"p": first}), DocumentFilter({"p": second})
        assert not [value for value in VALUES if left.matches(value) and right.matches(value)]


def test_tables_are_watched_backed_up_and_shown_in_the_plan(tmp_path):
    tables = [tmp_path / "wards.csv", tmp_path / "beds.csv"]
    for table in tables:
        table.write_text("old,new\nA,B\n")
    lookup = "{PV1-3.1: wards.csv, PV1-3.3: {table: beds.csv}}"
    site = check_routes(tmp_path, f"from: ward, edit: [{{lookup: {lookup}}}]").site
    assert site.feature_sections["documents"].files == list(map(str, tables))
    assert list(read_inventory(tmp_path, kinds()).maps) == tables
    assert list(edit_lines(site)) == [
        "route 1 from ward to lab: 1 edit step, wards.csv with 1 row, beds.csv with 1 row"
    ]


def test_the_examples_of_the_manual_are_valid(tmp_path):
    manual = (ROOT / "docs/hospitals/editing.md").read_text()
    (tmp_path / "wards.csv").write_text("old,new\nA,B\n")
    (tmp_path / "tests.csv").write_text("name,local,loinc\nPulse,P,8867-4\n")
    site, *edits = re.findall(r"(?ms)^```yaml\n((?:version|edit):.*?)^```", manual)
    assert len(edits) >= 5
    texts = [site]
    for edit in edits:
        type_ = "dicom" if "PatientID" in edit else "fhir" if "resourceType" in edit else "hl7v2"
        texts.append(site.partition("      edit:")[0].replace("hl7v2", type_) + indent(edit, " " * 6))
    for text in texts:
        (tmp_path / "gateway.yaml").write_text(text)
        assert check(tmp_path, kinds()).errors == ()


def test_a_reload_notices_a_changed_table_or_map_if_the_directory_is_relative(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    table, own_map = Path("site/wards.csv"), Path("site/maps/documents/lab/own.yaml")
    own_map.parent.mkdir(parents=True)
    table.write_text("old,new\nA,B\n")
    own_map.write_bytes(
        next(ROOT.glob("translation_maps/documents/*/oru-r01-to-observation.yaml")).read_bytes()
    )

    def digests():
        routes = "from: ward, edit: [{lookup: {PV1-3.1: wards.csv}}]", "from: ward, map: own"
        report = check_routes(Path("site"), *routes)
        assert report.errors == ()
        return compile_site(report.site).files

    for file, line in ((table, "C,D\n"), (own_map, "# changed\n")):
        before = digests()
        file.write_text(file.read_text() + line)
        assert digests() != before, file


@pytest.mark.parametrize(
    ("step", "expected"),
    [
        ("{set: {MSH-9: ADT^A08}}", "^ in a text, which is sent escaped"),
        ("{replace: {MSH-5: {pattern: a, with: b~c}}}", "~ in a text"),
        ("{lookup: {PV1-3: parts.csv}}", "a new value in parts.csv with ^"),
        ("{lookup: {PV1-3: bare.csv}}, {lookup: {PV1-6: {table: bare.csv, missing: keep}}}", "may be data"),
        ("{copy: {MSH-3: MSH-5, MSH-5: MSH-3}}", "already overwritten"),
        ("{remove: ['NTE[1]', 'NTE[2]']}", "the highest index first"),
        ("{remove: ['NTE[2]', 'NTE[1]']}, {set: {MSH-9.2: A08}}, {lookup: {PV1-3: bare.csv}}", None),
    ],
)
def test_a_step_with_a_surprising_result_gets_a_warning(tmp_path, step, expected):
    (tmp_path / "parts.csv").write_text("old,new\nICU,I^2\n")
    (tmp_path / "bare.csv").write_text("ICU,Intensive\nER,Emergency\n")
    result = check_routes(tmp_path, f"from: ward, edit: [{step}]")
    assert not result.errors
    assert [expected in text for text in result.warnings if "gateway.yaml:12:" in text] == (
        [True] if expected else []
    )


def test_a_group_in_braces_is_not_mistaken_for_a_secret(tmp_path):
    edit = "edit: [{replace: {MSH-5: {pattern: (a), with: '${1}0'}}}]"
    (error,) = check_routes(tmp_path, f"from: ward, {edit}").errors
    assert "$<1>" in error
