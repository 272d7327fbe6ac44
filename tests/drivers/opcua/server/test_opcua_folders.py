"""Folders that are built from device attributes."""

import re
from pathlib import Path

import pytest

from drivers.opcua.wire.values import NodeId, QualifiedName
from gateway.config.load import ConfigErrors
from gateway.uplink.mqtt.retained import retained_topics
from tests.drivers.opcua.served import ServedSite, point

OBJECTS, ORGANIZES, INVERSE = NodeId(0, 85), NodeId(0, 35), 1
PAGE = Path(__file__).parents[4] / "docs/send/unified-namespace.md"
SITE = """\
version: 1
gateway: {name: g1, site: plant}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  mes: {driver: opcua, role: server, listen: "127.0.0.1:0", folders: FOLDERS}
templates: {one: {tags: {t: {at: "hr:0", type: uint16}}}}
devices:
  a: {link: plc, unit: 1, use: one, attributes: {area: hall, line: "L:1 ()"}}
  b: {link: plc, unit: 2, use: one, attributes: {area: hall, room: c}}
  c: {link: plc, unit: 3, use: one}
  d: {link: plc, unit: 4, use: one, attributes: {area: yard/west, line: "2"}}
expose: [{link: mes, points: %s}]
"""


def served(folder, levels):
    return ServedSite(folder, '{"*/*": {}}', SITE.replace("FOLDERS", levels))


def targets(site, path):
    result = site.path(OBJECTS, *[QualifiedName(1, name) for name in path.split("/")])
    return [target.target_id.node_id for target in result.targets or ()]


def test_devices_are_in_their_folders_and_keep_their_node_ids(tmp_path):
    site = served(tmp_path, "[area, line]")
    assert site.names(point("/"), reference_type_id=ORGANIZES) == ["hall", "yard", "c"]
    assert site.names(point("/hall"), reference_type_id=ORGANIZES) == ["L:1 ()", "b"]
    assert targets(site, "plant/hall/L:1 ()/a/t") == [point("a/t")]
    assert targets(site, "plant/yard/west/2/d/t") == [point("d/t")]
    assert targets(site, "plant/a") == []
    for node, parent in (("a", "L:1 ()"), ("/hall/L:1 ()", "hall"), ("/hall", "plant"), ("/", "Objects")):
        assert site.names(point(node), reference_type_id=ORGANIZES, browse_direction=INVERSE) == [parent]


@pytest.mark.parametrize(
    ("levels", "error"),
    [("[aera]", "'aera', which no exposed device has"), ("[room]", "a folder and a device named 'c'")],
)
def test_check_refuses_a_misspelt_attribute_and_an_ambiguous_path(tmp_path, levels, error):
    with pytest.raises(ConfigErrors, match=error):
        served(tmp_path, levels)


def test_the_manual_shows_the_real_paths_and_topics(tmp_path):
    page = PAGE.read_text()
    example = re.search(r"```yaml\n(.*?)```", page, re.DOTALL)[1]
    site = ServedSite(tmp_path, "", example + "%s")
    rows = re.findall(r"^\| `(\S+)` \| `(\S+)` \| `s=(\S+)` \|$", page, re.MULTILINE)
    assert len(rows) == 2
    for _, path, node in rows:
        assert targets(site, path) == [point(node)]
    topics = retained_topics(site.compiled.site, site.compiled.shown, "uns")
    assert topics == {topic.encode() for topic, _, _ in rows}
