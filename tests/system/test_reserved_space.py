"""A killed gateway leaves reserved space in its journal, for its tools and for earlier releases."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup.collect import Collected, _collect_tree
from gateway.features.demo.ports import free_port
from gateway.pipeline.journal.inspection import inspect_journal
from script.releases import PREVIOUS_RELEASE, Release
from tests.support.release import release_prefix, unpack_release
from tests.system.life_rig import new_plant, site
from tests.system.process import Gateway, dump_journal
from tests.system.waiting import Background, until

pytestmark = [pytest.mark.integration, pytest.mark.kills]


def records(gateway: Gateway) -> list[object]:
    return [(record.epoch, record.seq, record.batch.values) for record in dump_journal(gateway.state)]


@pytest.mark.parametrize("commit", [pytest.param(Release.V0_3_0, marks=pytest.mark.long), PREVIOUS_RELEASE])
def test_backups_and_rollbacks_ignore_reserved_space(
    commit: Release, tmp_path: Path, background: Background, make_gateway: Callable[..., Gateway]
) -> None:
    release = release_prefix(unpack_release(tmp_path / "release", commit))
    gateway = make_gateway(site({"plc": new_plant(background)}, free_port()))
    for is_killed in (True, False):
        gateway.start()
        gateway.await_good()
        until(lambda: gateway.status()["journal"]["commits_total"] > 20, "some commits")
        if is_killed:
            gateway.kill()
        else:
            gateway.stop()
        lanes = inspect_journal(gateway.state / "journal", RealFileSystem())
        assert not any(lane.damage or lane.torn for lane in lanes)
        used = sum(lane.size_bytes for lane in lanes)
        assert (
            sum(path.stat().st_size for path in gateway.state.glob("journal/*/*.log")) > used
        ) == is_killed
        with closing(Collected()) as backup:
            _collect_tree(backup, gateway.state / "journal", "journal")
            assert sum(file.size for file in backup.files if file.name.endswith(".log")) == used
        stored = records(gateway)
        assert stored

        gateway.start(*release)
        gateway.await_good()
        journal = gateway.status()["journal"]
        assert (journal["state"], journal["damaged_total"], journal["missing_records_total"]) == ("ok", 0, 0)
        gateway.stop()
        assert records(gateway)[: len(stored)] == stored
        assert "quarantined" not in gateway.log
        assert ("bytes truncated" in gateway.log) == (is_killed and commit == Release.V0_3_0)
