"""Only command topics that accept Home Assistant's payloads are announced to it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.mqtt.home_assistant import build_discovery

SITE = """
version: 1
gateway: {name: gw1}
links: {plc: {driver: modbus, host: 10.0.0.1}}
devices: {pump: {link: plc, unit: 1, tags: {sp: {at: "hr:0", type: int16, write: {min: 0, max: 90}}}}}
uplinks: {home: {kind: mqtt, url: "mqtt://b1"}, other: {kind: mqtt, url: "mqtt://b2"}}
publish: [{uplink: home, topic: "{device}/{tag}", retain: true, home_assistant: true}]
commands: [{uplink: home, topic: "{device}/{tag}/set"RULE}]
"""


@pytest.mark.parametrize(
    ("rule", "component"),
    [
        ("", "number"),
        (", format: raw", "number"),
        (", rule: {ttl: 5s}", "sensor"),  # Home Assistant sends no timestamp
        (", format: cbor", "sensor"),
        (", format: raw, binary: int16le", "sensor"),
    ],
)
def test_tag_is_settable_only_if_its_topic_accepts_plain_values(
    tmp_path: Path, rule: str, component: str
) -> None:
    (tmp_path / "gateway.yaml").write_text(SITE.replace("RULE", rule))
    compiled = compile_site(load(tmp_path, kinds()))
    messages, _audience = build_discovery(compiled.site, compiled.layouts, "home")
    [(topic, payload)] = messages.items()
    assert topic.split("/")[1] == component
    assert json.loads(payload).get("command_topic") == ("pump/sp/set" if component == "number" else None)
    assert build_discovery(compiled.site, compiled.layouts, "other") == ({}, None)
