"""Both ends of a topic: handshakes, responses, disconnects, lost disks, and Greengrass shadow-manager#98."""

from __future__ import annotations

import itertools

from gateway.core.crdt.replica import ReplicaUpdate, State
from gateway.features.shadows.messages import decode, encode_update
from gateway.features.shadows.other_side import PeerSync, SavedSide

_numbers = itertools.count(1)


def end(name: str, saved: SavedSide | None = None) -> PeerSync:
    return PeerSync(saved or SavedSide(State(site=name)), new_site=lambda: f"{name}-{next(_numbers)}")


def synchronise(*ends: PeerSync, lost: int = 0) -> int:
    """Exchange messages until both ends are idle, dropping the first `lost`. Return the number sent."""
    count = 0
    while True:
        updates = [side.next_update() for side in ends]
        if not any(updates):
            return count
        for side, other, update in zip(ends, reversed(ends), updates, strict=True):
            if update is not None:
                count += 1
                side.sent(update)
                if count > lost:
                    received = decode(encode_update(update))
                    assert isinstance(received, ReplicaUpdate)
                    other.receive(received)
        assert count < 100


def values(side: PeerSync) -> dict[str, object]:
    return {
        path: last.value for path in side.replica if not (last := side.replica.changes(path)[-1]).is_removed
    }


def test_both_ends_converge_and_then_stop_sending() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    cloud.replica.write({"desired/sp": 80}, 1_000)
    gateway.replica.write({"reported/sp": 78.5}, 1_001)
    assert synchronise(gateway, cloud) <= 8
    assert values(gateway) == values(cloud) == {"desired/sp": 80, "reported/sp": 78.5}
    assert gateway.next_update() is None
    assert cloud.next_update() is None


def test_only_newer_changes_are_sent() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    gateway.replica.write({f"reported/t{number}": number for number in range(100)}, 1_000)
    synchronise(gateway, cloud)
    gateway.replica.write({"reported/t7": 8}, 2_000)
    update = gateway.next_update()
    assert update is not None
    assert set(update.paths) == {"reported/t7"}


def test_lost_changes_are_resent_after_the_next_handshake() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    synchronise(gateway, cloud)
    gateway.replica.write({"reported/sp": 1}, 1_000)
    synchronise(gateway, cloud, lost=1)
    assert values(cloud) == {}
    cloud.on_connected()
    synchronise(gateway, cloud)
    assert values(cloud) == {"reported/sp": 1}


def test_many_paths_are_sent_in_parts_and_resume_after_a_disconnect() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    synchronise(gateway, cloud)
    for number in range(1_000):
        gateway.replica.write({f"reported/t{number}": number}, 1_000 + number)
    first = gateway.next_update()
    assert first is not None
    assert len(first.paths) == 200
    gateway.sent(first)
    cloud.receive(first)
    gateway.on_connected()  # reconnected
    rest = gateway.next_update()
    assert rest is not None
    assert not set(rest.paths) & set(first.paths)
    assert synchronise(gateway, cloud) <= 4 + 5  # parts and responses cross, but nothing is sent twice
    assert len(values(cloud)) == 1_000


def test_shadow_recreated_after_deletion_is_kept() -> None:
    """Greengrass deleted it again immediately, on both sides (shadow-manager#98)."""
    gateway, cloud = end("gw/1"), end("cloud")
    cloud.replica.write({"desired/sp": 80}, 1_000)
    synchronise(gateway, cloud)
    cloud.replica.write({}, 2_000, removed=["desired/sp"])
    synchronise(gateway, cloud)
    assert values(gateway) == {}
    cloud.replica.write({"desired/sp": 60}, 3_000)
    synchronise(gateway, cloud)
    assert values(gateway) == values(cloud) == {"desired/sp": 60}


def test_gateway_with_a_new_disk_recovers_the_desired_values() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    gateway.replica.write({"desired/sp": 70}, 1_000)
    synchronise(gateway, cloud)
    new = end("gw/2")
    synchronise(new, cloud)
    assert values(new) == {"desired/sp": 70}


def test_gateway_restored_from_an_old_disk_recovers_its_later_changes() -> None:
    gateway, cloud = end("gw/1"), end("cloud")
    gateway.replica.write({"reported/a": 1, "desired/a": 1}, 1_000)
    synchronise(gateway, cloud)
    copy = gateway.to_saved()
    gateway.replica.write({"reported/a": 2, "desired/b": 2}, 2_000)
    synchronise(gateway, cloud)
    restored = end("gw/1", copy)
    restored.replica.write({"reported/c": 3}, 3_000)
    synchronise(restored, cloud)
    expected = {"reported/a": 2, "desired/a": 1, "desired/b": 2, "reported/c": 3}
    assert values(restored) == values(cloud) == expected
    assert restored.replica.site != "gw/1"
