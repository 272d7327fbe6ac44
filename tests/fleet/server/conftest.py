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
    """The server outlives an exception in a callback or a task, so only its log shows one."""
    yield
    records = [*caplog.get_records("call"), *caplog.records]
    assert [logging.Formatter().format(record) for record in records if record.exc_info] == []


@pytest.fixture
def server(tmp_path: Path) -> Iterator[RunningServer]:
    with closing(RunningServer(tmp_path)) as running:
        yield running


@pytest.fixture
def gateway(server: RunningServer) -> Locations:
    """pump-7 of the group plants."""
    return server.pair("pump-7")
