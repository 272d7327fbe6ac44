"""The driver in docs/development/drivers.md is short, and passes the conformance suite as printed."""

import re
import runpy
import sys
import tomllib

import pytest

from driver_conformance import applicable_laws
from tests.conformance.virtual import check_in_virtual_time
from tests.support.plugins import install_drivers
from tests.support.source_files import ROOT

PAGE = (ROOT / "docs/development/drivers.md").read_text()
FILES = dict(re.findall(r"```\w+\n# (\w+\.\w+)\n(.*?)```", PAGE, re.DOTALL))


def test_driver_has_fewer_than_150_lines():
    assert len(FILES["meter.py"].splitlines()) < 150


@pytest.mark.integration
@pytest.mark.timeout(300)
def test_driver_passes_the_conformance_suite(tmp_path, monkeypatch):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    entry_points = tomllib.loads(FILES["pyproject.toml"])["project"]["entry-points"]
    adapter = runpy.run_path(str(tmp_path / "test_meter.py"))["Meter"]
    laws = applicable_laws(tmp_path / "quality.yaml")
    assert len(laws) >= 10
    try:
        with install_drivers(**entry_points["edge_gateway.drivers"]):
            for law in laws:
                check_in_virtual_time(law, adapter)
    finally:
        sys.modules.pop("meter", None)
