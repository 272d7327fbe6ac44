"""Tags exported and imported as CSV files and workbooks."""

from __future__ import annotations

import io
import zipfile
from datetime import date

import pytest
from xlsxwriter import Workbook

from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.tag_sheet import ROWS_MAX, read_tag_sheet
from tests.api.management.draft_rig import SITE, DraftRig
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

RICH = (
    SITE
    + """\
      "007": {at: "00005", description: '=cmd|"x", 温度'}
      flow: {at: 40101, type: float32, deadband: 0.125, range: [0, 1e3], unit: "1", description: " a\\nb "}
      mode: {at: "40103", type: uint16, enum: {0: "off", 1: "a, b"}, write: {}}
      sum: {expr: -heat + flow, description: "http://user:planted@host/"}
      p{n}: {at: "hr:20", type: int16, repeat: {count: 2, stride: 1}}
  meter: {link: plc, unit: 2, use: eastron-sdm630}
"""
)


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path)
    yield rig
    rig.close()


def upload(rig, data, **query):
    code, body = rig.request("POST tags/import", data.encode() if isinstance(data, str) else data, **query)
    assert code == 200, body
    return body


def errors_of(preview):
    return [(error["row"], error["column"]) for error in preview["errors"]]


@pytest.mark.parametrize("kind", ["csv", "xlsx"])
def test_a_round_trip_changes_nothing(rig, kind):
    rig.main.write_text(RICH)
    data = rig.request("GET tags/export", format=kind)[1]
    preview = upload(rig, data, save="true", remove="true")
    assert [preview[key]["count"] for key in ("added", "changed", "missing")] == [0, 0, 0]
    assert (preview["unchanged"] > 20, preview["errors"], preview["notes"]) == (True, [], [])
    assert rig.draft_text() is None
    if kind == "csv":
        assert b"'=cmd" in data
        assert b"planted" not in data
    else:
        assert b"<f>" not in zipfile.ZipFile(io.BytesIO(data)).read("xl/worksheets/sheet1.xml")


def test_an_export_recreates_its_tags_in_another_device(rig):
    rig.main.write_text(
        RICH.replace("user:planted@", "").replace(" a\\nb ", "a\\nb") + "  copy: {link: plc, unit: 3}\n"
    )
    data = rig.request("GET tags/export", device="oven")[1]
    preview = upload(rig, data, device="copy", save="true")
    assert (preview["outputs"], preview["is_saved"]) == (
        ["copy/mode  becomes writable, with write: {}"],
        False,
    )
    preview = upload(rig, data, device="copy", save="true", confirm_outputs="true")
    assert (preview["errors"], preview["is_saved"]) == ([], True)
    original, copy = (
        {tag["key"]: tag["value"] for tag in rig.entries("devices", name, "tags")["entries"]}
        for name in ("oven", "copy")
    )
    assert copy == original


def test_preview_then_import(rig):
    table = "device,tag,at,type,unit\noven,heat,hr:0,uint16,\noven,fan,hr:1,int16,rpm\n"
    preview = upload(rig, table)
    assert [preview[key]["first"] for key in ("added", "changed", "missing")] == [
        ["oven/fan"],
        ["oven/heat: type int16 → uint16; unit °C → removed"],
        ["oven/door"],
    ]
    assert rig.draft_text() is None
    upload(rig, table, save="true", remove="true")
    assert rig.draft_text() == SITE.replace("int16, unit: °C", "uint16").replace(
        'door: {at: "di:0"}', 'fan: {at: "hr:1", type: int16, unit: rpm}'
    )


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16", "utf-8-sig"])
def test_a_file_from_a_german_excel(rig, encoding):
    table = (
        "sep=;\r\nOfen;;\r\n\r\nName;Address;Type;Unit;Deadband;# Notes\r\nt;hr:5;int16;°C;0,5;x\r\n;;;;;\r\n"
    )
    preview = upload(rig, table.encode(encoding), device="oven", save="true")
    assert preview["errors"] == []
    assert 't: {at: "hr:5", type: int16, unit: °C, deadband: 0.5}' in rig.draft_text()


def test_numbers_copied_from_a_data_sheet(rig):
    table = "device;tag;scale;deadband\noven;heat;\u22120,1;\uff12\n"
    assert "did you mean 'oven'" in upload(rig, table.replace("oven", "OVEN"))["errors"][0]["text"]
    upload(rig, table, save="true")
    assert "scale: -0.1, deadband: 2}" in rig.draft_text()


def test_errors_name_their_row_and_column(rig):
    rig.main.write_text(RICH)
    head = "device;tag;at;type;deadband;range\n"
    rows = "kiln;a;;;;\noven;;;;;\noven;b;hr:1;int16;1,500;\noven;b;;;;\noven;c;#REF!;;;\n"
    rows += "oven;d;hr:2;int16;;[0,\noven;e;;;;;7\noven;heat;hr:0\n"
    assert errors_of(upload(rig, head + rows)) == [
        (2, "device"), (3, "tag"), (4, "deadband"), (5, "tag"), (6, "at"), (7, "range"), (8, ""), (9, "type"),
    ]  # fmt: skip
    preview = upload(rig, head + "oven;a;hr:1;REAL;;\noven;b c;hr:2;int16;;\n", save="true")
    assert (errors_of(preview), rig.draft_text()) == ([(2, "type"), (3, "tag")], None)
    assert "sum.expr" in upload(rig, "device,tag\noven,sum\n", remove="true")["errors"][0]["text"]
    for data in (b"", b"a,b\n1,2\n", b'tag,at\n"a,1\n', b"\x89PNG\0\0\0\1"):
        assert rig.request("POST tags/import", data, device="oven")[0] == 400


def test_a_workbook_with_percentages_and_dates(rig):
    file = io.BytesIO()
    with Workbook(file, {"in_memory": True}) as book:
        book.add_worksheet("Cover").write(0, 0, "Plant")
        sheet = book.add_worksheet("List")
        sheet.write_row(2, 0, ["Tag", "Deadband", "Description"])
        sheet.write_column(3, 0, ["heat", "door"])
        sheet.write(3, 1, 0.02, book.add_format({"num_format": "0%"}))
        sheet.write(4, 2, date(2026, 1, 2), book.add_format({"num_format": "d-mmm"}))
    preview = upload(rig, file.getvalue(), device="oven")
    assert (preview["changed"]["first"], errors_of(preview)) == (
        ["oven/heat: deadband not set → 2%"],
        [(5, "description")],
    )


@pytest.mark.parametrize("stored", ["", 0])  # what libraries write in place of a result
def test_a_formula_without_a_result_is_refused(rig, stored):
    file = io.BytesIO()
    with Workbook(file, {"in_memory": True}) as book:
        sheet = book.add_worksheet()
        sheet.write_row(0, 0, ["tag", "scale"])
        sheet.write_column(1, 0, ["heat", "door"])
        sheet.write_formula(1, 1, "=1/4", None, stored)
        sheet.write_formula(2, 1, "=1/2", None, 0.5)
        sheet.write_formula(3, 0, "=A2&2", None, stored)
    preview = upload(rig, file.getvalue(), device="oven", save="true")
    assert (errors_of(preview), rig.draft_text()) == ([(2, "scale"), (4, "tag")], None)
    assert all("formula without a result" in error["text"] for error in preview["errors"])


@reaches("gateway.pipeline.plan.tables.tag_sheet.ROWS_MAX")
def test_too_many_rows_are_refused():
    with pytest.raises(ConfigError, match="more than 100000 rows"):
        read_tag_sheet(b"tag\n" + b"a\n" * (ROWS_MAX + 1), "big.csv")
