"""`gateway import signals` fills `expose` from the table that `gateway points` exports."""

import codecs
import csv
import io
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.tables.spreadsheet import workbook
from tests.config.imports.signal_rig import BARE, SITE, Station
from tests.kit.simulate.simulator import gateway

BRIDGE = 'bridge:\n  - {from: bay/u1, to: {point: "scada/ai:3"}}\n'
ALL = "--yes --accept '*' --confirm-outputs '*'"


@pytest.fixture
def site(tmp_path):
    return Station(tmp_path, SITE)


@pytest.fixture
def bare(tmp_path):
    (tmp_path / "bare").mkdir()
    return Station(tmp_path / "bare", BARE)


@pytest.mark.parametrize("form", ["csv", "xlsx"])
def test_importing_an_export_changes_nothing(site, form):
    output = site.run(site.export(form), ALL)
    assert output == "0 points to add or change, 11 unchanged.\nThe site is up to date.\n"
    assert site.file.read_text() == SITE


@pytest.mark.parametrize("name", ["substation", "waterworks"])
def test_importing_the_export_of_an_example_changes_nothing(tmp_path, name):
    example, sheet = Path(__file__).parents[3] / "configs" / name, tmp_path / "list.csv"
    assert gateway("points", str(example), "--out", str(sheet)).returncode == 0
    done = gateway(
        "import", "signals", str(sheet), "--into", str(example), "--state", str(tmp_path), "--dry-run"
    )
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "The site is up to date.")


def test_an_export_fills_the_servers_of_another_site(site, bare):
    bare.run(site.export(), ALL)
    assert list(csv.DictReader(io.StringIO(bare.export().decode()))) == list(
        csv.DictReader(io.StringIO(site.export().decode()))
    )
    assert bare.points("centre")["bay/breaker"].write
    assert bare.points("scada")["bay/breaker"].select


def test_a_change_keeps_the_keys_points_and_comments_that_the_sheet_omits(site):
    output = site.run(
        "tag,centre address,centre group,hmi address,hmi type\nbay/breaker,200,3\nbay/u1,,,hr:0,float32"
    )
    assert "~ bay/breaker:centre  group none -> 3" in output
    assert "1 point to add or change, 1 unchanged, 6 not in the file and kept." in output
    assert site.file.read_text() == SITE.replace("select: true}  # Q0", "select: true, group: 3}  # Q0")


def test_an_address_moves_only_if_that_is_accepted(site):
    table = "tag,scada address,scada class\nbay/u1,ai:5,1\nbay/u2,ai:6\n"
    assert "? bay/u1:scada  moves from ai:0 to ai:5; class 2 -> 1" in site.run(table, code=78)
    site.run(table, "--yes --keep '*'")
    assert {tag: str(point.at) for tag, point in site.points("scada").items()} == {
        "bay/u1": "ai:0", "bay/u2": "ai:6", "bay/breaker": "bo:0",
    }  # fmt: skip
    site.run(table, "--yes --accept bay/u1")
    assert 'bay/u1: {at: "ai:5", event_deadband: 2, event_class: 1}' in site.file.read_text()


def test_a_moved_address_leaves_the_command_address_in_place(site):
    site.run("tag,centre address\nbay/breaker,201\n", "--yes --accept '*'")
    point = site.points("centre")["bay/breaker"]
    assert (point.at, point.command_at, point.select) == (201, 200, True)


@pytest.mark.parametrize(
    "table",
    [
        "tag,centre address,centre command address\nbay/breaker,200,900",
        "tag,centre common address,centre address\nbay/breaker,2,200",
        "tag,centre address\nbay/reset,301",
        "tag,scada address\nbay/breaker,bo:1",
    ],
)
def test_a_command_address_moves_only_if_that_is_accepted_and_confirmed(site, table):
    assert "1 conflict (?)" in site.run(table, "--yes --confirm-outputs '*'", code=78)
    assert "1 writable tag (!)" in site.run(table, "--yes --accept '*'", code=78)
    site.run(table, ALL)
    assert site.file.read_text() != SITE
    assert "up to date" in site.run(table)


def test_another_type_of_a_command_needs_a_confirmation(site):
    output = site.run("tag,centre type\nbay/breaker,double", "--yes --accept '*'", code=78)
    assert "takes commands at 200 (common address 1) with type single -> double" in output


def test_a_point_takes_commands_only_with_a_command_address_and_a_writable_tag(bare):
    table = (
        "tag,write,centre common address,centre address,centre type,centre command address,"
        "hmi unit,hmi address,hmi command address\n"
        "bay/breaker,yes,1,1,single,501,1,co:0,co:0\n"
        "bay/reset,yes,1,2,single,,1,co:1,\n"
        "bay/trip,yes,1,3,single,503,1,co:2,co:2\n"
    )
    output = bare.run(table, code=78)
    assert "! bay/breaker:centre  takes commands at 501 (common address 1)" in output
    assert "= bay/trip:centre  gets no command address 503, because the tag has no `write`" in output
    bare.run(table, ALL)
    for server in ("centre", "hmi"):
        assert [tag for tag, point in bare.points(server).items() if point.write] == ["bay/breaker"]
    assert bare.file.read_text().startswith(BARE)


def test_an_empty_command_address_removes_nothing_and_says_so(site):
    output = site.run("tag,centre address,centre command address\nbay/breaker,200,\n")
    assert "= bay/breaker:centre  still takes commands" in output
    assert site.file.read_text() == SITE


def test_moving_one_tag_of_a_pattern_keeps_the_others_in_place(site):
    site.run("tag,centre address\nbay/u2,150\n", ALL)
    points = site.points("centre")
    assert [(points[tag].at, points[tag].group) for tag in ("bay/u2", "bay/u3")] == [(150, 2), (102, 2)]


def test_two_tags_exchange_their_addresses_only_together(site):
    table = "tag,centre address\nbay/u2,102\nbay/u3,101\n"
    assert "row 3: found bay/u3 at 102, which bay/u2 already uses" in site.run(
        table, "--yes --accept bay/u2 --keep '*'", code=78
    )
    site.run(table, ALL)
    assert [site.points("centre")[tag].at for tag in ("bay/u2", "bay/u3")] == [102, 101]


def test_a_station_that_gets_another_number_keeps_its_settings(site):
    site.run("tag,hmi unit,hmi address\nbay/u1,5,hr:0\nbay/trip,5,hr:9 bit 3\n", ALL)
    assert site.file.read_text() == SITE.replace("unit: 1\n", "unit: 5\n")


def test_an_entry_without_points_is_removed(site):
    site.run("tag,centre common address,centre address\nbay/u1,1,100\nbay/u1,1,110\n", ALL)
    assert {rule.model.common_address for rule in load(site.root, kinds()).exposed_on("centre")} == {1}
    assert site.points("centre")["bay/u1"].expr == "value / 2"


def test_a_point_of_a_bridge_is_unchanged_or_rejected(tmp_path):
    station = Station(tmp_path, BARE + BRIDGE)
    assert "1 unchanged" in station.run(station.export())
    assert "a bridge serves bay/u1" in station.run("tag,scada address\nbay/u1,ai:4", ALL, code=78)


def test_the_entries_of_an_included_file_are_edited_there(tmp_path):
    station = Station(tmp_path, BARE + "include: [served.yaml]\n")
    (tmp_path / "served.yaml").write_text(SITE.removeprefix(BARE))
    assert "Files to write: served.yaml\n" in station.run(
        "tag,scada address,hmi unit,hmi address\nbay/trip,bi:1,2,di:0", ALL
    )
    assert str(station.points("hmi")["bay/trip"].at) == "di:0"


def test_a_second_row_serves_a_tag_at_a_second_address(site):
    site.run("tag,hmi address,hmi type\nbay/u1,40001,\nbay/u1,ir:0,float32\n")
    rules = load(site.root, kinds()).exposed_on("hmi")
    assert [str(point.model.at) for rule in rules for point in rule.points] == ["hr:0", "hr:9", "ir:0"]


@pytest.mark.parametrize(
    ("table", "message"),
    [
        ("tag,scada address\nbay/u22,ai:7", "row 2, tag: found the unknown tag 'bay/u22'"),
        (
            "tag,scada address\nbay/u2,ai:7\nbay/u3,ai:7",
            "row 3: found bay/u3 at ai:7, which bay/u2 already uses",
        ),
        ("tag,scada address\nbay/u2,ai:0", "row 2: found bay/u2 at ai:0, which bay/u1 already uses"),
        ("tag,hmi address,hmi type\nbay/u2,hr:1,int16", "row 2: found bay/u2, which overlaps bay/u1"),
        ("tag,scada address\nbay/u2,7", "row 2, scada address: found '7', expected a point"),
        ("tag,scada address,scada class\nbay/u2,ai:7,4", "row 2, scada class: found the number 4"),
        (
            "tag,centre address,centre type\nbay/trip,7,single",
            "centre common address: found no common address",
        ),
        ("tag,centre address\nbay/u2,1.000", "row 2, centre address: found '1.000'"),
        ("tag,centre address\nbay/u1,7", "cannot tell whether this row adds an address of bay/u1"),
        ("tag,scada address,scada command address\nbay/reset,bo:1,bo:2", "expected the row's address bo:1"),
        ("tag,scada command address\nbay/reset,bo:2", "found a command address without an address"),
        ("tag,scada address\nbay/u2,#REF!", "its formula failed"),
        ("tag,scada address\nbay/u2,ai:7,x", "found more cells than titles"),
        ("tag,text\nbay/u2,a", "found no column of a server, expected titles such as 'centre address'"),
        ("tag,hmi address,hmi address\nbay/u2,7,8", "found this column twice"),
        ("signal,ioa\nbay/u2,7", "expected one such as tag,scada address"),
        ("tag,scada address\nbay/name,ai:7", "bay/name"),
    ],
)
def test_a_wrong_table_is_rejected_with_its_cause(site, table, message):
    assert message in site.run(table, ALL, code=78)


ROWS = [
    ["Tag", "# Text", "Centre Common Address", "CENTRE address", "centre type"],
    ["bay/u1", "Süd", 1, 1001, "float"],
]
TEXT = "\r\n".join(";".join(map(str, row)) for row in ROWS)


@pytest.mark.parametrize(
    "data",
    [
        codecs.BOM_UTF8 + TEXT.encode(),
        TEXT.encode("cp1252"),
        TEXT.replace(";", "\t").encode("utf-16"),
        f"Signal list;;\r\n\r\n{TEXT}\r\nBay 2;;;;\r\n;spare;1;1002;float\r\nbay/u2;;1;-;-".encode(),
        TEXT.replace("1001", " 1001,00 ").encode(),
        TEXT.replace("float", "Float").encode(),
        workbook("signals", ROWS[0], ROWS[1:]),
    ],
    ids=["bom", "cp1252", "utf-16", "headings", "decimals", "case", "xlsx"],
)
def test_files_as_spreadsheets_save_them(bare, data):
    bare.run(data)
    assert {tag: point.at for tag, point in bare.points("centre").items()} == {"bay/u1": 1001}


@pytest.mark.parametrize("title", ["common address", "centre CA"])
def test_a_station_column_may_have_another_title(bare, title):
    bare.run("tag,centre common address,centre address,centre type\nbay/u1,1,1,float")
    output = bare.run(f"tag,{title},centre address,centre type,scada address\nbay/u2,5,9,float,ai:1")
    assert "+ bay/u2:centre  {at: 9, type: float} (common address 5)" in output


def test_a_station_column_that_is_ambiguous_is_an_error(tmp_path):
    backup = 'links:\n  backup: {driver: iec104, role: server, listen: "127.0.0.2:0"}\n'
    site = Station(tmp_path, BARE.replace("links:\n", backup))
    output = site.run("tag,CA,centre address,backup address\nbay/u2,5,9,9", code=78)
    assert "fits the servers centre and backup: use one such as 'centre common address'" in output
    assert "this column twice" in site.run("tag,CA,CASDU,centre address\nbay/u2,5,6,9", code=78)


def test_nothing_is_written_without_a_confirmation(site):
    table = "tag,scada address\nbay/u2,ai:7"
    assert "Add --yes" in site.run(table, "", code=1)
    assert '+ bay/u2:scada  {at: "ai:7"}' in site.run(table, "--dry-run")
    assert site.file.read_text() == SITE


@pytest.mark.parametrize("count", [349, pytest.param(3490, marks=pytest.mark.long)])
def test_a_station_s_whole_list(tmp_path, count):
    tags = "".join(f'      s{n}: {{at: "co:{n}", write: {{}}}}\n' for n in range(count))
    station = Station(tmp_path, BARE + tags)
    heads = "tag,centre common address,centre address,centre type,centre command address,scada address"
    rows = [f"bay/s{n},1,{n + 1},single,{'' if n % 50 else 9000 + n},bi:{n}" for n in range(count)]
    station.run("\n".join([heads, *rows]), ALL)
    exported = list(csv.DictReader(io.StringIO(station.export().decode())))[-count:]
    assert [",".join(row[head] for head in heads.split(",")) for row in exported] == rows
    assert f"0 points to add or change, {2 * count} unchanged." in station.run(station.export())


def test_an_empty_station_is_not_guessed_if_the_list_names_another(bare):
    header = "tag,centre common address,centre address,centre type\n"
    bare.run(header + "bay/breaker,1,1,single")
    output = bare.run(header + "bay/u1,2,5,float\nbay/u2,,6,float", code=78)
    assert "found no common address, expected one for a new point" in output


def test_the_status_and_the_control_of_a_breaker_need_two_rows(bare):
    header = "tag,scada address,scada command address\n"
    assert "needs a row of its own" in bare.run(header + "bay/breaker,bi:1,bo:1", ALL, code=78)
    bare.run(header + "bay/breaker,bi:1,")
    assert "+ bay/breaker:scada" in bare.run(header + "bay/breaker,bo:1,bo:1", ALL)
    assert all(address in bare.file.read_text() for address in ("bi:1", "bo:1"))
