"""`gateway import l5x` and `gateway import logix-csv`."""

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.logix.tools import import_tags
from drivers.logix.tools.import_tags import read_csv, read_l5x
from gateway.core.errors import ConfigError
from tests.cli.command_rig import run
from tests.drivers.logix.tools.studio_exports import CSV, L5X
from tests.support.declared_limits import reaches


def rows(draft):
    (device,) = draft.devices.values()
    return [" | ".join(tag.keys.values()) for tag in device.tags.values()]


def test_an_l5x_file_gives_members_aliases_and_commented_bits():
    draft = read_l5x(L5X.encode(), "a.L5X")
    assert draft.links == {"plc": {"driver": "logix", "host": "127.0.0.1", "slot": 2}}
    assert rows(draft) == [
        "Level | INT",
        "Status | DINT",
        "Status.3 | BOOL | Tür offen",
        "Grid | REAL[2,3] | °C",
        "Batch | STRING",
        "Program:Main.M[0].Run | BOOL | Belts",
        "Program:Main.M[0].Speed | REAL | Belts: Speed",
        "Program:Main.M[1].Run | BOOL | Outfeed",
        "Program:Main.M[1].Speed | REAL | Outfeed: Speed",
        "Program:Main.Fast | REAL | Speed",
    ]
    assert [str(remark).partition(" is skipped")[0] for remark in draft.remarks] == [
        "a.L5X:29:1: Private",
        "a.L5X:30:1: Loop",
    ]
    assert rows(read_l5x(L5X.encode(), "a.L5X", match="program:*.f*")) == ["Program:Main.Fast | REAL | Speed"]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_a_tag_list_gives_the_same_tags_in_any_encoding(encoding):
    draft = read_csv(CSV.replace("\n", "\r\n").encode(encoding), "a.CSV")
    assert rows(draft)[:8] == [
        "_Temp | REAL | Tank 1, in °C",
        "Grid | INT[2,3]",
        'Grid[1,2] | INT | Last "cell"',
        "Local:1:I | STRUCT",
        "Local:1:I.DATA.4 | BOOL | Stop button",
        "Start | BOOL",
        "Flow | REAL",
        "Program:Main.Delay.PRE | DINT",
    ]
    assert (draft.tag_count, draft.guesses) == (12, {"type": 1})


@pytest.mark.parametrize(("name", "text"), [("l5x", L5X), ("logix-csv", CSV)], ids=["l5x", "csv"])
def test_the_command_writes_a_valid_configuration(tmp_path, name, text):
    (tmp_path / "export").write_text(text)
    done = run("import", name, tmp_path / "export", "--out", tmp_path / "site")
    assert (done.returncode, "fault" in done.stderr) == (0, False), done
    assert "Program:Main" in (tmp_path / "site/gateway.yaml").read_text()


@pytest.mark.parametrize(
    ("read", "text", "message"),
    [
        (read_l5x, CSV, "use `gateway import logix-csv`"),
        (read_csv, L5X, "use `gateway import l5x`"),
        (read_l5x, L5X[:900], "found invalid XML"),
        (read_l5x, "<html/>", "found <html>"),
        (read_l5x, '<!DOCTYPE a [<!ENTITY b "c">]><RSLogix5000Content/>', "found a DOCTYPE"),
    ],
    ids=["csv", "xml", "truncated", "html", "doctype"],
)
def test_another_file_is_refused_with_the_reason(read, text, message):
    with pytest.raises(ConfigError, match=message):
        read(text.encode(), "file")


def test_a_row_of_an_unknown_kind_gets_a_remark():
    draft = read_csv(CSV.replace("TAG,,Grid", "TAG.,,Grid").encode(), "file")
    assert "file:6:1: skipped: found the TYPE 'TAG.'" in "".join(map(str, draft.remarks))


def test_a_type_that_contains_itself_is_skipped():
    draft = read_l5x(L5X.replace('DataType="BIT"', 'DataType="Motor"').encode(), "file")
    assert "types that do not contain themselves" in draft.remarks[-1].text


@reaches("drivers.logix.tools.import_tags.ITEMS_MAX")
def test_too_many_members_stop_the_import(monkeypatch):
    monkeypatch.setattr(import_tags, "ITEMS_MAX", 100)
    with pytest.raises(ConfigError, match="select some with --match"):
        read_l5x(L5X.replace('Dimensions="2">', 'Dimensions="90">').encode(), "file")


@given(st.sampled_from([(read_l5x, L5X), (read_csv, CSV)]), st.integers(0, 2500), st.text(max_size=4))
def test_a_damaged_file_gives_a_draft_or_a_message(case, at, inserted):
    read, text = case
    with contextlib.suppress(ConfigError):
        assert read((text[:at] + inserted + text[at + 2 :]).encode(), "file").links


VALVE = """<RSLogix5000Content><Controller Name="C"><DataTypes><DataType Name="V"><Members>
<Member Name="Name" DataType="Label"/><Member Name="PV" DataType="REAL"/></Members></DataType></DataTypes>
<Tags><Tag Name="Valve" DataType="V"><Data Format="Decorated"><Structure DataType="V">
<StructureMember Name="Name" DataType="Label"><DataValueMember Name="LEN" DataType="DINT"/>
<DataValueMember Name="DATA" DataType="Label" Radix="ASCII">'a'</DataValueMember></StructureMember>
</Structure></Data></Tag><Tag Name="Lot" DataType="Code"><Data Format="String">'b'</Data></Tag>
</Tags></Controller></RSLogix5000Content>"""


def tag_list(*lines, match="*"):
    text = "\n".join(["TYPE,SCOPE,NAME,DESCRIPTION,DATATYPE,SPECIFIER,ATTRIBUTES", *lines])
    return read_csv(text.encode(), "file", match=match)


def test_string_types_are_learned_from_the_data():
    draft = read_l5x(VALVE.encode(), "file")
    assert rows(draft) == ["Valve.Name | STRING", "Valve.PV | REAL", "Lot | STRING"]
    assert not draft.guesses


@pytest.mark.parametrize("member", ['"Name" DataType="V"', '"Name" DataType=""', '"Name?" DataType="INT"'])
def test_only_the_failing_member_is_skipped(member):
    draft = read_l5x(VALVE.replace('"Name" DataType="Label"/>', member + "/>").encode(), "file")
    assert rows(draft) == ["Valve.PV | REAL", "Lot | STRING"]
    assert draft.remarks[-1].text.startswith("Valve.Name")


def test_a_comment_that_gives_no_tag_gets_a_remark():
    draft = tag_list(
        "TAG,,Local:2:I,,AB:5000_DI16:I:0",
        "COMMENT,,Local:2:I,Stop,,Local:2:I.PT00.DATA",
        "COMMENT,,Local:2:I,Start,,Local:2:I.PT01.DATA",
        "COMMENT,,Gone,Jam,,Gone.3",
    )
    assert "the comment on Gone.3" in draft.remarks[-2].text
    assert draft.remarks[-1].text.startswith("Local:2:I.PT00.DATA and 1 more are skipped")


@pytest.mark.parametrize(
    ("match", "count"), [("T[1]*", 5), ("t[1]", 5), ("T[1].DN", 1), ("*.PRE", 12), ("T", 60), ("T[12]", 0)]
)
def test_match_selects_members(match, count):
    draft = tag_list("TAG,,T,,TIMER[12]", "TAG,,T1,,DINT", match=match)
    assert draft.tag_count == count
    assert ("selects nothing" in draft.remarks[-1].text) == (count == 0)


@pytest.mark.parametrize(
    ("declared", "parts"),
    [
        ("SINT[65535]", ["A | SINT[65535]"]),
        ("SINT[100000]", ["A[0] | SINT[65535]", "A[65535] | SINT[34465]"]),
        ("INT[100,1000]", ["A[0,0] | INT[65,1000]", "A[65,0] | INT[35,1000]"]),
        ("INT[1,65536]", ["A[0,0] | INT[65535]", "A[0,65535] | INT[1]"]),
        ("INT[999999999,999999999]", []),
    ],
)
def test_a_large_array_is_split(declared, parts):
    assert rows(tag_list(f'TAG,,A,,"{declared}"')) == parts


PUMPS = b"""<RSLogix5000Content><Controller Name="Line"><AddOnInstructionDefinitions>
<AddOnInstructionDefinition Name="Pump"><Parameters>
<Parameter Name="Running" AliasFor="State.0"/><Parameter Name="Flow" AliasFor="Samples[1]"/>
<Parameter Name="Time" AliasFor="Clock.ACC"/><Parameter Name="Code" AliasFor="Message.ERR"/>
<Parameter Name="Loop" AliasFor="Loop"/>
</Parameters><LocalTags>
<LocalTag Name="State" DataType="DINT"/><LocalTag Name="Clock" DataType="TIMER"/>
<LocalTag Name="Samples" DataType="REAL" Dimensions="4" ExternalAccess="None"/>
</LocalTags></AddOnInstructionDefinition></AddOnInstructionDefinitions><Tags>
<Tag Name="P" DataType="Pump"><Data Format="Decorated"><Structure DataType="Pump">
<DataValueMember Name="Code" DataType="INT"/></Structure></Data></Tag>
<Tag Name="Pace" AliasFor="P.Flow"/><Tag Name="Samples" DataType="SINT" Dimensions="2"/>
<Tag Name="Row" DataType="Pump" Dimensions="300"/>
</Tags></Controller></RSLogix5000Content>"""


def test_alias_parameters_have_the_types_of_their_targets():
    draft = read_l5x(PUMPS, "a.L5X", match="P*")
    assert rows(draft) == [
        "P.Running | BOOL",
        "P.Flow | REAL",
        "P.Time | DINT",
        "P.Code | INT",
        "Pace | REAL",
    ]
    assert "P.Loop is skipped" in str(draft.remarks[-1])


def test_arrays_can_be_imported_whole_or_by_element():
    assert "Row becomes 1,200 tags" in str(read_l5x(PUMPS, "a.L5X").remarks)
    assert rows(read_l5x(PUMPS, "a.L5X", arrays="whole"))[-2:] == ["Samples | SINT[2]", "Row | STRUCT[300]"]
    assert rows(read_l5x(PUMPS, "a.L5X", arrays="elements", match="S*")) == [
        "Samples[0] | SINT",
        "Samples[1] | SINT",
    ]
    found = rows(read_l5x(L5X.encode(), "a.L5X", arrays="elements", match="Grid"))
    assert found[-1] == "Grid[1,2] | REAL | °C"


@pytest.mark.parametrize(("read", "text"), [(read_csv, CSV), (read_l5x, L5X)], ids=["csv", "l5x"])
@pytest.mark.parametrize("encoding", ["utf-8", "cp1252"])
def test_a_guessed_encoding_gets_a_remark(read, text, encoding):
    draft = read((text + "\n<!-- Kühlung -->\n").encode(encoding, "replace"), "a")
    assert ("is not UTF-8" in str(draft.remarks)) == (encoding == "cp1252")
