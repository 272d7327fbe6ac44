"""`gateway plan` shows the load of each shared line."""

import json

import pytest
from click.testing import CliRunner

from gateway.cli.planning.plan import plan

SITE = """
version: 1
gateway: {name: gw1}
links:
  s7: {driver: s7, host: 127.0.0.1}
  logix: {driver: logix, host: 127.0.0.1}
  snmp: {driver: snmp, host: 127.0.0.1, version: 2c, community_file: community}
  http: {driver: http, url: "http://127.0.0.1"}
  hvac: {driver: bacnet, listen: 127.0.0.1}
devices:
  db1: {link: s7, tags: {t: {at: DB1.DBW0, type: int}}}
  db2: {link: s7, tags: {t: {at: DB2.DBW0, type: int}}}
  plc: {link: logix, tags: {t: {at: Speed, type: DINT}}}
  ups: {link: snmp, tags: {t: {at: 1.3.6.1.2.1.2.1.0, type: int}}}
  web1: {link: http, path: /a, tags: {t: {at: t, type: float}}}
  web2: {link: http, path: /b, tags: {t: {at: t, type: float}}}
  vav: {link: hvac, instance: 1, address: 127.0.0.1, network: 5, mac: 1, tags: {t: {at: "AI:1"}}}
  room: {link: hvac, instance: 2, tags: {t: {at: "AI:1", cov: true}}}
  ahu: {link: hvac, instance: 3, tags: {t: {at: "AI:1"}}}
"""


def run_plan(folder, *options):
    (folder / "gateway.yaml").write_text(SITE)
    (folder / "community").write_text("public")
    (folder / "community").chmod(0o600)
    arguments = [str(folder), "--answer-time", "400ms", *options]
    return CliRunner().invoke(plan, arguments, catch_exceptions=False).stdout


def test_each_polling_driver_has_a_load(tmp_path):
    lines = json.loads(run_plan(tmp_path, "--json"))["lines"]
    assert {(line["link"], line["line"]): line["busy"] for line in lines} == {
        ("s7", "connection"): 0.8,
        ("logix", "connection"): 0.4,
        ("snmp", "agent"): 0.4,
        ("http", "server"): 0.4,  # two requests in parallel
        ("hvac", "network 5"): pytest.approx(0.445, abs=0.005),
        ("hvac", "busiest device, ahu"): 0.4,
    }


def test_an_overloaded_line_gets_a_warning_with_a_period_that_fits(tmp_path):
    text = " ".join(run_plan(tmp_path).split())
    assert text.count("scans will be late") == 1
    assert "s7 (connection) is 80% busy" in text
    assert "such as every 1.2 s" in text
    assert "on one MS/TP line" in text


def test_a_device_with_a_replaced_map_is_named(tmp_path):
    maps = {"old": "siemens-pac2200", "new": "siemens-pac2200-full"}
    devices = {name: {"host": f"{name}.invalid", "unit": 1, "use": use} for name, use in maps.items()}
    site = {"version": 1, "gateway": {"name": "gw1"}, "devices": devices}
    (tmp_path / "gateway.yaml").write_text(json.dumps(site))
    printed = CliRunner().invoke(plan, [str(tmp_path)], catch_exceptions=False).stdout
    assert "map siemens-pac2200 of old: siemens-pac2200-full" in printed
    assert printed.count("corrects or extends") == 1
