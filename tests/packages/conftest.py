"""Package files that are built once and shared by the tests."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.packages.building import build


@pytest.fixture(scope="session")
def python_files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the wheel, the sdist and their SBOM."""
    return build(tmp_path_factory.mktemp("python"), "--wheel")
