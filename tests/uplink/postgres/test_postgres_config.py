"""The configuration of the PostgreSQL uplink, and what the tools show for it."""

import pytest

from gateway.config.load import ConfigErrors, load
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.postgres.compiled import CompiledPostgres
from tests.support.declared_limits import reaches
from tests.uplink.postgres.sites import batch_of, findings, layout_of, write_site

URL = "postgresql://gateway@127.0.0.1/plant"


def compiled(folder, rule=None, url=URL):
    site = load(write_site(folder, {"url": url}, rule), kinds())
    return site, CompiledPostgres(site, site.uplinks["db"])


def test_the_url_is_decoded(tmp_path):
    site, _ = compiled(tmp_path, url="postgres://a%40b@[::1]:6432/my%20plant?sslmode=require")
    model = site.uplinks["db"].model
    assert (model.url.user, model.url.database, model.is_tls) == ("a@b", "my plant", True)
    assert str(model.url) == "postgresql://a%40b@[::1]:6432/my%20plant?sslmode=verify-full"


@pytest.mark.parametrize(
    "url",
    [
        "postgresql://u:hunter2@h/d",
        "postgresql://u:a/hunter2@x@h/d",
        "postgresql://u@h/d?password=hunter2",
        "host=h password=hunter2",
    ],
)
def test_a_password_in_the_url_is_refused_and_not_quoted(tmp_path, url):
    errors = findings(tmp_path, {"url": url})
    assert "URL" in errors
    assert "hunter2" not in errors


@reaches("gateway.uplink.postgres.url.NAME_BYTES_MAX")
@pytest.mark.parametrize(
    ("uplink", "rule", "expected"),
    [
        ({"url": "postgresql://h/d"}, {}, "USER@HOST"),
        ({"url": f"{URL}?sslmode=require&sslmode=disable"}, {}, "unsupported query"),
        ({"url": f"{URL}?sslrootcert=root.crt"}, {}, "the separate key ca:"),
        ({"url": f"{URL}?sslmode=allow"}, {}, "unsupported sslmode"),
        ({"url": f"{URL}?sslmode=disable&channel_binding=require"}, {}, "with sslmode=disable"),
        ({"url": "postgresql://u@a,/d"}, {}, "expected a host"),
        ({"url": f"{URL}%00"}, {}, "control characters"),
        ({"schema": "ü" * 32}, {}, "a name of 64 bytes, expected at most 63"),
        ({}, {"table": "t" * 64}, "a name of 64 bytes"),
        ({}, {"table": "a.b.c"}, "TABLE or SCHEMA.TABLE"),
        ({}, {"table": "runs", "report": {"on": "change"}}, "expected on: scan"),
        ({}, {"topic": "a"}, "topic"),
    ],
)
def test_invalid_settings(tmp_path, uplink, rule, expected):
    assert expected in findings(tmp_path, {"url": URL, **uplink}, rule)


def test_a_wide_rule_reports_every_scan_and_its_change_restarts_the_uplink(tmp_path):
    site, first = compiled(tmp_path, {"table": "t" * 63})
    assert site.publish[0].model.report.on == "scan"
    assert compiled(tmp_path, {"table": "t" * 63})[1].made_from == first.made_from
    assert compiled(tmp_path, {"table": "runs"})[1].made_from != first.made_from


MODBUS = {"driver": "modbus", "host": "127.0.0.1:1"}
OPCUA = {"driver": "opcua", "url": "opc.tcp://127.0.0.1:1", "security": "none"}
A, B = {"at": "hr:0", "type": "uint16"}, {"at": "hr:1", "type": "uint16"}
NODES = {"a": {"at": "nsu=urn:p;s=a"}, "b": {"at": "nsu=urn:p;s=b"}}
CALCULATED = {"x": {"expr": "a * 2"}, "y": {"expr": "b * 2"}}
RECORD = {"name": "cycle", "trigger": "p/a", "match": ["p/a", "p/b", "p/x"]}


@pytest.mark.parametrize(
    ("link", "devices", "match", "expected"),
    [
        (MODBUS, {"p": {"a": A, "b": B}, "q": {"b": B, "a": A}}, "*/*", None),
        (MODBUS, {"p": {"a": A}, "q": {"b": B}}, "*/*", "(different devices): p/a without q/b"),
        (MODBUS, {"p": {"a": A, "b": B | {"scan": "slow"}}}, "*/*", "(different scan classes)"),
        (MODBUS, {"p": {"a": A, "b": B | {"priority": "alarm"}}}, "*/*", "(different priorities)"),
        (MODBUS, {"p": {"a": A, "b": B, **CALCULATED}}, "*/*", "separately): p/a, p/b without p/x, p/y"),
        (MODBUS, {"p": {"a": A, "b": B, **CALCULATED}}, ["p/x", "p/y"], None),
        (
            {"driver": "s7", "host": "127.0.0.1"},
            {"p": {"a": {"at": "M0.0"}, "b": {"at": "M0.1"}}},
            "*/*",
            None,
        ),
        (OPCUA, {"p": NODES}, "*/*", "p/a, p/b, which can arrive one by one"),
        (OPCUA, {"p": NODES}, "p/a", None),
        (OPCUA, {"p": NODES | CALCULATED}, ["p/x", "p/y"], "p/x, p/y, which can arrive one by one"),
        (OPCUA, {"p": NODES | CALCULATED}, "cycle/*", None),
    ],
)
def test_the_tags_of_a_wide_rule_must_arrive_together(tmp_path, link, devices, match, expected):
    sections = {
        "links": {"plc": link},
        "scan": {"slow": "1m"},
        "devices": {
            name: {"link": "plc", "tags": tags} | ({"unit": unit} if link is MODBUS else {})
            for unit, (name, tags) in enumerate(devices.items(), 1)
        },
    } | ({"records": [RECORD]} if match == "cycle/*" else {})
    site = load(write_site(tmp_path, {"url": URL}, {"table": "runs", "match": match}, **sections), kinds())
    if expected is None:
        compile_site(site)
        return
    with pytest.raises(ConfigErrors, match="triggered record") as refusal:
        compile_site(site)
    assert expected in str(refusal.value)


def test_plan_explain_and_test_cases_name_the_table(tmp_path):
    layout = layout_of(speed="float", Count="int")
    site, uplink = compiled(tmp_path, {"match": "*/speed"})
    assert uplink.reports(site, [layout]).endswith("/plant): 1 tag to gateway.readings, a row per value")
    assert uplink.describe_message("press", "speed", "null", BAD | COMM_LOST) == (
        "gateway.readings",
        "device press: speed = null, quality bad/comm-lost",
    )
    site, uplink = compiled(tmp_path, {"table": "runs", "rename": {"tag": {"Count": "parts"}}})
    assert uplink.reports(site, [layout]).endswith("2 tags to runs, a row per scan")
    assert uplink.message(site.publish[0], batch_of(layout, None, 2, quality=(BAD, 0))) == (
        "runs/press",
        b'{"speed":{"value":null,"quality":"bad"},"parts":2}',
    )
