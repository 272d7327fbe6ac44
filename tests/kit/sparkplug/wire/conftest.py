import pytest

from tests.kit.sparkplug.wire.node_rig import NodeRig


@pytest.fixture
def alive() -> NodeRig:
    life = NodeRig()
    life.connect()
    life.publish_births()
    return life
