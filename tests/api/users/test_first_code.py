"""The first administrator's code: accepted in any spelling, usable once, and valid for 15 minutes."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from gateway.api.users import first_code
from gateway.api.users.first_code import MINUTES, FirstCode


def test_code_ignores_case_spaces_and_dashes(tmp_path: Path) -> None:
    code = FirstCode(tmp_path).make()
    assert len(code) == 9
    bare = code.replace("-", "")
    for typed in (code, bare, bare.lower(), f" {bare[:4]} {bare[4:]} ", f"{bare[:4]}\u2013{bare[4:]}"):
        assert FirstCode(tmp_path).is_right(typed)
    for typed in ("", "-", bare[:7], bare + "2"):
        assert not FirstCode(tmp_path).is_right(typed)
    assert bare not in (tmp_path / "first-code.json").read_text()
    assert (tmp_path / "first-code.json").stat().st_mode & 0o777 == 0o600


def test_replaced_or_used_code_is_invalid(tmp_path: Path) -> None:
    codes = FirstCode(tmp_path)
    old, new = codes.make(), codes.make()
    assert not codes.is_right(old)
    assert codes.is_right(new)
    codes.forget()
    assert not codes.is_right(new)


def test_code_expires_by_running_time_and_on_reboot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    codes = FirstCode(tmp_path)
    code, now_ns = codes.make(), time.monotonic_ns()
    monkeypatch.setattr(time, "monotonic_ns", lambda: now_ns + (MINUTES + 1) * 60_000_000_000)
    assert not codes.is_right(code)
    monkeypatch.undo()
    assert codes.is_right(code)
    monkeypatch.setattr(first_code, "boot_id", lambda: "another start")
    assert not codes.is_right(code)
