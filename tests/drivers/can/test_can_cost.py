"""A site without a CAN bus loads no CAN code, and a site with one loads only what it needs."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.loaded_modules import assert_not_loaded

PROGRAM = """
import json, sys, threading
from pathlib import Path
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
site = compile_site(load(Path(sys.argv[1]), kinds()))
drivers = [link.make_driver(sink=None, clock=SystemClock()) for link in site.links.values()]
names = [name for name in sys.modules if name.partition(".")[0] in ("can", "cantools", "j1939", "canopen")]
names += [name for name in sys.modules if name.startswith("drivers.can.")]
print(json.dumps([sorted(names), threading.active_count()]))
"""


def loaded_modules(folder: Path, site: str) -> tuple[set[str], int]:
    """Return the CAN modules that a gateway with this site imports, and its thread count."""
    (folder / "gateway.yaml").write_text(f"version: 1\ngateway: {{name: g}}\n{site}")
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM, str(folder / "gateway.yaml")],
        capture_output=True,
        text=True,
        check=True,
        cwd=Path(__file__).parents[3],
    )
    names, threads = json.loads(done.stdout)
    return set(names), threads


def test_a_site_without_can_imports_nothing_and_starts_no_thread(tmp_path: Path) -> None:
    device = '{link: p, unit: 1, tags: {t: {at: "hr:0", type: uint16}}}'
    names, threads = loaded_modules(
        tmp_path,
        f'links: {{p: {{driver: modbus, host: "10.0.0.1"}}}}\ndevices: {{d: {device}}}',
    )
    assert names <= {"drivers.can.plugin"}
    assert threads == 1


@pytest.mark.integration
def test_a_network_interface_needs_neither_python_can_nor_cantools(tmp_path: Path) -> None:
    (tmp_path / "a.dbc").write_text('BU_: A\nBO_ 1 A: 8 A\n SG_ S : 0|8@1+ (1,0) [0|0] "" Vector__XXX\n')
    link = "links: {b: {driver: can, channel: can0, database: a.dbc}}"
    names, threads = loaded_modules(
        tmp_path, f"{link}\ndevices: {{d: {{link: b, tags: {{t: {{at: A.S}}}}}}}}"
    )
    assert "drivers.can.driver" in names
    assert not {name for name in names if not name.startswith("drivers.")}
    assert_not_loaded(["drivers.can.canopen.protocol", "drivers.can.tools"], names)
    assert threads == 1
