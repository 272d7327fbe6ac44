"""Follows "Add a feature" in the architecture page, with the example that it describes."""

import os
import re
import shlex
import subprocess
import sys
import tomllib
from pathlib import Path
from textwrap import dedent

import pytest
import yaml

from gateway.config.plugins.features import ENTRY_POINTS
from tests.console.console_process import config, start_site
from tests.support.feature_packages import write_metadata
from tests.system.conftest import background, plant
from tests.system.waiting import ROOT, until

__all__ = ["background", "plant"]  # fixtures

EXAMPLE = ROOT / "examples/feature-watchlist"
STEPS = (ROOT / "docs/development/architecture.md").read_text().split("## Add a feature")[1].split("\n## ")[0]
BLOCKS = {kind: dedent(text) for kind, text in re.findall(r"```(\w+)\n(.*?) *```", STEPS, re.DOTALL)}


def test_the_steps_describe_each_file_of_the_example():
    package = EXAMPLE / "watchlist"
    files = {
        path.relative_to(package).as_posix() for path in package.rglob("*") if path.suffix in {".py", ".html"}
    }
    assert set(re.findall(r"`([\w/]+\.(?:py|html))`", STEPS)) - {"gateway/shipped_features.py"} == files
    assert BLOCKS["python"] in (package / "feature.py").read_text()
    assert BLOCKS["toml"] in (EXAMPLE / "pyproject.toml").read_text()


@pytest.mark.kills
def test_the_example_adds_a_section_a_service_a_route_a_command_and_a_page(plant, tmp_path: Path):
    entry_points = tomllib.loads(BLOCKS["toml"])["project"]["entry-points"][ENTRY_POINTS]
    write_metadata(tmp_path / "installed", "edge_feature_watchlist", entry_points)
    path = os.pathsep.join(map(str, (ROOT, EXAMPLE, tmp_path / "installed")))
    section = yaml.safe_load(BLOCKS["yaml"])

    def run(*args):
        command = [sys.executable, "-P", "-m", "gateway", *args]
        environment = {**os.environ, "PYTHONPATH": path}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    console = start_site(tmp_path / "site", plant, lambda site: site.update(section), python_path=path)
    gateway = console.gateway
    try:
        until(lambda: gateway.get("/v1/watchlist").json[0]["quality"] == "good", "a value")
        typed, *printed = BLOCKS["console"].split("$ ")[-1].splitlines()
        result = run(*shlex.split(typed)[1:], "--url", "http://{}:{}".format(*gateway.http))
        assert result.stdout.splitlines() == printed, result.stderr

        viewer = console.client("vera")
        assert viewer("GET", "watchlist").json == gateway.get("/v1/watchlist").json
        assert "/api/v1/watchlist" in viewer("GET", "openapi.json").json["paths"]
        page = viewer.page("/watchlist").body.decode()
        assert 'aria-current="page">Watchlist</a>' in page
        assert ">oven/sp</a>" in page

        gateway.configure(config(plant) | {"watchlist": {"match": ["oven/nothing"]}})
        assert re.search(
            r"gateway\.yaml:\d+:\d+: .*oven/nothing", run("check", str(gateway.config_dir)).stdout
        )
        gateway.configure(config(plant))
        gateway.reload()
        assert gateway.get("/v1/watchlist").code == 404
    finally:
        console.kill()
        gateway.kill()
    assert "Traceback" not in gateway.log + console.log
