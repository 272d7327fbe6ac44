"""Tests of backup and restore.

A backup is complete or rejected, a restore changes nothing until the backup is verified, and a crash leaves
either the old or the new state.
"""

from __future__ import annotations

import contextlib
import errno
import io
import itertools
import os
import shutil
import sqlite3
import stat
import subprocess
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import zstandard
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.disk.filesystem import RealFileSystem
from gateway.features.backup import archive, collect, swap
from gateway.features.backup.archive import ArchiveReader, ArchiveWriter, BackupError, BackupMetadata
from gateway.features.backup.restore import EPOCHS_SPARE, next_epoch, restore, verify
from gateway.features.backup.save import save
from tests.features.backup.backup_rig import CONFIG, NOW_NS, Box, open_journal, seqs, tree

pytestmark = pytest.mark.slow


class Crash(BaseException):
    """A simulated power cut."""


@pytest.fixture
def box(tmp_path: Path) -> Box:
    filled = Box(tmp_path / "a")
    filled.fill()
    return filled


@pytest.fixture
def other(tmp_path: Path) -> Box:
    return Box(tmp_path / "b")


@pytest.fixture
def file(box: Box, tmp_path: Path) -> Path:
    box.save(tmp_path / "gw.backup")
    return tmp_path / "gw.backup"


def test_restore_reproduces_the_saved_files(box: Box, other: Box, file: Path) -> None:
    done = other.restore(file)
    config, restored = tree(box.config), tree(other.config)
    for excluded in ("secrets/password", "both.pem", "from-windows.PFX", ".git/config"):
        del config[excluded]
    outside = [name for name in restored if name.startswith("outside/")]
    assert [Path(name).name for name in outside] == ["common.yaml"]
    assert {name: data for name, data in restored.items() if name not in outside} == config
    state, restored = tree(box.state), tree(other.state)
    assert state.pop("journal/epoch") != restored.pop("journal/epoch")
    del restored["journal/skipped-epochs"]  # the jump of that epoch
    assert restored == state
    assert seqs(other.state) == list(range(6, 41)), "all behind the cursor, nothing before it"
    assert done.head.secrets == {
        "secrets/password": "uplinks.broker.password_file",
        "both.pem": "holds a private key",
        "from-windows.PFX": "is a secret key",
    }
    assert file.stat().st_mode & 0o777 == 0o600


def test_in_place_restore_keeps_the_directory_and_replaces_its_contents(
    box: Box, other: Box, file: Path
) -> None:
    other.fill(batches=3)
    (other.config / "gateway.yaml").write_text("version: 1\ngateway: {name: another}\n")
    (other.config / "own.yaml").write_text("scan: {}\n")
    (other.config / "credentials").mkdir()
    (other.config / "credentials/mqtt").write_text("stays")
    inode = other.config.stat().st_ino
    done = restore(
        file, config=other.config, state=other.state, force=True, in_place=True, wall_ns=lambda: NOW_NS
    )
    assert other.config.stat().st_ino == inode
    assert (other.config / "gateway.yaml").read_text() == CONFIG
    assert (other.config / "devices/a.yaml").read_text() == "devices: {}\n"
    assert (other.config / "credentials/mqtt").read_text() == "stays"
    outside = str((box.config.parent / "shared/common.yaml").resolve()).lstrip("/")
    assert (other.config / "outside" / outside).read_text() == "scan: {fast: 100ms}\n"
    assert not (other.config / "own.yaml").exists()
    moved = {Path(path).name.partition(".before-")[0] for path in done.aside}
    assert {"gateway.yaml", "own.yaml", "devices", "journal"} <= moved
    assert "credentials" not in moved
    assert seqs(other.state) == seqs(box.state)


def test_database_that_is_being_written_is_restored_completely(box: Box, other: Box, tmp_path: Path) -> None:
    (box.state / "orders").mkdir()
    database = sqlite3.connect(box.state / "orders/worklist", isolation_level=None)
    database.execute("PRAGMA journal_mode=WAL")
    database.execute("CREATE TABLE steps (number INTEGER)")
    database.execute("INSERT INTO steps VALUES (4711)")  # so far only in the write-ahead log
    box.save(tmp_path / "gw")
    other.restore(tmp_path / "gw")
    database.close()
    assert [path.name for path in (other.state / "orders").iterdir()] == ["worklist"]
    with contextlib.closing(sqlite3.connect(other.state / "orders/worklist")) as restored:
        assert restored.execute("SELECT number FROM steps").fetchall() == [(4711,)]


def test_secrets_are_copied_only_on_request(box: Box, other: Box, tmp_path: Path) -> None:
    box.save(tmp_path / "with", with_secrets=True)
    done = other.restore(tmp_path / "with")
    assert not done.head.secrets
    assert (other.config / "secrets/password").read_text() == "hunter2\n"
    assert (other.config / "secrets/password").stat().st_mode & 0o777 == 0o600


def test_secrets_in_the_state_are_copied_only_on_request(box: Box, other: Box, tmp_path: Path) -> None:
    key = box.state / "opcua/mes/own/key.pem"
    key.parent.mkdir(parents=True)
    key.write_text("-----BEGIN PRIVATE KEY-----\n")
    (key.parent / "certificate.der").write_text("for everybody")
    (box.state / "users.json").write_text("{}")
    box.save(tmp_path / "without")
    secrets = other.restore(tmp_path / "without").head.secrets
    assert secrets["state/opcua/mes/own/key.pem"] == "holds a private key"
    assert secrets["state/users.json"] == "user passwords"
    names = set(tree(other.state))
    assert "opcua/mes/own/certificate.der" in names
    assert not names & {"opcua/mes/own/key.pem", "users.json"}
    box.save(tmp_path / "with", with_secrets=True)
    other.restore(tmp_path / "with", force=True)
    assert {"opcua/mes/own/key.pem", "users.json"} <= set(tree(other.state))


def test_membership_in_a_fleet_is_neither_saved_nor_replaced(box: Box, other: Box, tmp_path: Path) -> None:
    for gateway, key in ((box, "of the first"), (other, "of the second")):
        (gateway.state / "fleet/inbox").mkdir(parents=True)
        (gateway.state / "fleet/key.pem").write_text(key)
        (gateway.state / "fleet/inbox" / key).write_text("a piece")
    (box.state / "fleet-server").mkdir()
    (box.state / "fleet-server/records.sqlite").write_text("the registry")
    os.mknod(box.state / "fleet-server/socket", stat.S_IFSOCK | 0o600)
    before = tree(other.state / "fleet")
    box.save(tmp_path / "backup", with_secrets=True)
    other.restore(tmp_path / "backup", force=True)
    assert tree(other.state / "fleet") == before
    assert (other.state / "fleet-server/records.sqlite").read_text() == "the registry"


def test_backup_fails_if_the_configuration_cannot_be_parsed_for_secrets(box: Box, tmp_path: Path) -> None:
    (box.config / "gateway.yaml").write_text("version: [1")
    with pytest.raises(Exception, match=r"gateway\.yaml:1:10: found \[ that is still unclosed"):
        box.save(tmp_path / "gw")
    assert not (tmp_path / "gw").exists()


def test_invalid_configuration_is_still_saved(box: Box, tmp_path: Path) -> None:
    (box.config / "gateway.yaml").write_text(CONFIG + "unknown: 1\n")
    assert "secrets/password" in box.save(tmp_path / "gw").head.secrets


@pytest.mark.integration
def test_backup_is_readable_by_tar_and_zstd(file: Path, tmp_path: Path) -> None:
    with file.open("rb") as raw:
        data = zstandard.ZstdDecompressor().stream_reader(raw, read_across_frames=True).read()
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        names = tar.getnames()
    assert names[0] == "backup.json"
    assert names[-1] == "manifest.json"
    if shutil.which("zstd") and shutil.which("tar"):
        listed = subprocess.run(
            ["tar", "--zstd", "-tf", str(file)], capture_output=True, text=True, check=True
        )
        assert listed.stdout.split() == names


def test_restored_epoch_is_higher_than_any_used_since_the_backup(box: Box, other: Box, file: Path) -> None:
    done = other.restore(file)
    for _ in range(3):
        original = open_journal(box.state)
        original.close()
    journal = open_journal(other.state)
    assert journal.epoch == done.epoch > original.epoch
    journal.close()


@pytest.mark.parametrize(
    ("epoch", "created_s", "now_s", "expected"),
    [
        # the usual case: the current time in seconds
        (1_600_000_000, 1_700_000_000, 1_700_000_100, 1_700_000_100),
        # the original gateway's clock was ahead
        (1_800_000_000, 1_700_000_000, 1_700_000_100, 1_800_000_100),
        (1_700_000_000, 1_700_000_000, 50, 1_700_000_000),  # this clock is behind
        (0, 1_700_000_000, 1_700_000_000, 1_700_000_000),
    ],
)
def test_next_epoch_with_correct_and_wrong_clocks(
    epoch: int, created_s: int, now_s: int, expected: int
) -> None:
    head = BackupMetadata(
        version="", gateway="", created_ns=created_s * 10**9, epoch=epoch, journal_directory=None
    )
    assert next_epoch(head, now_s * 10**9) == expected + EPOCHS_SPARE


def test_clock_beyond_the_maximum_epoch_is_an_error() -> None:
    head = BackupMetadata(version="", gateway="", created_ns=0, epoch=1, journal_directory=None)
    with pytest.raises(BackupError, match="correct this machine's clock"):
        next_epoch(head, (1 << 32) * 10**9)


# Files that are deleted, written or truncated during a backup


def test_segments_deleted_during_the_backup_are_still_saved(
    box: Box, other: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    add = ArchiveWriter.add

    def delete_all_first(self: ArchiveWriter, *args: Any, **kwargs: Any) -> None:
        for path in (box.state / "journal/normal").glob("*.log"):
            path.unlink()
        add(self, *args, **kwargs)

    monkeypatch.setattr(ArchiveWriter, "add", delete_all_first)
    box.save(tmp_path / "gw")
    other.restore(tmp_path / "gw")
    assert seqs(other.state) == list(range(6, 41))


def test_segment_replaced_during_the_backup_is_not_missed(
    box: Box, other: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The segment is listed, then disappears, and its content is in a file that was not listed."""
    opened, lane = collect._open, box.state / "journal/normal"
    first = min(lane.glob("*.log"))
    index, salt = first.stem.split("-")
    replaced = lane / f"{index}-{int(salt, 16) ^ 1:08x}.log"

    def rename_then_open(name: str, path: Path, **options: bool) -> Any:
        if path == first and first.exists():
            first.rename(replaced)
        return opened(name, path, **options)

    monkeypatch.setattr(collect, "_open", rename_then_open)
    box.save(tmp_path / "gw")
    names = {item.name for item in verify(tmp_path / "gw").manifest.files}  # type: ignore[union-attr]  # verified
    assert f"journal/normal/{first.name}" not in names
    assert f"journal/normal/{replaced.name}" in names
    assert len(names) == len(set(names))


def test_files_that_keep_changing_are_an_error(
    box: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened = collect._open

    def open_missing(name: str, path: Path, **options: bool) -> Any:
        if path.suffix == ".log":
            raise FileNotFoundError(2, "gone", str(path))
        return opened(name, path, **options)

    monkeypatch.setattr(collect, "_open", open_missing)
    with pytest.raises(BackupError, match="files are changing faster"):
        box.save(tmp_path / "gw")


@pytest.mark.parametrize("cut", [1, 100])
def test_file_truncated_during_the_backup_keeps_its_announced_length(
    box: Box, other: Box, tmp_path: Path, cut: int
) -> None:
    """On a full disk the writer truncates uncommitted data.

    The copy then ends in zeros, like a torn write.
    """
    last = max((box.state / "journal/normal").glob("*.log"))
    with last.open("ab") as log:
        log.write(b"\xe9\x67" + bytes(98))
    original_chunks, size = collect.OpenFile.chunks, last.stat().st_size

    def chunks(self: collect.OpenFile) -> Iterator[bytes]:
        if self.size == size and last.name in self.name:
            os.truncate(last, size - cut)
        return original_chunks(self)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(collect.OpenFile, "chunks", chunks)
        box.save(tmp_path / "gw")
    other.restore(tmp_path / "gw")
    assert seqs(other.state)[-1] == 40


def test_missing_state_directory_is_an_error(box: Box, tmp_path: Path) -> None:
    shutil.rmtree(box.state)
    with pytest.raises(BackupError, match=r"no gateway state found in .*--state"):
        box.save(tmp_path / "gw")


def test_only_an_existing_backup_is_overwritten(box: Box, file: Path, tmp_path: Path) -> None:
    (tmp_path / "letter").write_text("dear")
    with pytest.raises(BackupError, match="is not a backup"):
        box.save(tmp_path / "letter")
    before = file.read_bytes()
    (box.config / "more.yaml").write_text("x: 1\n")
    box.save(file)
    assert file.read_bytes() != before
    assert not list(tmp_path.glob("*.partial"))


def test_failed_backup_keeps_the_previous_one(
    box: Box, file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = file.read_bytes()

    def full(*_: object, **__: object) -> None:
        raise OSError(28, "No space left on device", "gw.backup")

    monkeypatch.setattr(ArchiveWriter, "finish", full)
    with pytest.raises(BackupError, match="No space left on device: no backup was made"):
        box.save(file)
    assert file.read_bytes() == before
    assert not list(tmp_path.glob("*.partial"))


def test_concurrent_backup_to_the_same_file_is_rejected(box: Box, file: Path) -> None:
    lock = RealFileSystem().lock(file.with_name("gw.backup.partial"))
    with pytest.raises(BackupError, match="another backup"):
        box.save(file)
    lock.close()


# Restoring over an existing gateway


def test_existing_files_are_replaced_only_with_force_and_are_kept(box: Box, other: Box, file: Path) -> None:
    other.fill(batches=3)
    before = tree(other.config), tree(other.state)
    with pytest.raises(BackupError, match="--force"):
        other.restore(file)
    assert (tree(other.config), tree(other.state)) == before
    (other.state / "extra").write_text("of the state that goes")
    done = other.restore(file, force=True)
    assert len(seqs(other.state)) == 35
    assert not (other.state / "extra").exists()
    moved = {path.rpartition("/")[2].partition(".before-")[0]: Path(path) for path in done.aside}
    assert moved.keys() == {"config", "journal", "audit", "extra"}
    assert tree(moved["config"]) == before[0]
    other.restore(file, force=True)  # a second restore within the same second


def test_restore_over_a_running_gateway_is_rejected(box: Box, other: Box, file: Path) -> None:
    other.fill()
    journal = open_journal(other.state)
    before = tree(other.state)
    with pytest.raises(BackupError, match="stop"):
        other.restore(file, force=True)
    assert tree(other.state) == before
    journal.close()
    with swap.locked(other.state), pytest.raises(BackupError, match="stop the gateway first"):
        other.restore(file, force=True)


def test_restore_into_an_unrelated_directory_is_rejected(other: Box, file: Path) -> None:
    other.state.mkdir(parents=True)
    (other.state / "photos").mkdir()
    with pytest.raises(BackupError, match="not a gateway's state directory"):
        other.restore(file, force=True)


def test_state_directory_inside_the_configuration_is_rejected(other: Box, file: Path) -> None:
    other.state = other.config / "state"
    with pytest.raises(BackupError, match="are nested"):
        other.restore(file)


def test_a_segment_of_a_newer_format_changes_nothing(
    box: Box, other: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    box.save(tmp_path / "gw")
    monkeypatch.setattr("gateway.disk.segment.FORMAT", 0)
    with pytest.raises(BackupError, match=r"log format \d+, this version reads"):
        other.restore(tmp_path / "gw")
    assert not other.config.exists()
    assert tree(other.state) == {}


class CrashingFileSystem(RealFileSystem):
    """A file system that simulates a power cut at the n-th change."""

    def __init__(self, at: int) -> None:
        self.left = at

    def _step(self) -> None:
        self.left -= 1
        if self.left < 0:
            raise Crash

    def rename(self, source: Path, target: Path) -> None:
        self._step()
        super().rename(source, target)

    def unlink(self, path: Path) -> None:
        self._step()
        super().unlink(path)

    def sync_directory(self, directory: Path) -> None:
        self._step()
        super().sync_directory(directory)


@pytest.mark.integration
def test_crash_at_any_step_leaves_the_old_or_the_new_state(
    box: Box, file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    outcomes = []
    for at in range(100):
        other = Box(tmp_path / f"crash{at}")
        other.fill(batches=3)
        (other.config / "gateway.yaml").write_text("old: 1\n")
        with monkeypatch.context() as patch:
            stopping = CrashingFileSystem(at)
            patch.setattr(swap, "_files", stopping)
            try:
                other.restore(file, force=True)
                is_done = True
            except Crash:
                is_done = False
        if is_done:
            break
        swap.finish_interrupted(other.state)
        config = (other.config / "gateway.yaml").read_text()
        outcome = {"old: 1\n": "old", CONFIG: "new"}[config]
        assert (other.state / "audit/commands-000001.jsonl").exists()
        assert len(seqs(other.state)) == {"old": 0, "new": 35}[outcome]
        outcomes.append(outcome)
        other.restore(file, force=True)  # the next restore is not blocked
    assert is_done
    assert outcomes == sorted(outcomes, reverse=True), "once it is new it stays new"
    assert {"old", "new"} == set(outcomes)


def test_gateway_run_finishes_an_interrupted_restore(
    box: Box, other: Box, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def stop(_state: Path) -> None:
        if (other.state / "restore.json").exists():
            raise Crash

    with monkeypatch.context() as patch:
        patch.setattr("gateway.features.backup.restore.finish", stop)
        with pytest.raises(Crash):
            other.restore(file)
    assert not other.config.exists()
    with pytest.raises(BackupError, match="not finished"):
        save(box.config.parent / "x", config=box.config, state=other.state, with_secrets=False, version="")
    ran = CliRunner().invoke(cli, ["run", str(other.config), "--state", str(other.state)])
    assert (other.config / "gateway.yaml").read_text() == CONFIG
    assert "gateway.yaml" in str(ran.exception), "and then the configuration is read: its secrets are missing"


def test_restore_changes_nothing_if_the_backup_changes_while_being_read(
    box: Box, other: Box, file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (box.config / "more.yaml").write_text("x: 1\n")
    box.save(file.with_name("later"))

    def replaced(path: Path, **options: Any) -> ArchiveReader:
        reader = verify(path, **options)
        shutil.copy(file.with_name("later"), path)
        return reader

    monkeypatch.setattr("gateway.features.backup.restore.verify", replaced)
    with pytest.raises(BackupError, match="changed while it was read"):
        other.restore(file)
    assert not other.config.exists()
    assert tree(other.state) == {}


# Command output


@pytest.mark.integration
def test_backup_and_restore_command_output(
    box: Box, other: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps: list[int] = []
    monkeypatch.setattr("gateway.features.backup.cli.os.nice", steps.append)
    file = tmp_path / "gw.backup"
    options = ["--config", str(box.config), "--state", str(box.state)]
    result = CliRunner().invoke(cli, ["backup", str(file), *options], catch_exceptions=False)
    assert steps == [10], "the gateway's work goes first"
    assert "gw, epoch 1000: 5 configuration files, " in result.output
    assert "  secrets/password (uplinks.broker.password_file)" in result.output
    as_json = CliRunner().invoke(cli, ["backup", "--list", str(file), "--json"], catch_exceptions=False)
    assert '"files":[{"name":' in as_json.stdout
    listed = CliRunner().invoke(cli, ["backup", "--list", str(file)], catch_exceptions=False).output
    assert "all verified" in listed
    assert "config/gateway.yaml" in listed
    options = ["--config", str(other.config), "--state", str(other.state)]
    back = CliRunner().invoke(cli, ["restore", str(file), *options], catch_exceptions=False).output
    assert f"  {other.config}" in back
    assert "higher than any used before" in back
    assert "move it back manually" in back
    finished = CliRunner().invoke(cli, ["restore", "--finish", *options], catch_exceptions=False).output
    assert finished == "nothing to finish\n"


def test_a_read_error_at_any_point_of_a_restore_changes_nothing(other, file, monkeypatch):
    def read_or_fail(*arguments):
        if next(reads) == failing:
            raise OSError(errno.EIO, "Input/output error")
        return read(*arguments)

    read, reads, failing = archive.read_at_offset, itertools.count(), None
    monkeypatch.setattr(archive, "read_at_offset", read_or_fail)
    verify(file)
    for failing in range(2 * next(reads)):  # a restore verifies the file and then reads it again
        reads = itertools.count()
        with pytest.raises(BackupError, match="cannot be read: Input/output error; nothing was changed"):
            other.restore(file)
        assert (other.config.exists(), tree(other.state)) == (False, {}), failing
