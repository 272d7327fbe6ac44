"""Errors that would occur while building payloads are detected when the configuration is loaded."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.load import ConfigErrors, load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds

SITE = """\
version: 1
gateway: {name: gw1}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://broker.example"}
links:
  plc: {driver: modbus, host: 10.0.0.11}
devices:
  p1:
    link: plc
    unit: 1
    tags:
      speed: {at: "hr:0", type: int16}
      SECOND: {at: "hr:1", type: int16}
publish:
  - {uplink: cloud, topic: "{device}/all", RULE}
"""


@pytest.mark.parametrize(
    ("second", "rule", "found"),
    [
        (
            "speed_q",
            "format: influx",
            "the field 'speed_q' for value of 'speed_q' and for",
        ),
        ("temp", "format: influx, measurement: time", "'time' (p1)"),
        (
            "speed.max",
            "nest: true",
            "the tags 'speed' and 'speed.max', where the second would be nested inside the first",
        ),
    ],
)
def test_names_that_clash_in_a_payload_are_rejected(
    tmp_path: Path, second: str, rule: str, found: str
) -> None:
    (tmp_path / "gateway.yaml").write_text(SITE.replace("SECOND", second).replace("RULE", rule))
    with pytest.raises(ConfigErrors) as caught:
        compile_site(load(tmp_path, kinds()))
    assert "gateway.yaml:15:" in str(caught.value)
    assert found in str(caught.value)


@pytest.mark.parametrize("rule", ["format: influx", "format: cbor", "format: msgpack, nest: true"])
def test_valid_rules_compile(tmp_path: Path, rule: str) -> None:
    (tmp_path / "gateway.yaml").write_text(SITE.replace("SECOND", "speed-max").replace("RULE", rule))
    compile_site(load(tmp_path, kinds()))


@pytest.mark.parametrize(
    ("rule", "found"),
    [
        ("format: template, template: '{{ values.sped }}'", "15:"),
        (
            "format: template, template: '{% for p in points %}{{ p.valeu }}{% endfor %}'",
            "has no attribute 'valeu'",
        ),
        ("format: senml, base_name: '{devise}'", "{devise} in '{devise}'"),
        ("rename: {tag: {speed: level}}", "the name 'level' for p1/speed and for p1/level"),
    ],
)
def test_template_and_name_errors_are_reported_with_their_location(
    tmp_path: Path, rule: str, found: str
) -> None:
    (tmp_path / "gateway.yaml").write_text(SITE.replace("SECOND", "level").replace("RULE", rule))
    with pytest.raises(ConfigErrors) as caught:
        compile_site(load(tmp_path, kinds()))
    assert "gateway.yaml:15:" in str(caught.value)
    assert found in str(caught.value)


def test_clashing_command_names_are_rejected_at_load(tmp_path: Path) -> None:
    """This applies even if one tag is read-only, because the issuer could not distinguish them."""
    text = SITE.replace("SECOND", "level").replace("RULE", "format: json")
    text = text.replace('{at: "hr:0", type: int16}', '{at: "hr:0", type: int16, write: {}}')
    text += 'commands: [{uplink: cloud, topic: "c/{device}/{tag}", rename: {tag: {speed: level}}}]\n'
    (tmp_path / "gateway.yaml").write_text(text)
    with pytest.raises(
        ConfigErrors, match=r"gateway\.yaml:16:.* the name 'level' for p1/speed and for p1/level"
    ):
        compile_site(load(tmp_path, kinds()))
