"""docs/connect/detectors.md: its example compiles, and it names every detector."""

import re
from pathlib import Path

from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.expressions.expression import DETECTORS

TEXT = (Path(__file__).parents[3] / "docs/connect/detectors.md").read_text()
SITE = """\
version: 1
gateway: {name: gw1}
links: {plc: {driver: modbus, host: 10.0.0.11}}
devices:
  tank: {link: plc, unit: 1, tags: {level: {at: "hr:0", type: uint16}}}
  feeder-1: {link: plc, unit: 2, tags: {power: {at: "hr:0", type: uint16}}}
  pump:
    link: plc
    unit: 3
    defaults: {type: uint16}
    tags: {current: {at: "hr:0"}, vibration: {at: "hr:1"}, flow: {at: "hr:2"}}
"""


def test_example_compiles_and_uses_every_detector(tmp_path):
    [example] = re.findall(r"```yaml plant\ndevices:\n(.*?)```", TEXT, re.DOTALL)
    (tmp_path / "gateway.yaml").write_text(SITE + example)
    plan = compile_site(load(tmp_path, kinds())).virtual
    assert {point.detector.function for point in plan.points} == set(DETECTORS)


def test_every_detector_is_explained():
    assert re.findall(r"^\| `(\w+)\(", TEXT, re.MULTILINE) == list(DETECTORS)
