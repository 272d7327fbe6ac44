"""The routes that forms use to read and edit a draft."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from gateway.api.management.editor.configuration_edit_routes import ENTRIES_MAX
from gateway.api.management.editor.configuration_editor import OPERATIONS_MAX, SECRETS_MAX
from gateway.config.tags.tag_tables import TagTable
from gateway.core.role import Role
from gateway.fleet.locations import Locations
from gateway.fleet.sent_files import SentFiles
from tests.api.management.draft_rig import SITE, DraftRig
from tests.config.editing.edit_rig import operation as op
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

PASSWORD = "plänted: #1"
BROKER = {"kind": "mqtt", "url": "mqtts://broker.example", "username": "gw", "password_file": "credential:pw"}
RULE = {"uplink": "cloud", "topic": "plant/{device}/{tag}"}
HOOK = "https://chat.example/hooks/planted-token"


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path)
    yield rig
    rig.close()


def test_a_draft_is_not_applied_with_the_version_before_an_edit(rig):
    def version():
        return rig.request("GET")[1]["draft_version"]

    def apply(draft, reviewed):
        body = {"files": draft["files"], "based_on": draft["based_on"], "draft_version": reviewed}
        return rig.request("POST apply", body)

    rig.edit(op("add", "uplinks.cloud", BROKER), secrets={"pw": PASSWORD})
    for operations, secrets in ([op("set", "devices.oven.unit", 2)], {}), ([], {"pw": "another"}):
        reviewed, draft = version(), rig.request("GET draft")[1]
        assert rig.edit(*operations, secrets=secrets)[0] == 200
        code, problem = apply(draft, reviewed)
        assert (code, problem["field"], rig.main.read_text()) == (409, "draft_version", SITE)
    reviewed = version()
    rig.edit()  # another tab only opens the review
    assert apply(rig.request("GET draft")[1], reviewed)[0] == 202
    assert "unit: 2" in rig.main.read_text()


def test_edits_collect_in_the_draft_until_they_are_applied(rig):
    assert rig.edit(op("set", "devices.oven.tags.heat.unit", "K"))[0] == 200
    code, body = rig.edit(op("add", "links.bus", {"driver": "modbus", "host": "10.0.0.6"}))
    assert (code, body["files"], body["errors"]) == (200, ["gateway.yaml"], [])
    assert rig.main.read_text() == SITE
    assert rig.request("GET changes")[1]["changes"] == [
        {"op": "add", "path": ["links", "bus"]},
        {"op": "set", "path": ["devices", "oven", "tags", "heat"]},
    ]
    assert [entry["state"] for entry in rig.entries("links")["entries"]] == ["", "new"]
    assert rig.request("GET changes", user="other")[1]["total"] == 0
    text = rig.draft_text()
    assert rig.apply()[0] == 202
    assert rig.edit(op("remove", "links.bus"))[0] == 409  # confirming would discard this edit
    rig.confirm()
    assert (rig.main.read_text(), rig.draft_text()) == (text, None)


def test_a_new_tag_gets_its_native_type(rig):
    assert rig.edit(op("add", "devices.oven.tags.total", {"at": "hr:500", "type": "uint64"}))[0] == 200
    assert "native: true" in rig.draft_text()


def test_undoing_an_edit_leaves_no_draft(rig):
    rig.edit(op("set", "devices.oven.unit", 2))
    assert rig.edit(op("set", "devices.oven.unit", 1))[1]["files"] == []
    assert rig.edit(op("set", "devices.oven.unit", 2), dry_run=True)[1]["files"] == ["gateway.yaml"]
    assert rig.request("GET draft")[0] == 404


def test_entries_are_paged_and_filtered(rig):
    (device,) = rig.entries("devices")["entries"]
    assert (device["value"], device["tag_count"], device["driver"]) == (
        {"link": "plc", "unit": 1},
        2,
        "modbus",
    )
    page = rig.entries("devices", "oven", "tags", offset=1, limit=1)
    assert (page["total"], [(tag["key"], tag["line"]) for tag in page["entries"]]) == (2, [("door", 13)])
    assert [tag["key"] for tag in rig.entries("devices", "oven", "tags", q="INT16")["entries"]] == ["heat"]
    missing = rig.entries("notify", "to")
    assert (missing["exists"], missing["entries"], missing["read_only"]) == (False, [], "")
    assert rig.request("GET entries", path="{")[0] == 400


def test_tags_of_a_map_are_listed_as_read_only(rig):
    assert rig.edit(op("add", "devices.meter", {"link": "plc", "unit": 2, "use": "eastron-sdm630"}))[0] == 200
    tag = rig.entries("devices", "meter", "tags", "frequency")
    assert (tag["exists"], tag["inherited"]["unit"]) == (True, "Hz")
    assert "device map eastron-sdm630" in tag["read_only"]
    assert (
        rig.entries("devices", "meter", "tags")["total"] == rig.entries("devices", "meter")["tag_count"] > 10
    )
    assert rig.request("GET changes")[1]["changes"] == [{"op": "add", "path": ["devices", "meter"]}]


@pytest.mark.parametrize(
    ("operation", "path"),
    [
        (op("set", "devices.oven.tags.heat.type", "real"), "devices.oven.tags.heat.type"),
        (op("set", "devices.oven.tags.heat.description", "${x}"), "devices.oven.tags.heat.description"),
        (op("add", "devices.oven.tags.new", {"type": "int16"}), "devices.oven.tags.new.at"),
        (op("add", "devices.a b", {"link": "plc"}), "devices.a b"),
        (op("add", "uplinks.cloud", {"kind": "mqtt"}), "uplinks.cloud.url"),
        (op("add", "uplinks.cloud", BROKER), "uplinks.cloud.password_file"),
        (op("add", "publish", {"topic": "t"}), "publish.0.uplink"),
        (op("add", "publish", RULE), "publish.0.uplink"),
        (op("remove", "links.plc"), "links.plc"),
    ],
)
def test_faults_have_the_path_of_their_field_and_nothing_is_saved(rig, operation, path):
    code, body = rig.edit(op("set", "gateway.site", "north"), operation)
    assert (code, [fault["path"] for fault in body["faults"]]) == (422, [op("set", path)["path"]])
    assert rig.draft_text() is None


def test_an_older_error_does_not_block_other_edits(rig):
    rig.main.write_text(SITE.replace("int16", "int17"))
    code, body = rig.edit(
        op("add", "links.bus", {"driver": "modbus", "host": "b"}), op("rename", "devices.oven", "kiln")
    )
    assert (code, body["errors"][0]["path"]) == (200, ["devices", "kiln", "tags", "heat", "type"])
    code, body = rig.edit(op("set", "devices.kiln.tags.door.type", "int17"))
    assert (code, [fault["path"][3] for fault in body["faults"]]) == (422, ["door"])


def test_a_site_can_be_built_in_any_order(rig):
    rig.main.write_text("version: 1\ngateway: {name: gw}\n")
    for operation in (
        op("add", "uplinks.cloud", {"kind": "mqtt", "url": "mqtt://localhost"}),
        op("add", "publish", RULE),
        op("add", "links.plc", {"driver": "modbus", "host": "plc"}),
        op("add", "devices.oven", {"link": "plc", "unit": 1}),
        op("set", "publish.0.match", ["oven/*"]),
        op("add", "devices.oven.tags.heat", {"at": "hr:0", "type": "int16"}),
    ):
        code, body = rig.edit(operation)
        assert code == 200, body
    assert body["errors"] == []
    assert rig.edit(op("set", "publish.0.match", ["typo/*"]))[0] == 422


def test_a_password_takes_effect_with_apply_and_is_never_shown(rig):
    stored = rig.state / "credentials" / "pw"
    code, body = rig.edit(
        op("add", "uplinks.cloud", BROKER), op("add", "publish", RULE), secrets={"pw": PASSWORD}
    )
    assert (code, body["secrets"], body["paths"][1], stored.exists()) == (200, ["pw"], ["publish", 0], False)
    draft = rig.request("GET draft")[1]
    assert rig.request("PUT draft", draft)[0] == 204  # as the editor does
    diff = rig.request("POST diff", {"files": draft["files"]})[1]
    assert (diff["faults"], diff["secrets"]) == ([], ["pw"])
    assert rig.request("POST check", {"files": draft["files"]}, user="other")[0] == 422
    assert rig.apply()[0] == 202
    assert stored.read_text() == PASSWORD
    assert rig.request("POST rollback", {})[0] == 204
    assert not stored.exists()
    assert rig.apply()[0] == 202
    rig.confirm()
    assert stored.read_text() == PASSWORD
    assert rig.entries("uplinks", "cloud")["value"] == BROKER
    audit = [path.read_bytes() for path in (rig.state / "audit").iterdir()]
    assert b"secret pw" in b"".join(audit)
    assert not [data for data in (*rig.responses, *audit, rig.main.read_bytes()) if b"nted" in data]
    assert not [*rig.state.glob("configuration/staged-*"), *rig.state.glob("configuration/drafts/secrets/*")]

    assert rig.edit(secrets={"pw": "second"})[1]["files"] == []
    assert rig.apply()[0] == 202
    rig.confirm()
    assert (stored.read_text(), rig.request("GET draft")[0]) == ("second", 404)


def test_a_secret_is_dropped_with_its_entry_or_draft(rig):
    assert rig.edit(secrets={"pw": PASSWORD})[0] == 400
    rig.edit(op("add", "uplinks.cloud", BROKER), secrets={"pw": PASSWORD})
    assert (rig.state / "configuration/drafts/secrets").stat().st_mode & 0o777 == 0o700
    assert rig.edit(op("remove", "uplinks.cloud"))[1]["secrets"] == []
    rig.edit(op("add", "uplinks.cloud", BROKER), secrets={"pw": PASSWORD})
    rig.request("DELETE draft")
    assert not list(rig.state.glob("configuration/drafts/secrets/*"))


def test_an_inline_secret_is_hidden_and_survives_further_edits(rig):
    assert rig.edit(op("add", "notify.to.chat", {"webhook": HOOK}))[0] == 200
    value = rig.entries("notify", "to", "chat")["value"]
    assert rig.entries("notify", "to", q="planted")["total"] == 0
    assert rig.edit(op("set", "notify.to.chat", {**value, "match": ["oven/*"]}))[0] == 200
    assert rig.edit(op("set", "notify.to.chat", {**value, "match": [value["webhook"]]}))[0] == 422
    draft = rig.request("GET draft")[1]
    draft["files"]["gateway.yaml"] += "# from the editor\n"
    rig.request("PUT draft", draft)
    rig.request("POST diff", {"files": draft["files"]})
    assert rig.apply()[0] == 202
    assert HOOK in rig.main.read_text()
    assert not [data for data in rig.responses if b"planted" in data]


def test_access_settings_need_an_administrator(rig):
    change = op("set", "console.session", "1h")
    assert rig.edit(change)[0] == 403
    assert rig.edit(change, role=Role.OPERATOR)[0] == 403
    assert rig.edit(change, role=Role.ADMINISTRATOR)[0] == 200


def test_an_edit_does_not_parse_the_tags_of_other_files(rig, monkeypatch):
    rig.main.write_text(SITE + "include: [kiln.yaml]\n")
    tags = "".join(f'      t{n}: {{at: "hr:{n}", type: int16}}\n' for n in range(10))
    (rig.home / "kiln.yaml").write_text(f"devices:\n  kiln:\n    link: plc\n    unit: 2\n    tags:\n{tags}")
    parsed, parse = [], TagTable.__getattr__
    monkeypatch.setattr(
        TagTable, "__getattr__", lambda table, name: parsed.append(table.place.file) or parse(table, name)
    )
    assert rig.edit(op("set", "devices.oven.tags.heat.unit", "K"))[0] == 200
    assert rig.entries("devices", "kiln", "tags")["total"] == 10
    assert rig.request("GET changes")[1]["total"] == 1
    assert str(rig.home / "kiln.yaml") not in parsed


def test_changes_on_disk_are_merged_unless_they_conflict(rig):
    rig.edit(op("set", "devices.oven.unit", 2))
    rig.main.write_text(SITE.replace("ours", "by hand"))
    assert rig.edit()[1]["conflicts"] == []
    assert rig.draft_text() == SITE.replace("ours", "by hand").replace("unit: 1", "unit: 2")
    rig.main.write_text(SITE.replace("unit: 1", "unit: 3"))
    assert rig.edit()[1]["conflicts"] == ["gateway.yaml"]
    assert "merge them in the editor" in rig.edit(op("set", "gateway.site", "north"))[1]["detail"]
    assert rig.apply()[0] == 409


def test_changes_of_neighbouring_tags_are_merged(rig):
    rig.edit(op("set", "devices.oven.tags.heat.unit", "K"))
    theirs = SITE.replace("di:0", "di:1")
    rig.main.write_text(theirs)
    assert rig.edit()[1]["conflicts"] == []
    assert rig.apply()[0] < 300
    rig.confirm()
    assert rig.main.read_text() == theirs.replace("°C", "K")


def test_two_tabs_lose_nothing(rig):
    version = rig.entries("devices", "oven")["version"]

    async def both():
        bodies = [
            {"operations": [op("set", f"devices.oven.tags.{tag}.description", tag)]}
            for tag in ("heat", "door")
        ]
        return await asyncio.gather(*(rig.send("POST edits", body) for body in bodies))

    assert [code for code, _ in rig.runner.run(both())] == [200, 200]
    assert rig.draft_text().count("description") == 2
    in_editor = rig.request("GET draft")[1]
    assert rig.edit(op("set", "devices.oven", {"link": "plc", "unit": 2}, version=version))[0] == 200
    assert rig.edit(op("set", "devices.oven", {"link": "plc", "unit": 3}, version=version))[0] == 409
    assert rig.request("PUT draft", in_editor)[0] == 409


@pytest.mark.parametrize("owner", ["fleet", "cloud", "symbolic link"])
def test_files_that_are_managed_elsewhere_are_refused(rig, owner):
    if owner == "fleet":
        record = Locations.from_state_dir(rig.state).sent_files
        content = msgspec.json.encode(SentFiles(installed=(), home=str(rig.home), files={"gateway.yaml": ""}))
    else:
        record, content = (
            rig.state / ("shared/configuration/gateway.yaml" if owner == "cloud" else "../x"),
            SITE.encode(),
        )
    record.parent.mkdir(parents=True, exist_ok=True)
    record.write_bytes(content)
    if owner == "symbolic link":
        rig.main.unlink()
        rig.main.symlink_to(record)
    assert owner in rig.entries("devices", "oven")["read_only"]
    (fault,) = rig.edit(op("set", "devices.oven.unit", 2))[1]["faults"]
    assert (owner in fault["text"], fault["file"], fault["line"]) == (True, "gateway.yaml", 10)


@reaches("gateway.api.management.editor.configuration_editor.OPERATIONS_MAX")
def test_too_many_operations_are_refused(rig):
    operations = [op("set", "version", 1)] * OPERATIONS_MAX
    assert rig.edit(*operations)[0] == 200
    assert rig.edit(*operations, operations[0])[0] == 400


@reaches("gateway.api.management.editor.configuration_editor.SECRETS_MAX")
def test_too_many_secrets_are_refused(rig):
    names = [f"s{number}" for number in range(SECRETS_MAX + 1)]
    rig.main.write_text(SITE + "".join(f"# credential:{name}\n" for name in names))
    assert rig.edit(secrets=dict.fromkeys(names, "x"))[0] == 400
    assert rig.edit(secrets=dict.fromkeys(names[1:], "x"))[0] == 200


@reaches("gateway.api.management.editor.configuration_edit_routes.ENTRIES_MAX")
def test_too_large_a_page_is_refused(rig):
    assert rig.request("GET entries", limit=ENTRIES_MAX)[0] == 200
    assert rig.request("GET entries", limit=ENTRIES_MAX + 1)[0] == 400


def test_a_merge_keeps_the_inline_secrets_of_both_sides(rig):
    site = f"{SITE}notify:\n  to:\n    a: {{webhook: '{HOOK}/a'}}\n"
    rig.main.write_text(site)
    assert rig.edit(op("add", "notify.to.mine", {"webhook": f"{HOOK}/mine"}))[0] == 200
    theirs = f"{site}    theirs: {{webhook: '{HOOK}/theirs'}}\n"
    rig.main.write_text(theirs)
    assert rig.edit()[1]["conflicts"] == []
    assert HOOK not in rig.draft_text()
    assert rig.apply()[0] < 300
    rig.confirm()
    assert rig.main.read_text() == f'{theirs}    mine: {{webhook: "{HOOK}/mine"}}\n'
