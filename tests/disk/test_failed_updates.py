"""A failed append, deletion or later write does not count as saved."""

import asyncio
import errno
import os

import pytest

from drivers.dnp3.keys import KeyFileError, write_keys
from drivers.dnp3.wire.update_keys import Credential
from drivers.opcua.client.backfill.unread_file import SavedTag, Unread, UnreadFile
from drivers.opcua.client.connection.trust import pin_certificate
from drivers.opcua.security.certificates import CertificateFolder
from drivers.opcua.wire.chunks import ChannelError
from gateway.aio.clock import SystemClock
from gateway.api.management.auth import tokens as token_store
from gateway.api.management.auth.access import Access
from gateway.api.management.auth.tokens import Tokens
from gateway.core.errors import StorageError
from gateway.core.role import Role
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.unsaved_files import UnsavedFiles
from tests.aio.memory import until
from tests.disk.failing_writes import ERRNOS, fail_writes
from tests.disk.key_uses import opcua_pair, run_certificate_job, web_pair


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


def test_an_unsaved_use_of_a_token_is_reported_until_a_retry_saves_it(tmp_path, monkeypatch, caplog):
    secret = Tokens(SystemClock(), tmp_path).add("mes", Role.VIEWER, by="anna", ends_ns=None)
    monkeypatch.setattr(token_store, "USED_SAVED_EVERY_NS", -1)

    async def main():
        access = Access(tmp_path, clock=SystemClock(), filesystem=RealFileSystem())
        try:
            with monkeypatch.context() as patch:
                fail_writes(patch, tmp_path / "tokens.json", errno.ENOSPC)
                for _ in range(2):
                    assert (await access.caller(secret, "127.0.0.1")).name == "mes"
            assert "tokens.json: No space left on device; until it is saved, " in access.warnings()[0]
            access.each_second()
            await until(lambda: not access.warnings())
            assert "127.0.0.1" in (tmp_path / "tokens.json").read_text()
        finally:
            access.close()

    asyncio.run(main())
    assert caplog.text.count("cannot save") == 1


@pytest.mark.parametrize("number", ERRNOS.values())
def test_a_failed_dnp3_key_change_leaves_the_file_unchanged(tmp_path, monkeypatch, number):
    path = tmp_path / "keys"
    fail_writes(monkeypatch, path, number)
    for text, reason in ((f"10 1 {'ab' * 16}", os.strerror(number)), ("10 1 damaged", "line 1 of keys")):
        path.write_text(text)
        with pytest.raises(KeyFileError, match=reason):
            write_keys(path, 10, 1, Credential((bytes(16),), b"", 0), 0)
        assert path.read_text() == text


@pytest.mark.parametrize("name", ["server.key", "server.pem"])
def test_a_failed_renewal_keeps_the_web_certificate(tmp_path, monkeypatch, name):
    before = run_certificate_job("prepare", tmp_path)
    fail_writes(monkeypatch, tmp_path / name, errno.ENOSPC)
    after = run_certificate_job("prepare", tmp_path, "new.example")
    assert (after.sha256, before.warning) == (before.sha256, "")
    assert "No space left on device" in after.warning


def test_a_failed_installation_keeps_the_web_certificate(tmp_path, monkeypatch):
    before = run_certificate_job("install", tmp_path, data=b"\0".join(web_pair(tmp_path / "old")))
    fail_writes(monkeypatch, tmp_path / "own.pem", errno.ENOSPC)
    with pytest.raises(StorageError, match="No space left on device"):
        run_certificate_job("install", tmp_path, data=b"\0".join(web_pair(tmp_path / "new")))
    assert run_certificate_job("prepare", tmp_path) == before


def test_a_truncated_rejected_certificate_is_saved_again(tmp_path):
    certificate, _ = opcua_pair()
    for _ in range(2):
        with pytest.raises(ChannelError):
            CertificateFolder(tmp_path).check(certificate, None)
        (path,) = (tmp_path / "rejected").iterdir()
        assert path.read_bytes() == certificate
        path.write_bytes(b"")
