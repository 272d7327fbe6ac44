"""`/metrics` is valid Prometheus text, with conventional names and no tags in labels."""

from __future__ import annotations

import re

import msgspec
from prometheus_client.parser import text_string_to_metric_families

from gateway.api.metrics import Exposition, metric_families
from gateway.cluster.metrics import cluster_families
from gateway.pipeline.views.source import BudgetStatus, ClusterView, JournalStatus, MemberView
from tests.api.fake_source import FakeSource, plant_status
from tests.support.loaded_modules import assert_not_loaded, modules_loaded_by


def scrape(source: FakeSource) -> dict[tuple[str, tuple[tuple[str, str], ...]], float]:
    body, content_type = Exposition(source).write("")
    assert content_type.startswith("text/plain")
    return {
        (sample.name, tuple(sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(body.decode())
        for sample in family.samples
    }


def test_prometheus_library_is_not_loaded_before_a_scrape() -> None:
    loaded = modules_loaded_by("import gateway.runtime.runtime, gateway.api.host_routes")
    assert_not_loaded(["prometheus_client"], loaded)


def test_status_is_exposed_as_metrics() -> None:
    samples = scrape(FakeSource())
    assert samples["gateway_points", (("quality", "bad"),)] == 2
    assert samples["gateway_link_requests_total", (("link", "plc"),)] == 400
    assert samples["gateway_link_state", (("link", "plc"), ("state", "up"))] == 1
    assert samples["gateway_link_state", (("link", "plc"), ("state", "down"))] == 0
    assert samples["gateway_link_exceptions_total", (("code", "2"), ("link", "plc"))] == 5
    assert samples["gateway_link_utilisation_percent", (("link", "plc"),)] == 37.5
    assert samples["gateway_device_ok", (("device", "tank"), ("link", "plc"))] == 0
    assert samples["gateway_device_scans_total", (("device", "boiler"), ("link", "plc"))] == 210
    assert samples["gateway_uplink_backlog_batches", (("uplink", "local"),)] == 3
    assert samples["gateway_uplink_acknowledged_messages_total", (("uplink", "local"),)] == 4007
    assert samples["gateway_journal_size_bytes", ()] == 1_234_567
    assert samples["gateway_commands_total", (("outcome", "verified"),)] == 1
    assert samples["gateway_loop_lag_seconds", ()] == 0.002


def test_uplink_bandwidth_and_budget_metrics_are_exposed() -> None:
    source = FakeSource()
    (uplink,) = source.status_now.uplinks
    slow = msgspec.structs.replace(
        uplink,
        line="bad",
        line_bytes_per_s=2_500.0,
        need_bytes_per_s=4_100.0,
        spared_values_total=12,
        budget=BudgetStatus(used_bytes=5_000_000, limit_bytes=500_000_000, ends="2026-02-01T00:00:00Z"),
    )
    source.status_now = plant_status(uplinks=(uplink, msgspec.structs.replace(slow, name="cloud")))
    samples, of = scrape(source), ("uplink", "cloud")
    states = {
        state: samples["gateway_uplink_line_state", (("state", state), of)] for state in ("good", "bad")
    }
    assert states == {"good": 0, "bad": 1}
    assert samples["gateway_uplink_line_bytes_per_second", (of,)] == 2_500
    assert ("gateway_uplink_line_bytes_per_second", (("uplink", "local"),)) not in samples, "not measured yet"
    assert samples["gateway_uplink_need_bytes_per_second", (of,)] == 4_100
    assert samples["gateway_uplink_spared_values_total", (of,)] == 12
    assert samples["gateway_uplink_budget_used_bytes", (of,)] == 5_000_000


def test_values_are_read_at_scrape_time() -> None:
    source = FakeSource()
    exposition = Exposition(source)
    before, _ = exposition.write("")
    source.status_now = plant_status(uptime_s=1234.5)
    after, _ = exposition.write("")
    assert b"gateway_uptime_seconds 42.0" in before
    assert b"gateway_uptime_seconds 1234.5" in after


def test_openmetrics_is_served_on_request() -> None:
    body, content_type = Exposition(FakeSource()).write("application/openmetrics-text; version=1.0.0")
    assert content_type.startswith("application/openmetrics-text")
    assert body.endswith(b"# EOF\n")


def test_names_follow_conventions_and_no_tag_is_a_label() -> None:
    allowed = {
        "kind",
        "component",
        "gateway",
        "site",
        "version",
        "config_version",
        "code",
        "quality",
        "link",
        "device",
        "uplink",
        "state",
        "outcome",
    }
    families = list(metric_families(plant_status()))
    assert len({family.name for family in families}) == len(families)
    for family in families:
        assert re.fullmatch(r"gateway_[a-z0-9_]+", family.name), family.name
        assert (family.kind == "counter") == family.name.endswith("_total"), family.name
        assert family.help
        for sample in family.samples:
            assert {label for label, _ in sample.labels} <= allowed


def test_gateway_without_links_or_limits_can_be_scraped() -> None:
    source = FakeSource()
    source.status_now = plant_status(links=(), uplinks=(), journal=JournalStatus(state="off"))
    samples = scrape(source)
    assert ("gateway_journal_limit_bytes", ()) not in samples
    assert samples["gateway_journal_state", (("state", "off"),)] == 1


def test_label_values_are_escaped() -> None:
    source = FakeSource()
    link = msgspec.structs.replace(source.status_now.links[0], name='a"b\\c\nd', devices=())
    source.status_now = plant_status(links=(link,))
    assert scrape(source)["gateway_link_requests_total", (("link", 'a"b\\c\nd'),)] == 400


def test_cluster_metrics_exist_only_with_a_cluster() -> None:
    member = MemberView(number=1, address="10.0.0.1:7400", role="voter", is_connected=True)
    view = ClusterView(
        name="north",
        member=1,
        state="follower",
        leader=2,
        committed=9,
        applied=7,
        survives=1,
        members=(member,),
    )
    families = cluster_families(view)
    samples = {family.name: family.samples[0].value for family in families if family.samples}
    assert samples["gateway_cluster_up"] == samples["gateway_cluster_leader_known"] == 1
    assert samples["gateway_cluster_leader"] == 0
    assert samples["gateway_cluster_behind_entries"] == 2
    assert "gateway_cluster_up" not in {family.name for family in metric_families(plant_status())}
