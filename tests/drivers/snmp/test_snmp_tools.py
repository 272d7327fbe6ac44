"""Configuration errors, `probe`, `simulate` and `explain`, the parsers, and a gateway that is killed."""

import contextlib
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.snmp import dry_run
from drivers.snmp.models import SnmpTag, parse_oid
from drivers.snmp.values import NoValueError, convert
from gateway.config.load import load
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.cli.command_rig import records, run
from tests.drivers.http.http_rig import in_virtual_time
from tests.drivers.snmp.snmp_rig import BASE, configuration, polling, save
from tests.kit.simulate.simulator import simulator
from tests.system.process import Gateway, dump_journal, no_tracebacks
from tests.system.waiting import until

AT = f"{BASE}.1.0"


@pytest.mark.parametrize(
    ("link", "tag", "message"),
    [
        ({}, {"at": "IF-MIB::ifInOctets.1"}, "snmptranslate -On"),
        ({}, {"at": "1.3.4294967296"}, "a numeric OID"),
        ({}, {"at": "1.3.6.{index}"}, "but no index"),
        ({}, {"rate": "30s"}, "type: counter32 or counter64"),
        ({}, {"type": "string", "scale": 2}, "found scale"),
        ({}, {"write": {}}, "only reads"),
        ({}, {"time_zone": "UTC"}, "time_zone for the type int"),
        ({"version": 3}, {}, "version 3 without user"),
        ({"version": 1, "user": "a"}, {}, "version 1 with user"),
        ({"auth_file": "secret"}, {}, "auth_file without user"),
        ({"user": "a", "auth": "sha1"}, {}, "auth without auth_file"),
        ({"user": "a", "community_file": "secret"}, {}, "both community_file and user"),
        ({"user": "a", "auth_file": "secret"}, {}, "5 characters, expected at least 8"),
    ],
)
def test_configuration_errors(tmp_path, link, tag, message):
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text("short\r\n")
    done = run("check", save(tmp_path, configuration(1161, {"d": {"tags": {"t": {"at": AT} | tag}}}, **link)))
    assert done.returncode != 0
    assert message in done.stdout + done.stderr


@pytest.mark.parametrize("text", ["1.3.6.1", ".1.3.6.1", "iso.3.6.1", ".iso.3.6.01"])
def test_oids_as_other_tools_print_them(text):
    assert parse_oid(text) == "1.3.6.1"


def test_explain_shows_the_steps_from_the_last_value(tmp_path):
    async def main():
        tags = {"t": {"at": f"{BASE}.1.1", "fallback": AT}}
        async with polling(tmp_path, {AT: 499}, {"d": {"tags": tags}}) as (_, _, report):
            parts = compile_site(load(tmp_path, kinds())).links["agent"]
            steps = dry_run.read_steps(parts, "d", "t", dry_run.held(parts, report.driver, "d", "t")).steps
            assert [(step.name, step.value) for step in steps] == [("object", "499"), ("raw", 499)]

    in_virtual_time(main)


@given(st.binary(max_size=12) | st.integers(-(2**63), 2**64 - 1) | st.text(max_size=5))
def test_any_value_has_the_type_of_its_tag_or_is_bad(raw):
    for kind, expected in {"int": int, "float": float, "bool": bool, "string": str, "hex": str}.items():
        with contextlib.suppress(NoValueError):
            assert type(convert(SnmpTag.model_validate({"at": AT, "type": kind}), raw)) is expected


@pytest.mark.kills
def test_probe_and_a_killed_gateway_read_the_simulator(tmp_path):
    tags = {"name": {"at": AT, "type": "string"}, "n": {"at": f"{BASE}.2.0", "type": "counter32"}}
    config = configuration(port := free_port(), {"d": {"tags": tags}}, timeout="30s") | {
        "http": {"listen": "127.0.0.1:0"},
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{free_port()}"}},
        "publish": [{"uplink": "broker", "topic": "{device}/{tag}"}],
    }
    (tmp_path / "site.yaml").write_text(json.dumps(config))
    gateway = Gateway(tmp_path, config)
    with simulator("site.yaml", protocol="snmp", folder=tmp_path):
        found = records("probe", "snmp", tmp_path / "site.yaml", "--link", "agent", "walk", BASE)
        assert [record["keys"]["type"] for record in found] == ["string", "int"]
        done = run("probe", "snmp", f"127.0.0.1:{port}", "get", AT, f"{BASE}.1", "--timeout", "30s")
        assert done.returncode != 0
        assert "SIM-name" in done.stdout + done.stderr
        assert "no such object" in done.stdout + done.stderr
        try:
            gateway.start()
            until(lambda: gateway.link("agent")["requests_total"] >= 3, lambda: gateway.log)
        finally:
            gateway.kill()
    assert "SIM-name" in {value for record in dump_journal(gateway.state) for value in record.batch.values}
    no_tracebacks([gateway])
