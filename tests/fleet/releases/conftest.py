from __future__ import annotations

from pathlib import Path

import pytest

from tests.fleet.releases.packages import SERIES
from tests.fleet.releases.programs import Programs


@pytest.fixture
def system_python() -> None:
    if not Path(f"/usr/bin/python{SERIES}").exists():
        pytest.skip(f"releases run on the system's Python, and there is no /usr/bin/python{SERIES}")


@pytest.fixture
def programs(tmp_path: Path, system_python: None) -> Programs:
    return Programs(tmp_path)
