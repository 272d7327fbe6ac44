"""Renaming a tag or device does not change which tags a pattern selects."""

from __future__ import annotations

import itertools

import pytest
import yaml

from gateway.config.editing.document import EditError
from gateway.config.load import check
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.match import Match
from tests.config.editing.edit_rig import edit, edit_files
from tests.config.editing.edit_rig import operation as op

SITE = """version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 10.0.0.1}}
templates:
  pump:
    tags:
      speed: {at: "hr:0", type: int16}
devices:
  a:
    link: plc
    unit: 1
    tags:
      temp: {at: "hr:0", type: int16}
      x: {at: "hr:1", type: int16}
      p{n}: {at: "hr:2", type: int16, repeat: {count: 2, stride: 1}}
  b: {link: plc, unit: 2, tags: {temp: {at: "hr:0", type: int16}}}
  pump-1: {link: plc, unit: 3, use: pump}
  pump-2: {link: plc, unit: 4, use: pump}
uplinks: {u: {kind: mqtt, url: "mqtt://b"}}
"""
TEMP = op("rename", "devices.a.tags.temp", "t")
PUMP = op("rename", "devices.pump-1", "feed")


def publishing(match: object) -> str:
    patterns = yaml.safe_dump([match], default_flow_style=True, default_style='"').strip()[1:-1]
    return SITE + f'publish:\n  - uplink: u\n    match: {patterns}\n    topic: "{{device}}/{{tag}}"\n'


@pytest.mark.parametrize(
    ("before", "rename", "after"),
    [
        ("*/temp", TEMP, ["*/temp", "a/t"]),
        ("*/*", TEMP, "*/*"),
        ("*/x", op("rename", "devices.a.tags.x", "y"), "a/y"),
        (["*/x", "b/*"], op("rename", "devices.a.tags.x", "y"), ["a/y", "b/*"]),
        (["*/*", "!*/temp"], TEMP, ["*/*", "!*/temp", "!a/t"]),
        ("*/t*", op("rename", "devices.a.tags.x", "tx"), ["*/t*", "!a/tx"]),
        ("pump-*/*", PUMP, ["pump-*/*", "feed/*"]),
        (["*/*", "!pump-*/speed"], PUMP, ["*/*", "!pump-*/speed", "!feed/*"]),
        ("pump-*/*", op("rename", "devices.b", "pump-3"), ["pump-*/*", "!pump-3/*"]),
        ("*/speed", op("rename", "templates.pump.tags.speed", "n"), ["pump-1/n", "pump-2/n"]),
        ("pump-1/speed", op("rename", "templates.pump.tags.speed", "n"), "pump-1/n"),
        ("a/p*", op("rename", "devices.a.tags.p{n}", "q{n}"), ["a/q1", "a/q2"]),
    ],
)
def test_the_rule_is_adjusted_and_stays_valid(before, rename, after, tmp_path):
    text = edit(publishing(before), rename)
    assert yaml.safe_load(text)["publish"][0]["match"] == after
    (tmp_path / "gateway.yaml").write_text(text)
    assert not check(tmp_path / "gateway.yaml", kinds()).errors


@pytest.mark.integration
def test_any_two_patterns_select_the_same_tags_or_the_rename_is_refused():
    tags = ["a/temp", "a/x", "a/p1", "a/p2", "b/temp", "pump-1/speed", "pump-2/speed"]
    renames = TEMP, op("rename", "devices.a.tags.x", "tx"), op("rename", "devices.a", "pump-a")
    new_names = {"a/temp": "pump-a/t", "a/x": "pump-a/tx", "a/p1": "pump-a/p1", "a/p2": "pump-a/p2"}
    patterns = ["*/*", "*/temp", "a*/*", "a*/x", "a/t*", "a/temp", "pump-*/*", "*/t*"]
    accepted = 0
    for first, sign, second in itertools.product(patterns, ("", "!"), patterns):
        before = [first, sign + second]
        try:
            after = yaml.safe_load(edit(publishing(before), *renames).rpartition("publish:")[2])[0]["match"]
        except EditError:
            assert sign, before
            continue
        accepted += 1
        for tag in tags:
            is_selected = Match(after).covers(*new_names.get(tag, tag).split("/"))
            assert is_selected == Match(before).covers(*tag.split("/")), (before, after, tag)
    assert accepted > 100


def test_every_section_follows_also_in_files_that_do_not_name_the_device(tmp_path):
    (main := tmp_path / "gateway.yaml").write_text(SITE.replace(" a:", " oven:") + "include: [rules.yaml]\n")
    (tmp_path / "rules.yaml").write_text(
        'commands:\n  - match:\n      - "*/temp"  # all\n'
        'journal: {history: {match: "*/temp"}}\nnotify: {recipients: {me: {match: "*/temp"}}}\n'
    )
    text = edit_files(main, op("rename", "devices.oven.tags.temp", "t"))["rules.yaml"].decode()
    assert text.count("oven/t") == text.count("*/temp") == 3
    assert "# all" in text


def test_patterns_that_the_same_edit_sets_are_left_alone():
    text = edit(publishing("*/temp"), TEMP, op("set", "publish.0.match", "b*/temp"))
    assert yaml.safe_load(text)["publish"][0]["match"] == "b*/temp"


@pytest.mark.parametrize(
    ("text", "rename", "reason"),
    [
        (publishing(["*/*", "!*/t", "!*/p*"]), TEMP, "!*/t in publish.match would exclude a/temp"),
        (SITE + 'expose: [{points: {"*/temp": {at: 1}}}]\n', TEMP, "expose.points would no longer match"),
        (SITE + 'expose: [{points: {"*/t": {at: 1}}}]\n', TEMP, "also match a/temp under its new name a/t"),
        (SITE + 'bridge: [{from: "*/temp", to: {point: s/1}}]\n', TEMP, "*/temp in bridge.from"),
        (
            SITE + 'bridge: [{from: "pump-*/speed", to: "drive-*/speed"}]\n',
            op("rename", "devices.pump-1", "pump-9"),
            "would pair pump-1/speed with another tag",
        ),
        (SITE.replace('x: {at: "hr:1"', 'x: {expr: "max(*/temp)"'), TEMP, "*/temp in devices.a.tags.x.expr"),
        (SITE.replace('x: {at: "hr:1"', 'x: {expr: "max(te*)"'), TEMP, "te* in devices.a.tags.x.expr"),
        (SITE + 'publish: [{where: {link: "p*"}}]\n', op("rename", "links.plc", "bus"), "match plc under"),
    ],
)  # fmt: skip
def test_a_rename_is_refused_where_no_name_can_be_added(text, rename, reason):
    with pytest.raises(EditError) as caught:
        edit(text, rename)
    assert reason in str(caught.value)
    assert caught.value.path == tuple(rename["path"])
    assert caught.value.line


def test_a_single_pattern_follows_if_all_its_tags_get_the_same_name():
    text = SITE.replace('x: {at: "hr:1"', 'x: {expr: "max(pump-*/speed)"')
    text += 'expose: [{points: {"pump-*/speed": {}}}]\nbridge: [{from: "*/speed", to: {point: s/1}}]\n'
    assert edit(text, op("rename", "templates.pump.tags.speed", "rpm")).count("*/rpm") == 3
    with pytest.raises(EditError, match=r"\*/speed in bridge.from"):  # `*/temp` would select more
        edit(text, op("rename", "templates.pump.tags.speed", "temp"))


def test_multiplication_is_not_a_pattern():
    text = SITE.replace('x: {at: "hr:1"', 'x: {expr: "temp * 2"')
    assert 'expr: "t * 2"' in edit(text, TEMP)
