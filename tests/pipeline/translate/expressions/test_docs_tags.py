"""docs/connect/tags.md: its example compiles, and it names every function."""

from __future__ import annotations

import re
import textwrap
from pathlib import Path

from gateway.config.load import load
from gateway.core.expression_tokens import NAMES
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.expressions.expression import DETECTORS, FUNCTIONS
from gateway.pipeline.translate.units import QUANTITIES

TEXT = (Path(__file__).parents[4] / "docs/connect/tags.md").read_text()
SITE = """\
version: 1
gateway: {name: gw1}
links:
  plc: {driver: modbus, host: 10.0.0.11}
devices:
  p1:
    link: plc
    unit: 1
"""


def test_example_compiles(tmp_path: Path) -> None:
    [example] = [text for text in re.findall(r"```yaml\n(.*?)```", TEXT, re.DOTALL) if "expr:" in text]
    (tmp_path / "gateway.yaml").write_text(SITE + textwrap.indent(example, "    "))
    compiled = compile_site(load(tmp_path, kinds()))
    assert len(compiled.expressions.tags) == example.count("expr:") - 1
    assert set(compiled.expressions.writes) == {"p1/sp", "p1/area"}


def test_calculated_tags_example_compiles_in_dependency_order(tmp_path: Path) -> None:
    [example] = re.findall(r"```yaml plant\n(.*?)```", TEXT, re.DOTALL)
    head = SITE[: SITE.index("devices:")] + "scan: {slow: 10s}\n"
    (tmp_path / "gateway.yaml").write_text(head + example)
    plan = compile_site(load(tmp_path, kinds())).virtual
    order = [point.shown.point.name for point in plan.points]
    assert len(order) == example.count("expr:")
    assert order.index("feeder-1/power") < order.index("plant/power") < order.index("plant/energy")


def test_every_unit_is_listed() -> None:
    tables = (Path(__file__).parents[4] / "docs/reference/tag-tables.md").read_text()
    for quantity, units in QUANTITIES.items():
        assert f"| {quantity} | {' '.join(f'`{unit}`' for unit in units)} |" in tables


def test_every_name_and_function_is_explained() -> None:
    [functions] = re.findall(r"\| Functions \| `(.*?)` \|", TEXT)
    assert sorted(functions.split()) == sorted(FUNCTIONS.keys() - set(DETECTORS))
    for name in NAMES:
        assert f"| `{name}` |" in TEXT
