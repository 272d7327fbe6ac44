"""The README is accurate: its configuration is valid, its payload is what is sent, and its paths exist."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from gateway.cli.main import cli
from gateway.config.load import check
from gateway.core.batch import Batch
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.costs import link_costs
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.rules import RuleCompiler, stream_name

ROOT = Path(__file__).parent.parent
README = (ROOT / "README.md").read_text()
PAGES = [
    *(ROOT / name for name in ("README.md", "CHANGELOG.md", "CONTRIBUTING.md")),
    *sorted(page for page in (ROOT / "docs").rglob("*.md") if page.parent.name != "development"),
    *sorted((ROOT / "drivers").glob("*/README.md")),
]


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", README, re.DOTALL | re.MULTILINE)


def test_example_configuration_is_valid_and_can_be_planned(tmp_path: Path) -> None:
    (text,) = blocks("yaml")
    (tmp_path / "gateway.yaml").write_text(text)
    report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())
    assert report.site is not None
    (link,) = link_costs(compile_site(report.site))
    assert link.requests_per_s > 0


def test_example_payload_matches_the_example_configuration(tmp_path: Path) -> None:
    (text,) = blocks("yaml")
    (tmp_path / "gateway.yaml").write_text(text)
    site = check(tmp_path, kinds()).site
    assert site is not None
    (layout,) = compile_site(site).layouts
    values = tuple(1482.5 if point.tag == "speed" else None for point in layout.points)
    batch = Batch(layout=layout, values=values, received_ns=1767225600123 * 10**6, epoch=1767225001, seq=4711)
    (route,) = RuleCompiler(site).routes(stream_name(site.publish[0]), layout)
    sent = dict(route.messages(batch, historical=False))
    (documented,) = blocks("json")
    assert json.loads(sent[b"plant/north/pump-07/speed"]) == json.loads(documented)


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for the headings of a page."""
    text = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    headings = re.findall(r"^#+ (.+)$", text, re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_link_targets_exist(page: Path) -> None:
    text = re.sub(r"^```.*?^```$", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)
    for target in re.findall(r"\]\(([^)\s]+)\)", text):
        if "://" not in target:
            name, _, anchor = target.partition("#")
            leads_to = (page.parent / name).resolve() if name else page
            assert leads_to.exists(), target
            assert not anchor or anchor in anchors(leads_to), target


def test_referenced_commands_exist() -> None:
    texts = [
        README,
        (ROOT / "docs/operate/operation.md").read_text(),
        (ROOT / "docs/reference/configuration.md").read_text(),
    ]
    named = {
        word for text in texts for word in re.findall(r"\bgateway (check|plan|run|watch|demo|schema)\b", text)
    }
    assert named
    assert named <= set(cli.commands)
    for script in re.findall(r"\bscript/\w+", README):
        assert (ROOT / script).exists(), script
