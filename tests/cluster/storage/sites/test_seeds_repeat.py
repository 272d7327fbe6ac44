"""A seed of the simulated sites decides everything, so that a violation can be looked at again."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import zlib
from pathlib import Path

import pytest

from tests.cluster.storage.sites.campaign import TRIALS, prepare, try_sites
from tests.cluster.storage.sites.plant import Plant

SEEDS = range(8)


def traffic(trial: str, seed: int) -> tuple[int, int]:
    """How many messages left, and a checksum of when, from where and to where."""
    travel, left = Plant.travel, []

    async def noted(self, sender, to):
        left.append((asyncio.get_running_loop().time(), sender, to))
        await travel(self, sender, to)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Plant, "travel", noted)
        assert try_sites(seed, trial=trial) is None
    assert left
    return len(left), zlib.crc32(repr(left).encode())


@pytest.mark.long
@pytest.mark.parametrize("trial", TRIALS)
def test_also_in_a_process_whose_sets_have_another_order(trial: str) -> None:
    first, second = [
        subprocess.run(
            [sys.executable, "-m", __name__, trial],
            cwd=Path(__file__).parents[4],
            env={"PYTHONHASHSEED": order},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        ).stdout.splitlines()
        for order in ("1", "2")
    ]
    assert len(first) == len(SEEDS)
    assert first == second


if __name__ == "__main__":
    prepare()
    for seed in SEEDS:
        print(traffic(sys.argv[1], seed))
