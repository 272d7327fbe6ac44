"""When run as root, a restore or factory reset never writes through the service user's symlinks."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest

from gateway.disk.state_directory import RESET_REQUEST, RESTORE_INTENT
from gateway.features.backup.archive import BackupError
from gateway.features.backup.as_delivered import factory_reset, finish_reset
from gateway.features.backup.root_writes import UNSAFE_LINK, make_link, open_file, pinned_path, real_path
from gateway.features.backup.staging import Staging
from gateway.features.backup.swap import Intent, Swap, finish_interrupted
from gateway.fleet.locations import Locations
from tests.disk.user_links import USER, link
from tests.features.backup.backup_rig import Machine

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(os.geteuid() != 0, reason="the rules apply only to root"),
]


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    machine = Machine(tmp_path / "machine")
    machine.write({"state/audit/old/b.jsonl": "audit"})
    for path in (machine.state, *machine.state.rglob("*")):
        os.chown(path, USER, USER)
    return machine


@pytest.fixture
def private(tmp_path: Path) -> Iterator[Path]:
    """Yield a root-owned directory, and check that it is unchanged after the test."""
    folder = tmp_path / "private"
    (folder / "journal").mkdir(parents=True)
    (folder / "file").write_text("of root")

    def snapshot() -> dict[Path, tuple[int, ...]]:
        stats = {path: path.lstat() for path in (folder, *folder.rglob("*"))}
        return {path: (s.st_uid, s.st_mode, s.st_size, s.st_ctime_ns) for path, s in stats.items()}

    before = snapshot()
    yield folder
    assert snapshot() == before


@pytest.mark.parametrize("name", ["lock", "restore.json.restoring", "audit.restoring", "journal.restoring"])
@pytest.mark.parametrize("target", [".", "file", "new"])
def test_symlink_in_place_of_a_working_file_is_not_followed(
    machine: Machine, private: Path, name: str, target: str
) -> None:
    file = machine.save()
    link(machine.state / name, private / target)
    if name == "lock":
        with pytest.raises(BackupError, match=f"state/lock: {UNSAFE_LINK}"):
            machine.restore(file)
    else:
        machine.restore(file)
        assert (machine.state / "lock").stat().st_uid == USER


@pytest.mark.parametrize("name", ["state", "config"])
def test_symlink_in_place_of_a_top_level_directory_is_rejected(
    machine: Machine, private: Path, name: str
) -> None:
    file = machine.save()
    (machine.base_dir / name).rename(machine.base_dir / "moved")
    link(machine.base_dir / name, private)
    with pytest.raises(BackupError, match=f"{name}: {UNSAFE_LINK}"):
        machine.restore(file)
    with pytest.raises((BackupError, PermissionError), match=UNSAFE_LINK):
        factory_reset(machine.config, machine.state)


@pytest.mark.parametrize("staged", ["audit", "audit/old", "journal"])
def test_staged_directory_replaced_by_a_symlink_is_rejected(
    machine: Machine, private: Path, staged: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    make: Callable[[Staging, str], None] = Staging._make_directory

    def make_and_replace(staging: Staging, name: str) -> None:
        make(staging, name)
        path = staging._layout.staging_path(name)
        if name.removeprefix("state/") == staged and not path.is_symlink():
            path.rename(machine.base_dir / "moved")
            link(path, private)

    file = machine.save()
    monkeypatch.setattr(Staging, "_make_directory", make_and_replace)
    with pytest.raises(BackupError, match=f"{UNSAFE_LINK}: nothing was changed"):
        machine.restore(file)


def test_pinned_path_is_unaffected_by_a_later_symlink(machine: Machine, private: Path) -> None:
    with pinned_path(machine.state / "audit/new") as alias:
        (machine.state / "audit").rename(machine.state / "moved")
        link(machine.state / "audit", private)
        alias.mkdir()
    assert (machine.state / "moved/new").is_dir()
    with pytest.raises(PermissionError, match=UNSAFE_LINK):
        open_file(machine.state / "audit/file", os.O_WRONLY | os.O_TRUNC)


def test_user_owned_restore_intent_runs_with_the_users_permissions(machine: Machine, private: Path) -> None:
    swap = Swap(place=str(private / "file"), aside=str(machine.state / "taken"), staged=None)
    (machine.state / RESTORE_INTENT).write_bytes(msgspec.json.encode(Intent(backup="b", swaps=(swap,))))
    os.chown(machine.state / RESTORE_INTENT, USER, USER)
    with pytest.raises(BackupError, match="Permission denied"):
        finish_interrupted(machine.state)


def test_reset_by_root_follows_only_trusted_symlinks(
    machine: Machine, private: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    base_dir = machine.base_dir
    locations = Locations(programs=base_dir / "opt", updates=base_dir / "updates", state=machine.state)
    monkeypatch.setattr(Locations, "from_state_dir", lambda _state: locations)
    monkeypatch.setattr(Locations, "is_installed", True)
    monkeypatch.setattr("gateway.features.backup.as_delivered.is_installed", lambda _state: True)
    monkeypatch.setattr("os.sync", lambda: None)
    machine.write({f"state/{RESET_REQUEST}": "", "disk/objects/ab/1": ""})
    link(machine.state / "fleet", private)
    link(machine.state / "storage-files", base_dir / "disk", owner=0)
    link(machine.state / "console-files", private)
    assert finish_reset(machine.config, machine.state) == [f"{machine.state}/console-files: {UNSAFE_LINK}"]
    (machine.state / "console-files").unlink()
    assert finish_reset(machine.config, machine.state) == []
    assert not any((base_dir / "disk").iterdir())


@pytest.mark.parametrize(("owner", "target"), [(0, "{}/disk"), (0, "../machine/disk"), (USER, "disk")])
def test_state_directory_may_be_a_safe_symlink_to_another_disk(
    machine: Machine, owner: int, target: str
) -> None:
    file = machine.save()
    machine.state.rename(machine.base_dir / "disk")
    link(machine.state, target.format(machine.base_dir), owner)
    (machine.state / "audit/old/b.jsonl").unlink()
    machine.restore(file)
    assert machine.state.is_symlink()
    assert (machine.base_dir / "disk/audit/old/b.jsonl").stat().st_uid == USER
    assert factory_reset(machine.config, machine.state) == []
    assert [path.name for path in (machine.base_dir / "disk").iterdir()] == ["lock"]


def test_untrusted_symlinks_and_loops_are_rejected(machine: Machine, private: Path) -> None:
    link(machine.state / "movable", "../../private", owner=0)
    make_link(machine.state / "copied", str(private), (USER, USER))
    link(machine.state / "chain", machine.state / "copied", owner=0)
    for name in ("movable", "copied", "chain"):
        with pytest.raises(PermissionError, match=UNSAFE_LINK):
            real_path(machine.state / name / "file")
    link(machine.state / "loop", "loop", owner=0)
    with pytest.raises(OSError, match="Too many levels"):
        real_path(machine.state / "loop")
