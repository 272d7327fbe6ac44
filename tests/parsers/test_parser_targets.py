"""The fuzz targets keep working, and every `wire` package has one. Needs no atheris."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.parsers.entry import Entry, load, seeds_of, target_names
from tests.parsers.worker import OWN_PACKAGES, Run, read_totals

pytestmark = pytest.mark.slow

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize("name", target_names())
def test_seeds_are_accepted(name: str) -> None:
    """Even a documented error fails here: a seed that is rejected reaches little code."""
    for entry in load(name).ENTRIES:
        assert entry.seeds
        for seed in entry.seeds:
            entry.parse(seed)


def test_every_wire_package_has_a_target() -> None:
    covered = {path for name in target_names() for path in load(name).COVERS}
    wires = {
        str(path.relative_to(ROOT))
        for package in OWN_PACKAGES
        for path in (ROOT / package).rglob("wire*")
        if path.name in {"wire", "wire.py"}
    }
    assert wires - covered == set()
    assert [path for path in covered if not (ROOT / path).exists()] == []


def test_only_undocumented_errors_are_findings(tmp_path: Path) -> None:
    entries = [Entry(lambda data: 1 / int(data), [b"1", b"x", b"000", b"0", b"00"], (ValueError,))]
    for _ in range(2):
        run = Run(entries, tmp_path)
        for seed in seeds_of(entries):
            run.execute(seed)
        run.save_totals()
    (finding,) = tmp_path.glob("findings/*.input")
    assert (finding.name, finding.read_bytes()) == ("ZeroDivisionError-entry0.input", b"\x000")
    assert read_totals(tmp_path)["executions"] == 10


LIMITS = """
import signal, sys
from pathlib import Path
from tests.parsers import worker
from tests.parsers.entry import Entry

def spin(_):
    while True:
        pass

signal.signal(signal.SIGPROF, worker._interrupt)
worker.INPUT_MEMORY_MAX = 1 << 20
entries = [Entry(spin, []), Entry(lambda _: b"x" * (worker._peak_bytes() + (8 << 20)), [])]
run = worker.Run(entries, Path(sys.argv[1]))
run.execute(bytes([0]))
run.execute(bytes([1]))
"""


@pytest.mark.integration
def test_endless_loops_and_large_allocations_are_findings(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-c", LIMITS, str(tmp_path)], cwd=ROOT, check=True)
    findings = sorted(path.stem for path in tmp_path.glob("findings/*.input"))
    assert findings == ["LargeAllocation-entry1", "SlowInput-entry0"]
