"""Truncated, modified and malicious backups are rejected."""

from __future__ import annotations

import os
import tarfile
from pathlib import Path

import pytest
import zstandard
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from gateway.features.backup import archive
from gateway.features.backup.archive import ArchiveWriter, BackupError, BackupMetadata, name_problem
from gateway.features.backup.restore import verify
from tests.features.backup.backup_rig import Box, tree


def small_backup(path: Path) -> bytes:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    head = BackupMetadata(version="1", gateway="gw", created_ns=0, epoch=1, journal_directory=None)
    writer = ArchiveWriter(descriptor, head)
    writer.add("config/gateway.yaml", 5, 0o644, [b"a: 1\n"])
    writer.add("journal/normal/00000001-00000000.log", 700, 0o640, [bytes(range(256)) * 2, bytes(188)])
    writer.finish({"config": 0o755})
    os.close(descriptor)
    return path.read_bytes()


@pytest.mark.integration
def test_backup_truncated_or_modified_at_any_byte_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "small"
    intact = small_backup(path)
    verify(path)
    for cut in range(len(intact)):
        path.write_bytes(intact[:cut])
        with pytest.raises(BackupError):
            verify(path)
    for at in range(len(intact)):
        damaged = bytearray(intact)
        damaged[at] ^= 1 << at % 8
        path.write_bytes(damaged)
        with pytest.raises(BackupError):
            verify(path)


@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.data())
def test_arbitrary_content_is_rejected_with_backup_error(tmp_path: Path, data: st.DataObject) -> None:
    """This includes arbitrary content with a valid checksum."""
    path = tmp_path / "any"
    blocks = data.draw(
        st.lists(st.binary(max_size=600) | st.integers(1, 3).map(lambda n: bytes(512 * n)), max_size=6)
    )
    info = tarfile.TarInfo(
        data.draw(st.sampled_from(["backup.json", "manifest.json", "config/x", "../x", ""]))
    )
    info.size = data.draw(st.integers(0, 600))
    header = info.tobuf(tarfile.USTAR_FORMAT) if info.name else b""
    inner = header + b"".join(blocks)
    content = zstandard.ZstdCompressor().compress(inner) if data.draw(st.booleans()) else inner
    path.write_bytes(wrap_as_backup(content))
    with pytest.raises(BackupError):
        verify(path)
    path.write_bytes(inner)
    with pytest.raises(BackupError):
        verify(path)


def wrap_as_backup(content: bytes) -> bytes:
    """Wrap `content` in a valid backup header and footer."""
    before = archive._head(archive.FORMAT) + content
    digest = archive.hashlib.sha256(before).digest()
    foot = archive._FOOT.pack(archive._FOOT_MAGIC, len(before), digest)
    return before + archive._FRAME.pack(archive._SKIPPABLE, archive._FOOT.size) + foot


def test_decompression_bomb_is_rejected_at_the_first_header(tmp_path: Path) -> None:
    """The bombs are a long run of zeros, and a first member of several gigabytes."""
    (tmp_path / "bomb").write_bytes(
        wrap_as_backup(zstandard.ZstdCompressor(level=19).compress(bytes(64 << 20)))
    )
    with pytest.raises(BackupError, match=r"backup\.json"):
        verify(tmp_path / "bomb")
    info = tarfile.TarInfo("backup.json")
    info.size = 7 << 30
    (tmp_path / "bomb").write_bytes(
        wrap_as_backup(zstandard.ZstdCompressor().compress(info.tobuf(tarfile.USTAR_FORMAT)))
    )
    with pytest.raises(BackupError, match="expected at most"):
        verify(tmp_path / "bomb")


def test_newer_format_is_rejected_with_its_version(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(archive, "FORMAT", 2)
        small_backup(tmp_path / "new")
    with pytest.raises(BackupError, match=r"format 2, expected 1: use a newer gateway version"):
        verify(tmp_path / "new")


@pytest.mark.parametrize(
    "name",
    [
        "../x",
        "config/../../x",
        "/etc/passwd",
        "config//x",
        "config/./x",
        "",
        "a\\b",
        "a\0b",
        "a\nb",
        "x" * 300,
    ],
)
def test_unsafe_member_names_are_rejected(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert name_problem(name)
    path = tmp_path / "evil"
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT)
    writer = ArchiveWriter(
        descriptor, BackupMetadata(version="", gateway="", created_ns=0, epoch=1, journal_directory=None)
    )
    with monkeypatch.context() as patch:
        patch.setattr(archive, "name_problem", lambda _name: "")
        patch.setattr(ArchiveWriter, "_header", _any_header)
        writer.add(name, 1, 0o644, [b"x"])
        writer.finish({})
    os.close(descriptor)
    box = Box(tmp_path / "target")
    with pytest.raises(BackupError):
        box.restore(path)
    assert not (tmp_path / "target").exists()
    assert not (tmp_path / "x").exists()


def _any_header(self: ArchiveWriter, name: str, size: int, mode: int) -> None:
    info = tarfile.TarInfo("placeholder")
    info.size, info.mode = size, mode
    raw = bytearray(info.tobuf(tarfile.USTAR_FORMAT))
    raw[:100] = name.encode()[:100].ljust(100, b"\0") if name != "manifest.json" else raw[:100]
    if name == "manifest.json":
        raw[:100] = b"manifest.json".ljust(100, b"\0")
    raw[148:156] = b" " * 8
    raw[148:156] = b"%06o\0 " % sum(raw)
    self._zstd.write(bytes(raw))


@pytest.mark.parametrize(
    ("members", "directories"),
    [
        (["config/a", "config/a/b"], {}),  # a file as a directory
        (["config/a", "journal/epoch"], {"config/a": 0o755}),
        (["config/a", "elsewhere/b", "journal/epoch"], {}),
        (["config/a", "state/lock", "journal/epoch"], {}),
        (["config/a", "state/journal/x", "journal/epoch"], {}),
        (["config/a"], {"config/../..": 0o755}),
        (["config/a"], {}),  # no journal
        (["journal/epoch"], {}),  # no configuration
    ],
)
def test_invalid_archive_layout_is_rejected(
    members: list[str], directories: dict[str, int], tmp_path: Path
) -> None:
    path = tmp_path / "odd"
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT)
    writer = ArchiveWriter(
        descriptor, BackupMetadata(version="", gateway="", created_ns=0, epoch=1, journal_directory=None)
    )
    for name in members:
        writer.add(name, 1, 0o644, [b"x"])
    writer.finish(directories)
    os.close(descriptor)
    box = Box(tmp_path / "target")
    with pytest.raises(BackupError):
        box.restore(path)
    assert not tree(tmp_path / "target") if (tmp_path / "target").exists() else True
