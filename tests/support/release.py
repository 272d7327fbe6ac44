"""The source of an earlier release, for tests that run it or need the state that it writes."""

from __future__ import annotations

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from script.releases import Release
from tests.system.waiting import ROOT

STEP = "upgrade that gateway to 0.6.0 first, or stop all gateways and upgrade them together"


def unpack_release(folder: Path, commit: Release) -> Path:
    """Unpack the release into a new folder, and return it. Skip the test if the checkout lacks the commit."""
    command = ["git", "archive", commit, "gateway", "drivers", "translation_maps", "pyproject.toml"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this checkout lacks commit {commit}")
    folder.mkdir()
    subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    # Without its own metadata, the release would announce the installed version.
    version = tomllib.loads((folder / "pyproject.toml").read_text())["project"]["version"]
    (metadata := folder / "edge_gateway.egg-info").mkdir()
    (metadata / "PKG-INFO").write_text(f"Name: edge-gateway\nVersion: {version}\n")
    return folder


def release_prefix(folder: Path) -> tuple[str, ...]:
    """Return the command prefix that makes Python run the release unpacked in `folder`."""
    prefix = ("env", "--chdir", str(folder), f"PYTHONPATH={folder}")
    command = [*prefix, sys.executable, "-c", "import gateway; print(gateway.__file__)"]
    imported = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert imported.startswith(str(folder)), f"Python finds {imported} first"
    return prefix
