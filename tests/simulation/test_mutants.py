"""Wrong members are noticed by what they say and by what clients see, and by nothing else."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cluster.consensus.laws import Broken
from tests.cluster.consensus.stage import run
from tests.simulation.campaign import run_seed
from tests.simulation.mutants import MUTANTS, Mutant
from tests.simulation.schedules import SCHEDULES

TRANSCRIPTS = Path(__file__).parents[1] / "cluster" / "consensus" / "transcripts"
SEEDS = 8  # tried for those that chance finds easily


@pytest.fixture(scope="module")
def caught(request: pytest.FixtureRequest) -> Iterator[list[str]]:
    """What caught each; told at the end."""
    lines: list[str] = []
    yield lines
    capture = request.config.pluginmanager.getplugin("capturemanager")
    with capture.global_and_fixture_disabled():
        print("", *lines, sep="\n")


def play(schedule: str | Callable[[], None]) -> None:
    if isinstance(schedule, str):
        run((TRANSCRIPTS / f"{schedule}.txt").read_text(), schedule)
    else:
        schedule()


def run_seeds() -> None:
    for seed in range(SEEDS):
        run_seed(seed)


@pytest.mark.parametrize("schedule", SCHEDULES, ids=lambda schedule: schedule.__name__)
def test_nothing_is_wrong_with_ours(schedule: Callable[[], None]) -> None:
    """Transcripts have a test of their own."""
    schedule()


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.patch.__name__)
def test_a_wrong_decision_is_noticed(
    mutant: Mutant, monkeypatch: pytest.MonkeyPatch, caught: list[str]
) -> None:
    mutant.patch(monkeypatch)
    with pytest.raises(Broken) as found:
        play(mutant.schedule)
    caught.append(f"{mutant.patch.__name__}: {found.value}")
    if mutant.is_found_by_chance:
        with pytest.raises(Broken) as found:
            run_seeds()
        caught.append(f"    and by chance: {found.value}")
