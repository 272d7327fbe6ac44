"""The driver in drivers.md and polling.md is short, and passes the conformance suite as printed."""

import re
import runpy
import sys
import tomllib

import pytest

from driver_conformance import applicable_laws
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from tests.conformance.virtual import check_in_virtual_time
from tests.support.plugins import install_drivers
from tests.support.source_files import ROOT

PAGES = "".join((ROOT / "docs/development" / name).read_text() for name in ("drivers.md", "polling.md"))
FILES = dict(re.findall(r"```\w+\n# (\w+\.\w+)\n(.*?)```", PAGES, re.DOTALL))


def test_driver_has_fewer_than_150_lines():
    assert len(FILES["meter.py"].splitlines()) < 150


@pytest.fixture
def package(tmp_path, monkeypatch):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    yield tmp_path
    for name in ("meter", "test_meter", "writable_meter"):
        sys.modules.pop(name, None)


def test_configuration_is_valid(package):
    (site := package / "site").mkdir()
    (package / "gateway.yaml").rename(site / "gateway.yaml")
    with install_drivers(meter="meter:PLUGIN"):
        assert list(load(site, kinds()).devices) == ["tank"]


@pytest.mark.integration
@pytest.mark.timeout(300)
def test_driver_passes_the_conformance_suite(package):
    entry_points = tomllib.loads(FILES["pyproject.toml"])["project"]["entry-points"]
    adapter = runpy.run_path(str(package / "test_meter.py"))["Meter"]
    laws = applicable_laws(package / "quality.yaml")
    assert len(laws) >= 10
    with install_drivers(**entry_points["edge_gateway.drivers"]):
        for law in laws:
            check_in_virtual_time(law, adapter)


@pytest.mark.integration
@pytest.mark.timeout(300)
def test_writable_driver_obeys_the_laws_for_writes(package):
    adapter = runpy.run_path(str(package / "test_writable_meter.py"))["WritableMeter"]
    with install_drivers(meter="writable_meter:PLUGIN"):
        for law in ("command-outcomes", "isolated-write", "scale-and-invalid"):
            check_in_virtual_time(law, adapter)
