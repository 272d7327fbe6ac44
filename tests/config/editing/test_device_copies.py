"""The operations `copy` and `extract`."""

from __future__ import annotations

import re

import pytest
import yaml

from gateway.config.editing.device_copies import COPIED_TAGS_MAX, COPIES_MAX, count_up
from gateway.config.editing.document import EditError
from gateway.config.load import check
from gateway.config.resolve.served_tables import served_table
from gateway.pipeline.plan.kinds import kinds
from tests.config.editing.edit_rig import edit, edit_files, operation
from tests.support.declared_limits import reaches

SITE = """version: 1
gateway: {name: gw, site: hall}
links:
  bus: {driver: modbus, host: "127.0.0.8:1502", timeout: 3s}
  panel: {driver: modbus, role: server, listen: "127.0.0.1:1503"}
devices:
  m1:  # the first
    link: bus
    unit: 1
    uid: old
    max_hole: 3
    defaults: {order: CDAB, scan: 250ms}
    tags:
      power: {at: "hr:0", type: float32, uid: p}
      net: {expr: m1/power - z/power}
  z: {link: bus, unit: 99, tags: {power: {at: "hr:0", type: float32}}}
expose:
  - {link: panel, unit: 1, points: {"*/power": {at: "hr:0", type: float32, stride: 2}}}
"""


def copy(**series):
    return operation("copy", "devices.m1", {"name": "m2", **series})


def load(tmp_path, text):
    (tmp_path / "gateway.yaml").write_text(text)
    report = check(tmp_path / "gateway.yaml", kinds())
    assert report.site is not None, report.errors
    return report.site


@pytest.mark.parametrize(
    ("first", "is_peer", "third"),
    [
        ("hall1-m08", False, "hall1-m10"),
        ("hall{1}-m08", False, "hall3-m08"),
        ("127.0.0.8:502", True, "127.0.0.10:502"),
        ("127.0.0.8:{502}", True, "127.0.0.8:504"),
        ("http://127.0.0.8:80/v1", True, "http://127.0.0.10:80/v1"),
        ("plc01.example:102", True, "plc03.example:102"),
        ("/dev/ttyUSB0", True, "/dev/ttyUSB2"),
    ],
)
def test_names_and_addresses_count_up(first, is_peer, third):
    assert count_up(first, 2, is_peer=is_peer) == third


def test_copies_have_their_own_identities_addresses_and_inputs(tmp_path):
    text = edit(SITE, copy(count=3, device={"unit": "2"}))
    devices = load(tmp_path, text).devices
    assert "# the first" in text
    assert [devices[f"m{n}"].model.unit for n in range(1, 5)] == [1, 2, 3, 4]
    assert len({devices[f"m{n}"].uids.device for n in range(1, 5)} - {"", *devices}) == 4
    assert devices["m4"].tags["power"].model == devices["m1"].tags["power"].model
    assert devices["m4"].tags["net"].model.expr == "m4/power - z/power"


def test_a_copy_moves_no_served_address(tmp_path):
    def addresses(text):
        return {
            item.point.name: str(item.model.at)
            for rule in load(tmp_path, text).expose
            for item in rule.points
        }

    assert addresses(SITE).items() <= addresses(edit(SITE, copy(name="a1", device={"unit": 2}))).items()


def test_copies_on_other_hosts_get_their_own_links():
    site = yaml.safe_load(edit(SITE, copy(count=2, link={"host": "127.0.0.9:1502"})))
    assert site["links"][site["devices"]["m3"]["link"]] == site["links"]["bus"] | {"host": "127.0.0.10:1502"}


def test_a_copy_stays_in_the_directory_of_its_original(tmp_path):
    (tmp_path / "hall").mkdir()
    (tmp_path / "hall/m.yaml").write_text("devices:\n  m1: {tags: {a: {expr: '1'}}}\n")
    (tmp_path / "gateway.yaml").write_text("version: 1\ninclude: [hall/m.yaml]\n")
    assert list(edit_files(tmp_path / "gateway.yaml", copy())) == ["hall/m.yaml"]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (copy(count=0), "expected 1 to"),
        (copy(count=COPIES_MAX + 1), "expected 1 to"),
        (copy(count="many"), "expected a mapping"),
        (copy(name="m0", count=2), "device m1 already exists"),
        (copy(name="bus", link={"host": "localhost"}), "link bus already exists"),
        (copy(count=2, device={"unit": "98"}), "m3 would have the address of z"),
        (copy(name="<b>1"), "expected a name"),
        (copy(name="meter", count=2), "braces"),
        (copy(count=2, link={"host": "[::1]:502"}), "braces"),
        (copy(count=2, link={"host": "plc1.hall2"}), "braces"),
        (copy(count=9, link={"host": "127.0.0.250"}), "valid IP"),
        (operation("copy", "links.bus", {"name": "b"}), "expected a device"),
        (operation("extract", "devices.none", "t"), "expected a device"),
        (operation("extract", "devices.m1", ["t"]), "expected a name"),
    ],
)
@reaches("gateway.config.editing.device_copies.COPIES_MAX")
def test_bad_requests_are_refused(change, message):
    with pytest.raises(EditError, match=message):
        edit(SITE, change)


@reaches("gateway.config.editing.device_copies.COPIED_TAGS_MAX")
def test_the_copied_tags_are_limited():
    tags = [
        operation("add", f"devices.m1.tags.t{n}", {"expr": "1"}) for n in range(COPIED_TAGS_MAX // COPIES_MAX)
    ]
    with pytest.raises(EditError, match="template first"):
        edit(SITE, *tags, copy(count=COPIES_MAX))


def test_an_inline_secret_is_not_copied_to_another_host():
    link = "{driver: http, url: 'http://127.0.0.1', headers: {Authorization: Bearer abcdef}}"
    with pytest.raises(EditError, match="has a secret"):
        edit(
            f"links:\n  web: {link}\ndevices:\n  m1: {{link: web}}\n", copy(link={"url": "http://127.0.0.2"})
        )


def test_a_template_leaves_its_device_as_it_was(tmp_path):
    before = load(tmp_path, SITE)
    text = edit(SITE, operation("extract", "devices.m1", "meter"))
    after = load(tmp_path, text)
    old, new = before.devices["m1"], after.devices["m1"]
    assert yaml.safe_load(text)["devices"]["m1"] == {"link": "bus", "unit": 1, "uid": "old", "use": "meter"}
    assert (new.model, new.uids, new.tags["power"]) == (old.model, old.uids, old.tags["power"])
    assert new.tags["net"].model.expr == "power - z/power"
    assert served_table(after) == served_table(before)
    for device, message in (("m1", "already uses"), ("z", "already exists")):
        with pytest.raises(EditError, match=message):
            edit(text, operation("extract", f"devices.{device}", "meter"))


def test_a_copy_at_another_unit_shares_the_host_of_its_original(tmp_path):
    site = (
        "version: 1\ngateway: {name: gw}\ndevices:\n  m1: {host: 127.0.0.1, unit: 1, use: eastron-sdm120}\n"
    )
    before = load(tmp_path, site)
    after = load(tmp_path, edit(site, copy(count=2, device={"unit": "2"})))
    assert [(d.link, d.model.unit) for d in after.devices.values()] == [("m1", 1), ("m1", 2), ("m1", 3)]
    assert after.links["m1"].model == before.links["m1"].model
    assert "links" not in edit(site, copy(device={"host": "127.0.0.2"}))


@pytest.mark.parametrize("is_template", [False, True])
@pytest.mark.parametrize(
    ("driver", "key", "keys", "fixed", "relative"),
    [
        ("mqtt", "topic", "tags: {a: {topic: [./x, '%s']}}", "stat/1", "stat/{topic}"),
        ("mqtt", "topic", "tags: {a: {write: {topic: '%s'}}}", "cmnd/1", "./set"),
        ("mqtt", "topic", "defaults: {topic: '%s'}, tags: {a: {}}", "stat/1", "stat/{device}"),
        ("mqtt", "topic", "availability: [{topic: '%s'}]", "tele/1/LWT", "bridge/state"),
        ("opcua", "root", "tags: {a: {at: '%s'}}", "ns=2;s=Press1.Speed", "/Speed"),
        ("can", "node", "tags: {a: {at: '%s'}}", "0x181:0|8@1+", "0x6041/0"),
        ("can", "node", "tags: {a: {at: '%s'}}", "385:0|8@1+", "0x6041/0"),
        ("can", "node", "tags: {a: {at: '%s'}}", "Pump.Speed", "0x6041/0"),
        ("can", "source", "tags: {a: {at: '%s'}}", "0x181:0|8@1+", "EEC1.EngineSpeed"),
        ("snmp", "index", "tags: {a: {at: '%s'}, b: {at: 1.3.6.0}}", "1.3.6.1", "1.3.6.{index}"),
    ],
)
def test_a_copy_at_another_address_never_reaches_its_original(
    driver, key, keys, fixed, relative, is_template
):
    def site(address):
        text = f"links:\n  bus: {{driver: {driver}}}\n"
        text += f"devices:\n  m1: {{link: bus, {key}: '1', {keys % address}}}\n"
        return edit(text, operation("extract", "devices.m1", "t")) if is_template else text

    with pytest.raises(EditError, match=re.escape(f"would still use '{fixed}'")):
        edit(site(fixed), copy(device={key: "2"}))
    assert "m2" in edit(site(relative), copy(device={key: "2"}))
    assert "m2" in edit(site(fixed), copy(device={key: "2"}, link={"url": "other"}))


BROKER = "driver: mqtt, url: 'mqtt://127.0.0.1'"


def on_link(link, device):
    head = "version: 1\ngateway: {name: gw}\n"
    return f"{head}links:\n  bus: {{{link}}}\ndevices:\n  m1: {{link: bus, {device}}}\n"


@pytest.mark.parametrize(
    ("site", "series", "owner"),
    [
        (SITE, {}, "m1"),
        (SITE, {"link": {"host": "127.0.0.7:1502"}, "count": 2}, "m1"),
        (SITE, {"link": {"host": "127.0.0.8:1502"}, "device": {"unit": 99}}, "z"),
        (SITE.replace("3s", "wrong"), {}, "m1"),
        ("devices:\n  m1: {host: 127.0.0.1, unit: 1}\n", {"device": {"host": "127.0.0.1:502"}}, "m1"),
        (on_link(BROKER, "topic: all, where: {id: 1}"), {}, "m1"),
        (on_link(BROKER, "topic: all, where: {id: 1}"), {"device": {"where.id": "0"}, "count": 2}, "m1"),
        (on_link(BROKER, "topic: all, where: {id: [1, 2]}"), {"device": {"where.id": "2"}}, "m1"),
        (on_link("driver: http, listen: '127.0.0.1:1'", "where: {id: 1}"), {}, "m1"),
        (on_link("driver: can, channel: can0", "tags: {a: {at: Pump.Speed}}"), {}, "m1"),
        (on_link("driver: s7, host: 127.0.0.1", "tags: {a: {at: DB1.DBW0}}"), {}, "m1"),
    ],
    ids=lambda value: str(value)[-30:],
)
def test_no_copy_has_the_field_points_of_another_device(site, series, owner):
    with pytest.raises(EditError, match=f"would have the address of {owner}"):
        edit(site, copy(**series))


@pytest.mark.parametrize(
    "site",
    [
        on_link(BROKER, "topic: 'hall/{device}', tags: {a: {}}"),
        on_link("driver: http, listen: '127.0.0.1:1'", "tags: {a: {at: a}}"),
        on_link("driver: memory", "tags: {a: {type: float}}"),
    ],
    ids=["topic", "webhook", "memory"],
)
def test_a_new_name_can_be_enough(site):
    assert "m3" in edit(site, copy(count=2))


def test_no_copy_takes_a_value_from_the_list_of_another_device():
    site = on_link(BROKER, "topic: all, where: {id: 1, kind: [up, join]}")
    site += "  spare: {link: bus, topic: all, where: {id: [3, 4], kind: up}}\n"
    assert "m2" in edit(site, copy(device={"where.id": "2"}))
    with pytest.raises(EditError, match="the copy m3 would have the address of spare"):
        edit(site, copy(device={"where.id": "2"}, count=2))
    assert "m3" in edit(site.replace("kind: up}", "kind: down}"), copy(device={"where.id": "2"}, count=2))


def test_a_condition_of_where_counts_up(tmp_path):
    site = on_link(BROKER, "topic: all, where: {head.id: 1, kind: up}, tags: {a: {at: a}}")
    for text in (site, edit(site, operation("extract", "devices.m1", "t"))):
        devices = load(tmp_path, edit(text, copy(count=2, device={"where.head.id": "2"}))).devices
        assert devices["m3"].model.field_address() == "all head.id=3 kind=up"


@pytest.mark.parametrize("tag", ["at: a, write: {topic: './set%s'}", "topic: './state%s'"])
def test_where_does_not_separate_commands_or_plain_topics(tag):
    site = on_link(BROKER, f"topic: all, where: {{id: 1}}, tags: {{a: {{{tag}}}}}")
    with pytest.raises(EditError, match="would still reach m1/a"):
        edit(site % "", copy(device={"where.id": 2}))
    assert "m2" in edit(site % "/{device}", copy(device={"where.id": 2}))


def test_a_literal_topic_is_refused_if_only_the_name_changes():
    with pytest.raises(EditError, match="would still use 'stat/1'"):
        edit(on_link(BROKER, "topic: '{device}', tags: {a: {topic: stat/1}}"), copy())


def test_fixed_identifiers_can_be_copied_to_another_bus():
    site = on_link("driver: can, channel: can0", "tags: {a: {at: Pump.Speed}}")
    assert "can2" in edit(site, copy(count=2, link={"channel": "can1"}))
