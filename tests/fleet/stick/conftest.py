import pytest

from tests.fleet.repositories import SignedRepository
from tests.fleet.stick.sticks import OfflineGateway


@pytest.fixture
def repository(tmp_path):
    return SignedRepository(tmp_path / "repository")


@pytest.fixture
def gateway(tmp_path, repository):
    return OfflineGateway(tmp_path / "state", repository)


@pytest.fixture
def stick(tmp_path):
    (tmp_path / "stick").mkdir()
    return tmp_path / "stick"
