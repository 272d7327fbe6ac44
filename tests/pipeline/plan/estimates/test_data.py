"""The plan's estimate of data volume, for different configurations."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.costs import link_costs
from gateway.pipeline.plan.estimates.data_volume import (
    estimate_data_rates,
    monthly_bytes_by_uplink,
    packets_bytes,
)
from gateway.pipeline.plan.kinds import kinds
from tests.pipeline.plan.site_rig import config


def month(folder, *, share=1.0, **changes):
    compiled = compile_site(load(config(folder, **changes), kinds()))
    data = estimate_data_rates(compiled, link_costs(compiled), share=share)
    status, rule = data
    assert dict(monthly_bytes_by_uplink(data)) == {"broker": status.bytes_per_month + rule.bytes_per_month}
    return rule.bytes_per_month


def test_estimate_depends_on_scan_rate_change_share_and_rules(tmp_path):
    every_second = month(tmp_path)
    assert month(tmp_path, scan="10s") == pytest.approx(every_second / 10, rel=0.1)
    assert month(tmp_path, report={"min": "10s"}) == pytest.approx(every_second / 10, rel=0.1)
    assert month(tmp_path, share=0.1) < every_second * 0.6
    assert month(tmp_path, topic="plant/{device}/{tag}") > 2 * every_second


def test_headers_are_counted_for_each_packet():
    assert packets_bytes([100], is_tls=False) == pytest.approx(100 + 52 + 5 + 73, abs=1)
    assert packets_bytes([1_400] * 10, is_tls=False) == pytest.approx(14_000 + 520 + 50 + 73, abs=1)


def test_plan_warns_about_an_insufficient_budget(tmp_path):
    config(tmp_path)
    file = tmp_path / "gateway.yaml"
    text = file.read_text().replace('"url": ', '"budget": {"month": "5MB"}, "url": ')
    file.write_text(text)
    output = CliRunner().invoke(cli, ["plan", str(tmp_path)]).output
    assert "warning: uplink broker needs" in output
    assert "more than its budget of 5.0 MB" in output


def test_status_volume_scales_with_its_interval(tmp_path):
    def status_bytes(every):
        file = config(tmp_path) / "gateway.yaml"
        file.write_text(file.read_text().replace('"url": ', f'"status_every": "{every}", "url": '))
        compiled = compile_site(load(tmp_path, kinds()))
        return estimate_data_rates(compiled, link_costs(compiled), share=1.0)[0].bytes_per_month

    assert status_bytes("1m") == pytest.approx(23e6, rel=0.05)
    assert status_bytes("1h") == pytest.approx(status_bytes("1m") / 60)


@pytest.mark.parametrize(
    ("scan", "uplink", "pings_a_minute"),
    [
        ("1s", {}, 0),
        ("10s", {}, 18),
        ("1h", {}, 20),
        ("1s", {"qos": 0}, 20),
        ("1h", {"budget": {"month": "5MB"}}, 0),
    ],
)
def test_an_uplink_with_a_command_rule_pings_between_acknowledgements(tmp_path, scan, uplink, pings_a_minute):
    file = config(tmp_path, scan=scan) / "gateway.yaml"
    site = json.loads(file.read_text())
    site["uplinks"]["broker"] |= uplink
    next(iter(next(iter(site["devices"].values()))["tags"].values()))["write"] = {}
    file.write_text(json.dumps(site | {"commands": [{"uplink": "broker", "topic": "set"}]}))
    compiled = compile_site(load(tmp_path, kinds()))
    rates = estimate_data_rates(compiled, link_costs(compiled), share=1.0)
    bytes_per_s = sum(rate.bytes_per_s for rate in rates if rate.about == "pings")
    assert bytes_per_s * 60 == pytest.approx(160 * pings_a_minute, rel=0.01)
