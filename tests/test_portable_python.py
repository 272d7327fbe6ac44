"""The fallbacks for builds of Python that lack functions of newer C libraries, such as conda-forge's."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from gateway.aio.host.children import python_command, spawn_detached
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.memory_file import create_memory_file


@pytest.fixture(autouse=True)
def _portable_build(monkeypatch):
    spawn = os.posix_spawn

    def spawn_without_setsid(*arguments, setsid=False, **options):
        if setsid:
            raise NotImplementedError("posix_spawn: setsid unavailable on this platform")
        return spawn(*arguments, **options)

    monkeypatch.setattr(os, "posix_spawn", spawn_without_setsid)
    for name in ("memfd_create", "RWF_DSYNC"):
        monkeypatch.delattr(os, name, raising=False)


def test_a_detached_child_leaves_our_process_group():
    program = "import os; raise SystemExit(os.getpgrp() != os.getpid())"
    assert os.waitpid(spawn_detached(python_command("-c", program), os.environ), 0)[1] == 0


@pytest.mark.parametrize("is_inheritable", [False, True])
def test_a_memory_file_is_not_on_disk_and_has_a_path(is_inheritable):
    with open(create_memory_file("key", is_inheritable=is_inheritable), "wb", buffering=0) as file:
        file.write(b"secret")
        path = Path(f"/proc/self/fd/{file.fileno()}")
        assert path.read_bytes() == b"secret"
        assert str(path.readlink()).startswith("/memfd:key")
        assert os.get_inheritable(file.fileno()) == is_inheritable


def test_a_rejected_memory_file_raises():
    with pytest.raises(OSError, match="Invalid argument"):
        create_memory_file("x" * 300)


def test_a_durable_append_syncs_after_writing(tmp_path, monkeypatch):
    synced = []
    with closing(RealFileSystem().create(tmp_path / "log")) as file:
        monkeypatch.setattr(os, "fdatasync", lambda descriptor: synced.append(os.pread(descriptor, 9, 0)))
        file.append_durably(b"ab")
        file.append_durably(b"c")
    assert synced == [b"ab", b"abc"]
