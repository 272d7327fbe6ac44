"""Benchmark: the bytes needed to synchronise a shadow after an outage, compared with a CRDT that keeps every
change.
"""

from __future__ import annotations

import json
import random
import shutil
import subprocess
from pathlib import Path
from typing import Final

from bench.harness.rows import Figures, Plan
from gateway.core.crdt.replica import State
from gateway.features.shadows.messages import encode_update
from gateway.features.shadows.other_side import PeerSync, SavedSide

CHANGES: Final = 1_000
PATHS: Final = 50
PEERS: Final = Path(__file__).parents[2] / ".venv-peers" / "bin" / "python"
_PYCRDT: Final = """
import json, sys
from pycrdt import Doc, Map
here, there = Doc(), Doc()
shadow = here.get("shadow", type=Map)
paths, changes = json.load(sys.stdin)
for path in paths:
    shadow[path] = 0.0
there.apply_update(here.get_update())
for path, value in changes:
    shadow[path] = value
update = here.get_update(there.get_state())
there.apply_update(update)
print(json.dumps([len(update), there.get("shadow", type=Map).to_py()]))
"""


def measure_sync_bytes(plan: Plan) -> Figures:  # noqa: ARG001 - needs no time window
    """Measure the bytes for the shadow and for pycrdt, and their ratio."""
    figures = Figures(row="shadows")
    rng = random.Random(20)
    paths = [f"reported/tag-{number}" for number in range(PATHS)]
    changes = [(rng.choice(paths), round(rng.random() * 100, 1)) for _ in range(CHANGES)]
    own_bytes, values = _measure_shadow_sync(paths, changes)
    figures.wrong = sum([values[path] != value for path, value in dict(changes).items()])
    figures.lines.append(f"{CHANGES} changes of {PATHS} paths: {own_bytes} bytes")
    if PEERS.exists() and shutil.which(PEERS) is not None:
        done = subprocess.run(
            [PEERS, "-c", _PYCRDT],
            input=json.dumps([paths, changes]),
            capture_output=True,
            text=True,
            check=True,
        )
        peer_bytes, peer_values = json.loads(done.stdout)
        figures.wrong += peer_values != values
        figures.extra["pycrdt x"] = own_bytes / peer_bytes
        figures.lines[-1] += f", pycrdt: {peer_bytes}"
    return figures


def _measure_shadow_sync(paths: list[str], changes: list[tuple[str, float]]) -> tuple[int, dict[str, float]]:
    """Synchronise two shadows after `changes`.

    Return the bytes of all messages, including replies, and the final values.
    """
    sides = [PeerSync(SavedSide(State(site=site)), new_site=str) for site in ("gw-1/9f2c1b", "cloud-4a11e0")]
    gateway, cloud = sides
    now_ms = 1_766_500_000_000
    gateway.replica.write(dict.fromkeys(paths, 0.0), now_ms)
    _exchange_messages(gateway, cloud)
    for path, value in changes:
        now_ms += 1_000
        gateway.replica.write({path: value}, now_ms)
    size_bytes = _exchange_messages(gateway, cloud)
    return size_bytes, {path: cloud.replica.changes(path)[-1].value for path in paths}


def _exchange_messages(gateway: PeerSync, cloud: PeerSync) -> int:
    size_bytes = 0
    while True:
        messages = [side.next_update() for side in (gateway, cloud)]
        if not any(messages):
            return size_bytes
        for message, sender, other in zip(messages, (gateway, cloud), (cloud, gateway), strict=True):
            if message is not None:
                size_bytes += len(encode_update(message))
                sender.sent(message)
                other.receive(message)
