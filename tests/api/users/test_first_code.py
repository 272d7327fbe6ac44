"""The code of the first administrator: typed in any way, once, for a quarter of an hour."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from gateway.api.users import first_code
from gateway.api.users.first_code import MINUTES, FirstCode


def test_it_is_right_however_somebody_types_it(tmp_path: Path) -> None:
    code = FirstCode(tmp_path).make()
    assert len(code) == 9
    plain = code.replace("-", "")
    for typed in (code, plain, plain.lower(), f" {plain[:4]} {plain[4:]} ", f"{plain[:4]}\u2013{plain[4:]}"):
        assert FirstCode(tmp_path).is_right(typed)
    for typed in ("", "-", plain[:7], plain + "2"):
        assert not FirstCode(tmp_path).is_right(typed)
    assert plain not in (tmp_path / "first-code.json").read_text()
    assert (tmp_path / "first-code.json").stat().st_mode & 0o777 == 0o600


def test_a_new_one_ends_that_before_and_a_used_one_is_gone(tmp_path: Path) -> None:
    codes = FirstCode(tmp_path)
    old, new = codes.make(), codes.make()
    assert not codes.is_right(old)
    assert codes.is_right(new)
    codes.forget()
    assert not codes.is_right(new)


def test_it_ends_by_running_time_and_with_the_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    codes = FirstCode(tmp_path)
    code, now_ns = codes.make(), time.monotonic_ns()
    monkeypatch.setattr(time, "monotonic_ns", lambda: now_ns + (MINUTES + 1) * 60_000_000_000)
    assert not codes.is_right(code)
    monkeypatch.undo()
    assert codes.is_right(code)
    monkeypatch.setattr(first_code, "boot_id", lambda: "another start")
    assert not codes.is_right(code)
