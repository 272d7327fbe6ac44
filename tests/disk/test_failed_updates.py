"""A failed append, deletion or later write does not count as saved."""

import errno

import pytest

from drivers.opcua.client.backfill.unread_file import SavedTag, Unread, UnreadFile
from drivers.opcua.client.trust import pin_certificate
from gateway.aio.clock import SystemClock
from gateway.api.management.auth.tokens import Tokens
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.unsaved_files import UnsavedFiles


def fail(*_):
    raise OSError(errno.EIO, "Input/output error")


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_change_of_the_unread_history_is_retried(tmp_path, monkeypatch, is_removed):
    unsaved, path, tags = UnsavedFiles(), tmp_path / "unread", {"plc/a": SavedTag("i=1", ())}
    with unsaved.collecting():
        file = UnreadFile(path)
    file.write(Unread(at_ns=1, lost_ns=1, tags=tags))
    file.add(Unread(at_ns=2, ends={"plc/a": (2, 2)}))
    with monkeypatch.context() as patch:
        for operation in ("open", "unlink"):
            patch.setattr(RealFileSystem, operation, fail)
        if is_removed:
            file.remove(3)
        else:
            file.add(Unread(at_ns=3, ends={"plc/b": (3, 3)}))
    assert unsaved.has_findings
    unsaved.close()
    updated = Unread(at_ns=1, tags=tags, ends={"plc/a": (2, 2), "plc/b": (3, 3)})
    assert UnreadFile(path).read() == (Unread(at_ns=3) if is_removed else updated)


def test_the_last_use_of_a_token_is_saved_after_a_failure(tmp_path, monkeypatch):
    tokens = Tokens(SystemClock(), tmp_path)
    tokens.add("mes", min(Role), by="anna", ends_ns=None)
    tokens.record_use(tokens.by_name["mes"], "127.0.0.1")
    with monkeypatch.context() as patch:
        patch.setattr(RealFileSystem, "create", fail)
        with pytest.raises(StorageError):
            tokens.save()
    tokens.save()
    assert "127.0.0.1" in (tmp_path / "tokens.json").read_text()


def test_a_failed_pin_leaves_the_trusted_folder_empty(tmp_path, monkeypatch):
    monkeypatch.setattr(RealFileSystem, "rename", fail)
    with pytest.raises(OSError, match="Input/output error"):
        pin_certificate(tmp_path / "server.der", b"certificate")
    assert not list(tmp_path.iterdir())
