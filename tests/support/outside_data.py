"""Public third-party data in `../shared`, beside the checkout.

Without that folder, the tests that read it are skipped. With it, a missing file fails its test.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from tests.support.source_files import ROOT

SHARED: Final = ROOT.parent / "shared"
NO_DATA: Final = "../shared is missing: see 'Optional test data' in CONTRIBUTING.md"


def require_data(*paths: Path) -> None:
    """Skip the test if there is no `../shared`, and fail it if a path is missing or an empty folder."""
    if not SHARED.is_dir():
        pytest.skip(NO_DATA)
    for path in paths:
        if not (path.is_file() or any(path.glob("*"))):
            pytest.fail(f"../shared lacks {path.relative_to(SHARED)}", pytrace=False)


@pytest.hookimpl(tryfirst=True)  # before an empty list of parameters skips the test
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Require the paths of the mark `outside_data`."""
    for mark in item.iter_markers("outside_data"):
        require_data(*mark.args)
