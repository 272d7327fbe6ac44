"""A roll-out that was stopped or sent back is not exported to a stick without notice."""

from contextlib import closing

import pytest
from click.testing import CliRunner

from gateway.fleet.cli.group import fleet
from gateway.fleet.errors import FleetError
from tests.fleet.repositories import SignedRepository
from tests.fleet.server.servers import RunningServer


def test_export_refuses_what_the_fleet_server_holds_back(tmp_path, stick):
    repository = SignedRepository(tmp_path / "repository")
    repository.roll_out("maps", "meters", "1", {"meter.yaml": "tags: {}\n"})

    def export(state, *options):
        words = ["export", str(repository.folder), str(stick), "--state", str(state), *options]
        return CliRunner().invoke(fleet, words, catch_exceptions=False).output

    with closing(RunningServer(tmp_path, repository=repository)) as server:
        for action, words in (("stop", "is stopped"), ("return", "sent back")):
            server.ask(action, rollout="1", why="wrong scale")
            with pytest.raises(FleetError, match=rf"roll-out 1 \(maps meters 1\) .*{words} .*wrong scale"):
                export(server.locations.state)
        assert list(stick.iterdir()) == []
        assert "warning: roll-out 1 (maps meters 1)" in export(server.locations.state, "--force")
    assert "Not checked whether a roll-out was stopped" in export(tmp_path / "elsewhere")
