"""Stored dashboards survive a restart, a power cut, a full disk, a damaged file, and backup and restore."""

from __future__ import annotations

import itertools
from pathlib import Path

import pytest

from gateway.core.role import Role
from gateway.features.dashboards.model import Dashboard, Widget
from gateway.features.dashboards.store import FILE_BYTES_MAX, Folder
from tests.disk.faulty import Crash, FaultyFileSystem
from tests.features.backup.backup_rig import Box
from tests.features.dashboards.dashboard_rig import DOOR, HEAT, VIEW, DashboardRig
from tests.support.declared_limits import reaches


def test_dashboards_and_views_survive_a_restart_and_a_restore(tmp_path):
    old, new = Box(tmp_path / "old"), Box(tmp_path / "new")
    old.fill(batches=5)
    with DashboardRig(old.state) as rig:
        dashboard = rig.create("Halle Süd", HEAT, DOOR)
        view = rig.request("PUT /trend-views/Night", VIEW)[1]
    old.save(tmp_path / "backup", with_secrets=False)
    new.restore(tmp_path / "backup")
    for box in (old, new):
        with DashboardRig(box.state) as rig:
            assert rig.request("GET /dashboards")[1]["dashboards"] == [dashboard]
            assert rig.request("GET /trend-views")[1]["views"] == [view]


def test_a_power_cut_leaves_the_old_or_the_new_dashboard():
    old = Dashboard(name="Hall", widgets=())
    new = Dashboard(name="Hall", widgets=(Widget(kind="alarms"),))

    def surviving(disk):
        folders = [Folder(disk.after_crash(seed), Path("/d"), Dashboard) for seed in range(10)]
        listings = [folder.read() for folder in folders]
        assert all(len(listing.entries) == 1 and not listing.damaged for listing in listings)
        return {listing.entries[0].item for listing in listings}

    for step in itertools.count(1):
        disk = FaultyFileSystem()
        folder = Folder(disk, Path("/d"), Dashboard)
        file = folder.write(old).file
        disk.crash_at = len(disk.operations) + step
        try:
            folder.write(new, file)
        except Crash:
            assert surviving(disk) <= {old, new}
        else:
            break
    assert step > 3
    assert surviving(disk) == {new}


def test_a_full_disk_is_reported_and_keeps_the_dashboard(tmp_path):
    disk = FaultyFileSystem()
    with DashboardRig(tmp_path, disk=disk) as rig:
        rig.create("Hall", HEAT)
        disk.room = 10
        code, problem = rig.request("POST /dashboards/Hall/widgets", {"widgets": [DOOR]})
        assert code == 507
        assert problem["detail"].endswith("hall.json: cannot be written: No space left on device")
        assert rig.kinds("Hall") == ["value"]


@pytest.mark.parametrize(
    "content",
    [b"", b'{"name": "Hall", "wid', b"\0" * 99, b'{"name": "\xff"}', b"[" * 9999, b'{"name": "Hall"}'],
    ids=["empty", "truncated", "zeros", "not UTF-8", "nested", "incomplete"],
)
def test_a_damaged_file_is_reported_and_kept_and_affects_no_other(rig, content, caplog):
    rig.create("Hall", HEAT)
    rig.create("Yard", DOOR)
    file = rig.folder / "hall.json"
    file.write_bytes(content)
    code, problem = rig.request("GET /dashboards/Hall")
    assert code == 404
    assert f"{file} is damaged: " in problem["detail"]
    assert rig.kinds("Yard") == ["state"]
    rig.create("Hall", DOOR)
    assert file.read_bytes() == content
    assert [vars(record)["file"] for record in caplog.records] == [str(file)]


def test_a_file_that_is_edited_manually_takes_effect_and_gets_a_new_version(rig):
    version = rig.create("Hall", HEAT)["version"]
    assert rig.kinds("Hall") == ["value"]
    file = rig.folder / "hall.json"
    file.write_text(file.read_text().replace("value", "trend"))
    assert rig.kinds("Hall") == ["trend"]
    assert rig.request("PATCH /dashboards/Hall", {"version": version, "widgets": []})[0] == 409


def test_only_a_damaged_file_can_be_discarded(rig):
    rig.create("Hall", HEAT)
    (rig.folder / "second.json").write_bytes((rig.folder / "hall.json").read_bytes())
    assert rig.request("GET /dashboards")[1]["damaged"] == [
        {"file": "second.json", "reason": "hall.json already has the name Hall"}
    ]
    for file, code in {"hall.json": 404, "../dashboards/second.json": 404, "second.json": 204}.items():
        assert rig.request("DELETE /dashboards", damaged=file, role=Role.ENGINEER)[0] == code
    assert sorted(path.name for path in rig.folder.iterdir()) == ["hall.json", "second.json.damaged"]
    assert rig.request("GET /dashboards")[1]["problems"] == []
    assert rig.audited()[-1] == ("otto", "discard damaged dashboard", "second.json")


@reaches("gateway.features.dashboards.store.FILE_BYTES_MAX")
def test_an_oversized_file_counts_as_damaged(rig):
    rig.create("Hall")
    file = rig.folder / "hall.json"
    file.write_bytes(file.read_bytes().ljust(FILE_BYTES_MAX))
    assert rig.names() == ["Hall"]
    file.write_bytes(file.read_bytes() + b" ")
    [problem] = rig.request("GET /dashboards")[1]["problems"]
    assert problem.endswith(f"expected at most {FILE_BYTES_MAX}")
