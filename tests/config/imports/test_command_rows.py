"""A list's commands go to the station that it names, and are converted only as their own rows say."""

import itertools

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.config.imports.signal_rig import Station

ALL = "--yes --accept '*' --confirm-outputs '*'"
LINKS = """\
version: 1
gateway: {name: gw1}
links:
  rtu: {driver: iec104, host: 127.0.0.1}
  rel: {driver: dnp3, host: 127.0.0.1}
  centre: {driver: iec104, role: server, listen: "127.0.0.1:0"}
"""
DEVICES = """\
devices:
  b: {link: rtu, common_address: 7, tags: {u: {at: 770, type: float}}}
  r: {link: rel, remote: 10, tags: {u: {at: "ai:0"}}}
"""
HEAD = "device;tag;at;type;centre CA;centre IOA;centre TI"
SINGLE = "b;q;258;30;1;2001;30", "b;q;514;45;1;5001;45"
BINARY = "r;q;0;BI;1;2001;31", "r;q;0;CROB;1;5001;46"
DOUBLE = "b;q;257;31;1;2001;31", "b;q;513;46;1;5001;46"
SET_POINT = "b;q;769;11;1;1001;11", "b;q;800;49;1;6001;49"
NOT = "not value"


@pytest.fixture
def site(tmp_path):
    return Station(tmp_path, LINKS + DEVICES)


def table(rows, title, *cells):
    return "\n".join([f"{HEAD};{title}", *map(";".join, zip(rows, cells, strict=True))])


def tag_of(site, device):
    return load(site.root, kinds()).devices[device].tags["q"].model


def inversions(site, device):
    """Return how often the signal and the command are inverted between the device and the centre."""
    tag = tag_of(site, device)
    points = [point.model for rule in load(site.root, kinds()).expose for point in rule.points]
    (shown,), (commanded,) = [p for p in points if not p.command_only], [p for p in points if p.write]
    return [tag.expr, shown.expr].count(NOT), [tag.write.expr or tag.expr, commanded.expr].count(NOT)


@pytest.mark.diagonal
@pytest.mark.parametrize(("rows", "title"), [(SINGLE, "expr"), (BINARY, "expr"), (SINGLE, "centre expr")])
@pytest.mark.parametrize(("signal", "command"), list(itertools.product(["", NOT], repeat=2)))
def test_each_row_inverts_only_itself(site, rows, title, signal, command):
    output = site.run(sheet := table(rows, title, signal, command), ALL)
    assert inversions(site, rows[0][0]) == (bool(signal), bool(command))
    assert ("the command is inverted" in output) is bool(command)
    assert "up to date" in site.run(sheet)


def test_a_changed_list_inverts_only_the_rows_that_say_so(site):
    for signal, command in ("", ""), (NOT, ""), (NOT, NOT), ("", NOT), ("", ""):
        site.run(table(SINGLE, "expr", signal, command), ALL)
        assert inversions(site, "b") == (bool(signal), bool(command))


@pytest.mark.parametrize("title", ["expr", "centre expr"])
def test_a_later_command_row_does_not_inherit_an_inversion(site, title):
    site.run(table(SINGLE[:1], title, NOT))
    site.run(f"{HEAD}\n{SINGLE[1]}", ALL)
    assert inversions(site, "b") == (1, 0)


def test_a_point_that_takes_commands_is_not_inverted_by_its_signal_s_row(site):
    site.run(table(SINGLE, "centre expr", "", ""), ALL)
    output = site.run(table(SINGLE, "centre expr", NOT, ""), ALL, code=78)
    assert (
        "row 3, centre expr: found none for a command, expected not value as in the signal's row 2" in output
    )
    assert "to leave the command as it is, set `write` to no in that row" in output
    site.run(table(SINGLE, "centre expr;centre write", f"{NOT};no", ";"), ALL)
    assert inversions(site, "b") == (1, 0)


def test_a_list_without_the_command_s_row_does_not_invert_the_command(site):
    site.run(table(SINGLE, "expr", "", ""), ALL)
    assert "converts the commands at 5001" in site.run(table(SINGLE[:1], "centre expr", NOT), ALL, code=78)
    for signal in NOT, "", NOT:
        site.run(table(SINGLE[:1], "expr", signal), ALL)
        assert inversions(site, "b") == (bool(signal), 0)
    site.run(table(SINGLE, "write", "", ""), ALL)
    assert inversions(site, "b") == (1, 0)


@pytest.mark.parametrize("cells", [f"{NOT};", f";{NOT}"])
def test_the_consent_names_the_inversion_of_a_row_with_both(site, cells):
    titles = "write.at;centre command address;expr;centre expr"
    output = site.run(table(SINGLE[:1], titles, f"514;5001;{cells}"), code=78)
    assert output.count("; the command is inverted by `not value`") == 1


@pytest.mark.parametrize(
    ("title", "signal", "command"),
    [
        ("scale;centre scale", "0,1;1", ";1"),
        ("scale;centre scale", ";1", "0,1;1"),
        ("scale;centre scale", "0,1;1", "0,01;1"),
        ("expr;centre scale", "value * 2;1", ";1"),
        ("centre scale", "0,1", ""),
    ],
)
def test_a_set_point_must_repeat_the_scale_of_its_signal(site, title, signal, command):
    output = site.run(table(SET_POINT, title, signal, command), ALL, code=78)
    assert "row 3, " in output
    assert "as in the signal's row 2" in output
    site.run(table(SET_POINT, title, signal, signal), ALL)


def test_an_error_in_a_command_has_the_command_s_row(site):
    rows = SET_POINT[0], "b;q;800;C_SE_NC_1;;;"
    assert "row 3, write: found C_SE_NC_1" in site.run(table(rows, "scale", "", ""), ALL, code=78)


def test_a_double_point_is_swapped_as_the_message_says(site):
    swap = "3 - value if 0 < value < 3 else value"
    assert f"`{swap}` and the result `int`" in site.run(table(DOUBLE, "expr", NOT, ""), ALL, code=78)
    site.run(table(DOUBLE, "centre expr;centre result", f"{swap};int", ";"), ALL)
    points = [point.model for rule in load(site.root, kinds()).expose for point in rule.points]
    assert sorted((p.at, p.expr, p.write) for p in points) == [(2001, swap, False), (5001, None, True)]


@pytest.mark.parametrize("command", ["value", "3 - value"])
def test_the_command_of_a_swapped_double_tag_is_imported_as_the_message_says(site, command):
    titles, signal = "expr;result;write.expr", "3 - value if 0 < value < 3 else value;int;"
    output = site.run(table(DOUBLE, titles, signal, ";;"), ALL, code=78)
    assert "in a column write.expr instead (`value` for none)" in output
    site.run(table(DOUBLE, titles, signal, f";;{command}"), ALL)
    assert tag_of(site, "b").write.expr == command


@pytest.mark.parametrize(("title", "other", "same"), [("station", "8", "7"), ("link", "rel", "rtu")])
def test_a_cell_that_contradicts_the_tag_is_an_error_in_a_list_without_devices(site, title, other, same):
    sheet = f"tag;centre CA;centre IOA;centre TI;{title}\nb/u;1;1001;13;"
    output = site.run(sheet + other, ALL, code=78)
    assert f"row 2, {title}: found '{other}', expected the tag's {same}" in output
    site.run(sheet + same, ALL)


def test_two_addresses_of_a_new_device_are_the_only_error(site):
    sheet = "device;device.link;device.common_address;tag;IOA;TI\nn;rtu;7;q;1;30\nn;rtu;8;q;51;45"
    output = site.run(sheet, ALL, code=78)
    assert "row 3, device.common_address: found '8' for n, expected '7' as in row 2" in output
    assert "not imported" not in output


@pytest.mark.parametrize("marks", [("", "x"), ("", "BO1"), ("bo:1", "")])
def test_two_control_rows_become_the_outputs_for_on_and_off(site, marks):
    rows = "r;q;0;DBI;1;2001;31", "r;q;0;CROB;1;5001;46", "r;q;1;CROB;;;"
    assert "put x in a column write.off_at" in site.run(table(rows, "write.off_at", "", "", ""), ALL, code=78)
    site.run(sheet := table(rows, "write.off_at", "", *marks), ALL)
    assert tag_of(site, "r").field_address() == "dbi:0 write bo:0 off bo:1"
    assert "up to date" in site.run(sheet)


@pytest.mark.parametrize(
    ("title", "other", "same"),
    [
        ("device.common_address", "8", "007"),
        ("device.link", "rel", "rtu"),
        ("device.link", "new", "rtu"),
        ("link.host", "127.0.0.9", "127.0.0.1"),
        ("device.enabled", "no", "yes"),  # a default
    ],
)
def test_a_cell_that_contradicts_an_existing_device_or_link_is_an_error(site, title, other, same):
    for options in ALL, "--yes --keep '*' --confirm-outputs '*'":
        output = site.run(table(DOUBLE, title, other, other), options, code=78)
        assert output.count(f"{title}: found '{other}'") == 1
    site.run(table(DOUBLE, title, same, same), ALL)


@pytest.mark.parametrize(("order", "station", "served"), [("high-first", 258, 1), ("low-first", 513, 256)])
def test_common_addresses_in_octets(site, order, station, served):
    sheet = table(["n;q;257;31;0.1;2001;31"], "device.link;device.common_address", "rtu;1.2")
    assert "--octets high-first" in site.run(sheet, code=78)
    assert "ambiguous 1.200" in site.run(sheet.replace("1.2", "1.200"), f"--octets {order}", code=78)
    site.run(sheet, f"--yes --octets {order}")
    result = load(site.root, kinds())
    assert (result.devices["n"].model.common_address, result.expose[0].model.common_address) == (
        station,
        served,
    )
    assert "up to date" in site.run(sheet, f"--octets {order}")


def test_text_columns_of_a_source_are_not_left_out(site):
    sheet = table(DOUBLE, "Resolution;Polarity;Control mode", "0,1 A;inverted;", ";;SBO")
    assert "not imported: 'resolution', 'polarity', 'control_mode'." in site.run(sheet, ALL, code=78)


def test_notes_come_before_the_result(site):
    (file := site.root / "list.csv").write_text(f"{HEAD}\nBay 1\n{SINGLE[0]}")
    into = ["--into", str(site.root), "--state", str(site.root / "state"), "--yes"]
    output = CliRunner().invoke(cli, ["import", "signals", str(file), *into]).output
    assert output.index("are skipped") < output.index("Files to write") < output.index("Written.")
