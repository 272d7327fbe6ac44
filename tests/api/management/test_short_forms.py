"""Edits and imports keep the settings that a short form cannot express, including inherited ones."""

from __future__ import annotations

import pytest
import yaml

from tests.api.management.draft_rig import DraftRig
from tests.config.editing.edit_rig import edit, operation

SITE = """\
version: 1
gateway: {name: gw}
links:
  plc: {driver: modbus, host: 10.0.0.5}
templates:
  pump:
    tags:
      t: {at: "hr:2", type: int16, scale: 0.1, unit: K, alarm: {high: {limit: 90, priority: urgent}, low: 5}}
      r: {at: "hr:3", type: int16, scale: {raw: [0, 1], eu: [0, 2]}}
      p{n}: {at: "hr:20", type: int16, repeat: {count: 2, stride: 1}, alarm: {high: {limit: 9, latch: true}}}
devices:
  a: {link: plc, unit: 1, use: pump}
  b:
    link: plc
    unit: 2
    use: pump
    tags:
      t: {scale: 0.5}
      long: {at: "hr:5", type: int16, scale: {factor: 2, offset: 3}, write: {min: 1, max: 9},
        alarm: {high: {limit: 90, on_delay: 5s}}}
      short: {at: "hr:6", type: int32, scale: 2, order: CDAB, alarm: {high: 70}}
  c:
    link: plc
    unit: 3
    defaults: {alarm: {high: {limit: 1, text: hot}}, out_of_range: bad}
    tags:
      x: {at: "hr:7", type: int16, range: [0, 100]}
"""
HIGH, URGENT = {"alarm": {"high": 80}}, {"priority": "urgent"}
LINE = {"factor": 1, "offset": 2}


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path, SITE)
    yield rig
    rig.close()


def written(text, tag):
    device, name = tag.split("/")
    return yaml.safe_load(text)["devices"][device]["tags"][name]


def change(tag, value, *keys, **more):
    device, name = tag.split("/")
    return operation("set", ["devices", device, "tags", name, *keys], value, override=True, **more)


INHERITED = [
    ("a/t", HIGH, {"high": {"limit": 80}}),
    ("a/p1", HIGH, {"high": {"limit": 80}}),
    ("a/t", {"alarm": {"low": URGENT}}, {"low": {"limit": 5, **URGENT}}),
    ("a/t", {"scale": {"offset": 1}}, {"factor": 0.1, "offset": 1}),
    ("a/r", {"scale": 3}, 3),
    ("a/r", {"scale": LINE}, {**LINE, "raw": None, "eu": None}),
]


@pytest.mark.parametrize(
    ("tag", "value", "expected"),
    [
        *INHERITED,
        ("c/x", HIGH, {"high": {"limit": 80}}),
        ("c/x", {"out_of_range": {"below": "good"}}, {"below": "good", "above": "bad"}),
        ("b/long", HIGH, {"high": {"limit": 80, "on_delay": "5s"}}),
        ("b/long", {"write": {}}, {"min": 1, "max": 9}),
        ("b/long", {"scale": 4}, {"factor": 4, "offset": 3}),
        ("b/short", HIGH, {"high": 80}),
        ("b/short", {"alarm": {"high": URGENT}}, {"high": {"limit": 70, **URGENT}}),
        ("b/short", {"order": {"byte": "little"}}, {"word": "little", "byte": "little"}),
    ],
)
def test_a_bulk_edit_changes_only_what_was_entered(rig, tag, value, expected):
    code, body = rig.edit(change(tag, value, merge=True))
    assert code == 200, body
    assert written(rig.draft_text() or SITE, tag)[next(iter(value))] == expected


@pytest.mark.parametrize(("tag", "value", "expected"), INHERITED)
def test_a_form_keeps_inherited_settings(tag, value, expected):
    assert written(edit(SITE, change(tag, value)), tag) == {next(iter(value)): expected}


def test_a_nested_key_expands_a_short_form():
    text = edit(SITE, change("b/short", "urgent", "alarm", "high", "priority"))
    assert text == SITE.replace("high: 70", "high: {limit: 70, priority: urgent}")


def test_an_empty_override_is_not_written():
    assert edit(SITE, change("a/t", {}), change("a/t", {}, "alarm")) == SITE
    assert edit(SITE, change("b/t", {})) == SITE.replace("      t: {scale: 0.5}\n", "")
    assert yaml.safe_load(edit(edit(SITE, change("a/t", HIGH)), change("a/t", {}))) == yaml.safe_load(SITE)


def test_merge_needs_an_existing_tag(rig):
    assert rig.edit(change("b/gone", {"at": "hr:1", "type": "int16"}, merge=True))[0] == 422
    assert rig.edit(operation("set", "devices.b", {"unit": 4}, merge=True))[0] == 422


def test_an_import_keeps_long_forms_and_overrides_a_template(rig):
    table = (
        b"device;tag;scale;unit;alarm\n"
        b"b;t;0.25;;{high: 80, low: 5}\n"
        b"a;t;0.1;K;{high: {limit: 90}, low: 5}\n"
        b"b;long;4;;{high: 80}\n"
        b"b;short;2;;{high: {priority: urgent}}\n"
    )
    preview = rig.request("POST tags/import", table, save="true", confirm_outputs="true")[1]
    assert preview["errors"] == []
    assert "scale 0.5 → 0.25" in preview["changed"]["first"][0]
    text = rig.draft_text()
    assert written(text, "b/t") == {"scale": 0.25, "unit": None, "alarm": {"high": {"limit": 80}}}
    assert written(text, "a/t") == {"alarm": {"high": {"priority": None}}}
    assert written(text, "b/long")["alarm"] == {"high": {"limit": 80, "on_delay": "5s"}}
    assert written(text, "b/long")["scale"] == {"factor": 4, "offset": 3}
    assert written(text, "b/short")["alarm"] == {"high": {"limit": 70, **URGENT}}
    assert yaml.safe_load(text)["templates"] == yaml.safe_load(SITE)["templates"]
    preview = rig.request("POST tags/import", b"device,tag,unit\na,p{n},V\n")[1]
    assert "comes from the template" in preview["errors"][0]["text"]
