"""Find members of a simulated cluster and create clients for them."""

from __future__ import annotations

from gateway.cluster.server.member import Member
from tests.simulation.doubting import DoubtingWorld
from tests.simulation.machine import MS, Machine
from tests.simulation.world import GROUP, World


def doubting(_: str) -> World:
    world = DoubtingWorld(1, nodes=4, liars=0)
    world.run(5000 * MS, until=world.leader)
    return world


def member_of(machine: Machine) -> Member:
    assert machine.node is not None
    return machine.node.members[GROUP]
