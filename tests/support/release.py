"""The source of an earlier release, for tests that run it or need the state that it writes."""

from __future__ import annotations

import fcntl
import hashlib
import os
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

import pytest

from script.releases import Release
from tests.system.waiting import ROOT

STEP = "upgrade that gateway to 0.6.0 first, or stop all gateways and upgrade them together"


def _shared_copy(archive: bytes) -> Path:
    """Return a folder with the archive's files. All tests and runs share it, and so its compiled modules."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "edge-gateway/releases"
    cache.mkdir(parents=True, exist_ok=True)
    copy = cache / hashlib.sha256(archive).hexdigest()[:16]
    with copy.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not copy.exists():
            unfinished = Path(tempfile.mkdtemp(dir=cache))
            subprocess.run(["tar", "-x", "-C", unfinished], input=archive, check=True)
            unfinished.rename(copy)
    return copy


def unpack_release(folder: Path, commit: Release) -> Path:
    """Return a new folder with the release. Skip the test if the checkout lacks the commit.

    A test may add to the folder, but must not change what is in it: those are links to a shared copy.
    """
    command = ["git", "archive", commit, "gateway", "drivers", "translation_maps", "pyproject.toml"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this checkout lacks commit {commit}")
    folder.mkdir()
    for path in _shared_copy(archive.stdout).iterdir():
        (folder / path.name).symlink_to(path)
    (folder / "sitecustomize.py").symlink_to(Path(__file__).with_name("missing_calls.py"))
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
