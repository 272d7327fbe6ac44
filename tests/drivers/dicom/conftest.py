"""The fixture that runs a scenario in its own namespaces."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from tests.drivers.dicom.forked_namespace import ScenarioServer
from tests.drivers.dicom.namespace import run_in_namespace


@pytest.fixture(scope="module")
def scenario_server() -> Iterator[ScenarioServer]:
    with closing(ScenarioServer()) as server:
        yield server


@pytest.fixture
def run_scenario(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[..., None]:
    """Return a function that runs a scenario in the test's folder."""
    if request.config.getoption("--fork-commands") and not request.node.get_closest_marker("cold_start"):
        return partial(request.getfixturevalue("scenario_server").run, folder=tmp_path)
    return partial(run_in_namespace, folder=tmp_path)
