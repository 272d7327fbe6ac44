"""Resources that an earlier release sent to a FHIR server are updated after the upgrade, not duplicated."""

from __future__ import annotations

from pathlib import Path

import pytest

from script.releases import PREVIOUS_RELEASE, Release
from tests.support.release import unpack_release
from tests.system.hospital.colliding import CollidingGenerator
from tests.system.hospital.harness import PROGRAM, hospital
from tests.system.hospital.histories import STEPS, Generator
from tests.system.hospital.server import MemoryServer
from tests.system.process import Gateway


@pytest.mark.integration
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("commit", "generator_type", "histories"),
    [
        (PREVIOUS_RELEASE, CollidingGenerator, 1),
        pytest.param(PREVIOUS_RELEASE, CollidingGenerator, 2, marks=pytest.mark.long),
        pytest.param(Release.V0_2_0_FIRST, Generator, 12, marks=pytest.mark.long),
        pytest.param(Release.V0_2_0_SECOND, CollidingGenerator, 6, marks=pytest.mark.long),
        pytest.param(Release.V0_3_0, CollidingGenerator, 2, marks=pytest.mark.long),
    ],
)
@pytest.mark.never_repeated
def test_histories_continue_across_the_upgrade(
    tmp_path: Path, commit: Release, generator_type: type[Generator], histories: int
) -> None:
    release = unpack_release(tmp_path / "release", commit)
    server = MemoryServer()
    with hospital(tmp_path / "site", server) as site:
        current = site.gateway
        site.gateway = Gateway(current.folder, env={"PYTHONPATH": str(release)}, program=("-c", PROGRAM))
        site.start()
        started = []
        for seed in range(histories):
            generator = generator_type(seed)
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
