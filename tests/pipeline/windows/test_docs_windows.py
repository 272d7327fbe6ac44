"""The examples in windows.md compile and behave as described, and the page names every function."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.core.aggregates.time_functions import FUNCTIONS
from gateway.core.batch import Batch
from gateway.core.quality import BAD, INVALID
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.flow.hub_rig import S
from tests.pipeline.plan.virtual_rig import ConfiguredHub

PAGES = Path(__file__).parents[3] / "docs/connect"
TEXT = (PAGES / "windows.md").read_text() + (PAGES / "counters.md").read_text()
HEAD = """\
version: 1
gateway: {name: gw1, time_zone: UTC}
scan: {minutely: 60s}
links: {plc: {driver: modbus, host: 10.0.0.11}}
"""
FEEDER = """\
  feeder-1: {link: plc, unit: 1, tags: {running: {at: "di:0"}}}
"""
READ = """\
      power:  {at: "hr:0", type: uint16}
      energy: {at: "hr:1", type: uint16}
      level:  {at: "hr:2", type: uint16}
      flow:   {at: "hr:3", type: uint16}
"""
PLC = """\
  plc:
    link: plc
    unit: 1
    defaults: {scan: minutely, type: uint16}
    tags:
      shift: {at: "di:0", type: bool}
      running: {at: "di:1", type: bool}
      parts: {at: "hr:0"}
      scrap: {at: "hr:1"}
"""


def example(name: str) -> str:
    [block] = re.findall(rf"```yaml {name}\n(.*?)```", TEXT, re.DOTALL)
    return str(block)


def compile_text(directory: Path, text: str) -> CompiledSite:
    (directory / "gateway.yaml").write_text(HEAD + text)
    return compile_site(load(directory, kinds()))


def test_examples_compile(tmp_path: Path) -> None:
    text = example("plant").replace("  plant:\n", "  plant:\n    link: plc\n    unit: 2\n") + READ + FEEDER
    windows = compile_text(tmp_path, text).windows
    assert windows is not None
    assert sum(len(group.tags) for group in windows.groups) == text.count("{expr:")
    windows = compile_text(tmp_path, example("late") + FEEDER).windows
    assert windows is not None
    assert windows.groups[0].late_ns == 7200 * S


def test_every_function_is_explained() -> None:
    for name in FUNCTIONS:
        assert re.search(rf"^\|.*`{name}[`(].*\|", TEXT, re.MULTILINE), name


class Press(ConfiguredHub):
    """The hub of the OEE example, with its clock at the start of a day."""

    def __init__(self, directory: Path) -> None:
        site = HEAD + example("oee") + PLC
        super().__init__(directory, site=site)
        assert self.compiled.windows is not None
        self.clock.now_ns = 86_400 * S
        self.hub.derived.replace_windows(
            TimeWindows(self.compiled.windows, wall_ns=86_400 * S, monotonic_ns=86_400 * S)
        )

    def read_press(self, *, is_shift: bool, is_running: bool, parts: int, scrap: int) -> None:
        readings = {"shift": is_shift, "running": is_running, "parts": parts, "scrap": scrap}
        for layout in self.compiled.layouts:
            if layout.device == "plc":
                values = tuple([readings[point.tag] for point in layout.points])
                now_ns = self.clock.now_ns
                self.hub.put(Batch(layout=layout, values=values, received_ns=now_ns, monotonic_ns=now_ns))


@pytest.mark.integration
def test_oee_of_a_day(tmp_path: Path) -> None:
    """Eight hours are planned and the press runs for six.

    It makes 576 of a possible 720 parts, and 36 are scrap.
    """
    press = Press(tmp_path)
    for minute in range(2 * 1440):
        shift = min(max(minute - 360, 0), 480)  # from 06:00 to 14:00 on the first day
        ran = min(shift, 360)
        press.read_press(
            is_shift=0 < shift < 480 or minute == 360,
            is_running=0 < shift < 360 or minute == 360,
            parts=ran * 576 // 360,
            scrap=ran * 36 // 360,
        )
        press.run_until(press.clock.now_ns + 60 * S)
        if minute == 1440:
            expected = {
                "availability": 0.75,
                "performance": 0.8,
                "quality": 0.9375,
                "oee": 0.75 * 0.8 * 0.9375,
            }
            for tag, value in expected.items():
                assert press.current(f"press/{tag}") == (pytest.approx(value), 0)
    assert press.current("press/oee") == (None, BAD | INVALID)
