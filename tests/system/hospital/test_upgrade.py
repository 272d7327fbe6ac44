"""Resources that an earlier release sent to a FHIR server are updated after the upgrade, not duplicated."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.release import unpack_release
from tests.system.hospital.harness import hospital
from tests.system.hospital.histories import STEPS, Generator
from tests.system.hospital.server import MemoryServer
from tests.system.process import Gateway

HISTORIES = 12
# Fails if Python finds the installed gateway first.
PROGRAM = """
import os, gateway.cli.main as cli
assert cli.__file__.startswith(os.environ["PYTHONPATH"])
cli.main()
"""


@pytest.mark.integration
@pytest.mark.timeout(600)
def test_histories_continue_across_the_upgrade(tmp_path: Path) -> None:
    release = unpack_release(tmp_path / "release")
    server = MemoryServer()
    with hospital(tmp_path / "site", server) as site:
        current = site.gateway
        site.gateway = Gateway(current.folder, env={"PYTHONPATH": str(release)}, program=("-c", PROGRAM))
        site.start()
        started = []
        for seed in range(HISTORIES):
            generator = Generator(seed)
            site.start_history()
            mismatch = site.play(generator.before_upgrade(8))
            assert mismatch is None, f"seed {seed}, before the upgrade:\n{mismatch}"
            started.append((generator, site.records, server.resources))
        assert site.gateway.stop()[0] == 0

        site.gateway = current  # with the same configuration and state directory
        site.start()
        for seed, (generator, records, resources) in enumerate(started):
            site.records, server.resources = records, resources
            mismatch = site.play(generator.history(STEPS))
            assert mismatch is None, f"seed {seed}:\n{mismatch}"
