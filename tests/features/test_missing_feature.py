"""The gateway runs with one or all folders of `gateway/features` removed, and reports what is missing."""

import os
import subprocess
import sys

import pytest

from gateway.console.page_list import all_parts
from tests.console.console_process import start_site
from tests.support.dead_port import dead_port
from tests.support.feature_packages import ROOT, project_without
from tests.system.conftest import background, plant
from tests.system.waiting import until

__all__ = ["background", "plant"]  # fixtures

pytestmark = pytest.mark.kills

NAMES = sorted(path.parent.name for path in ROOT.glob("gateway/features/*/feature.py"))
SECTIONS = {
    "alarms": {"alarms": {}},
    "forecasts": {"analyze": {}},
    "shadows": {"sync": []},
    "documents": {"documents": {}},
    "records": {
        "records": [{"name": "cycle", "trigger": "oven/sp", "match": "oven/sp"}],
        "uplinks": {"broker": {"kind": "mqtt", "url": f"mqtt://127.0.0.1:{dead_port()}"}},
        "publish": [{"match": "cycle/*", "uplink": "broker", "topic": "{device}"}],
    },
}
COMMANDS = {
    "alarms": "alarms",
    "backup": "backup",
    "demo": "demo",
    "documents": "documents",
    "explain": "explain",
    "forecasts": "forecast",
    "redundancy": "redundancy",
    "shadows": "shadow",
}


@pytest.mark.parametrize(
    "names",
    [
        pytest.param(NAMES, id="all"),
        *(
            pytest.param([name], id=name, marks=() if name == "alarms" else pytest.mark.long)
            for name in NAMES
        ),
    ],
)
def test_the_gateway_runs_without_a_feature(names, plant, tmp_path):
    project = project_without(tmp_path / "project", f"gateway/features/{names[0]}")
    for name in names[1:]:
        (project / "gateway/features" / name).unlink()
    sections = {key: value for name in names for key, value in SECTIONS.get(name, {}).items()}

    def run(*args):
        return subprocess.run(
            [sys.executable, "-P", "-m", "gateway", *args],
            env={**os.environ, "PYTHONPATH": str(project)},
            capture_output=True,
            text=True,
            check=False,
        )

    console = start_site(
        tmp_path / "site",
        plant,
        lambda config: config.update(sections),
        python_path=str(project),
    )
    gateway = console.gateway
    try:
        until(lambda: gateway.status()["points"]["good"], "values")
        assert gateway.get("/metrics").code == 200
        checked = run("check", str(gateway.config_dir))
        for name in names:
            missing = f"feature {name} is not installed"
            assert (missing in gateway.log) is (name in SECTIONS)
            assert (missing in gateway.get("/healthz").body.decode()) is (name in SECTIONS)
            assert (missing in checked.stdout + checked.stderr) is (name in SECTIONS)
            assert name not in COMMANDS or missing in run(COMMANDS[name]).stderr
        assert run("--help").returncode == 0

        administrator = console.client("anna")
        assert administrator("GET", "openapi.json").code == 200
        own_pages = [
            page.path for page in all_parts().pages if page.show.__module__.startswith("gateway.console")
        ]
        for path in (*(path for path in own_pages if "{" not in path), "/tags/oven/sp"):
            page = administrator.page(path)
            assert (page.code, b"failed to show" in page.body) == (200, False), path
    finally:
        console.kill()
        gateway.kill()
    assert "Traceback" not in gateway.log + console.log
