import pytest

from tests.uplink.sparkplug.wire.node_life import Life


@pytest.fixture
def alive() -> Life:
    life = Life()
    life.connect()
    life.be_born()
    return life
