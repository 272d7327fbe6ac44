"""Signal lists as utilities write them: any key as a column, their notations, and their sources."""

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.config.imports.signal_rig import BARE, SITE, Station

ALL = "--yes --accept '*' --confirm-outputs '*'"
SOURCES = BARE.replace(
    "devices:\n",
    """\
  rtu: {driver: iec104, host: 127.0.0.1}
  ied: {driver: dnp3, host: 127.0.0.1}
devices:
""",
)


@pytest.fixture
def bare(tmp_path):
    return Station(tmp_path, BARE)


def written(station, server):
    """Return the tag, the address and the other keys of each point."""
    rules = [rule for rule in load(station.root, kinds()).expose if rule.model.server == server]
    return [(p.path[-1], p.model.place(p.path[-1]), p.settings) for rule in rules for p in rule.points]


def test_any_key_of_a_point_or_its_entry_is_a_column(bare):
    table = """\
tag;CA;IOA;TI;centre scale;centre expr;centre select;scada address;scada event deadband;scada events
bay/u1;1;11;M_ME_NB_1;0,01;;nein;AI 3;0,5;Last
bay/u2;1;12;<9>;24;;nein
bay/trip;1;13;TI 30;;not value;nein
"""
    bare.run(table)
    assert written(bare, "centre") == [
        ("bay/u1", "11", {"type": "M_ME_NB_1", "scale": 0.01}),
        ("bay/u2", "12", {"type": 9, "scale": 24}),
        ("bay/trip", "13", {"type": 30, "expr": "not value"}),
    ]
    assert written(bare, "scada") == [("bay/u1", "ai:3", {"event_deadband": 0.5, "events": "last"})]
    assert "0 points to add or change, 4 unchanged" in bare.run(table)
    bare.run("tag,hmi unit,hmi gaps,hmi address,hmi type,hmi bad.value\nbay/u1,1,zero,hr:0,float32,-1")
    assert written(bare, "hmi") == [("bay/u1", "hr:0", {"type": "float32", "bad": {"value": -1}})]
    assert "gaps: zero" in bare.file.read_text()


@pytest.mark.parametrize(
    ("titles", "cells"),
    [
        ("centre address,centre type,CA", "1,M_ME_NB_1,1"),
        ("centre address,centre type,CA", "1,normalized,1"),
        ("scada address,scada variation", "ai:1,2"),
        ("hmi address,hmi type,hmi unit", "hr:1,int16,1"),
        ("ua address,ua type", "x,int16"),
    ],
)
def test_a_float_becomes_an_integer_only_with_a_scale(bare, titles, cells):
    output = bare.run(f"tag,{titles}\nbay/u1,{cells}", code=78)
    assert "row 2" in output
    assert "a scale with the value of" in output
    server = titles.split()[0]
    bare.run(f"tag,{titles},{server} scale\nbay/u1,{cells},1")
    assert written(bare, server)[0][2]["scale"] == 1


@pytest.mark.parametrize(
    ("title", "cell"),
    [
        ("scada scael", "a"), ("scada remark", "a"), ("Scale", "0.1"), ("Faktor", "1"), ("Činitel", "10"),
        ("Inverted", "x"), ("Negace", "yes"), ("deadband", "2%"), ("Unit", "kV"), ("type", "M_ME_NB_1"),
    ],
)  # fmt: skip
def test_a_column_that_could_change_a_value_is_not_left_out(tmp_path, title, cell):
    site = Station(tmp_path, BARE.replace('"hr:2", type: float32', '"hr:2", type: float32, unit: V'))
    assert "title with #" in site.run(f"tag,scada address,{title}\nbay/u2,ai:1,{cell}", code=78)
    site.run(f"tag,scada address,{title}\nbay/u3,ai:2,")
    site.run(f"tag,scada address,# {title}\nbay/u2,ai:1,{cell}")


def test_all_columns_that_are_not_imported_are_named_at_once(bare):
    rows = "\n1,bay/u1,ai:1,0.1 A,,x,\n2,bay/u2,ai:2,,inverted,,"
    output = bare.run("No.,tag,scada address,Resolution,Polarity,,Spare" + rows, code=78)
    assert "not imported: 'no.', 'resolution', 'polarity', column 6. " in output
    bare.run("#,tag,scada address,# Resolution,#Polarity,#,Spare" + rows)


@pytest.mark.parametrize(("order", "address"), [("high-first", 0x0A021F), ("low-first", 0x1F020A)])
def test_the_order_of_the_octets_is_never_guessed(bare, order, address):
    table = "tag,CA,IOA,TI\nbay/u1,1,10.2.31,13\nbay/u2,1,10.2.32,13"
    assert bare.run(table, code=78).count("--octets high-first") == 1
    assert "expected three octets" in bare.run(table.replace("32", "2032"), f"--octets {order}", code=78)
    bare.run(table, f"--yes --octets {order}")
    assert bare.points("centre")["bay/u1"].at == address


@pytest.mark.parametrize("rows", [("200,M_SP_TB_1,no", "900,C_SC_NA_1,yes"), ("900,45,x", "200,30,")])
def test_a_command_row_gives_the_command_address_of_its_signal(bare, rows):
    table = "tag,CA,IOA,TI,centre select\n" + "".join(f"bay/breaker,1,{row}\n" for row in rows)
    assert "! bay/breaker:centre  takes commands at 900" in bare.run(table, code=78)
    bare.run(table, ALL)
    ((_, at, keys),) = written(bare, "centre")
    assert (at, keys["write"], keys["command_at"], keys["select"]) == ("200", True, 900, True)
    assert "up to date" in bare.run(table)
    bare.run("tag,IOA,TI\nbay/breaker,901,C_SC_NA_1", ALL)
    assert written(bare, "centre") == [("bay/breaker", "200", keys | {"command_at": 901})]


def test_a_command_without_a_signal_of_its_kind_is_a_point_of_its_own(bare):
    table = "tag,CA,IOA,TI\nbay/breaker,1,200,M_SP_NA_1\nbay/breaker,1,900,C_DC_NA_1\n"
    table += "bay/reset,1,901,C_SC_NA_1\nbay/trip,1,902,C_SC_NA_1"
    assert "= bay/trip:centre  gets no command address 902" in bare.run(table, ALL)
    assert sorted((at, keys.get("command_only")) for _, at, keys in written(bare, "centre")) == [
        ("200", None), ("900", True), ("901", True),
    ]  # fmt: skip
    assert "up to date" in bare.run(table)


def test_a_dnp3_type_may_stand_beside_a_bare_index(bare):
    rows = "bay/trip,Binary Input,4\nbay/breaker,,BI5\nbay/breaker,CROB,1\nbay/reset,BO,2\n"
    bare.run("tag,scada type,scada index\n" + rows, ALL)
    assert sorted((at, keys) for _, at, keys in written(bare, "scada")) == [
        ("bi:4", {}), ("bi:5", {}), ("bo:1", {"write": True}), ("bo:2", {}),
    ]  # fmt: skip
    assert "expected one type" in bare.run("tag,scada type,scada index\nbay/u1,AI,BI4", code=78)


@pytest.mark.parametrize(
    "table",
    [
        "tag,scada address,scada select\nbay/breaker,bo:0,no",
        "tag,scada address,scada expr\nbay/breaker,bo:0,not value",
        "tag,hmi address,hmi expr\nbay/trip,hr:9 bit 3,not value",
        "tag,ua address,ua write\nbay/reset,x,yes",
        "device,tag,write\nbay,u3,yes",
        "device,tag,write.at\nbay,reset,co:7",
        "device,tag,at\nbay,reset,co:7",
        "device,tag,expr\nbay,trip,not value",
    ],
)
def test_commands_and_inversions_need_consent(tmp_path, table):
    site = Station(tmp_path, SITE)
    assert "--confirm-outputs" in site.run(table, "--yes --accept '*'", code=78)
    site.run(table, ALL)
    assert site.file.read_text() != SITE
    assert "up to date" in site.run(table)


def test_the_same_sheet_defines_an_iec104_source(tmp_path):
    site = Station(tmp_path, SOURCES)
    table = """\
device,device.link,device.common_address,tag,description,IOA,TI,scale,write.mode,\
centre CA,centre IOA,centre TI
Feeder 1
f1,rtu,7,breaker,Q0,0.1.1,M_DP_TB_1,,,1,100,M_DP_TB_1
f1,,,breaker,Q0 command,513.0,C_DC_NA_1,,Select,1,500,C_DC_NA_1
f1,,,current,I L1,0.3.1,M_ME_NB_1,0.1,,1,101,M_ME_NC_1
"""
    output = site.run(table, "--yes --octets high-first", code=78)
    assert "! f1/breaker  becomes writable" in output
    site.run(table, f"{ALL} --octets high-first")
    tags = load(site.root, kinds()).devices["f1"].tags
    breaker = tags["breaker"].model
    assert (breaker.at, breaker.description, breaker.write.at, breaker.write.mode) == (
        257,
        "Q0",
        513,
        "select",
    )
    assert [(at, keys.get("command_at")) for _, at, keys in written(site, "centre")] == [
        ("100", 500),
        ("101", None),
    ]
    assert "up to date" in site.run(table, "--octets high-first")
    assert "row 1, ca" in site.run("device,tag,CA,centre IOA\nf1,current,2,101", code=78)


def test_the_same_sheet_defines_a_dnp3_source(tmp_path):
    site = Station(tmp_path, SOURCES)
    table = """\
device,device.link,device.remote,tag,type,index,class,scada address,scada write
r1,ied,4,position,DBI,1,1,DBI1,
r1,ied,4,control,CROB,2,,BO1,yes
r1,ied,4,current,,AI7,2,AI1,
"""
    site.run(table, ALL)
    tags = load(site.root, kinds()).devices["r1"].tags.values()
    assert [(str(tag.model.at), tag.point.writable) for tag in tags] == [
        ("dbi:1", False), ("bo:2", True), ("ai:7", False),
    ]  # fmt: skip
    assert site.points("scada")["r1/control"].write
    assert "up to date" in site.run(table)


def test_a_dnp3_control_row_commands_the_input_of_the_same_tag(tmp_path):
    site = Station(tmp_path, SOURCES)
    table = """\
device,device.link,device.remote,tag,type,index,write.off_at,suppress intermediate
r1,ied,4,breaker,CROB,2,BO3,
r1,ied,4,breaker,DBI,1,,2s
"""
    site.run(table, ALL)
    model = load(site.root, kinds()).devices["r1"].tags["breaker"].model
    assert (model.field_address(), model.suppress_intermediate_ns) == ("dbi:1 write bo:2 off bo:3", 2 * 10**9)
    assert "up to date" in site.run(table)
