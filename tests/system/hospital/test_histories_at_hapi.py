"""The histories produce the same records on a third-party FHIR server."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.drivers.fhir.hapi_peer.engine import missing
from tests.system.hospital.hapi import hapi_server
from tests.system.hospital.harness import hospital
from tests.system.hospital.histories import STEPS, Generator, with_failures

SEEDS = 8


@pytest.mark.interop
@pytest.mark.long
@pytest.mark.timeout(1200)
@pytest.mark.never_repeated
def test_hapi_agrees_with_the_model(tmp_path: Path) -> None:
    if missing():
        pytest.skip(missing())
    with hapi_server(tmp_path) as server, hospital(tmp_path / "site", server) as site:
        site.start()
        for history in [*(Generator(seed).history(STEPS) for seed in range(SEEDS)), with_failures(SEEDS)]:
            mismatch = site.check(history)
            assert mismatch is None, str(mismatch)
