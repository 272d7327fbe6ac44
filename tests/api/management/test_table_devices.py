"""Imported tables that create devices, copy tags between devices, or are not in Unicode."""

from __future__ import annotations

import pytest

from gateway.config.load import load
from gateway.core.role import Role
from gateway.pipeline.plan.kinds import kinds
from tests.api.management.draft_rig import SITE, DraftRig

pytestmark = pytest.mark.slow

TEMPLATES = """\
scan: {normal: 1s, slow: 9s}
templates:
  swapped: {defaults: {order: DCBA, scale: 2}, tags: {shared: {at: "hr:8", type: int32}}}
"""
INHERITED = [
    "",
    "defaults: {order: CDAB, unit: Wh},",
    "defaults: {scale: {factor: 0.1, offset: -40}, scan: slow},",
    "use: swapped,",
]
TAGS = (
    '{a: {at: "hr:0", type: uint32}, b: {at: "hr:2", type: int32, order: BADC, scale: 3}, c: {expr: a + 1}}'
)


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path)
    yield rig
    rig.close()


def upload(rig, data, **query):
    data = data.encode() if isinstance(data, str) else data
    code, body = rig.request("POST tags/import", data, save="true", **query)
    assert code == 200, body
    return body


def drafted(rig):
    (file := rig.home.parent / "gateway.yaml").write_text(rig.draft_text())
    return load(file, kinds())


def meanings(device, names):
    return {name: dict(device.tags[name].model) for name in names}


@pytest.mark.diagonal
@pytest.mark.parametrize("target", [None, *INHERITED])
@pytest.mark.parametrize("source", INHERITED)
def test_copied_tags_mean_the_same_whatever_both_devices_inherit(rig, source, target):
    twin = f'  twin: {{link: plc, unit: 3, {target} tags: {{b: {{at: "hr:6", type: int32}}}}}}\n'
    meter = f"  meter: {{link: plc, unit: 77, {source} tags: {TAGS}}}\n"
    rig.main.write_text(SITE + meter + ("" if target is None else twin) + TEMPLATES)
    table, query = rig.request("GET tags/export", device="meter")[1], {"device": "twin"}
    if target is None:
        table, query = table.replace(b"meter", b"twin").replace(b"77", b"3"), {}
    assert upload(rig, table, **query)["errors"] == []
    devices = drafted(rig).devices
    names = devices["meter"].tags
    assert meanings(devices["twin"], names) == meanings(devices["meter"], names)
    assert devices["twin"].model.unit == 3
    assert upload(rig, table, **query)["unchanged"] == len(names)


def test_an_export_without_device_columns_gets_the_defaults_of_its_device(rig):
    rig.main.write_text(SITE + "  meter: {link: plc, unit: 2, defaults: {order: CDAB}}\n")
    upload(rig, "device,tag,at,type\nmeter,a,hr:4,uint32\n", device="oven")
    assert drafted(rig).devices["oven"].tags["a"].model.order == "CDAB"
    notes = upload(rig, "device,tag,at,type\ngone,b,hr:6,uint32\n", device="oven")["notes"]
    assert "defaults of gone" in notes[-1]


def test_a_list_of_twenty_meters(rig):
    rows = "".join(f"m{unit};plc;{unit};eastron-sdm120;0{unit}\r\n" for unit in range(2, 22))
    table = "Meters\r\nDevice;Link;Unit;Use;attributes.room\r\n" + rows
    assert upload(rig, table)["devices"]["count"] == 20
    meter = drafted(rig).devices["m21"]
    assert (meter.model.unit, meter.attributes["room"], "energy-total" in meter.tags) == (21, "021", True)
    again = upload(rig, table.replace(";21;", ";99;"), remove="true")
    assert (again["is_saved"], again["missing"]["count"]) == (False, 0)
    assert [(error["row"], error["column"]) for error in again["errors"]] == [(22, "unit")]


def test_a_device_with_a_map_moves_to_another_gateway(rig):
    rig.main.write_text(SITE + "  meter: {link: plc, unit: 2, use: eastron-sdm120, uid: first}\n")
    table = rig.request("GET tags/export", device="meter")[1]
    rig.main.write_text(SITE)
    preview = upload(rig, table)
    assert (preview["errors"], preview["added"]["count"], preview["changed"]["count"]) == ([], 0, 0)
    assert drafted(rig).devices["meter"].model.uid is None


def test_a_device_with_a_new_link_of_another_driver(rig):
    table = (
        "device,device.link,link.driver,link.host,link.slot,tag,at,type,time_zone,native,uid\n"
        "mixer,cpu,s7,127.0.0.1,2,made,DB1.0.0,dtl,UTC,true,old\nmixer,,,,,speed,DB1.DBW20,int,,,\n"
    )
    preview = upload(rig, table)
    assert (preview["errors"], preview["notes"], preview["links"]["count"]) == ([], [], 1)
    site = drafted(rig)
    made = site.devices["mixer"].tags["made"].model
    assert (site.links["cpu"].model.slot, made.time_zone, made.uid) == (2, "UTC", None)


@pytest.mark.parametrize(
    ("table", "errors"),
    [
        ("device,tag,at\nkiln,a,di:1\nkiln,b,di:2\n", [(2, "device")]),
        ("device,tag,at,device.link,device.unit\nm,a,di:1,plc,2\nm,b,di:2,plc,3\n", [(3, "device.unit")]),
        ("device,link,unit\nm,plc,2\nn,plc,999\n", [(3, "unit")]),
        ("device,link,unit\nm,plc,#REF!\n", [(2, "unit")]),
        ("device,link,unit\nm,bus,2\n", [(2, "link")]),
        ("device,link,unit\n<b>,plc,2\n", [(2, "device")]),
        ("device,link,unit,unti\nm,plc,2,2\n", [(2, "unti")]),
        ("device,link,uid\nm,plc,oven\n", [(1, "uid")]),
        ("device,link,unit,link.host\nm,plc,2,127.0.0.9\n", [(2, "link.host")]),
        ("device,link,link.host\nm,,127.0.0.9\n", [(2, "link.host")]),
        ("device,tag,at,device.defaults\noven,a,di:1,7\n", [(2, "device.defaults")]),
        ("device,tag,at,device.defaults,device.use\noven,a,di:1,{},gone\n", [(2, "device.use")]),
    ],
)
def test_errors_in_devices_name_their_cell(rig, table, errors):
    preview = upload(rig, table)
    assert [(error["row"], error["column"]) for error in preview["errors"]] == errors
    assert rig.draft_text() is None


def test_an_export_saved_in_windows_1252_changes_nothing(rig):
    rig.main.write_text(SITE + '      Größe: {at: "hr:1", type: int16, unit: °C, description: Größe Größe}\n')
    text = rig.request("GET tags/export")[1].decode("utf-8-sig")
    assert upload(rig, text.replace(",", ";").encode("cp1252"))["unchanged"] == 3


def test_the_user_chooses_an_encoding_from_previews(rig):
    data = "device;tag;description\noven;heat;Počet\n".encode("cp1250")
    facts = rig.request("POST tags/inspect", data, device="oven")[1]
    assert (facts["is_table"], "telegraf" in facts["formats"], "tia" in facts["formats"]) == (
        True,
        True,
        False,
    )
    assert [(choice["name"], choice["words"]) for choice in facts["encodings"][:2]] == [
        ("cp1250", ["Počet"]),
        ("cp1252", ["Poèet"]),
    ]
    assert upload(rig, data, encoding="cp1250")["notes"] == []
    assert "Počet" in rig.draft_text()
    assert rig.request("POST tags/import", data, encoding="zlib")[0] == 400
    assert rig.request("POST tags/inspect", data, role=Role.OPERATOR)[0] == 403
    for other in (b"Name,Address,Type\na,40001,U16\n", b"\x89PNG\0\0\0\1", b""):
        facts = rig.request("POST tags/inspect", other)[1]
        assert (facts["is_table"], facts["encodings"]) == (False, [])


@pytest.mark.parametrize("name", ["Area", "cost-centre", "Straße"])
def test_the_name_of_an_attribute_is_kept_as_written(rig, name):
    preview = upload(rig, f"Device,Link,Unit,Attributes.{name}\nm,plc,2,x\n")
    assert f"{{{name}: x}}" in preview["devices"]["first"][0].replace('"', "")


def test_a_new_device_at_the_address_of_another_gets_a_note(rig):
    notes = upload(rig, "device,link,unit\na,plc,2\nb,plc,2\nc,plc,1\nd,plc,3\n")["notes"]
    assert notes == ["Check these new devices, which have the address of another: b (as a), c (as oven)."]


@pytest.mark.parametrize(
    ("cell", "is_ambiguous"),
    [("[999,9]", True), ("[0, -1,5]", True), ("[999, 9]", False), ("[1,2,3]", False)],
)
def test_a_decimal_comma_does_not_split_an_invalid_value(rig, cell, is_ambiguous):
    errors = upload(rig, f"device;tag;at;type;invalid\noven;x;hr:8;float32;{cell}\n")["errors"]
    assert [error["column"] for error in errors] == ["invalid"] * is_ambiguous


@pytest.mark.diagonal
@pytest.mark.parametrize("header", ["device;link;unit;use", "Name;Link;Unit ID;Template"])
@pytest.mark.parametrize("unit", ["010", "10,0"])
def test_usual_titles_and_formatted_integers(rig, header, unit):
    table = f"{header}\n007;plc;{unit};eastron-sdm120\n{header}\n"
    assert rig.request("POST tags/inspect", table.encode())[1]["is_table"]
    assert upload(rig, table)["errors"] == []
    assert drafted(rig).devices["007"].model.unit == 10
    assert upload(rig, table)["notes"] == []


def test_the_driver_decides_whether_digits_are_a_number_or_text(rig):
    table = (
        "device,link,link.driver,link.host,link.slot,link.url,link.client_id,topic\n"
        "m,cpu,s7,127.0.0.1,02,,,\nn,broker,mqtt,,,mqtt://127.0.0.1,1.10,n\n"
    )
    assert upload(rig, table)["errors"] == []
    site = drafted(rig)
    assert (site.links["cpu"].model.slot, site.links["broker"].model.client_id) == (2, "1.10")


def test_address_is_a_key_of_the_device_in_a_list_of_devices(rig):
    assert upload(rig, "device,link,link.driver,instance,address\nm,b,bacnet,5,127.0.0.2\n")["errors"] == []


@pytest.mark.parametrize(
    "table",
    [
        "device,link,unit,use\nm,plc,2\n",
        "device,link,unit,Unit ID\nm,plc,2,3\n",
        "device,link,device.unit,unit\nm,plc,2,3\n",
    ],
)
def test_a_missing_or_second_cell_for_a_key_is_an_error(rig, table):
    assert len(upload(rig, table)["errors"]) == 1


@pytest.mark.parametrize("title", ["Remarks", "Notes", "Comment", "Location", "Cabinet", "No.", "Asset_ID"])
def test_an_unknown_column_is_ignored_with_a_note(rig, title):
    preview = upload(rig, f"device,link,unit,{title}\nm,plc,2,hall 3\n")
    assert preview["errors"] == []
    assert preview["notes"] == [f"The column '{title.lower()}' is ignored, because devices have no such key."]
    assert drafted(rig).devices["m"].model.unit == 2


@pytest.mark.parametrize(
    "title", ["Slave ID", "Modbus address", "Baud", "Map", "enabeld", "Disabled", "Slave#", "device.remarks"]
)
def test_a_column_that_may_mean_a_setting_is_an_error(rig, title):
    assert upload(rig, f"device,link,unit,{title}\nm,plc,2,7\n")["errors"]


def test_an_id_may_mean_the_unit_if_the_table_has_none(rig):
    assert "meter_id" in str(upload(rig, "device,link,Meter ID\nm,plc,7\n")["errors"])
