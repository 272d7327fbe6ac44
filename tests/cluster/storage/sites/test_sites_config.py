"""Validation of the `sites` section, with errors that name their line."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.cluster.settings.sites import GATHER_NS, TOGETHER_NS, OtherSite, SiteRule, SitesSection
from gateway.cluster.storage.sites.changes import recorder
from gateway.cluster.storage.sites.changes.sending import send_schedule
from gateway.cluster.storage.sites.plan import describe_sites
from gateway.config.load import check
from tests.config.kinds import kinds
from tests.config.loading import HEAD, errors, written

SITES = """cluster: {name: plant, member: 1, members: {1: "127.0.0.1:7400"}}
storage: {listen: "127.0.0.1:0"}
sites:
  ca: ca.pem
  cert: cert.pem
  key_file: key.pem
  others:
    south: {lines: {fibre: {addresses: ["10.2.0.11"], round_trip: 600ms, per_second: 250kB}}}
    west: {lines: {fibre: {addresses: ["10.3.0.11"]}}}
  rules:
"""


def faults(directory: Path, rule: str) -> list[str]:
    return config_errors(directory, f"    - {{match: 'a/*', at: [north, south], {rule}}}\n")


def config_errors(directory: Path, rules: str, sites: str = SITES) -> list[str]:
    for name in ("ca.pem", "cert.pem", "key.pem"):
        written(directory, "-", name)
        (directory / name).chmod(0o600)
    written(directory, f"{HEAD}{sites}{rules}")
    return errors(directory, check(directory, kinds()))


@pytest.mark.parametrize(
    ("rule", "fault"),
    [
        ("take_over: automatic, lead: north", "no `witness`, expected a site at a third location"),
        ("take_over: automatic, lead: north, witness: south", "south, which has the keys itself"),
        ("take_over: automatic, lead: north, witness: east", "the site east, expected"),
        ("take_over: automatic, witness: west", "automatic without `lead`"),
        ("lead: west", "west, expected one of north, south"),
        ("lead: north, all_or_none: true", "a leading site, expected no `lead`"),
        ("lead: north, rto: 1m", "`rto` with manual failover, expected take_over: automatic"),
        ("take_over: automatic, lead: north, witness: west, rto: 5s", "5s, expected at least 30s"),
        (
            "send_by: {label: kind, wait: [a], never: [b, a]}",
            "a, expected each value only once: it is also in `wait`",
        ),
        ("classify: {remote: key}", "no classes, expected `wait`, `later` or `never`"),
        ("classify: {wait: [a]}", "no classifier, expected `patterns`, `remote` or both"),
        ("classify: {wait: [a], never: [a], remote: key}", "it is also in `wait`"),
        ("classify: {wait: [a], patterns: [{class: b, key: x}]}", "the class b, which has no send mode"),
        ("classify: {wait: [a], patterns: [{class: a}]}", "a pattern without a condition"),
        ("classify: {wait: [a], patterns: [{class: a, content: '('}]}", "found an invalid pattern"),
        ("classify: {wait: [a], remote: key}, lead: north", "`classify` together with `lead`"),
        ("classify: {wait: [a], remote: key}, send_by_analyst: [wait]", "together with `classify`"),
        ("send_by: {label: kind}", "no values, expected `wait`, `later` or `never`"),
        (
            "send_by: {label: kind, never: [a]}, lead: north",
            "`send_by` together with `lead`, expected no `send_by`",
        ),
        (
            "send_by: {label: kind, never: [a]}, all_or_none: true",
            "`send_by` together with `all_or_none`, expected no `send_by`",
        ),
        (
            "rpo: 500ms",
            "500ms, expected at least 650ms, the time that changes take to reach south: 50ms to collect",
        ),
        ("rpo: 1m, burst: 20MB", "600ms for a round trip over fibre, 80s for the `burst`"),
        ("rpo: 1s, together: 'a/{name}/*'", "1s, expected at least 1650ms"),
        ("rpo: 1h, send: never", "`rpo` for keys that never leave their site"),
        ("always_at: [west], policies: [adaptive]", "west, expected one of north, south"),
        ("always_at: [south]", "expected policies: [adaptive]"),
        ("always_at: [south], policies: [adaptive], keep: 1d", "`always_at` together with `keep`"),
        ("always_at: [south], policies: [adaptive], send: wait", "`always_at` together with `send: wait`"),
        ("always_at: [south], policies: [adaptive], rpo: 1h", "one site, expected at least two"),
        ("send_by_analyst: [wait], lead: north", "`send_by_analyst` together with `lead`"),
        ("send_by_analyst: [never], send: wait", "never together with `send: wait`"),
    ],
)
def test_invalid_rule_is_rejected_with_its_line(tmp_path: Path, rule: str, fault: str) -> None:
    (error,) = faults(tmp_path, rule)
    assert error.startswith("gateway.yaml:13:")
    assert fault in error


def test_lead_with_a_witness_is_valid(tmp_path: Path) -> None:
    assert not faults(tmp_path, "take_over: automatic, lead: north, witness: west, rto: 1m")


def test_rpo_that_the_link_just_meets_is_valid(tmp_path: Path) -> None:
    assert not faults(tmp_path, "rpo: 80650ms, burst: 20MB")


def test_rpo_is_checked_against_the_fastest_link() -> None:
    slow, quick = ({"addresses": ["10.2.0.11"], "round_trip": time} for time in ("2s", "20ms"))
    rule = SiteRule(match="a/*", at=["north", "south"], rpo="1s")
    assert rule.rpo_problem("south", OtherSite(lines={"satellite": slow})) is not None
    assert rule.rpo_problem("south", OtherSite(lines={"satellite": slow, "fibre": quick})) is None


def test_configuration_uses_the_real_batching_delays() -> None:
    assert recorder.GATHER_S * 1e9 == GATHER_NS
    assert GATHER_NS + send_schedule.QUIET_MS * 1e6 == TOGETHER_NS


@pytest.mark.parametrize(
    ("rules", "fault"),
    [
        (["'a/*', at: [north], send: wait"], "wait for keys that may be stored only at north"),
        (["'a/*', at: []"], "at"),
        (["'a/*', at: [north, east]"], "the site east"),
        (
            ["a/b, at: [north]", "'a/*', at: [north, south], always_at: [south], policies: [adaptive]"],
            "the earlier rule a/b overlapping a/*",
        ),
    ],
)
def test_rules_with_impossible_placement_are_rejected(tmp_path: Path, rules: list[str], fault: str) -> None:
    (error,) = config_errors(tmp_path, "".join(f"    - {{match: {rule}}}\n" for rule in rules))
    assert error.startswith(f"gateway.yaml:{12 + len(rules)}:")
    assert fault in error


def test_cache_requires_a_permanent_copy_at_its_site(tmp_path: Path) -> None:
    rule = "    - {match: 'a/*', at: [north, south], always_at: [south], policies: [adaptive]}\n"
    assert not config_errors(tmp_path, rule)
    (error,) = config_errors(tmp_path, rule + "cache: {}\n")
    assert "a cache at a site that may evict its copy of a/*" in error


def test_commands_from_the_leading_site_need_the_embedded_store(tmp_path: Path) -> None:
    """With another engine, both sites would send commands to the device."""
    rule = "    - {match: 'a/*', at: [north, south], lead: north, commands: true}\n"
    assert not config_errors(tmp_path, rule)
    on_etcd = SITES.replace("storage: {", 'storage: {engine: etcd, etcd: {addresses: ["127.0.0.1"]}, ')
    (error,) = config_errors(tmp_path, rule, on_etcd)
    assert "`commands` at a site whose keys are stored in etcd, expected engine: embedded" in error


def test_plan_states_the_limits_of_two_sites() -> None:
    """In rancher/rancher#30352, the larger of two locations failed and the other one stalled."""
    rules = [
        {"match": "a/*", "at": ["north", "south"], "all_or_none": True},
        {"match": "b/*", "at": ["north", "south"], "lead": "north"},
        {"match": "c/*", "at": ["north", "south"]},
    ]
    lines = {"fibre": {"addresses": ["10.2.0.11"]}}
    section = SitesSection.model_validate(
        {"ca": "a", "cert": "b", "key_file": "c", "others": {"south": {"lines": lines}}, "rules": rules}
    )
    _, two, released, led = describe_sites(section, "north")
    assert two.startswith("two sites cannot distinguish a site failure from a network failure")
    assert released == "a/*: cannot be written while south does not respond"
    assert (
        led == "b/*: if north is lost, these keys cannot be written until an operator runs `gateway cluster "
        "take-over`"
    )
