"""A roll-out that was stopped or rolled back is not exported to a stick without a warning."""

from contextlib import closing

import pytest
from click.testing import CliRunner

from gateway.fleet.cli.group import fleet
from gateway.fleet.errors import FleetError
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import RunningServer


def test_export_rejects_a_stopped_or_rolled_back_rollout(tmp_path, stick):
    repository = SignedRepository(tmp_path / "repository")
    repository.roll_out("maps", "meters", "1", {"meter.yaml": "tags: {}\n"})

    def export(state, *options):
        args = ["export", str(repository.folder), str(stick), "--state", str(state), *options]
        return CliRunner().invoke(fleet, args, catch_exceptions=False).output

    with closing(RunningServer(tmp_path, repository=repository)) as server:
        for action, message in (("stop", "is stopped"), ("return", "rolled back")):
            server.send_request(action, rollout="1", why="wrong scale")
            with pytest.raises(FleetError, match=rf"roll-out 1 \(maps meters 1\) .*{message} .*wrong scale"):
                export(server.locations.state)
        assert list(stick.iterdir()) == []
        assert "warning: roll-out 1 (maps meters 1)" in export(server.locations.state, "--force")
    assert "Could not check whether a roll-out was stopped" in export(tmp_path / "elsewhere")
