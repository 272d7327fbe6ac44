"""Wrong Paxos and Zab members are noticed by what they say and by what clients see."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.errors import InvariantError
from tests.cluster.consensus.laws import Broken
from tests.cluster.consensus.stage import run
from tests.simulation.mutants import Mutant
from tests.simulation.mutants_of_paxos_and_zab import OF_PAXOS, OF_ZAB

TRANSCRIPTS = Path(__file__).parents[1] / "cluster" / "consensus" / "transcripts"


@pytest.mark.parametrize("mutant", [*OF_PAXOS, *OF_ZAB], ids=lambda mutant: mutant.patch.__name__)
def test_a_wrong_decision_is_noticed_here_too(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant.patch(monkeypatch)
    assert isinstance(mutant.schedule, str)
    with pytest.raises((Broken, InvariantError)) as found:  # the second where a member cannot read its log
        run((TRANSCRIPTS / f"{mutant.schedule}.txt").read_text(), mutant.schedule)
    print(f"{mutant.patch.__name__}: {found.value}")
