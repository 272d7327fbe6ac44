"""Up to f members lie, all the time; clients must never see two truths, and get answers in the end."""

from __future__ import annotations

from tests.seeds import seeds
from tests.simulation.doubting import run_seed


@seeds(2, of=60)
def test_honest_members_agree_whatever_the_others_say(seed: int) -> None:
    run_seed(seed)


def run_seeds(first: int) -> None:
    """The first one found it when this was written; whatever changes in the world moves that a little."""
    for seed in range(first, first + 5):
        run_seed(seed)
