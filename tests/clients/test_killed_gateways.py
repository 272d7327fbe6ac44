"""The conformance cases against three gateways that are killed or frozen in turn."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.clients.failing_site import FailingCluster, round_counts, run_conformance
from tests.clients.sdk_rig import LANGUAGES, runner

# Long: test_conformance_faults.py has the single failures.
pytestmark = [pytest.mark.kills, pytest.mark.timeout(600), pytest.mark.long]


# In CI, Python runs the cases in test_conformance.py, and changes gateways in test_failures.py.
@pytest.mark.parametrize(
    "language",
    [pytest.param(each, marks=pytest.mark.long) if each == "python" else each for each in LANGUAGES],
)
@round_counts
def test_programs_are_unaffected_by_gateway_failures(
    failing_site: FailingCluster, language: str, rounds: int, tmp_path: Path
) -> None:
    run_conformance(failing_site, runner(language, tmp_path), tmp_path / "output", rounds=rounds)
