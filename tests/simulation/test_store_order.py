"""PBFT members hash their snapshots, so they must order the keys as members of older releases do."""

from __future__ import annotations

import msgspec

from gateway.cluster.wire.commands import Put
from tests.simulation.member_clients import doubting, member_of
from tests.simulation.schedules import leading, send_request


def test_pbft_members_encode_keys_in_the_order_of_their_creation() -> None:
    world = doubting("")
    for key in (b"b", b"a"):
        send_request(world, Put(key, b"1"))
    assert list(msgspec.msgpack.decode(member_of(leading(world)).store.encode())[2]) == [b"b", b"a"]
