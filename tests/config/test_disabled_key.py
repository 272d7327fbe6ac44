"""The device key `enabled`, with every shipped driver."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gateway.config.load import check
from gateway.config.models import Device
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.config.editing.edit_rig import edit_files, operation

ROOT = Path(__file__).parents[2]


@pytest.mark.parametrize(
    "driver",
    [
        "bacnet",
        "can",
        "dnp3",
        "http",
        "iec104",
        "iec61850",
        "logix",
        "mbus",
        "memory",
        "modbus",
        "mqtt",
        "opcua",
        "python",
        "rtos",
        "s7",
        "slmp",
        "snmp",
        "sparkplug",
        "text",
    ],
)
def test_disabled_devices_keep_their_tags_but_no_driver_gets_them(driver):
    path = ROOT / f"drivers/{driver}/sample.yaml"
    before = compile_site(check(path, kinds()).site)
    names = [device.name for link in before.links for device in before.site.devices_of(link)]
    files = edit_files(path, *(operation("set", ["devices", name, "enabled"], value=False) for name in names))
    site = check(path, msgspec.structs.replace(kinds(), instead={path: files[path.name]})).site
    after = compile_site(site)
    assert not any(link.layouts for link in after.links.values())
    assert [list(layout.points) for layout in after.layouts] == [
        list(layout.points) for layout in before.layouts
    ]
    assert compile_site(site, layouts_known=after.internal_layouts).disabled == after.disabled


def test_a_plugin_keeps_its_own_key():
    class Channel(Device):
        enabled: bool = True

    assert Device(enabled=False).is_disabled()
    assert not Channel(enabled=False).is_disabled()


def test_a_device_without_a_link_cannot_be_disabled(tmp_path):
    (tmp_path / "a.yaml").write_text("version: 1\ndevices: {a: {enabled: false, tags: {b: {expr: '1'}}}}")
    assert "a disabled device without a link" in str(check(tmp_path / "a.yaml", kinds()).errors)
