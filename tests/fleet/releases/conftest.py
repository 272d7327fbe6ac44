from __future__ import annotations

import re
import sys
from pathlib import Path

import pytest

from gateway.fleet.content import tree
from gateway.fleet.releases import releases
from tests.fleet.releases.packages import SERIES
from tests.fleet.releases.programs import Programs


@pytest.fixture
def system_python(monkeypatch: pytest.MonkeyPatch) -> None:
    """Link releases to the tests' interpreter, whose version the system may not have."""
    folder = f"{sys.base_prefix}/bin"
    monkeypatch.setattr(releases, "_SYSTEM_BIN", folder)
    monkeypatch.setattr(tree, "_SYSTEM_INTERPRETER", re.compile(re.escape(f"{folder}/python{SERIES}")))


@pytest.fixture
def programs(tmp_path: Path, system_python: None) -> Programs:
    return Programs(tmp_path)
