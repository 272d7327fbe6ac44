"""A store that comes back from a gateway's backup cannot be taken for the one that it replaces."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.cluster.members import Members
from tests.kit.simulate.simulator import gateway as say

pytestmark = [pytest.mark.kills, pytest.mark.timeout(300)]


def use_backup(command, gateway, file, *options):
    done = say(
        command, str(file), "--config", str(gateway.config_dir), "--state", str(gateway.state), *options
    )
    assert done.returncode == 0, done.stderr
    assert "will repeat" not in done.stdout + done.stderr


@pytest.mark.parametrize(
    "algorithm", ["raft", *[pytest.param(name, marks=pytest.mark.long) for name in ("paxos", "zab")]]
)
def test_no_revision_is_used_twice(tmp_path: Path, algorithm: str) -> None:
    members = Members(tmp_path, 1, algorithm=algorithm)
    gateway, file, revisions = members.gateways[1], tmp_path / "backup", []

    def read():
        return json.loads(members.cluster(1, "get", "recipe", "--json"))

    try:
        members.start_all()
        assert "is done" in members.cluster(1, "put", "recipe", "saved")
        saved = read()
        use_backup("backup", gateway, file, "--with-secrets")
        for is_restored in (False, True, True):
            if is_restored:
                gateway.stop()
                use_backup("restore", gateway, file, "--force")
                members.launch(1)
                members.leader()
                assert read() == saved
            assert "is done" in members.cluster(1, "put", "recipe", "newer")
            revisions.append(read()["revision"])
        assert len(set(revisions)) == 3
        gateway.kill()
        members.launch(1)
        members.leader()
        assert read()["revision"] == revisions[-1]
    finally:
        members.stop()
