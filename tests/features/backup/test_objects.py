"""Backup and restore of the storage platform's objects."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.disk.backup_lock import is_locked_for_backup
from gateway.features.backup import save
from gateway.features.backup.archive import ArchiveWriter, BackupError, BackupMetadata
from gateway.features.backup.objects import FILES_MAX
from tests.cluster.members import Members
from tests.cluster.storage.objects.uploads import Content, Uploader, digest_at
from tests.cluster.storage.storage_process import Storage
from tests.features.backup.backup_rig import Box, tree
from tests.support.declared_limits import reaches


@pytest.fixture
def box(tmp_path: Path) -> Box:
    filled = Box(tmp_path / "a")
    filled.fill(batches=1)
    return filled


def put_chunk(box: Box, content: bytes, directory: str = "objects") -> str:
    """Write a chunk into the storage platform's state, and return its path relative to the
    state directory.
    """
    name = hashlib.sha256(content).hexdigest()
    path = box.state / "storage-files" / directory / name[:2] / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return str(path.relative_to(box.state))


def test_chunks_are_restored_to_their_paths_and_damaged_ones_are_counted(box: Box, tmp_path: Path) -> None:
    chunks = {
        put_chunk(box, os.urandom(1 << 20)),
        put_chunk(box, b"last"),
        put_chunk(box, b"1", "etcd/objects"),
    }
    spoilt = box.state / put_chunk(box, b"good")
    spoilt.write_bytes(b"bad!")
    (spoilt.parent / "0123.new").write_bytes(b"not finished")
    saved = box.save(tmp_path / "gw.backup", with_objects=True)
    assert (saved.objects.size, saved.objects.damaged) == ((1 << 20) + 5, 1)

    other = Box(tmp_path / "b")
    other.restore(tmp_path / "gw.backup")
    restored = {name: data for name, data in tree(other.state).items() if name.startswith("storage-files/")}
    assert restored == {name: (box.state / name).read_bytes() for name in chunks}
    existing = put_chunk(other, b"mine")
    other.restore(tmp_path / "gw.backup", force=True)
    assert (other.state / existing).read_bytes() == b"mine"


def test_a_backup_with_objects_locks_them_from_before_it_reads_the_store(
    box: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_chunk(box, b"chunk")
    directory, seen = box.state / "storage-files", []

    def observed(step: Callable[..., object], *arguments: object, **options: object) -> object:
        seen.append(is_locked_for_backup(directory))
        return step(*arguments, **options)

    for name in ("collect_state", "copy_objects"):
        monkeypatch.setattr(save, name, partial(observed, getattr(save, name)))
    box.save(tmp_path / "gw.backup", with_objects=True)
    assert [*seen, is_locked_for_backup(directory)] == [True, True, False]


def test_omitted_objects_are_reported_with_their_size(box: Box, tmp_path: Path) -> None:
    put_chunk(box, bytes(2000))
    args = [str(tmp_path / "gw.backup"), "--config", str(box.config), "--state", str(box.state)]
    output = CliRunner().invoke(cli, ["backup", *args], catch_exceptions=False).output
    assert "objects of the storage platform (2.0 kB) are not in" in output
    listed = CliRunner().invoke(cli, ["backup", "--list", args[0]], catch_exceptions=False).output
    assert "objects of the storage platform (2.0 kB) are not included" in listed
    output = CliRunner().invoke(cli, ["backup", *args, "--with-objects"], catch_exceptions=False).output
    assert "objects of the storage platform: 2.0 kB" in output
    assert "not in" not in output.replace("secrets that are not included", "")


@pytest.mark.parametrize(
    ("name", "content", "says"),
    [
        (f"objects/objects/{'ab' * 1}/{'ab' * 32}", b"1", "the SHA-256 does not match the name"),
        ("objects/objects/ab/passwd", b"1", "is not a valid object chunk"),
        (f"objects/objects/cd/{'ab' * 32}", b"1", "is not a valid object chunk"),
        (f"objects/objects/ab/{'ab' * 32}", bytes((1 << 20) + 1), "expected at most"),
    ],
)
def test_invalid_chunk_is_rejected(name: str, content: bytes, says: str, tmp_path: Path) -> None:
    descriptor = os.open(tmp_path / "odd", os.O_WRONLY | os.O_CREAT)
    head = BackupMetadata(version="", gateway="", created_ns=0, epoch=1, journal_directory=None)
    writer = ArchiveWriter(descriptor, head)
    for member, data in (("config/a", b"1"), ("journal/a", b"1"), (name, content)):
        writer.add(member, len(data), 0o644, [data])
    writer.finish({})
    os.close(descriptor)
    target = Box(tmp_path / "target")
    with pytest.raises(BackupError, match=says):
        target.restore(tmp_path / "odd")
    assert not tree(tmp_path / "target")


@reaches("gateway.features.backup.objects.FILES_MAX")
def test_too_many_chunks_are_rejected(box: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.features.backup.objects.FILES_MAX", 1)
    put_chunk(box, b"1")
    put_chunk(box, b"2")
    with pytest.raises(BackupError, match="found 2 object chunks, expected at most 1"):
        box.save(tmp_path / "gw.backup", with_objects=True)
    assert not (tmp_path / "gw.backup").exists()
    assert FILES_MAX == 100_000


@pytest.mark.kills
def test_object_of_a_single_gateway_site_is_restored(tmp_path: Path) -> None:
    members = Members(tmp_path, 1, site={"storage": {"listen": "127.0.0.1:0"}})
    gateway = members.gateways[1]
    storage = Storage(gateway)
    try:
        members.start_all()
        storage.start()
        asyncio.run(Uploader([storage.address], storage.metadata).upload("film", Content(1, 3_000_000)))
        args = ["--config", str(gateway.config_dir), "--state", str(gateway.state)]
        options = ["--with-objects", "--with-secrets"]
        file = str(tmp_path / "gw.backup")
        CliRunner().invoke(cli, ["backup", file, *args, *options], catch_exceptions=False)
        storage.kill()
        gateway.kill()
        gateway.state.rename(tmp_path / "lost")
        CliRunner().invoke(cli, ["restore", file, *args, "--force"], catch_exceptions=False)
        gateway.start()
        storage.start()
        storage.await_applications()
        metadata = storage.metadata()
        assert asyncio.run(digest_at(storage.address, "film", metadata)) == Content(1, 3_000_000).digest()
    finally:
        storage.kill()
        members.stop()
