"""The README is accurate: its configuration is valid, its payload is what is sent, and its paths exist."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from drivers.kinds import SHIPPED_DRIVERS
from gateway.config.load import check
from gateway.core.batch import Batch
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.costs import link_costs
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.rules import RuleCompiler, stream_name
from tests.support.readme import README, demo_commands

ROOT = Path(__file__).parent.parent


with_example = pytest.mark.parametrize("name", ["README.md", "docs/start/tutorials/first-device.md"])


def blocks(name: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", (ROOT / name).read_text(), re.DOTALL | re.MULTILINE)


@with_example
def test_example_configuration_is_valid_and_can_be_planned(name: str, tmp_path: Path) -> None:
    (text,) = blocks(name, "yaml")
    (tmp_path / "gateway.yaml").write_text(text)
    report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())
    assert report.site is not None
    (link,) = link_costs(compile_site(report.site))
    assert link.requests_per_s > 0


@with_example
def test_example_payload_matches_the_example_configuration(name: str, tmp_path: Path) -> None:
    (text,) = blocks(name, "yaml")
    (tmp_path / "gateway.yaml").write_text(text)
    site = check(tmp_path, kinds()).site
    assert site is not None
    (layout,) = compile_site(site).layouts
    values = tuple(1482.5 if point.tag == "speed" else None for point in layout.points)
    batch = Batch(layout=layout, values=values, received_ns=1767225600123 * 10**6, epoch=1767225001, seq=4711)
    (route,) = RuleCompiler(site).routes(stream_name(site.publish[0]), layout)
    sent = dict(route.messages(batch, historical=False))
    (documented,) = blocks(name, "json")
    assert json.loads(sent[b"plant/north/pump-07/speed"]) == json.loads(documented)


def test_referenced_scripts_exist() -> None:
    """test_manual_commands.py checks the commands, in the README too."""
    for script in re.findall(r"\bscript/\w+", README):
        assert (ROOT / script).exists(), script


def test_each_demo_of_the_table_has_a_test_that_runs_it() -> None:
    """They are in test_demo_cluster.py and test_pair_operation.py. test_first_minutes.py runs the others."""
    assert demo_commands() == [
        "gateway cluster demo --algorithm raft",
        "gateway cluster demo --sites",
        "gateway redundancy demo",
    ]


def test_table_links_to_the_page_of_every_protocol() -> None:
    assert [name for name in SHIPPED_DRIVERS if f"(drivers/{name}/README.md)" not in README] == ["memory"]


def test_readme_is_short() -> None:
    assert len(README.splitlines()) < 130
