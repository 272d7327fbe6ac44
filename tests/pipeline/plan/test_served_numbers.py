"""A float reaches an integer type only with a `scale`, and `check` compares a `range` with the type."""

import pytest

from gateway.pipeline.plan.trial.config_dry_run import dry_run_config
from tests.api.management.draft_rig import DraftRig

SITE = """\
version: 1
gateway: {name: gw}
links:
  iec: {driver: iec104, role: server, listen: "127.0.0.1:0"}
  dnp: {driver: dnp3, role: outstation, listen: "127.0.0.1:0", local: 10, masters: {one: 1}}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
  ua: {driver: opcua, role: server, listen: "127.0.0.1:0"}
devices:
  works:
    host: 127.0.0.1
    unit: 1
    tags:
      voltage: {at: "hr:0", type: float32, range: [0, 24]}
      count: {at: "hr:2", type: int16}
"""
STATIONS = {"iec": {"common_address": 1}, "dnp": {}, "hmi": {"unit": 1}, "ua": {}}
INTEGERS = [  # with the smallest scale at which 24 fits, and one at which it does not
    ("iec", {"at": 1, "type": "M_ME_NB_1"}, 0.001, 0.0001),
    ("iec", {"at": 1, "type": "normalized"}, 24, 23.9),
    ("dnp", {"at": "ai:0", "variation": 2}, 0.001, 0.0001),
    ("dnp", {"at": "ai:0", "event_variation": 3}, 0.0001, 1e-8),
    ("hmi", {"at": "hr:0", "type": "uint16"}, 0.0005, 0.0001),
    ("hmi", {"at": "hr:0", "type": "uint16", "bits": "0-3"}, 2, 1),
    ("ua", {"type": "int16"}, 0.001, 0.0001),
]


def entry(link, keys, tag="works/voltage"):
    return {"link": link, **STATIONS[link], "points": {tag: keys}}


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path, SITE)
    yield rig
    rig.close()


@pytest.mark.parametrize(("link", "keys"), [case[:2] for case in INTEGERS])
def test_a_form_needs_a_scale_and_accepts_one(rig, link, keys):
    code, body = rig.edit({"op": "add", "path": ["expose"], "value": entry(link, keys)})
    assert (code, "scale" in body["detail"], rig.draft_text()) == (422, True, None)
    assert rig.edit({"op": "add", "path": ["expose"], "value": entry(link, keys | {"scale": 1})})[0] == 200


@pytest.mark.parametrize(("link", "keys", "fitting", "small"), INTEGERS)
def test_check_warns_of_a_range_that_does_not_fit(tmp_path, link, keys, fitting, small):
    for scale, count in (fitting, 0), (small, 1):
        (tmp_path / "gateway.yaml").write_text(f"{SITE}expose: [{entry(link, keys | {'scale': scale})}]")
        result = dry_run_config(tmp_path, {}, state=tmp_path / "state")
        assert result.errors == ()
        assert sum("range 0 to 24 does not fit" in line for line in result.warnings) == count


def test_a_site_without_the_scale_stays_valid_and_editable(rig):
    points = [entry("iec", {"at": 1, "type": "scaled"}), entry("iec", {"at": 2, "type": 11}, "works/count")]
    rig.main.write_text(f"{SITE}expose: {points}")
    tags = ["devices", "works", "tags"]
    assert rig.edit({"op": "rename", "path": [*tags, "voltage"], "value": "u"})[0] == 200
    code, body = rig.edit({"op": "set", "path": [*tags, "count", "scale"], "value": 0.1})
    assert (code, "the float works/count as an integer on iec" in body["detail"]) == (422, True)


def test_a_form_needs_the_scale_while_the_draft_has_other_errors(rig):
    known = entry("iec", {"at": 1, "type": "scaled"})
    rig.main.write_text(f"{SITE}expose: [{known}]")
    broken = (
        f"{SITE.replace('float32', 'float31')}      level: {{at: 'hr:4', type: float32}}\nexpose: [{known}]"
    )
    _, file = rig.request("GET files/gateway.yaml")
    draft = {"files": {"gateway.yaml": broken}, "based_on": {"gateway.yaml": file["digest"]}}
    assert rig.request("PUT draft", draft)[0] == 204
    repair = {"op": "set", "path": ["devices", "works", "tags", "voltage", "type"], "value": "float32"}
    other_error = {"files": {"gateway.yaml": broken.replace("float31", "float32") + "\nscan: {slow: often}"}}
    assert rig.edit(repair)[0] == 200  # it reveals only the point that the site already has

    assert rig.request("PUT draft", draft | other_error)[0] == 204
    for link, keys, *_ in INTEGERS[0], INTEGERS[2]:
        point = keys | {"at": 2} if link == "iec" else keys
        code, body = rig.edit({"op": "add", "path": ["expose"], "value": entry(link, point, "works/level")})
        assert (code, "the float works/level as an integer" in body["detail"]) == (422, True)
        scaled = entry(link, point | {"scale": 1}, "works/level")
        assert rig.edit({"op": "add", "path": ["expose"], "value": scaled})[0] == 200
