"""The file store: files are deduplicated, match their signed content, and are removed when unused."""

import contextlib
import errno
import os
import shutil
import stat
import subprocess
from pathlib import Path

import pytest

from gateway.fleet.content import store as stores
from gateway.fleet.content.packing import pack
from gateway.fleet.content.store import FileStore
from gateway.fleet.content.unpacking import needed_pieces, space_needed, unpack
from gateway.fleet.errors import NotPublishedError, UpdateRejectedError
from gateway.fleet.source import FolderSource
from tests.fleet.content.trees import Gateway, files_in, make_folder, manifest_of, noise

OLD = {"bin/python": "/usr/bin/python3.11", "bin/run": b"run", "same": noise(1, 9000), "own": noise(2, 9000)}
NEW = OLD | {"own": noise(3, 9000)}


@pytest.fixture
def gateway(tmp_path):
    return Gateway(tmp_path / "gateway", tmp_path / "repository")


@pytest.fixture
def old(tmp_path, gateway):
    content = pack(make_folder(tmp_path / "old", OLD), gateway.repository)
    gateway.install(content, "old")
    return content


@pytest.fixture
def new(tmp_path, gateway, old):
    return pack(make_folder(tmp_path / "new", NEW), gateway.repository, [old])


def test_releases_share_files_that_only_the_owner_can_write_with_any_umask(gateway, new):
    umask = os.umask(0o070)
    try:
        gateway.install(new, "new")
    finally:
        os.umask(umask)
    assert (gateway.folder / "old/same").samefile(gateway.folder / "new/same")
    paths = [*gateway.store.path.rglob("*"), gateway.folder / "new", *(gateway.folder / "new").rglob("*")]
    for path in (path for path in paths if not path.is_symlink()):
        is_executable = path.is_dir() or path.name == "run" or path.suffix == ".x"
        assert stat.S_IMODE(path.stat().st_mode) == (0o755 if is_executable else 0o644), path


def test_adopt_links_owner_writable_files_and_copies_the_rest(tmp_path, gateway):
    folder = make_folder(tmp_path / "old", OLD)
    (folder / "own").chmod(0o666)
    gateway.store.link(gateway.store.adopt(folder), tmp_path / "linked")
    assert (folder / "same").samefile(tmp_path / "linked/same")
    assert not (folder / "own").samefile(tmp_path / "linked/own")
    assert files_in(tmp_path / "linked") == OLD


def test_tree_is_recorded_only_after_its_files_are_synced_in_few_calls(gateway, new, monkeypatch):
    at_syncs = []
    monkeypatch.setattr(stores, "sync_file_system", lambda _: at_syncs.append(files_in(gateway.folder)))
    gateway.install(new, "new")
    written, named, linked, renamed = at_syncs
    assert NEW["own"] in written.values()
    assert f"store/trees/{new.tree}" in named.keys() - written.keys()
    assert linked[".new.new/own"] == renamed["new/own"] == NEW["own"]


@pytest.mark.slow
@pytest.mark.parametrize("call", ["link", "replace", "rename", "chmod", "mkdir"])
def test_crash_at_any_step_is_repaired_by_the_next_attempt(tmp_path, gateway, new, monkeypatch, call):
    real, images = getattr(os, call), []
    gateway.fetch(new)

    def keep_image(*arguments, **options):
        images.append(files_in(gateway.folder))
        return real(*arguments, **options)

    with monkeypatch.context() as patch:
        patch.setattr(os, call, keep_image)
        gateway.install(new, "new")
    assert images
    for number, image in enumerate(images):
        after = Gateway(tmp_path / f"cut-{number}", gateway.repository)
        shutil.rmtree(after.folder)
        make_folder(after.folder, image)
        assert files_in(after.folder / "old") == OLD
        assert files_in(after.folder / "new") in ({}, NEW)
        after.install(new, "new")
        assert files_in(after.folder / "new") == NEW
        assert {path.name for path in after.folder.iterdir()} == {"inbox", "store", "old", "new"}


def test_full_disk_during_sync_changes_nothing(gateway, new, monkeypatch):
    def full(folder):
        raise OSError(errno.ENOSPC, "No space left on device")

    gateway.fetch(new)
    before = files_in(gateway.folder)
    monkeypatch.setattr(stores, "sync_file_system", full)
    with pytest.raises(UpdateRejectedError, match="store: the disk is full"):
        unpack(new, gateway.store, gateway.source)
    with pytest.raises(UpdateRejectedError, match="copy: the disk is full"):
        gateway.store.link(gateway.store.tree(*new.deltas), gateway.folder / "copy")
    assert files_in(gateway.folder) == before


@pytest.mark.parametrize(
    ("spoil", "words"),
    [
        (lambda folder: (folder / "own").write_bytes(bytes(9000)), "own has different content on disk"),
        (lambda folder: (folder / "own").unlink(), "own is missing"),
        (lambda folder: (folder / "own").chmod(0o666), "own has the mode -rw-rw-rw-, expected -rw-r--r--"),
        (lambda folder: (folder / "extra.pth").touch(), "'extra.pth' is an unexpected file"),
        (
            lambda folder: (folder / "bin/run").replace(folder / "bin/python"),
            r"not a symlink to .* \(and 1 more\)",
        ),
    ],
)
def test_modified_folder_is_detected_and_repaired_by_the_next_attempt(gateway, old, spoil, words):
    spoil(gateway.folder / "old")
    with pytest.raises(UpdateRejectedError, match=words):
        gateway.store.verify(gateway.store.tree(old.tree), gateway.folder / "old")
    gateway.install(old, "again")
    assert files_in(gateway.folder / "again") == OLD


def test_reader_sees_corruption_that_the_writer_detected(gateway, old):
    reader = gateway.store
    assert needed_pieces(manifest_of(old), "pump-1", reader, gateway.source) == ()
    path = gateway.folder / "old/own"
    times = path.stat()
    path.write_bytes(bytes(9000))
    # like a failing SD card, which leaves the timestamps unchanged
    os.utime(path, ns=(times.st_atime_ns, times.st_mtime_ns))
    with pytest.raises(NotPublishedError):
        unpack(old, gateway.store, gateway.source)
    assert needed_pieces(manifest_of(old), "pump-1", reader, gateway.source) == (old.recipe,)


def test_collect_removes_unused_files_and_never_retained_ones(gateway, old, new):
    gateway.install(new, "new")
    shutil.rmtree(gateway.folder / "new")
    gateway.store.collect({new.tree})
    assert gateway.store.trees() == {new.tree}
    assert OLD["own"] in files_in(gateway.store.path).values()  # a folder still links to it
    shutil.rmtree(gateway.folder / "old")
    gateway.store.collect({new.tree, "0" * 64})
    assert OLD["own"] not in files_in(gateway.store.path).values()
    assert gateway.install(new, "new") == 0
    shutil.rmtree(gateway.folder / "new")
    gateway.store.collect(())
    assert not files_in(gateway.store.path)


def test_existing_folder_is_not_written_into(gateway, old):
    existing = make_folder(gateway.folder / "taken", {"bin": "../elsewhere"})
    with pytest.raises(UpdateRejectedError, match="taken cannot be written"):
        gateway.store.link(gateway.store.tree(old.tree), existing)
    assert files_in(existing) == {"bin": "../elsewhere"}


@contextlib.contextmanager
def disk(folder: Path):
    """Mount an 8 MB ext4 image. Yield the image file and the mount point."""
    image, mounted = folder / "disk.img", folder / "disk"
    mounted.mkdir()
    if os.geteuid() != 0 or not Path("/dev/loop-control").exists():
        pytest.skip("needs root and loop devices")
    subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-O", "^has_journal", image, "8M"], check=True)
    subprocess.run(["mount", "-o", "loop", image, mounted], check=True)
    try:
        yield image, mounted
    finally:
        subprocess.run(["umount", mounted], check=True)


@pytest.mark.integration
def test_corruption_on_a_real_disk_is_detected_despite_the_page_cache(tmp_path, gateway, old):
    with disk(tmp_path) as (image, mounted):
        store, source = FileStore(mounted / "store"), FolderSource(gateway.repository)
        tree = unpack(old, store, source)
        store.link(tree, mounted / "release")
        with image.open("r+b") as file:
            file.seek(file.read().index(OLD["own"][:100]))
            file.write(b"wrong")
        assert files_in(mounted / "release") == OLD
        with pytest.raises(UpdateRejectedError, match="own has different content on disk"):
            store.verify(tree, mounted / "release")
        store.link(unpack(old, store, source), mounted / "again")
        store.verify(tree, mounted / "again")
        store.link(tree, tmp_path / "on-another-disk")
        store.verify(tree, tmp_path / "on-another-disk")


@pytest.mark.integration
def test_full_real_disk_changes_nothing_and_the_space_estimate_suffices(tmp_path, gateway, old):
    files = OLD | {f"lib/{number}/a": noise(number, 40_000) for number in range(50)}
    large = pack(make_folder(tmp_path / "large", files), gateway.repository, [old])
    with disk(tmp_path) as (_, mounted):
        store, source = FileStore(mounted / "store"), FolderSource(gateway.repository)
        unpack(old, store, source)
        before, filler = files_in(store.path), mounted / "filler"
        filler.write_bytes(bytes(shutil.disk_usage(mounted).free - 500_000))
        with pytest.raises(UpdateRejectedError, match="the disk is full"):
            unpack(large, store, source)
        assert files_in(store.path) == before
        filler.unlink()
        used, estimate = shutil.disk_usage(mounted).used, space_needed(large, store, source)
        store.link(unpack(large, store, source), mounted / "release")
        assert 0.7 * estimate < shutil.disk_usage(mounted).used - used <= estimate
