"""Site simulations are fully determined by their seed, so that a violation can be reproduced."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import zlib
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.cluster.storage.sites.campaign import TRIALS, prepare, try_sites
from tests.cluster.storage.sites.combinations import combination_for_seed
from tests.cluster.storage.sites.plant import LinkedSites

SEEDS = dict.fromkeys(TRIALS, range(2)) | {"agreement": range(4), "lag": [27]}  # four kinds of agreement
FEW_SEEDS = [  # all trials share one simulation
    pytest.param(trial, seeds, marks=() if trial == "combinations" else pytest.mark.long)
    for trial, seeds in SEEDS.items()
]
MORE_SEEDS = [pytest.param(trial, range(8), marks=pytest.mark.long) for trial in TRIALS if trial != "lag"]


def traffic(trial: str, seed: int) -> tuple[int, int]:
    """Return the number of messages sent, and a checksum of their times, senders and recipients."""
    travel, left = LinkedSites.travel, []

    async def recording_travel(self, sender, to):
        left.append((asyncio.get_running_loop().time(), sender, to))
        await travel(self, sender, to)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(LinkedSites, "travel", recording_travel)
        assert try_sites(seed, trial=trial) is None
    is_local = trial == "combinations" and combination_for_seed(seed).rule.startswith("site_only")
    assert left or is_local
    return len(left), zlib.crc32(repr(left).encode())


@pytest.mark.integration
@pytest.mark.parametrize(("trial", "seeds"), [*FEW_SEEDS, *MORE_SEEDS])
def test_runs_are_identical_under_different_hash_seeds(trial: str, seeds: Sequence[int]) -> None:
    first, second = [
        subprocess.run(
            [sys.executable, "-m", __name__, trial, *map(str, seeds)],
            cwd=Path(__file__).parents[4],
            env={"PYTHONHASHSEED": order},
            stdout=subprocess.PIPE,
            text=True,
            check=True,
        ).stdout.splitlines()
        for order in ("1", "2")
    ]
    assert len(first) == len(seeds)
    assert first == second


if __name__ == "__main__":
    prepare()
    for seed in map(int, sys.argv[2:]):
        print(traffic(sys.argv[1], seed))
