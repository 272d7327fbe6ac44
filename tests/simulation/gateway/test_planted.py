"""The search for planted faults."""

from __future__ import annotations

import pytest

from tests.simulation.gateway.campaign import main
from tests.simulation.gateway.planted import load_faults
from tests.simulation.gateway.story import Story

pytestmark = pytest.mark.simulation


def test_each_planted_fault_applies_to_the_current_source():
    for fault in load_faults().values():
        for file, source in fault.sources().items():
            compile(source, file, "exec")


@pytest.mark.slow
def test_a_fault_is_found_only_by_a_story_that_passes_without_it(tmp_path, capsys):
    harmless, always_failing, revealing = (
        ("wait 1",),
        ("station no_such_step",),
        ("station goes hangup", "wait 2"),
    )
    paths = []
    for seed, steps in enumerate([harmless, always_failing, revealing]):
        paths.append(tmp_path / f"{seed}.yaml")
        paths[-1].write_text(str(Story(seed, {"station": {}, "cloud": {}}, steps)))
    assert (
        main(["--planted", "reconnect-without-backoff", "traceback-at-stop", "--story", *map(str, paths)])
        == 1
    )
    skipped, *results = capsys.readouterr().out.splitlines()
    assert skipped.startswith("seed 1 also fails without a planted fault")
    assert results == [
        "reconnect-without-backoff: seed 2, story 3: no backoff for station",
        "traceback-at-stop: not found in 0 stories",
        "simulate: gateway, 1 of 2 planted faults found",
    ]
