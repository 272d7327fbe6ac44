"""Objects of the storage platform in a backup, and back from it."""

from __future__ import annotations

import asyncio
import hashlib
import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from gateway.cli.main import cli
from gateway.features.backup.archive import ArchiveWriter, BackupError, Head
from gateway.features.backup.objects import FILES_MAX
from tests.cluster.members import Members
from tests.cluster.storage.objects.uploads import Content, Uploader, digest_at
from tests.cluster.storage.storage_process import Storage
from tests.declared_limits import reaches
from tests.features.backup.backup_rig import Box, tree


@pytest.fixture
def box(tmp_path: Path) -> Box:
    made = Box(tmp_path / "a")
    made.fill(batches=1)
    return made


def put_chunk(box: Box, content: bytes, place: str = "objects") -> str:
    """Where it lies in the storage platform's own state."""
    name = hashlib.sha256(content).hexdigest()
    path = box.state / "storage-files" / place / name[:2] / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    return str(path.relative_to(box.state))


def test_chunks_come_back_to_their_places_and_damaged_ones_are_counted(box: Box, tmp_path: Path) -> None:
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
    found = {name: data for name, data in tree(other.state).items() if name.startswith("storage-files/")}
    assert found == {name: (box.state / name).read_bytes() for name in chunks}
    mine = put_chunk(other, b"mine")
    other.restore(tmp_path / "gw.backup", force=True)
    assert (other.state / mine).read_bytes() == b"mine"


def test_what_is_not_in_it_is_said_with_its_size(box: Box, tmp_path: Path) -> None:
    put_chunk(box, bytes(2000))
    where = [str(tmp_path / "gw.backup"), "--config", str(box.config), "--state", str(box.state)]
    said = CliRunner().invoke(cli, ["backup", *where], catch_exceptions=False).output
    assert "objects of the storage platform (2.0 kB) are not in" in said
    listed = CliRunner().invoke(cli, ["backup", "--list", where[0]], catch_exceptions=False).output
    assert "objects of the storage platform (2.0 kB) are not in it" in listed
    said = CliRunner().invoke(cli, ["backup", *where, "--with-objects"], catch_exceptions=False).output
    assert "objects of the storage platform: 2.0 kB" in said
    assert "not in" not in said.replace("secrets that are not in it", "")


@pytest.mark.parametrize(
    ("name", "content", "says"),
    [
        (f"objects/objects/{'ab' * 1}/{'ab' * 32}", b"1", "its SHA-256 is not its name"),
        ("objects/objects/ab/passwd", b"1", "is no part of an object"),
        (f"objects/objects/cd/{'ab' * 32}", b"1", "is no part of an object"),
        (f"objects/objects/ab/{'ab' * 32}", bytes((1 << 20) + 1), "expected at most"),
    ],
)
def test_what_is_no_chunk_is_refused(name: str, content: bytes, says: str, tmp_path: Path) -> None:
    descriptor = os.open(tmp_path / "odd", os.O_WRONLY | os.O_CREAT)
    head = Head(version="", gateway="", created_ns=0, epoch=1, journal_directory=None)
    writer = ArchiveWriter(descriptor, head)
    for one, data in (("config/a", b"1"), ("journal/a", b"1"), (name, content)):
        writer.add(one, len(data), 0o644, [data])
    writer.finish({})
    os.close(descriptor)
    target = Box(tmp_path / "target")
    with pytest.raises(BackupError, match=says):
        target.restore(tmp_path / "odd")
    assert not tree(tmp_path / "target")


@reaches("gateway.features.backup.objects.FILES_MAX")
def test_too_many_are_refused(box: Box, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.features.backup.objects.FILES_MAX", 1)
    put_chunk(box, b"1")
    put_chunk(box, b"2")
    with pytest.raises(BackupError, match="found 2 chunks of objects, expected at most 1"):
        box.save(tmp_path / "gw.backup", with_objects=True)
    assert not (tmp_path / "gw.backup").exists()
    assert FILES_MAX == 100_000


@pytest.mark.kills
@pytest.mark.long
def test_an_object_of_a_site_with_one_gateway_comes_back(tmp_path: Path) -> None:
    members = Members(tmp_path, 1, site={"storage": {"listen": "127.0.0.1:0"}})
    gateway = members.gateways[1]
    storage = Storage(gateway)
    try:
        members.begin()
        storage.start()
        asyncio.run(Uploader([storage.address], storage.metadata).upload("film", Content(1, 3_000_000)))
        where = ["--config", str(gateway.config_dir), "--state", str(gateway.state)]
        options = ["--with-objects", "--with-secrets"]
        file = str(tmp_path / "gw.backup")
        CliRunner().invoke(cli, ["backup", file, *where, *options], catch_exceptions=False)
        storage.kill()
        gateway.kill()
        gateway.state.rename(tmp_path / "lost")
        CliRunner().invoke(cli, ["restore", file, *where, "--force"], catch_exceptions=False)
        gateway.start()
        storage.start()
        storage.await_applications()
        who = storage.metadata()
        assert asyncio.run(digest_at(storage.address, "film", who)) == Content(1, 3_000_000).digest()
    finally:
        storage.kill()
        members.stop()
