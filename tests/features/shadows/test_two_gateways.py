"""Two gateways that read one device and share its shadow in a cluster do not trigger each other endlessly."""

from __future__ import annotations

from gateway.core.crdt.replica import ReplicaUpdate, State
from gateway.core.point import Point, ValueType
from gateway.core.quality import GOOD
from gateway.features.shadows.messages import decode, encode_update
from gateway.features.shadows.other_side import PeerSync, SavedSide
from gateway.features.shadows.shadow import Shadow, SyncedTag

TAGS = {"sp": SyncedTag(point=Point(device="press", tag="sp", type=ValueType.FLOAT, writable=True))}


def shadow(site: str) -> Shadow:
    return Shadow("press", PeerSync(SavedSide(State(site=site)), new_site=str), TAGS)


def receive(receiver: Shadow, sender: Shadow) -> None:
    """Pass the sender's whole state to the receiver, as the cluster's store does."""
    update = decode(encode_update(sender.side.full_state()))
    assert isinstance(update, ReplicaUpdate)
    receiver.receive(update)


def test_different_readings_of_one_device_cause_no_update_loop() -> None:
    first, second = shadow("gw-1/a"), shadow("gw-2/b")
    first.store_reading("sp", 50.1, GOOD)
    second.store_reading("sp", 50.2, GOOD)
    now_ms, writes = 1_000, 0
    for _ in range(10):
        now_ms += 100
        writes += first.report({}, now_ms) + second.report({}, now_ms)
        receive(first, second)
        receive(second, first)
    assert writes == 2
    reported = {gateway.side.replica.changes("reported/sp")[-1].value for gateway in (first, second)}
    assert len(reported) == 1


def test_desired_value_propagates_to_the_other_gateway() -> None:
    first, second = shadow("gw-1/a"), shadow("gw-2/b")
    first.set_desired("sp", 70, 1_000)
    receive(second, first)
    desired = second.desired_value("sp")
    assert desired is not None
    assert desired.value == 70
    second.set_desired("sp", None, 2_000)
    receive(first, second)
    assert first.desired_value("sp") is None
