"""Importing EDE files. The samples imitate the layouts of BIG-EU's template, YABE and Siemens ABT Site."""

import contextlib
import io

import pytest
from hypothesis import given
from hypothesis import strategies as st
from xlsxwriter import Workbook

from drivers.bacnet.tools.ede import ROWS_MAX, read_ede
from gateway.cli.importing import render_files, validate_files
from gateway.core.errors import ConfigError
from tests.support.declared_limits import reaches

HEADING = (
    "# keyname;device obj.-instance;object-name;object-type;object-instance;description;"
    "present-value-default;min-present-value;max-present-value;settable;supports COV;hi-limit;low-limit;"
    "state-text-reference;unit-code;vendor-specific-address\n"
)
OBJECTS = f"""# Proposal_Engineering-Data-Exchange - B.I.G.-EU
PROJECT_NAME;Clinic, east wing
VERSION_OF_LAYOUT;2.3
#mandatory;mandatory;mandatory;mandatory;mandatory;optional
{HEADING}k1;10;Zuluft;0;1;Kühler, Austritt;;;;N;Y;;;;62
k2;10;AHU 1;8;10;Roof
k3;10;Fan;4;2;;;;;Y;Y;;;0;
k4;12;Mode;19;4;;;;;Y;N;;;7;95
k5;12;Steam;0;4;;;;;N;N;;;;300
"""
STATES = "#State Text Reference\n#Reference Number;Text 1;Text 2;Text 3\n0;Aus;Ein;\n7;Off;;Boost;;\n"
UNITS = "#Encoding of BACnet Engineering Units;\n#Code;Unit Text\n62;degrees-celsius\n300;t/d\n"
EXPECTED = {
    ("AHU_1", 10): {
        "Zuluft": {"at": "analog-input:1", "unit": "°C", "description": "Kühler, Austritt"},
        "Fan": {"at": "binary-output:2", "enum": {0: "Aus", 1: "Ein"}},
    },
    ("device-12", 12): {
        "Mode": {"at": "multi-state-value:4", "enum": {1: "Off", 3: "Boost"}},
        "Steam": {"at": "analog-input:4", "unit": "t/d"},
    },
}


def devices(draft):
    return {
        (name, device.keys["instance"]): {tag.name: tag.keys for tag in device.tags.values()}
        for name, device in draft.devices.items()
    }


def remarks(draft):
    return [f"{remark.place.line}: {remark.text}" for remark in draft.remarks]


@pytest.fixture
def file(tmp_path):
    return str(tmp_path / "site_EDE.csv")


@pytest.mark.parametrize(
    "save",
    [
        str.encode,
        lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
        lambda text: text.encode("cp1252"),
        lambda text: text.replace(";", "\t").encode("utf-16"),
        lambda text: "\n".join('"' + line.replace(";", '","') + '"' for line in text.splitlines()).encode(),
        lambda text: text.replace(";", " ; ").replace("\n", "\n;;\n").encode(),
    ],
)
def test_the_files_of_an_export_are_read_together(tmp_path, file, save):
    (tmp_path / "site_StateTexts.csv").write_bytes(save(STATES))
    (tmp_path / "site_Units.csv").write_bytes(save(UNITS))
    (tmp_path / "other_StateTexts.csv").write_text("0;wrong;wrong\n")
    draft = read_ede(save(OBJECTS), file)
    assert devices(draft) == EXPECTED
    assert all("is not UTF-8" in remark for remark in remarks(draft))


def test_a_workbook_has_the_tables_as_sheets(file):
    data = io.BytesIO()
    with Workbook(data, {"strings_to_numbers": True}) as book:
        for name, text in (("EDE", OBJECTS), ("State-Texts", STATES), ("Unit-Texts", UNITS)):
            sheet = book.add_worksheet(name)
            for number, line in enumerate(text.splitlines()):
                sheet.write_row(number, 0, line.split(";"))
    draft = read_ede(data.getvalue(), file)
    assert devices(draft) == EXPECTED
    assert validate_files(render_files(draft, driver="bacnet")) == []


def test_missing_tables_are_reported_once_and_can_be_named(tmp_path, file):
    assert remarks(read_ede(OBJECTS.encode(), file)) == [
        "8: found no table of state texts, so states have no names: use --state-texts FILE",
        "10: unit code 300 is unknown: set `unit`, or use --units FILE",
    ]
    (tmp_path / "s").write_text(STATES)
    (tmp_path / "u").write_text(UNITS)
    draft = read_ede(OBJECTS.encode(), file, state_texts=str(tmp_path / "s"), units=str(tmp_path / "u"))
    assert devices(draft) == EXPECTED


def test_siemens_symbols_are_units_and_ambiguous_state_texts_are_omitted(file):
    text = (
        "# keyname;device-obj-instance;object-name;object-type;object-instance;unit-code;state-text;\n"
        "a;5;B'Hcr(1)'TFl;0;1;°C;;\nb;5;Factor;2;1;---;;\nc;5;Pump;4;1;;[Aus|Ein];\n"
        "d;5;State;19;1;;[In|Betrieb|Gestoppt];\ne;5;Port;264;1;;;\n"
    )
    draft = read_ede(text.encode(), file)
    assert devices(draft)["device-5", 5] == {
        "B_Hcr_1_TFl": {"at": "analog-input:1", "unit": "°C"},
        "Factor": {"at": "analog-value:1"},
        "Pump": {"at": "binary-output:1", "enum": {0: "Aus", 1: "Ein"}},
        "State": {"at": "multi-state-value:1"},
    }
    assert "bars may also stand for spaces" in remarks(draft)[0]
    assert remarks(draft)[1].endswith("skipped: 1 type 264")


def test_unusable_rows_are_reported_with_their_lines(file):
    rows = "a;1;x;0;1\nb;1;x;AV;2\nc;1;y;0;1\nd;;z;0;3\ne;1;z;0;1.000\nf;1;z;0;4194303\n#g;1;z;0;9\n"
    draft = read_ede((HEADING + rows).encode(), file)
    assert devices(draft) == {
        ("device-1", 1): {"x": {"at": "analog-input:1"}, "x-2": {"at": "analog-value:2"}}
    }
    skipped = "the row is skipped: found {}, expected a number from 0 to 4194302".format
    assert remarks(draft) == [
        "4: analog-input:1 of device 1 is listed again, and is skipped",
        "5: " + skipped("nothing in device obj.-instance"),
        "6: " + skipped("'1.000' in object-instance"),
        "7: " + skipped("'4194303' in object-instance"),
        "8: the row is skipped: it starts with #, which marks a comment",
    ]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (STATES, ":1:1: found no EDE heading"),
        (HEADING + 'a;1;"x;0;1\nb;1;y;0;2\n', ":2:1: found an unclosed quote"),
    ],
)
def test_other_files_are_rejected(file, text, message):
    with pytest.raises(ConfigError, match=message):
        read_ede(text.encode(), file)


@pytest.mark.integration
@reaches("drivers.bacnet.tools.ede.ROWS_MAX")
@pytest.mark.parametrize("rows_max", [2000, pytest.param(ROWS_MAX, marks=pytest.mark.long)])
def test_the_number_of_rows_is_limited(file, rows_max, monkeypatch):
    monkeypatch.setattr("drivers.bacnet.tools.ede.ROWS_MAX", rows_max)
    rows = HEADING + "".join(f"k;1;same;0;{n}\n" for n in range(rows_max - 1))
    assert read_ede(rows.encode(), file).tag_count == rows_max - 1
    with pytest.raises(ConfigError, match=f"more than {rows_max} rows"):
        read_ede(f"{rows}k;1;last;2;1\n".encode(), file)


@given(
    st.lists(
        st.lists(st.sampled_from(["0", "1", "8", "19", "", '"']) | st.text(max_size=8), max_size=16),
        max_size=5,
    )
)
def test_arbitrary_rows_give_a_draft_or_a_message(tmp_path_factory, rows):
    text = HEADING + "".join(";".join(row) + "\n" for row in rows)
    with contextlib.suppress(ConfigError):
        draft = read_ede(text.encode(), str(tmp_path_factory.getbasetemp() / "none" / "a.csv"))
        assert draft.tag_count <= text.count("\n") + text.count("\r") - 1


def test_a_device_is_named_only_after_its_own_row():
    draft = read_ede(f"{HEADING}a;10;AHU;8;10\nb;10;Other;8;11\nc;10;Fan;4;2\n".encode(), "a.csv")
    assert list(draft.devices) == ["AHU"]
    assert "a.csv:3:1: the row is skipped: found the Device object 11" in str(draft.remarks[0])
