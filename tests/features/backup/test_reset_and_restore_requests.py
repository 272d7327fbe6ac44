"""Tests of the factory reset: all site data is removed, and files that are not the gateway's
are left alone.
"""

from __future__ import annotations

import os
from pathlib import Path

import msgspec
import pytest

from gateway.api.management.job import EndedJob
from gateway.config.starter import STARTER
from gateway.disk.state_directory import RESTORE_REQUEST, RESTORE_RESULT
from gateway.features.backup.api import RestoreRequest, write_request
from gateway.features.backup.restore_at_start import restore_at_start

SITE = """\
version: 1
gateway: {name: gw1}
journal: {directory: ../elsewhere}
include: devices/*.yaml
http: {commands: {hmi: {token_file: hmi.token}}}
"""


def files_below(folder: Path) -> set[str]:
    return {path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file()}


def test_factory_reset_removes_all_site_data(tmp_path: Path) -> None:
    config_dir, state = tmp_path / "etc", tmp_path / "state"
    for name, text in {
        "etc/gateway.yaml": SITE.replace("../elsewhere", str(tmp_path / "elsewhere")),
        "etc/devices/oven.yaml": "scan: {a: 1s}\n",
        "etc/hmi.token": "secret",
        "etc/notes.txt": "of somebody",
        "etc/credentials/broker": "of root",
        "state/users.json": "{}",
        "state/audit/access-1.jsonl": "{}",
        "state/journal.before-20260101T000000/x": "",
        "elsewhere/journal/main/1": "values",
        "elsewhere/other": "not ours",
    }.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    request = RestoreRequest(backup="", by="user:anna", peer="10.0.0.1")
    write_request(state, request)

    restore_at_start(config_dir, state)

    assert files_below(config_dir) == {"gateway.yaml", "notes.txt", "credentials/broker"}
    assert (config_dir / "gateway.yaml").read_bytes() == STARTER.read_bytes()
    assert not (config_dir / "devices").exists()
    assert files_below(tmp_path / "elsewhere") == {"other"}
    left = files_below(state) - {"lock"}
    assert {Path(name).parts[0] for name in left} == {"audit"}
    audit_log = "".join((state / name).read_text() for name in left)
    assert "back-to-as-delivered" in audit_log
    assert "user:anna" in audit_log


def test_restore_request_is_synced_to_disk_before_the_restart(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[str] = []

    def record_sync(file: int) -> None:
        synced.append(Path(f"/proc/self/fd/{file}").readlink().name)

    monkeypatch.setattr(os, "fsync", record_sync)
    monkeypatch.setattr(os, "fdatasync", record_sync)
    write_request(tmp_path, RestoreRequest(backup="a.backup", by="user:anna"))
    assert synced == [f"{RESTORE_REQUEST}.new", tmp_path.name]
    assert b"a.backup" in (tmp_path / RESTORE_REQUEST).read_bytes()


def test_failed_restore_request_records_the_reason(tmp_path: Path) -> None:
    config_dir, state = tmp_path / "etc", tmp_path / "state"
    config_dir.mkdir()
    state.mkdir()
    request = RestoreRequest(backup=str(tmp_path / "gone.backup"), by="anna", job="7f", begun_ms=5)
    (state / RESTORE_REQUEST).write_bytes(msgspec.json.encode(request))
    restore_at_start(config_dir, state)
    ended = msgspec.json.decode((state / RESTORE_RESULT).read_bytes(), type=EndedJob)
    assert (ended.id, ended.by, ended.state, ended.begun_ms) == ("7f", "anna", "failed", 5)
    assert f"cannot open {tmp_path}/gone.backup: " in ended.lines[0]
    assert not (state / RESTORE_REQUEST).exists()
