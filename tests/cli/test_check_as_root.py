"""`gateway check` as root reads each file as the gateway's user."""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

USER = 12345
SITE = """\
version: 1
gateway: {name: gw}
uplinks:
  up: {kind: mqtt, url: "mqtt://127.0.0.1", username: gw, password_file: %s}
"""

pytestmark = [pytest.mark.integration, pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]


@pytest.fixture
def site() -> Iterator[Path]:
    """A directory that other users can enter, unlike `tmp_path`."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        folder.chmod(0o755)
        (folder / "state").mkdir()
        os.chown(folder / "state", USER, USER)
        (folder / "credentials").mkdir(0o700)
        for path in (folder / "password", folder / "credentials/password"):
            path.touch(0o600)
        yield folder


def check(site: Path, reference: str, *options: str) -> tuple[int, str]:
    (site / "gateway.yaml").write_text(SITE % reference)
    (site / "gateway.yaml").chmod(0o644)
    command = [sys.executable, "-m", "gateway.cli.main", "check", str(site), *options]
    done = subprocess.run(command, cwd=site, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout


def test_roots_file_is_an_error_until_the_remedy_is_applied(site: Path) -> None:
    code, output = check(site, "password", "--state", "state")
    assert code == 78
    [line] = [line for line in output.splitlines() if "the gateway's user cannot read" in line]
    assert line.startswith(f"{site}/gateway.yaml:4:")
    subprocess.run(line.partition("run: ")[2].removesuffix(")").replace("sudo ", ""), shell=True, check=True)
    assert check(site, "password", "--state", "state")[0] == 0


def test_credential_is_read_by_systemd_but_its_path_is_not(site: Path) -> None:
    assert check(site, "credential:password", "--state", "state")[0] == 0
    code, output = check(site, "credentials/password", "--state", "state")
    assert code == 78
    assert "write credential:password instead of the path" in output


def test_state_that_may_be_another_sites_gives_only_a_warning(site: Path) -> None:
    code, output = check(site, "password")
    assert code == 0
    assert "the gateway's user cannot read" in output
