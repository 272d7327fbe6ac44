"""Mutated Paxos and Zab members are detected from their messages and the client histories."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.core.errors import InvariantError
from tests.cluster.consensus.invariants import InvariantViolationError
from tests.cluster.consensus.stage import run
from tests.simulation.mutants import Mutant
from tests.simulation.mutants_of_paxos_and_zab import OF_PAXOS, OF_ZAB

TRANSCRIPTS = Path(__file__).parents[1] / "cluster" / "consensus" / "transcripts"


@pytest.mark.parametrize("mutant", [*OF_PAXOS, *OF_ZAB], ids=lambda mutant: mutant.patch.__name__)
def test_paxos_and_zab_mutants_are_detected(mutant: Mutant, monkeypatch: pytest.MonkeyPatch) -> None:
    mutant.patch(monkeypatch)
    assert isinstance(mutant.schedule, str)
    with pytest.raises(
        (InvariantViolationError, InvariantError)
    ) as excinfo:  # the latter if a member cannot read its log
        run((TRANSCRIPTS / f"{mutant.schedule}.txt").read_text(), mutant.schedule)
    print(f"{mutant.patch.__name__}: {excinfo.value}")
