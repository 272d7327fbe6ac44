"""A site without windowed tags does not load their modules, and windowed tags use little memory."""

from __future__ import annotations

import gc
import tracemalloc
from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.windows.engine import TimeWindows
from tests.support.loaded_modules import COMPILE_SITE, assert_not_loaded, modules_loaded_by

SITE = """
version: 1
gateway: {name: gw}
links: {plc: {driver: modbus, host: 127.0.0.1}}
devices: {pump: {link: plc, unit: 1, tags: {a: {at: "hr:0", type: uint16}, b: {expr: a * 2%s}}}}
"""


def loaded_modules(directory: Path, more: str) -> set[str]:
    (directory / "gateway.yaml").write_text(SITE % more)
    return modules_loaded_by(COMPILE_SITE, directory)


@pytest.mark.integration
def test_window_modules_are_loaded_only_if_used(tmp_path: Path) -> None:
    windows = [
        f"gateway.{package}.windows" for package in ("config.resolve", "pipeline", "pipeline.plan.calculated")
    ]
    assert_not_loaded(windows, loaded_modules(tmp_path, ""))
    assert loaded_modules(tmp_path, "}, c: {expr: max(a), every: 1h").issuperset(windows)


def test_devices_of_a_template_share_their_tag_definitions(tmp_path: Path) -> None:
    tags = 'a: {at: "hr:0", type: uint16}, high: {expr: max(a), every: 1h}, low: {expr: min(a), every: 1h}'
    (tmp_path / "gateway.yaml").write_text(
        f"version: 1\ngateway: {{name: gw}}\nlinks: {{plc: {{driver: modbus, host: 127.0.0.1}}}}\n"
        f"templates: {{pump: {{tags: {{{tags}}}}}}}\n"
        "devices: {p1: {link: plc, unit: 1, use: pump}, p2: {link: plc, unit: 2, use: pump}}\n"
    )
    plan = compile_site(load(tmp_path, kinds())).windows
    assert plan is not None
    first, second = plan.groups
    assert [source.device for source in (*first.sources, *second.sources)] == ["p1", "p2"]
    assert all(tag is other for tag, other in zip(first.tags, second.tags, strict=True))
    assert first.layout.index is second.layout.index


@pytest.mark.integration
@pytest.mark.own_process
def test_additional_devices_use_few_bytes_per_windowed_tag(tmp_path: Path) -> None:
    """A point alone would take 128 bytes, and the tag's configuration as much again."""
    registers, functions = range(40), ("mean", "min", "max", "count", "total")
    read = [f'      r{number}: {{at: "hr:{number}", type: uint16}}' for number in registers]
    over_time = [
        f"      {function}-{number}: {{expr: {function}(r{number}), every: 1h}}"
        for number in registers
        for function in functions
    ]

    def memory_used(devices: int, tags: list[str]) -> int:
        units = [f"  d{unit}: {{link: plc, unit: {unit}, use: unit}}" for unit in range(1, devices + 1)]
        lines = ["version: 1", "gateway: {name: gw}", "links: {plc: {driver: modbus, host: 127.0.0.1}}"]
        lines += ["templates:", "  unit:", "    tags:", *tags, "devices:", *units]
        (tmp_path / "gateway.yaml").write_text("\n".join(lines))
        tracemalloc.start()
        try:
            site = load(tmp_path, kinds())
            compiled = compile_site(site)
            compiled.site = site.without_text()
            del site
            image = Image(compiled.layouts)
            plan = compiled.windows
            windows = None if plan is None else TimeWindows(plan, wall_ns=0, monotonic_ns=0)
            gc.collect()
            assert len(image) == devices * len(tags), windows
            return tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()

    def typical(devices: int, tags: list[str]) -> int:
        """Return the median: one sample may include the growth of a table that the whole process shares."""
        return sorted(memory_used(devices, tags) for _ in range(3))[1]

    memory_used(1, read + over_time)  # warm-up for one-off imports and caches
    more = [typical(12, tags) - typical(2, tags) for tags in (read, read + over_time)]
    assert (more[1] - more[0]) / (10 * len(over_time)) < 60, more
