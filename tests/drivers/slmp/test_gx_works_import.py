"""`gateway import gxworks`."""

import pytest

from drivers.slmp.tools import gx_works
from gateway.cli.importing import render_files, validate_files
from gateway.config.mapfiles.maps import load_map
from gateway.core.errors import ConfigError
from gateway.pipeline.maps.device_cases import compile_test_map, run_cases
from gateway.pipeline.plan.tables.spreadsheet import workbook
from tests.config.imports.import_rig import ImportSite
from tests.drivers.slmp.gx_works_exports import COMMENTS, LABELS, export
from tests.support.declared_limits import reaches

TAGS = {
    "DoorClosed": {"at": "X17", "description": "Guard door"},
    "Speed": {"at": "D100", "type": "INT", "description": "Spindle speed"},
    "Offsets": {"at": "D200", "type": "REAL[4]"},
    "Program": {"at": "D120", "type": "STRING(20)"},
    "Faults": {"at": "K4M100", "type": "WORD"},
    "Overload": {"at": "D110.A"},
    "Dwell": {"at": "TN3", "type": "WORD"},
}


def imported(data, **options):
    draft = gx_works.read(data, "lathe.csv", **options)
    (device,) = (draft.devices or draft.templates).values()
    return {name: tag.keys for name, tag in device.tags.items()}, draft


def test_labels_become_tags_and_each_skipped_one_has_a_reason():
    tags, draft = imported(LABELS, host="127.0.0.1:5000", series="iq-f")
    assert tags == TAGS
    assert draft.links == {"plc": {"driver": "slmp", "host": "127.0.0.1:5000", "series": "iq-f"}}
    reasons = ("it has no device", "found stAxis at D300", "are octal", "name speed twice", r"found U1\G400")
    for line, (remark, reason) in enumerate(zip(draft.remarks, reasons, strict=True), 10):
        assert (remark.place.line, reason in remark.text) == (line, True)


def test_comments_are_named_by_address_and_the_type_of_a_word_is_marked_as_guessed():
    tags, draft = imported(COMMENTS)
    assert tags == {
        "X5A": {"at": "X5A", "description": "起動"},
        "D20": {"at": "D20", "type": "INT", "description": "速度"},
        "R29000.0": {"at": "R29000.0", "description": "Flag"},
        "CN2": {"at": "CN2", "type": "WORD", "description": "Parts"},
    }
    assert (draft.guesses, len(draft.remarks)) == ({"type": 1}, 1)


@pytest.mark.parametrize(
    "data",
    [
        export(
            "Class|Label Name|Data Type|Constant|Device|Address|Comment", "VAR_GLOBAL|n|DINT||D4|%MD0.4|数"
        ),
        export(
            "クラス|ラベル名|データ型|割付け(デバイス/ラベル)|コメント", "VAR_GLOBAL|n|\uff24INT|\uff244|数"
        ),
        export("类|标签名|数据类型|分配(软元件/标签)|注释", "VAR_GLOBAL|n|DINT|D4|数"),
        "Label Name;Data Type;Device;Comment\nn;Double Word [Signed];d4;数\n".encode("shift_jis"),
        pytest.param(
            workbook("Global", ["Label Name", "Data Type", "Device", "Comment"], [["n", "DINT", "D4", "数"]]),
            marks=pytest.mark.slow,
        ),
    ],
    ids=["GX Works2", "Japanese", "Chinese", "from a spreadsheet", "workbook"],
)
def test_other_editions(data):
    assert imported(data, encoding="shift_jis")[0] == {"n": {"at": "D4", "type": "DINT", "description": "数"}}


@reaches("drivers.slmp.tools.gx_works.ROWS_MAX")
@pytest.mark.parametrize(
    ("data", "options", "error"),
    [
        (LABELS, {"host": "127.0.0.1:5000"}, "without --series"),
        (LABELS, {"host": "127.0.0.1", "series": "q"}, "expected HOST:PORT"),
        (export("Step No.|Instruction|I/O(Device)", "0|LD|X0"), {}, "found no header"),
        (LABELS, {}, "more than 12 rows"),
    ],
    ids=["series", "port", "a program", "too long"],
)
def test_errors(monkeypatch, data, options, error):
    monkeypatch.setattr(gx_works, "ROWS_MAX", 12)
    with pytest.raises(ConfigError, match=error):
        gx_works.read(data, "lathe.csv", **options)


@pytest.mark.slow
def test_the_command_writes_a_valid_site_without_writable_tags(tmp_path):
    site = ImportSite(tmp_path)
    site.create("gxworks lathe.csv --host 127.0.0.1:5000 --series iQ-F", LABELS.decode("utf-16"))
    tags = site.load().devices["lathe"].tags
    assert {name: tag.point.writable for name, tag in tags.items()} == dict.fromkeys(TAGS, False)


@pytest.mark.slow
@pytest.mark.parametrize("data", [LABELS, COMMENTS], ids=["labels", "comments"])
def test_an_import_without_a_host_is_a_valid_map(data):
    files = render_files(gx_works.read(data, "lathe.csv"), driver="slmp")
    assert (list(files), validate_files(files)) == (["maps/lathe.yaml"], [])


@pytest.mark.slow
def test_an_imported_map_can_be_given_cases(tmp_path):
    rows = "VAR_GLOBAL|f|REAL|D100", "VAR_GLOBAL|bit|BOOL|D101.D", "VAR_GLOBAL|x|BOOL|X11"
    draft = gx_works.read(export("Class|Label Name|Data Type|Device", *rows), "lathe.csv")
    (text,) = render_files(draft, driver="slmp").values()
    given = 'example: computed, given: {D100: "0000 c03f", X10: "02"}'
    (path := tmp_path / "lathe.yaml").write_text(
        f"{text}\ncases:\n  - {{name: right, {given}, expect: {{f: 1.5, bit: true, x: true}}}}\n"
        f"  - {{name: wrong, {given}, expect: {{f: 2.5}}}}\n"
    )
    (failure,) = run_cases(compile_test_map(load_map(path)))
    assert "f = 1.5" in str(failure)


def test_windows_japanese_is_read_as_cp932():
    data = "Device Name,Comment\nX0,①起動\n".encode("cp932")
    assert [tag["description"] for tag in imported(data, encoding="cp932")[0].values()] == ["①起動"]
