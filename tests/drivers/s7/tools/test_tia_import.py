"""`gateway import tia`: tag tables and the sources of data blocks."""

import contextlib
import io
import itertools
import re

import pytest
import xlsxwriter
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.s7.models import S7Tag
from drivers.s7.tools.importing import importer
from drivers.s7.tools.importing.source import DEPTH_MAX
from gateway.core.errors import ConfigError
from tests.drivers.s7.tools.tia_exports import ROWS, SDF, SOURCE, XML, block, imported
from tests.support.declared_limits import reaches


def addresses(text, **options):
    return {name: keys["at"] for name, keys in imported(text, **options)[0].items()}


def test_offsets_of_a_data_block():
    tags, remarks = imported("\ufeff" + SOURCE.replace("\n", "\r\n"), db="10")
    assert [(name, keys["at"].removeprefix("DB10."), keys["type"]) for name, keys in tags.items()] == [
        ("ready", "DBX0.0", "Bool"),
        ("1st_fault", "DBX0.1", "Bool"),
        ("mode", "DBB1", "USInt"),
        ("letter", "DBB2", "Char"),
        ("level", "DBW4", "Int"),
        ("recipe", "DBX6.0", "String[10]"),
        ("drives_1.running", "DBX18.0", "Bool"),
        ("drives_1.speed", "DBD20", "Real"),
        ("drives_1.state", "DBB24", "Byte"),
        ("drives_2.running", "DBX26.0", "Bool"),
        ("drives_2.speed", "DBD28", "Real"),
        ("drives_2.state", "DBB32", "Byte"),
        ("limits.start", "DBD34", "Time_Of_Day"),
        ("limits.enabled", "DBX38.0", "Bool"),
        ("done", "DBX40.0", "Bool"),
        ("alarms", "DBX42.0", "Array[0..16] of Bool"),
        ("stamp", "DBX62.0", "DTL"),
        ("total", "DBX74.0", "LReal"),
        ("operator", "DBX82.0", "WString[3]"),
        ("samples", "DBX92.0", "Array[-1..1] of Int"),
    ]
    assert (tags["level"]["description"], tags["drives_2.running"]["description"]) == ("in mm", "Motor läuft")
    assert remarks == ["export:32:7: 'delay' is skipped: TON_TIME is a system type"]
    elements = addresses(SOURCE, db="Mixer=DB10", arrays="elements")
    assert (elements["alarms_16"], elements["samples_-1"]) == ("DB10.DBX44.0", "DB10.DBW92")


def test_the_quotes_of_a_block_are_not_part_of_a_name():
    assert addresses('Name;Data Type;Address\n"DB".x;Bool;%I0.0\n') == {"DB.x": "I0.0"}


def test_a_step_7_source_has_numbers_and_code():
    text = """
FUNCTION FC 1 : VOID
BEGIN
NETWORK
TITLE =don't
      L     DB3.DBW 0; // it's loaded
END_FUNCTION
TYPE UDT 2
  STRUCT
   a, b : INT ;
  END_STRUCT ;
END_TYPE
DATA_BLOCK DB 3
TITLE =
VERSION : 0.1
  STRUCT
   name : STRING  [4 ] := 'x';
   pairs : ARRAY  [1 .. 2 ] OF //comment
   UDT 2;
  END_STRUCT ;
BEGIN
END_DATA_BLOCK
DATA_BLOCK DB4 UDT2
BEGIN
END_DATA_BLOCK
"""
    found = addresses(text)
    assert (found["name"], found["pairs_2.b"], found["b"]) == ("DB3.DBX0.0", "DB3.DBW12", "DB4.DBW2")


@pytest.mark.parametrize(
    ("text", "options", "remark"),
    [
        (SOURCE.replace("'FALSE'", "'TRUE'"), {"db": "1"}, "it is optimized.*Clear 'Optimized block access'"),
        (SOURCE.replace("NON_RETAIN", "UNLINKED"), {"db": "1"}, "only in load memory"),
        (block("a : Int;", '"DB10"'), {}, "does not contain its number: add --db 'DB10=NUMBER'"),
        (
            'DATA_BLOCK "Pump"\nNON_RETAIN\n"Control"\nBEGIN\nEND_DATA_BLOCK',
            {"db": "1"},
            "instance of 'Control'",
        ),
    ],
)
def test_a_block_without_known_addresses_is_refused(text, options, remark):
    tags, [found] = imported(text, **options)
    assert not tags
    assert re.search(remark, found)


@pytest.mark.parametrize(
    "kind",
    ['"Valve"', '"Int"', 'Array[0.."MAX"] of Int', "String[N]", "Array[3..1] of Int",
     "Array[0..40000] of Int", "Array[0..999999999] of Struct END_STRUCT"],
)  # fmt: skip
def test_nothing_is_imported_after_an_unknown_size(kind):
    tags, [remark] = imported(block(f"a : Int;\nb : {kind};\nc : Int;"))
    assert "a" in tags
    assert "c" not in tags
    assert re.match(r"export:4:1: in 'DB1', 'b.*' and everything after it is skipped", remark)


@pytest.mark.parametrize(
    ("members", "at"),
    [("s : String[3]; x : Byte;", "DB1.DBB6"), ("s : Array[0..2, 0..2] of Bool; x : Byte;", "DB1.DBB4")],
)
def test_uncertain_padding_is_reported_as_a_guess(members, at):
    draft = importer.read(block(members).encode(), "export")
    tag = draft.templates["DB1"].tags["x"]
    assert (tag.keys["at"], tag.guessed, len(draft.remarks)) == (at, ("address",), 1)


def test_types_from_other_files(tmp_path):
    (tmp_path / "drive.udt").write_text(SOURCE.partition("DATA_BLOCK")[0], encoding="utf-8")
    assert addresses(block('a : Bool; d : "drive UNIT";'), types=str(tmp_path))["d.speed"] == "DB1.DBD4"
    table = 'Name;Data Type;Logical Address\nIn;"""Drive unit""";%I10.0\n'
    assert addresses(table, types=str(tmp_path)) == {
        "In.running": "I10.0",
        "In.speed": "ID12",
        "In.state": "IB16",
    }


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        (block("a : Int\nb : Int;"), {}, "export:4:1: found 'b', expected ';'"),
        (block("a : Int := 1\nb1 : Int;"), {}, "export:4:6: .* after the start value"),
        (block("a : Int;")[:-15], {}, "found the end of the file, expected END_DATA_BLOCK"),
        (block("a : Int;") + block("a : Int;", "DB 2"), {"db": "3"}, "expected NAME=NUMBER"),
        (SOURCE, {"db": "Mixr=3"}, "Mixer"),
        (block("a : Int;") + "(* " + block("a : Int;", "DB 2"), {}, r"export:7:1: found '\(\*'"),
        (SOURCE, {"db": "0"}, "from 1 to 65535"),
        (SOURCE.partition("DATA_BLOCK")[0], {}, "with --types"),
        ("Name,Connection,DataType,Address\na,plc,Int,%MW0", {}, "HMI tags"),
        ('Name,Data Type,Address\n"a,Int,%MW0\nb,Int,%MW2\n', {}, "export:2:1: found an unclosed quote"),
        ("<!DOCTYPE a [<!ENTITY b 'c'>]><a/>", {}, "DOCTYPE"),
        (XML[:-3], {}, "invalid XML"),
        ("", {}, "found no tags"),
    ],
)
def test_errors(text, options, message):
    with pytest.raises(ConfigError, match=message):
        imported(text, **options)


def quoted(text):
    return '"' + text.replace('"', '""') + '"'


GERMAN = "Anlage 1\n\nName;Pfad;Datentyp;Logische Adresse;Kommentar\n" + "".join(
    f"{name};Standard;{kind};{at};{quoted(comment)}\n" for name, at, kind, comment in ROWS
)
CLASSIC = [(name, re.sub(r"%([A-Z]+)", r"\1   ", at), kind, comment) for name, at, kind, comment in ROWS]


@pytest.mark.parametrize(
    "data",
    [
        SDF,
        SDF.encode("cp1252"),
        XML.encode("utf-8-sig"),
        GERMAN.replace("ü", "u\u0308"),
        GERMAN.replace(";", "\t").encode("utf-16"),
        "\n".join(",".join(map(quoted, row)) for row in CLASSIC),
        "".join(f"126,{name:24}{at:12}{kind:10}{comment:80}\r\n" for name, at, kind, comment in CLASSIC),
    ],
    ids=["sdf", "cp1252", "xml", "german", "utf-16", "step 7 sdf", "asc"],
)
def test_every_table_format_gives_the_same_tags(data):
    assert imported(data)[0] == {
        "Start": {"at": "I0.1", "type": "Bool", "description": 'Taste "Ein", grün'},
        "Füllstand_Tank": {"at": "IW64", "type": "Int"},
        "Total": {"at": "MD20", "type": "Real", "description": "kg"},
        "Delay": {"at": "T5", "type": "Timer"},
    }


def test_rows_that_cannot_be_imported_are_reported():
    tags, remarks = imported(
        "Name,Data Type,Address\na b,Int,%EW2\nA/B,Int,%AW2\nc,Real,%MW0\nd,Int,\ne,DB 1,DB 1"
    )
    assert list(tags) == ["a_b", "A_B-2"]
    assert [remark[:32] for remark in remarks] == [
        "export:4:1: 'c' is skipped: foun",
        "export:5:1: 'd' is skipped: it h",
        "export:6:1: skipped 1 symbol of ",
    ]


@reaches("drivers.s7.tools.importing.source.DEPTH_MAX")
def test_nesting_is_limited():
    deep = block("a : Struct " * (DEPTH_MAX + 1))
    recursive = 'TYPE "T"\nSTRUCT a : "T"; END_STRUCT; END_TYPE\n' + block('a : "T";')
    for text in (deep, recursive):
        with pytest.raises(ConfigError, match=f"{DEPTH_MAX} levels of nesting"):
            imported(text)


@reaches("drivers.s7.tools.importing.tag_table.TAGS_MAX")
def test_the_number_of_tags_is_limited(monkeypatch):
    monkeypatch.setattr("drivers.s7.tools.importing.importer.TAGS_MAX", 100)
    with pytest.raises(ConfigError, match="more than 100 variables"):
        imported(block("a : Array[0..100] of Bool;"), arrays="elements")


TYPES = st.recursive(
    st.sampled_from(["Bool", "Byte", "Char", "Int", "Real", "LInt", "DTL", "DT", "String[3]", "WString[2]"]),
    lambda inner: (
        st.lists(inner, min_size=1, max_size=4).map(
            lambda kinds: f"Struct {''.join(f'm{n} : {kind};' for n, kind in enumerate(kinds))} END_STRUCT"
        )
        | st.builds("Array[0..{}] of {}".format, st.integers(0, 2), inner)
    ),
    max_leaves=8,
)


@settings(max_examples=40)
@given(TYPES)
def test_variables_never_overlap_and_whole_arrays_cover_their_elements(kind):
    def spans(arrays):
        tags, _ = imported(block(f"first : Bool; x : {kind}; last : Bool;"), arrays=arrays)
        variables = [
            part for keys in tags.values() for part in S7Tag.model_validate(keys).variable().elements()
        ]
        return [(8 * v.byte + v.bit, 1 if v.type == "bool" else 8 * v.size) for v in variables]

    found = spans("whole")
    assert found == spans("elements")
    for (start, bits), (following, size) in itertools.pairwise(found):
        assert 0 <= following - (start + bits) < 16
        assert following % min(size, 16) == 0


@settings(max_examples=60)
@given(
    st.sampled_from([SOURCE, SDF, XML, GERMAN]),
    st.integers(0, 1200),
    st.integers(0, 9),
    st.binary(max_size=6),
)
def test_damaged_files_give_a_draft_or_a_message(text, start, length, junk):
    data = text.encode()
    start %= len(data)
    with contextlib.suppress(ConfigError):
        tags, _ = imported(
            data[:start] + junk + data[start + length :], **{"db": "1"} if text == SOURCE else {}
        )
        assert all(S7Tag.model_validate(keys) for keys in tags.values())


def test_structures_and_system_types_in_a_tag_table(tmp_path):
    (tmp_path / "v.udt").write_text('TYPE "Valve"\nSTRUCT\nopen : Bool;\nEND_STRUCT;\nEND_TYPE\n')
    rows = "Name,Data Type,Logical Address\nodd,Valve,%I1.0\neven,Valve,%I4.0\nx,Pump,%I8.0\nhw,Hw_Io,%MW2\n"
    tags, (odd, unknown) = imported(rows, types=str(tmp_path))
    assert tags == {"even.open": {"at": "I4.0", "type": "Bool"}, "hw": {"at": "MW2", "type": "UInt"}}
    assert "'odd' is skipped: found a structure at the odd address %I1.0" in odd
    assert "--types" in unknown


@pytest.mark.parametrize("count", [3, 7, 12])
def test_a_short_bool_array_starts_at_an_even_byte(count):
    found = addresses(block(f"first : Bool; x : Array[1..{count}] of Bool; last : Bool;"))
    assert (found["x"], found["last"]) == ("DB1.DBX2.0", "DB1.DBX4.0")


def workbook(**sheets):
    with xlsxwriter.Workbook(file := io.BytesIO(), {"in_memory": True}) as book:
        for name, rows in sheets.items():
            sheet = book.add_worksheet(name)
            for number, row in enumerate(rows):
                sheet.write_row(number, 0, row)
    return file.getvalue()


def test_every_tag_table_of_a_workbook_is_imported():
    titles = ("Name", "Logical Address", "Data Type", "Comment")
    constants = [("Name", "Path", "Data Type", "Value"), ("Limit", "Default", "Int", "5")]
    data = workbook(Inputs=[titles, *ROWS[:2]], Constants=constants, Others=[titles, *ROWS[2:]])
    assert imported(data)[0] == imported(SDF)[0]
    with pytest.raises(ConfigError, match="found no sheet with tags"):
        imported(workbook(Constants=constants))
