"""Only a command run by root lets the installer skip a maintenance window."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from gateway.fleet.cli.agent import install_now
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.updates import window_waiver


@pytest.fixture
def locations(tmp_path: Path) -> Locations:
    locations = Locations.from_state_dir(tmp_path)
    locations.updates.mkdir()
    return locations


@pytest.mark.integration
@pytest.mark.skipif(os.geteuid() != 0, reason="only root can change an owner")
def test_a_waiver_of_another_user_does_not_count(locations: Locations) -> None:
    window_waiver.grant(locations, 3, 0)
    assert window_waiver.is_granted(locations, 3, 0)
    (file,) = locations.updates.iterdir()
    os.chown(file, 54321, 54321)
    assert not window_waiver.is_granted(locations, 3, 0)


def test_a_renamed_waiver_does_not_count(locations: Locations) -> None:
    window_waiver.grant(locations, 3, 0)
    (file,) = locations.updates.iterdir()
    file.rename(file.with_name(file.name.replace("3", "4")))
    assert not window_waiver.is_granted(locations, 4, 0)


def test_a_command_that_fails_leaves_no_waiver(locations: Locations) -> None:
    with pytest.raises(FleetError):
        install_now(locations.state, "3")
    assert not list(locations.updates.iterdir())
