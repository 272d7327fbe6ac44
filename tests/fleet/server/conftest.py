from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from gateway.fleet.locations import Locations
from tests.fleet.server.servers import RunningServer


@pytest.fixture(autouse=True)
def no_crash(caplog: pytest.LogCaptureFixture) -> Iterator[None]:
    """Fail the test if an exception was logged.

    The server survives exceptions in callbacks and tasks, so only the log shows them.
    """
    yield
    records = [*caplog.get_records("call"), *caplog.records]
    assert [logging.Formatter().format(record) for record in records if record.exc_info] == []


@pytest.fixture
def server(tmp_path: Path) -> Iterator[RunningServer]:
    with closing(RunningServer(tmp_path)) as running:
        yield running


@pytest.fixture
def gateway(server: RunningServer) -> Locations:
    """The paired gateway pump-7 in the group `plants`."""
    return server.pair("pump-7")
