"""Desired, reported and delta as AWS IoT has them: moto's shadow beside ours, with the same updates."""

from __future__ import annotations

import json
import random
import subprocess
from pathlib import Path
from typing import Any

import pytest

from gateway.core.point import Point, ValueType
from gateway.core.quality import GOOD
from gateway.core.replica import State
from gateway.features.shadows.messages import DesiredChange, decode
from gateway.features.shadows.other_side import OtherSide, SavedSide
from gateway.features.shadows.shadow import Shadow, SyncedTag
from tests.peers import require

PROGRAM = Path(__file__).parent / "peer" / "shadow.py"
TAGS = ("a", "b", "c", "d")


def updates(dice: random.Random) -> list[dict[str, dict[str, int | None]]]:
    """What a cloud wants, and what a device then shows."""
    found = []
    for _ in range(300):
        tags = dice.sample(TAGS, dice.randint(1, 3))
        if dice.random() < 0.5:
            found.append({"desired": {tag: dice.choice([1, 2, 3, None]) for tag in tags}})
        else:
            found.append({"reported": {tag: dice.choice([1, 2, 3]) for tag in tags}})
    return found


@pytest.mark.interop
def test_shadow_is_that_of_aws_iot() -> None:
    history = updates(random.Random(7))
    lines = "".join(f"{json.dumps(one)}\n" for one in history)
    done = subprocess.run([require("moto"), PROGRAM], input=lines, capture_output=True, text=True, check=True)
    theirs = [json.loads(line) for line in done.stdout.splitlines()]
    tags = {
        tag: SyncedTag(point=Point(device="d", tag=tag, type=ValueType.INT, writable=True)) for tag in TAGS
    }
    ours = Shadow("d", OtherSide(SavedSide(State(site="gw/1")), new_site=str), tags)
    for number, (update, expected) in enumerate(zip(history, theirs, strict=True)):
        if "desired" in update:
            wish = decode(json.dumps(update).encode())
            assert isinstance(wish, DesiredChange)
            ours.desire(wish, 1_000 + number, site="cloud")
        for tag, value in update.get("reported", {}).items():
            ours.read(tag, value, GOOD)
        found: dict[str, Any] = {
            "desired": {tag: one.value for tag, one in ours.desired()},
            "reported": {tag: reading[0] for tag in TAGS if (reading := ours.reading(tag)) is not None},
            "delta": {one.tag: one.value for one in ours.differences()},
        }
        assert {part: own for part, own in found.items() if own} == {
            part: own for part, own in expected.items() if own
        }
