"""Identities are unique, and edits keep them."""

from __future__ import annotations

import random
from pathlib import Path

import msgspec
import pytest
import yaml
from pydantic import Field

from drivers.modbus.config import ModbusDevice
from gateway.config.editing.document import EditError
from gateway.config.editing.operations import Operation, apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.imports.review import Review
from gateway.config.load import check, load
from gateway.config.resolve.outlines import outline_of
from gateway.core.changes.outline import Succession
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.tables.site_tags import TagTables
from gateway.pipeline.plan.tables.table_import import TableImport
from gateway.pipeline.plan.tables.tag_sheet import read_tag_sheet
from tests.config.editing.edit_rig import edit
from tests.config.editing.edit_rig import operation as op

MAIN = Path("/nowhere/gateway.yaml")
SITE = """version: 1
gateway: {name: gw}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  s: {driver: modbus, role: server, listen: "127.0.0.1:1502"}
  t: {driver: modbus, role: server, listen: "127.0.0.1:1503"}
templates:
  pump:
    tags:
      speed: {at: "hr:0", type: int16}
      twice: {expr: speed * 2}
devices:
  a:
    link: plc
    unit: 1
    tags:
      x: {at: "hr:0", type: int16}
      z: {at: "hr:1", type: int16}
      p{n}: {at: "hr:2", type: int16, repeat: {count: 2, stride: 1}}
      top: {expr: max(p1), while: x > 0}
  b: {link: plc, unit: 2, use: pump, tags: {speed: {unit: rpm}}}
  c: {link: plc, unit: 3, use: pump}
uplinks:
  u: {kind: mqtt, url: "mqtt://127.0.0.1"}
  v: {kind: http, url: "http://127.0.0.1/in"}
publish:
  - {uplink: u, match: a/*, topic: "one/{tag}", rename: {tag: {x: X}}}
  - {uplink: u, match: b/speed, topic: two}
  - {uplink: v, match: a/x}
expose:
  - {link: s, unit: 1, points: {c/speed: {at: "hr:0", type: int16}}}
  - {link: t, unit: 1, points: {a/p2: {at: "hr:0", type: int16}}}
"""
TAG = {"at": "hr:9", "type": "int16"}


def site_of(text, state=None):
    return load(MAIN, kinds(state=state, instead={MAIN: text.encode()}))


def identities(text):
    site = site_of(text)
    compile_site(site)
    devices = list(site.devices.values())[:3]
    return (
        [
            (site.identities.of(f"{d.name}/{name}"), tag.point.unit)
            for d in devices
            for name, tag in d.tags.items()
        ],
        [spec.model.uid or name for name, spec in (*site.uplinks.items(), *list(site.links.items())[1:])],
        [rule.model.identity for rule in site.publish],
    )


@pytest.mark.parametrize(
    ("after", "key", "message"),
    [
        (
            "  c: {",
            "uid: a, ",
            "devices a and c with the same identity a, expected one for each: if a is new",
        ),
        ("{link: plc, ", "uid: k, ", "remove uid from the copy"),
        ("z: {", "uid: p2, ", "tags p2 and z with the same identity"),
        ("tags: {speed: {", "uid: twice, ", "tags twice and speed"),
        ("p{n}: {", "uid: q, ", "{n} in it: q{n}"),
        ("  pump:\n", "    uid: k\n", "uid in a template"),
        ("  pump:\n", "    defaults: {uid: k}\n", "uid in defaults"),
        ("  v: {", "uid: u, ", "uplinks u and v"),
        ("  t: {", "uid: s, ", "servers s and t"),
        ("match: a/*, ", "uid: two b/speed, ", "a uid of its own"),
    ],
)
def test_equal_identities_are_an_error(after, key, message):
    (error,) = check(MAIN, kinds(instead={MAIN: SITE.replace(after, after + key).encode()})).errors
    assert message in error


def test_equal_identities_in_a_table_of_tags():
    rows = "".join(f'      t{n}: {{at: "hr:{n}", type: int16, uid: k}}\n' for n in range(6))
    text = SITE.partition("templates:")[0] + "devices:\n  a:\n    link: plc\n    unit: 1\n    tags:\n" + rows
    errors = check(MAIN, kinds(instead={MAIN: text.encode()})).errors
    assert [int(error.split(":")[1]) for error in errors] == [13, 14, 15, 16, 17]


@pytest.mark.slow
@pytest.mark.parametrize(
    "path",
    [
        "devices.a",
        "devices.b",
        "devices.a.tags.x",
        "devices.a.tags.p{n}",
        "templates.pump.tags.speed",
        "uplinks.v",
        "links.s",
        "links.plc",
    ],
)
def test_a_rename_keeps_all_identities_and_renaming_back_leaves_no_trace(path):
    parent, _, name = path.rpartition(".")
    text = edit(SITE, op("rename", path, f"new{name}"))
    assert identities(text) == identities(SITE)
    assert edit(text, op("rename", f"{parent}.new{name}", name)).replace('"', "") == SITE.replace('"', "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("parent", "used"), [("devices", "abc"), ("devices.a.tags", "xz"), ("uplinks", "uv")]
)
def test_names_can_rotate_in_one_edit_or_in_several(parent, used):
    chance, names, free, text, expected = random.Random(1), list(used), "k", SITE, identities(SITE)
    for count in (3, 1, 2, 3, 4):
        operations = []
        for index in chance.choices(range(len(names)), k=count):
            operations.append(op("rename", f"{parent}.{names[index]}", free))
            names[index], free = free, names[index]
        text = edit(text, *operations)
        assert identities(text) == expected


def test_a_reused_name_gets_a_fresh_uid_and_a_copy_inherits_none():
    text = edit(
        SITE,
        op("rename", "devices.a.tags.x", "w"),
        op("rename", "devices.a.tags.p{n}", "q{n}"),
        op("rename", "devices.c", "d"),
    )
    copy = yaml.safe_load(text)
    site = site_of(
        edit(
            text,
            op("add", "devices.a.tags.x", TAG),
            op("add", "devices.a.tags.p1", TAG),
            op("add", "devices.a.tags.copy", copy["devices"]["a"]["tags"]["w"]),
            op("add", "devices.c", copy["devices"]["d"]),
            op("add", "publish", copy["publish"][2] | {"match": "a/z"}),
            op("add", "publish", {"uplink": "v", "match": "a/x"}),
        )
    )
    assert [site.identities.of(name) for name in ("a/w", "a/copy", "d")] == ["a/x", "a/copy", "c"]
    assert all(site.identities.of(name).startswith(f"{name}-") for name in ("a/x", "a/p1", "c"))
    assert [(rule.model.uid or "")[:5] for rule in site.publish[2:]] == ["{devi", "", "rule-"]


def test_an_edited_rule_keeps_its_identity_and_so_do_reordered_ones():
    text = edit(SITE, op("set", "publish.1.topic", "three"))
    assert identities(text) == identities(SITE)
    assert edit(text, op("set", "publish.1.topic", "two")) == SITE
    first, second, third = yaml.safe_load(SITE)["publish"]
    assert "uid" not in edit(SITE, op("set", "publish", [second, first, third]))


def test_entries_that_exist_only_in_the_draft_need_no_uid():
    draft = edit(
        SITE, op("add", "devices.a.tags.typo", TAG), op("add", "publish", {"uplink": "v", "match": "a/typo"})
    )
    saved, workspace = (Workspace(MAIN, {MAIN.name: text.encode()}, kinds()) for text in (SITE, draft))
    operation = Operation("rename", ("devices", "a", "tags", "typo"), "right")
    result = apply_operations(workspace, [operation], saved=lambda: saved)
    assert result.files[MAIN.name].decode() == draft.replace("typo", "right")


def test_a_tag_of_a_template_cannot_take_the_name_of_a_tag_of_its_device():
    text = edit(SITE, op("add", "devices.b.tags.own", TAG))
    with pytest.raises(EditError, match="b/own already exists"):
        edit(text, op("rename", "templates.pump.tags.speed", "own"))


class WithField(ModbusDevice):
    uid: int = 0


class WithAlias(ModbusDevice):
    serial: int = Field(0, alias="uid")


@pytest.mark.parametrize("model", [WithField, WithAlias])
def test_a_driver_keeps_its_own_key_uid(model):
    drivers = {"modbus": msgspec.structs.replace(kinds().drivers["modbus"], device=model)}
    data = SITE.replace("  pump:\n", "  pump:\n    uid: 7\n").encode()
    own = msgspec.structs.replace(kinds(instead={MAIN: data}), drivers=drivers)
    device = load(MAIN, own).devices["c"]
    assert (device.model.model_dump(by_alias=True, warnings=False)["uid"], device.uids.device) == (7, "")
    result = apply_operations(
        Workspace(MAIN, {MAIN.name: data}, own), [Operation("rename", ("devices", "c"), "d")]
    )
    assert result.files[MAIN.name].count(b"uid") == 1


MESSAGES = """version: 1
gateway: {name: gw}
links:
  broker: {driver: mqtt, url: "mqtt://127.0.0.1"}
  web: {driver: http, url: "http://127.0.0.1"}
  ua: {driver: opcua, url: "opc.tcp://127.0.0.1", security: none}
templates:
  plug: {topic: "z/{device}", tags: {state: {at: s, write: {topic: "set/{device}"}}}}
devices:
  lamp: {link: broker, use: plug}
  page: {link: web, path: "/{device}.json", tags: {t: {at: t}}}
  room: {link: broker, topic: rooms/+, tags: {t: {at: t}}}
  press: {link: ua, match: /Press/*, tags: {speed: {unit: rpm}}}
"""


def test_renamed_devices_keep_their_addresses_and_what_was_discovered(tmp_path):
    (tmp_path / "found/devices").mkdir(parents=True)
    (tmp_path / "found/press.yaml").write_text("tags: {speed: {at: i=1}}")
    (tmp_path / "found/devices/room.yaml").write_text(
        "devices: {room-1: {topic: rooms/1}, hall: {topic: rooms/2, uid: room-2}}"
    )
    text = edit(
        MESSAGES, *(op("rename", f"devices.{name}", f"{name}2") for name in ("lamp", "page", "room", "press"))
    )
    site = site_of(text, tmp_path)
    succession = Succession(outline_of(site_of(MESSAGES, tmp_path)), outline_of(site))
    assert [succession.is_same_field_point(*pair) for pair in succession.tags.items()] == [True] * 5
    assert site.devices["lamp2"].tags["state"].model.write.topic == "set/lamp"
    assert site.device_patterns["room2"].model.prefix == "room-"
    assert [site.identities.of(name) for name in ("room-1", "hall")] == ["room-1", "room-2"]
    with pytest.raises(EditError, match="discovered"):
        edit(MESSAGES, op("rename", "devices.press.tags.speed", "rpm"))


@pytest.mark.parametrize(
    ("row", "device", "tag", "identity"),
    [("a,w,", "", "a/w", "a/x"), ("a,copy,x", "", "a/copy", "a/copy"), ("a,w,x", "c", "c/w", "c/w")],
)
def test_an_imported_table_neither_drops_nor_copies_a_uid(row, device, tag, identity):
    workspace = Workspace(
        MAIN, {MAIN.name: edit(SITE, op("rename", "devices.a.tags.x", "w")).encode()}, kinds()
    )
    sheet = read_tag_sheet(f"device,tag,uid,at,type\n{row},hr:9,int16\n".encode(), "tags.csv")
    operations = TableImport(
        TagTables(workspace), sheet, Review(), workspace.site, device=device
    ).operations()
    assert (
        site_of(apply_operations(workspace, operations).files[MAIN.name].decode()).identities.of(tag)
        == identity
    )
