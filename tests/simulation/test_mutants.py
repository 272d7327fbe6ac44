"""Mutated members are detected from their messages and the client histories alone."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cluster.consensus.invariants import InvariantViolationError
from tests.cluster.consensus.stage import run
from tests.simulation.campaign import run_seed
from tests.simulation.mutants import MUTANTS, Mutant
from tests.simulation.schedules import SCHEDULES
from tests.support.seeds import sample

TRANSCRIPTS = Path(__file__).parents[1] / "cluster" / "consensus" / "transcripts"
SEEDS = 8  # number of seeds for mutants that random runs find easily


@pytest.fixture(scope="module")
def caught(request: pytest.FixtureRequest) -> Iterator[list[str]]:
    """Collect what detected each mutant, and print it at the end."""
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
def test_unmutated_members_pass_all_schedules(schedule: Callable[[], None]) -> None:
    """Transcripts have a test of their own."""
    schedule()


@pytest.mark.integration
@pytest.mark.parametrize("mutant", sample(MUTANTS, every=11), ids=lambda mutant: mutant.patch.__name__)
def test_a_wrong_decision_is_noticed(
    mutant: Mutant, monkeypatch: pytest.MonkeyPatch, caught: list[str]
) -> None:
    mutant.patch(monkeypatch)
    with pytest.raises(InvariantViolationError) as excinfo:
        play(mutant.schedule)
    caught.append(f"{mutant.patch.__name__}: {excinfo.value}")
    if mutant.is_found_by_chance:
        with pytest.raises(InvariantViolationError) as excinfo:
            run_seeds()
        caught.append(f"    and by chance: {excinfo.value}")
