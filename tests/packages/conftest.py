"""Package files that are built once and shared by the tests."""

from __future__ import annotations

import fcntl
from pathlib import Path

import pytest

from tests.packages.building import build


@pytest.fixture(scope="session")
def python_files(tmp_path_factory: pytest.TempPathFactory, worker_id: str) -> Path:
    """The folder with the wheel, the sdist and their SBOM. The first worker that needs them builds them."""
    base = tmp_path_factory.getbasetemp()
    folder = (base if worker_id == "master" else base.parent) / "python-files"
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            build(tmp_path_factory.mktemp("python"), "--wheel").rename(folder)
    return folder
