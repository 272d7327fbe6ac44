"""The STATE of a primary host with Sparkplug 2.2."""

from __future__ import annotations

from gateway.kit.sparkplug.wire.node import EdgeNode, HostOffline, Ignored
from gateway.kit.sparkplug.wire.topics import Address
from tests.kit.sparkplug.wire.node_rig import LAYOUTS, NodeRig, S


def connected():
    rig = NodeRig()
    rig.node = EdgeNode(Address("north", "gw1"), primary_host="h1", layouts=LAYOUTS, host_version="2.2")
    rig.connect()
    return rig


def test_births_wait_for_online_and_offline_ends_the_session():
    rig = connected()
    assert rig.node.subscriptions()[-1] == "STATE/h1"
    assert rig.receive("STATE/h1", b"OFFLINE", retained=True) == []
    [event] = rig.receive("STATE/h1", b'{"online": true, "timestamp": 1}')
    assert isinstance(event, Ignored)
    assert not rig.node.births_due
    rig.receive("STATE/h1", b"ONLINE", retained=True)
    assert rig.node.births_due
    rig.publish_births()
    assert rig.receive("STATE/h1", b"OFFLINE") == [HostOffline()]


def test_each_online_is_a_new_session_of_the_host():
    rig, sessions = connected(), set()
    for _ in range(2):
        rig.connect()
        for _ in range(2):
            rig.receive("STATE/h1", b"ONLINE")
            assert rig.wait(S)
            rig.publish_births()
            sessions.add(rig.node.host_since)
    assert len(sessions) == 4
    rig.receive("STATE/h1", b"ONLINE")
    assert not rig.node.births_due  # at most one rebirth a second
