"""Byzantine scenarios match their transcripts, and each mutant fails its scenario."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.cluster.consensus.invariants import InvariantViolationError
from tests.cluster.consensus.pbft.pbft_group import PbftGroup
from tests.cluster.consensus.pbft.pbft_mutants import MUTANTS, Mutant
from tests.cluster.consensus.pbft.stories_of_pbft import STORIES, TRANSCRIPTS, render_transcript


@pytest.mark.parametrize("story", STORIES, ids=lambda story: story.__name__)
def test_scenario_matches_its_transcript(story: Callable[[], PbftGroup]) -> None:
    path = TRANSCRIPTS / f"{story.__name__.replace('_', '-')}.txt"
    assert render_transcript(story) == path.read_text(), (
        "run `python -m tests.cluster.consensus.pbft.stories_of_pbft` to update the transcripts"
    )


@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.patch.__name__)
def test_mutant_is_detected(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant.patch(monkeypatch)
    with pytest.raises(InvariantViolationError):
        mutant.story()
