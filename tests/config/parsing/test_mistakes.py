"""The message for a beginner's mistake says what to write."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.pipeline.plan.trial.config_dry_run import dry_run_config

SITE = """\
version: 1
gateway: {name: gw}
devices:
  d:
    host: 10.0.0.5
    unit: 1
    tags:
      t: {at: "hr:0", type: int16}
"""
UPLINK = 'uplinks: {b: {kind: mqtt, url: "mqtt://localhost"}}\n'


def tag(text: str) -> str:
    return SITE.replace('{at: "hr:0", type: int16}', text.replace("\n", "\n        "))


def keys(text: str) -> str:
    return SITE.replace("int16}", f"int16, {text}}}")


def rule(text: str) -> str:
    return f"{SITE}{UPLINK}publish:\n  - {text}\n"


def dry_run(text: str):
    main = Path("/nowhere/gateway.yaml")
    return dry_run_config(main, {main: text.encode()}, state=main.with_name("state"))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (keys("deadband: 0,5"), "found 0,5, expected 0.5, with a decimal point"),
        (keys("deadband: 0,05"), "found 0,05, expected 0.05, with a decimal point"),
        (keys("scale: -0,1, unit: V"), "found -0,1, expected -0.1,"),
        (keys("alarm: {high: 90,5}"), "expected 90.5,"),
        (tag("\nat: hr:0\ntype: int16\ndeadband: 0,5"), "expected 0.5,"),
        (tag('{at: "hr:0", type: float}'), "did you mean 'float32'?"),
        (tag('{at: "hr:0", type: REAL}'), "did you mean 'float32'?"),
        (tag('{at: "hr:0", type: DINT}'), "did you mean 'int32'?"),
        (keys("scan: 1000"), "such as 1000ms, or a scan class"),
        (keys("scan: 5ms"), "a duration from 10ms to 7d"),
        (SITE + "scan: 500ms\n", "scan: {normal: 500ms}"),
        (SITE.replace("unit: 1", "unit: 1\n    scan: 1s"), "defaults: {scan: NAME}"),
        (keys("write: true"), "expected write: {} for the defaults"),
        (keys("write: no"), "expected no 'write' at all"),
        (keys("alarm: true"), "a mapping with keys such as"),
        (tag("{at:40101, type: int16}"), "expected at: 40101, with a space"),
        (tag("\nat:40101"), "expected at: 40101, with a space"),
        (tag("\nat:40101\ntype: int16"), "expected at: 40101, with a space"),
        (tag("\ntype: int16\nat:40101"), "expected at: 40101, with a space"),
        (tag("{at: 100, type: int16}"), "hr:100"),
        (SITE.replace("host:", "ip:"), "found unknown key 'ip', expected host:"),
        (SITE + "links: {p: {driver: modbus, host: a, ip: a}}\n", "did you mean 'host'?"),
        (rule("{uplink: b, topic: plant/{device}/{tag}}"), 'expected "plant/{device}/{tag}"'),
        (rule("{uplink: b, topic: plant/{tag}, qos: 1}"), 'expected "plant/{tag}"'),
        (keys("description: {a} b"), 'expected "{a} b"'),
        (keys("alarm: {max: 90}"), "did you mean 'high'?"),
        (tag("{at: \u201chr:0\u201d, type: int16}"), 'expected "hr:0", with straight quotes'),
        (tag("{at: 40101 type: int16}"), "8:21: found no comma before 'type:'"),
        (tag("\nat: hr:0\ndescription: Tank: north"), "10:26: found a colon in a text, expected quotes"),
        (SITE.replace("host: ", "host="), "5:5: found 'host=', expected host: VALUE, with a colon"),
        (SITE.replace("unit: ", "unit = "), "6:5: found 'unit =', expected unit: VALUE, with a colon"),
        (SITE.replace("host: ", "host "), "5:5: found 'host 10.0.0.5' alone"),
        (
            SITE.replace("    unit", "\n     unit"),
            "7:6: found a key in column 6, below a key that already has",
        ),
        (SITE.replace("version: ", "version:\u00a0"), "1:9: found a no-break space"),
        (SITE.replace("unit: ", "unit:\u00a0"), "6:10: found a no-break space"),
        (SITE.replace("    unit", "\u00a0   unit"), "6:1: found a no-break space"),
        (SITE.replace("unit: ", "unit\uff1a"), "6:9: found a full-width colon"),
        (f"{SITE}{UPLINK}publish:\n  -uplink: b\n   topic: a\n", "11:3: found '-uplink', expected - uplink,"),
    ],
    ids=lambda text: "" if "\n" in text else text,
)
def test_one_error_says_what_to_write(text, message):
    (error,) = dry_run(text).errors
    assert message in error


@pytest.mark.parametrize(
    ("section", "message"),
    [
        (UPLINK, "uplink b without a publish rule"),
        ('notify: {to: {a: {webhook: "http://h.example:80a/x"}}}\n', "an invalid port"),
        (
            'notify: {server: {server: "m.example:465", from: a@b.test}, to: {a: {mail: [a@b.test]}}}\n',
            "tls: always",
        ),
    ],
)
def test_warnings(section, message):
    result = dry_run(SITE + section)
    assert (result.errors, [message in warning for warning in result.warnings].count(True)) == ((), 1)
