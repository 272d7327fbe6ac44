"""Tests of the example shadow peer against the gateway's side, with random message loss."""

from __future__ import annotations

import random

from examples.shadow import Shadow
from gateway.core.crdt.replica import ReplicaUpdate, State
from gateway.features.shadows.messages import decode, encode_update
from gateway.features.shadows.other_side import PeerSync, SavedSide
from tests.support.seeds import seeds


class LossyConnection:
    """A lossy connection between the gateway and the example shadow."""

    def __init__(self, dice: random.Random) -> None:
        self.dice = dice
        self.now_ms = 1_000
        self.gateway = PeerSync(SavedSide(State(site="gw/1")), new_site=lambda: f"gw/{dice.random()}")
        self.cloud = Shadow("cloud", now_ms=lambda: self.now_ms)

    def from_gateway(self, *, is_lost: bool = False) -> bool:
        update = self.gateway.next_update()
        if update is None:
            return False
        self.gateway.sent(update)
        if not is_lost:
            self.cloud.hear(encode_update(update))
        return True

    def from_cloud(self, *, is_lost: bool = False) -> bool:
        message = self.cloud.next_message()
        if message is None:
            return False
        if not is_lost:
            update = decode(message.encode())
            assert isinstance(update, ReplicaUpdate)
            self.gateway.receive(update)
        return True

    def step(self) -> None:
        self.now_ms += self.dice.choice([0, 1, 500])
        roll, is_lost = self.dice.random(), self.dice.random() < 0.3
        name, value = self.dice.choice("abc"), self.dice.choice([1, 2.5, "x", None])
        if roll < 0.2:
            self.cloud.want({name: value})
        elif roll < 0.4:
            removed = [f"desired/{name}"] if value is None else []
            self.gateway.replica.write(
                {} if removed else {f"desired/{name}": value}, self.now_ms, removed=removed
            )
        elif roll < 0.7:
            self.from_gateway(is_lost=is_lost)
        else:
            self.from_cloud(is_lost=is_lost)


@seeds(100, of=1_000)
def test_both_sides_converge_after_any_message_loss(seed: int) -> None:
    line = LossyConnection(random.Random(seed))
    for _ in range(line.dice.choice([3, 30])):
        line.step()
    line.gateway.on_connected()
    line.cloud.greet()
    count = 0
    while line.from_gateway() | line.from_cloud():
        count += 1
        assert count < 20
    replica = line.gateway.replica
    last = {path: replica.changes(path)[-1] for path in replica}
    desired = {
        path.removeprefix("desired/"): change.value for path, change in last.items() if not change.is_removed
    }
    assert line.cloud.desired == desired


def test_state_survives_save_and_load(tmp_path) -> None:
    shadow = Shadow("cloud")
    shadow.want({"sp": 80})
    shadow.save(str(tmp_path / "press.json"))
    reloaded = Shadow.load(str(tmp_path / "press.json"))
    assert (reloaded.site, reloaded.desired, reloaded.has) == ("cloud", {"sp": 80}, shadow.has)
