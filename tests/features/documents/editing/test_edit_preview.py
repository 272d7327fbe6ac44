"""`gateway documents preview FILE`, the comparison of documents, and test cases for edits."""

from __future__ import annotations

import json
import struct
import tracemalloc
from itertools import chain, repeat
from pathlib import Path

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from drivers.dicom.documents import KIND as DICOM
from drivers.hl7.documents import KIND as HL7
from gateway.cli.main import cli
from gateway.core.documents.document import DocumentTooLargeError
from gateway.core.documents.document_editing import Content
from gateway.core.documents.document_outline import OUTLINE_BYTES_MAX, OUTLINE_FIELDS_MAX
from gateway.features.documents.preview.changes import changed_fields, outline, shortened
from gateway.features.documents.preview.outputs import CHANGES_MAX
from gateway.pipeline.translate.documents.json_document import KIND as JSON
from tests.support.declared_limits import reaches

HEADER = "MSH|^~\\&|HIS|WARD|OLD|CLINIC|20260101||ORU^R01|C1|P|2.5"
LINES = [HEADER, "PID|||004711^^^HIS||DOE^JANE", "PV1||I|W1", "OBX|1|ED|PDF", "OBX|2|NM|K||4.1", "ZPI|x"]
SITE = """
version: 1
gateway: {name: gw1}
documents:
  sources:
    ward: {driver: hl7, listen: "127.0.0.1:2575"}
    app: {driver: folder, path: FOLDER/app, type: fhir}
    ct: {driver: folder, path: FOLDER/ct, type: dicom}
  destinations:
    lab: {driver: folder, path: FOLDER/lab}
    ehr: {driver: folder, path: FOLDER/ehr}
    pacs: {driver: folder, path: FOLDER/pacs}
    archive: {driver: folder, path: FOLDER/archive}
  routes:
    - {to: archive, where: {$sender_address: 127.0.0.0/8}, from: ward}
    - to: lab
      from: ward
      where: {MSH-9.1: ORU}
      edit:
        - {set: {MSH-5: LAB^1}}
        - {lookup: {PV1-3.1: wards.csv}}
        - {each: OBX, when: {OBX-2: ED}, remove: "."}
        - {remove: "Z*"}
    - {to: ehr, from: app, edit: [{set: {gender: female}}]}
    - {to: pacs, from: ct, edit: [{set: {InstitutionName: Clinic}}]}
"""


def message(lines):
    return "".join(f"{line}\r" for line in lines).encode()


@pytest.fixture
def site(tmp_path, monkeypatch):
    (tmp_path / "gateway.yaml").write_text(SITE.replace("FOLDER", str(tmp_path)))
    (tmp_path / "wards.csv").write_text("old,new\nW1,ICU\n")
    (tmp_path / "a.hl7").write_bytes(message(LINES))
    (tmp_path / "cases").mkdir()
    monkeypatch.chdir(tmp_path)
    return tmp_path


def run(*arguments, code=0):
    result = CliRunner().invoke(cli, arguments)
    output = result.output + (str(result.exception) if result.exit_code else "")
    assert result.exit_code == code, output
    return output


def preview(*arguments, code=0):
    return run("documents", "preview", *arguments, code=code)


def changes(kind, before, after):
    found = changed_fields(outline(kind, Content.of(before)), outline(kind, Content.of(after)))
    return [(change.path, change.before, change.after) for change in map(shortened, found)]


def test_preview_shows_each_changed_field(site):
    assert preview("a.hl7", "--sender-address", "127.0.0.1").splitlines() == [
        "a.hl7 from ward to archive: no edit, the original is sent",
        "a.hl7 from ward to lab: 6 fields changed",
        "  MSH-5  Receiving application",
        "    - OLD",
        "    + LAB\\S\\1",
        "  PV1-3  Assigned patient location",
        "    - W1",
        "    + ICU",
        "  OBX[1]-1  Set ID",
        "    - 1",
        "  OBX[1]-2  Value type",
        "    - ED",
        "  OBX[1]-3  Observation identifier",
        "    - PDF",
        "  ZPI-1",
        "    - x",
    ]


def test_output_is_a_new_private_file(site):
    preview("a.hl7", "--for", "lab", "--output", "new.hl7")
    expected = [HEADER.replace("OLD", "LAB\\S\\1"), LINES[1], "PV1||I|ICU", LINES[4]]
    assert (site / "new.hl7").read_bytes() == message(expected)
    assert (site / "new.hl7").stat().st_mode & 0o077 == 0
    assert "File exists" in preview("a.hl7", "--for", "lab", "--output", "a.hl7", code=1)
    assert (site / "a.hl7").read_bytes() == message(LINES)


def test_preview_names_an_envelope_value_that_a_step_needs(site):
    file = site / "gateway.yaml"
    file.write_text(file.read_text().replace("set: {MSH-5: LAB^1}", "copy: {MSH-5: $sender_address}"))
    assert "pass --sender-address" in preview("a.hl7", "--for", "lab")
    assert "pass --" not in preview("a.hl7", "--for", "lab", "--sender-address", "127.0.0.1")


def test_failed_edit_and_unrouted_message_do_not_hide_the_others(site):
    unknown_ward, admission = message(LINES).replace(b"W1", b"W9"), message(LINES).replace(b"ORU", b"ADT")
    (site / "b.hl7").write_bytes(unknown_ward + admission + message(LINES))
    lines = preview("b.hl7", code=1).splitlines()
    assert lines.pop(0).endswith("use $sender_address, which is empty in this preview: pass --sender-address")
    assert lines[0].startswith(
        "b.hl7, document 1 from ward to lab: would be dead-lettered: edit step 2 (lookup"
    )
    assert lines[1:3] == [
        "b.hl7, document 2 from ward: no route sends this document",
        "b.hl7, document 3 from ward to lab: 6 fields changed",
    ]


def test_json_names_changes_and_edits_without_effect(site):
    for gender, outcome, count in (("male", "edited", 1), ("female", "unchanged", 0)):
        (site / "p.json").write_text(json.dumps({"resourceType": "Patient", "gender": gender}))
        record = json.loads(preview("p.json", "--json"))
        change = {"path": "gender", "name": "", "before": '"male"', "after": '"female"'}
        assert (record["destination"], record["outcome"], record["changes"]) == (
            "ehr",
            outcome,
            [change][:count],
        )


def test_resource_in_xml_is_compared_by_element(site):
    (site / "p.xml").write_text('<Patient xmlns="http://hl7.org/fhir"><gender value="male"/></Patient>')
    assert preview("p.xml", "--for", "ehr").endswith("1 field changed\n  gender\n    - male\n    + female\n")
    before = b'<P><name><given value="a"/><given value="b"/></name><extension url="u"/></P>'
    after = b'<P><name><given value="b"/></name><extension url="v"/></P>'
    assert changes(JSON, before, after) == [("name.given[0]", "a", None), ("extension.url", "u", "v")]


def test_character_set_of_the_source_applies_to_a_file(site):
    config = site / "gateway.yaml"
    config.write_text(config.read_text().replace("driver: hl7,", "driver: hl7, character_set: 8859/5,"))
    (site / "a.hl7").write_bytes(message([HEADER]) + "ZPI|Жук\r".encode("iso8859-5"))
    assert preview("a.hl7").endswith("  ZPI-1\n    - Жук\n")


def test_control_characters_are_shown_escaped(site):
    (site / "a.hl7").write_bytes(message(LINES).replace(b"ZPI|x", b"ZPI|\x07x"))
    assert "    - \\x07x\n" in preview("a.hl7")


@pytest.mark.parametrize(
    ("arguments", "code", "expected"),
    [
        (("missing.hl7",), 1, "missing.hl7: cannot be read: No such file"),
        (("wards.csv",), 2, "'--source': found no source name, expected ward, app or ct"),
        (("a.hl7", "--for", "lap"), 2, "did you mean 'lab'?"),
        (("a.hl7", "--for", "ehr", "--source", "ward"), 1, "no route sends this document to ehr"),
        (("a.hl7", "--output", "new"), 2, "found --output without --for"),
        (("1/2", "--source", "ward"), 2, "found --source with an ID"),
    ],
)
def test_mistakes_are_explained(site, arguments, code, expected):
    assert expected in preview(*arguments, code=code)


@reaches("gateway.features.documents.preview.outputs.CHANGES_MAX")
def test_further_changes_are_counted(site):
    (site / "a.hl7").write_bytes(message(LINES + ["ZPI|x"] * CHANGES_MAX))
    assert preview("a.hl7").endswith("  and 6 further fields\n")


@pytest.mark.integration
@reaches("gateway.core.documents.document_outline.OUTLINE_FIELDS_MAX")
def test_document_with_too_many_fields_is_edited_but_not_compared(site):
    (site / "a.hl7").write_bytes(message(LINES + ["ZPI" + "|x" * 100] * (OUTLINE_FIELDS_MAX // 100)))
    assert "the edit applies, but its result cannot be compared: found more than 200000 fields" in preview(
        "a.hl7"
    )


@reaches("gateway.core.documents.document_outline.OUTLINE_BYTES_MAX")
@pytest.mark.parametrize("kind", [HL7, JSON])
def test_document_that_is_too_large_is_not_read(kind):
    with pytest.raises(DocumentTooLargeError):
        outline(kind, Content(OUTLINE_BYTES_MAX + 1, lambda: pytest.fail("it was read")))


def test_json_comparison_sees_types_digits_nulls_and_list_items():
    before = b'{"a":1,"b":2.50,"c":null,"d":[{"x":1},{"x":2}],"e":{"f":true}}'
    assert changes(JSON, before, b'{"a":"1","b":2.5,"d":[{"x":2}],"e":{},"g":""}') == [
        ("a", "1", '"1"'),
        ("b", "2.50", "2.5"),
        ("c", "null", None),
        ("d[0].x", "1", None),
        ("e", None, "{}"),
        ("e.f", "true", None),
        ("g", None, '""'),
    ]


@given(st.lists(st.booleans(), max_size=30))
def test_removed_segments_do_not_shift_the_others(kept):
    segments = [f"NTE|{number}" for number in range(len(kept))]
    after = [segment for segment, is_kept in zip(segments, kept, strict=True) if is_kept]
    found = changes(HL7, message([HEADER, *segments]), message([HEADER, *after]))
    assert [change[1:] for change in found] == [
        (str(at), None) for at, is_kept in enumerate(kept) if not is_kept
    ]


def test_long_value_is_shown_where_it_differs():
    start = message([HEADER]) + b"NTE|" + b"x" * 9000
    ((_, before, after),) = changes(HL7, start + b"old", start + b"new")
    assert (before, after) == (f"…{'x' * 40}old (9003 characters)", f"…{'x' * 40}new (9003 characters)")


@pytest.mark.integration
@pytest.mark.parametrize(
    "name", ["CT_small", "image_dfl", "MR_small_bigendian", "MR_small_implicit", "JPEG2000"]
)
def test_dicom_files_differ_only_in_the_edited_attribute(site, name):
    pydicom = pytest.importorskip("pydicom")
    file = Path(pydicom.__file__).parent / "data/test_files" / f"{name}.dcm"
    (change,) = json.loads(preview(str(file), "--json"))["changes"]
    assert (change["path"], change["after"]) == ("InstitutionName", "Clinic")
    assert change["before"] == pydicom.dcmread(file).get("InstitutionName")


@pytest.mark.integration
@pytest.mark.own_process
def test_dicom_outline_skips_large_pixel_data_and_reads_what_follows():
    head = DICOM.example({"Modality": "CT"}) + struct.pack("<HH2s2xI", 0x7FE0, 0x10, b"OW", 200 << 20)
    tail = struct.pack("<HH2sH", 0x7FE1, 0x10, b"LO", 4) + b"ACME"
    content = Content(0, lambda: chain([head], repeat(bytes(1 << 20), 200), [tail]))
    tracemalloc.start()
    try:
        nodes = outline(DICOM, content)
        assert tracemalloc.get_traced_memory()[1] < 10 << 20
    finally:
        tracemalloc.stop()
    assert [(node.step, node.text) for node in nodes[-2:]] == [
        ("PixelData", f"{200 << 20} bytes"),
        ("(7FE1,0010)", "ACME"),
    ]


def run_cases(site, *cases, code=0):
    named = [{"name": f"case {number}", **case} for number, case in enumerate(cases, 1)]
    (site / "cases/edits.yaml").write_text(json.dumps({"cases": named}))
    return run("test-maps", ".", code=code)


def test_cases_of_three_types_pass_and_cover_their_routes(site):
    lab = {"to": "lab", "file": "../a.hl7"}
    output = run_cases(
        site,
        {**lab, "expect": {"MSH-5": "LAB^1", "ZPI-1": None, "OBX[*]-3": ["K"]}},
        {**lab, "changed": ["MSH-5", "PV1-3", "OBX[1]", "ZPI"]},
        {"to": "lab", "document": [HEADER], "expect": [HEADER.replace("OLD", "LAB\\S\\1")]},
        {"to": "lab", "document": [HEADER, "PV1|||W9"], "refused": "not in wards.csv"},
        {**lab, "to": "archive", "refused": "no route"},
        {**lab, "to": "archive", "envelope": {"$sender_address": "127.0.0.1"}, "changed": []},
        {"to": "ehr", "document": {"resourceType": "Patient"}, "expect": {"gender": "female"}},
        {"to": "pacs", "document": {"Modality": "CT"}, "expect": {"InstitutionName": "Clinic"}},
    )
    assert output.splitlines() == ["cases/edits.yaml: 8 cases, none failed", ".: all 3 edits covered"]


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ({"expect": {"PV1-3": "W1"}}, "- PV1-3: W1\n      + PV1-3: ICU"),
        ({"expect": {"MSH-5": None}}, "- MSH-5: nothing\n      + MSH-5: LAB^1"),
        ({"expect": {"PV1": "x"}}, "+ expect: PV1: "),
        ({"expect": LINES}, "- ZPI|x"),
        ({"changed": ["MSH-5", "OBX", "ZPI"]}, "- PV1-3: W1\n      + PV1-3: ICU"),
        ({"changed": ["MSH", "PV1", "OBX", "ZPI", "PID-3"]}, "+ PID-3: not among the changed fields"),
        ({"refused": "lookup"}, "- refused: lookup\n      + a document"),
        ({"changed": [], "from": "wart"}, "did you mean 'ward'?"),
        ({"changed": [], "file": "missing"}, "missing: cannot be read"),
    ],
)
def test_failing_case_shows_the_difference(site, keys, expected):
    output = run_cases(site, {"to": "lab", "file": "../a.hl7", **keys}, code=1)
    assert expected in output
    assert "route 3 to ehr, route 4 to pacs" in output or "route 2 to lab, route 3 to ehr" in output


def test_invalid_cases_are_reported_with_their_position(site):
    cases = "cases:\n- {name: a, to: lab, file: x}\n- {name: b, to: lab, file: x, expect: {PID-3: 4711}}\n"
    (site / "cases/edits.yaml").write_text(cases)
    error = str(CliRunner().invoke(cli, ["test-maps", "."]).exception)
    assert "edits.yaml:2:10: found a missing or conflicting expected result" in error
    assert "edits.yaml:3:31: found the number 4711 for PID-3, expected a text (put the value in" in error
