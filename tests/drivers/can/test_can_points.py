"""Metadata that tags inherit from the database: units and state names."""

import csv
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.can.assemble import compile_link
from drivers.can.frame_formatter import FrameFormatter
from drivers.can.wire.frame import EXTENDED
from gateway.cli.main import cli
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.presentation import with_current_labels

DATABASE = """BO_ 1 Door: 8 X
 SG_ State : 0|8@1+ (1,0) [0|10] "" X
 SG_ Level : 8|8@1+ (2,10) [0|0] "%" X
 SG_ Open : 16|1@1+ (1,0) [0|1] "" X
VAL_ 1 State 0 "closed" 1 "open" ;
VAL_ 1 Level 5 "half" ;
VAL_ 1 Open 0 "no" 1 "yes" ;
"""


def point(folder: Path, tag: str, keys: str = ""):
    """Return the published point of a site's only tag."""
    (folder / "door.dbc").write_text(DATABASE)
    (folder / "gateway.yaml").write_text(f"""version: 1
gateway: {{name: gw}}
links: {{bus: {{driver: can, channel: can0, database: door.dbc}}}}
devices: {{door: {{link: bus, {keys} tags: {{one: {{{tag}}}}}}}}}
""")
    site = load(folder / "gateway.yaml", kinds())
    parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    assert not parts.problems
    (layout,) = parts.layouts
    (published,) = with_current_labels(layout, site).points
    assert layout.points == (published,)
    return published


def test_labels_are_read_in_the_code_page_of_the_link(tmp_path):
    (tmp_path / "door.dbc").write_text(DATABASE.replace("closed", "关闭"), encoding="gbk")
    (tmp_path / "gateway.yaml").write_text("""version: 1
gateway: {name: gw}
links: {bus: {driver: can, channel: can0, database: door.dbc, database_encoding: gbk}}
devices: {door: {link: bus, tags: {state: {at: Door.State, type: int}}}}
""")
    site = load(tmp_path / "gateway.yaml", kinds())
    parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    assert not parts.problems
    assert parts.layouts[0].points[0].labels == ((0, "关闭"), (1, "open"))


@pytest.mark.parametrize(
    ("tag", "unit", "labels"),
    [
        ("at: Door.State, type: int", "", ((0, "closed"), (1, "open"))),
        ("at: Door.Level, type: int", "%", ((20, "half"),)),
        ("at: Door.Open, type: bool", "", ((0, "no"), (1, "yes"))),
        ("at: Door.State", "", ()),  # a float
        ("at: Door.State, type: string", "", ()),  # the value itself is the state name
        ('at: Door.State, type: int, enum: {1: "auf"}', "", ((1, "auf"),)),
        ("at: Door.State, type: int, flags: {1: locked}", "", ()),
        ("at: Door.Level, type: int, unit: cm, expr: value / 2", "cm", ()),
    ],
)
def test_unit_and_labels_come_from_database(tmp_path, tag, unit, labels):
    published = point(tmp_path, tag)
    assert (published.unit, published.labels) == (unit, labels)


@pytest.mark.parametrize(
    ("place", "unit"), [("spn:190", "rpm"), ("EEC1.EngineSpeed", "rpm"), ("spn:247", "h")]
)
def test_common_j1939_parameters_have_units(tmp_path, place, unit):
    assert point(tmp_path, f'at: "{place}"', "source: 0x00,").unit == unit


def test_signal_list_includes_units_and_labels(tmp_path):
    point(tmp_path, "at: Door.Level, type: int")
    listed = CliRunner().invoke(cli, ["points", str(tmp_path)]).stdout.splitlines()
    row = dict(zip(*csv.reader(listed), strict=True))
    assert (row["tag"], row["unit"], row["texts"]) == ("door/one", "%", "20 half")


def test_frames_have_the_names_of_common_messages_on_j1939(tmp_path):
    (tmp_path / "gateway.yaml").write_text("""version: 1
gateway: {name: gw}
links: {bus: {driver: can, channel: can0}}
devices: {engine: {link: bus, source: 0x00, tags: {speed: {at: "spn:190"}}}}
""")
    site = load(tmp_path / "gateway.yaml", kinds())
    parts = compile_link(site.links["bus"], site.devices_of("bus"), site.scans)
    _, text = FrameFormatter(parts.known_messages)(
        "received", 0x0CF00400 | EXTENDED, bytes.fromhex("F1FFFF0419FFFFFF")
    )
    assert text == "0x0CF00400x  EEC1 from 0x00: EngineTorqueMode 1, EngineSpeed 800.5 rpm"
