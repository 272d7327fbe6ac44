"""Desired, reported and delta match AWS IoT: moto's shadow and the gateway's receive the same updates."""

from __future__ import annotations

import json
import random
import subprocess
from pathlib import Path
from typing import Any

import pytest

from gateway.core.crdt.replica import State
from gateway.core.point import Point, ValueType
from gateway.core.quality import GOOD
from gateway.features.shadows.messages import DesiredChange, decode
from gateway.features.shadows.other_side import PeerSync, SavedSide
from gateway.features.shadows.shadow import Shadow, SyncedTag
from tests.support.peers import require

PROGRAM = Path(__file__).parent / "peer" / "shadow.py"
TAGS = ("a", "b", "c", "d")


def updates(dice: random.Random) -> list[dict[str, dict[str, int | None]]]:
    """Return a random sequence of desired and reported updates."""
    history = []
    for _ in range(300):
        tags = dice.sample(TAGS, dice.randint(1, 3))
        if dice.random() < 0.5:
            history.append({"desired": {tag: dice.choice([1, 2, 3, None]) for tag in tags}})
        else:
            history.append({"reported": {tag: dice.choice([1, 2, 3]) for tag in tags}})
    return history


@pytest.mark.interop
def test_shadow_matches_aws_iot() -> None:
    history = updates(random.Random(7))
    lines = "".join(f"{json.dumps(update)}\n" for update in history)
    done = subprocess.run([require("moto"), PROGRAM], input=lines, capture_output=True, text=True, check=True)
    moto_states = [json.loads(line) for line in done.stdout.splitlines()]
    tags = {
        tag: SyncedTag(point=Point(device="d", tag=tag, type=ValueType.INT, writable=True)) for tag in TAGS
    }
    shadow = Shadow("d", PeerSync(SavedSide(State(site="gw/1")), new_site=str), tags)

    def device_has(tag: str, value: object) -> bool:
        return shadow.reading(tag) == (value, GOOD)

    for number, (update, expected) in enumerate(zip(history, moto_states, strict=True)):
        if "desired" in update:
            change = decode(json.dumps(update).encode())
            assert isinstance(change, DesiredChange)
            shadow.apply_desired_change(change, 1_000 + number, site="cloud")
        for tag, value in update.get("reported", {}).items():
            shadow.store_reading(tag, value, GOOD)
        actual: dict[str, Any] = {
            "desired": {tag: entry.value for tag, entry in shadow.desired()},
            "reported": {tag: reading[0] for tag in TAGS if (reading := shadow.reading(tag)) is not None},
            "delta": {difference.tag: difference.value for difference in shadow.differences(device_has)},
        }
        assert {part: section for part, section in actual.items() if section} == {
            part: section for part, section in expected.items() if section
        }
