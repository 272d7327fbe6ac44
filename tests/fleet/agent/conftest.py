from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.fleet.agent.support import WebServer
from tests.fleet.repositories import SignedRepository


@pytest.fixture
def repository(tmp_path: Path) -> SignedRepository:
    return SignedRepository(tmp_path / "repository")


@pytest.fixture
def server(repository: SignedRepository) -> Iterator[WebServer]:
    with WebServer(repository.folder) as running:
        yield running
