"""The first administrator's code: accepted in any spelling, usable once, and valid for 15 minutes."""

from __future__ import annotations

import time
from pathlib import Path
from types import SimpleNamespace

from gateway.aio.environment import Environment
from gateway.api.users import setup_code
from gateway.api.users.setup_code import VALID_MINUTES, SetupCode


def test_code_ignores_case_spaces_and_dashes(tmp_path: Path) -> None:
    code = SetupCode(tmp_path).generate()
    assert len(code) == 9
    bare = code.replace("-", "")
    for typed in (code, bare, bare.lower(), f" {bare[:4]} {bare[4:]} ", f"{bare[:4]}\u2013{bare[4:]}"):
        assert SetupCode(tmp_path).verify(typed)
    for typed in ("", "-", bare[:7], bare + "2"):
        assert not SetupCode(tmp_path).verify(typed)
    assert bare not in (tmp_path / "first-code.json").read_text()
    assert (tmp_path / "first-code.json").stat().st_mode & 0o777 == 0o600


def test_replaced_or_used_code_is_invalid(tmp_path: Path) -> None:
    codes = SetupCode(tmp_path)
    old, new = codes.generate(), codes.generate()
    assert not codes.verify(old)
    assert codes.verify(new)
    codes.delete()
    assert not codes.verify(new)


class Rebooted(Environment):
    def boot_id(self) -> str:
        return "another start"


def minutes_later(minutes: int) -> Environment:
    return Environment(clock=SimpleNamespace(monotonic_ns=lambda: time.monotonic_ns() + minutes * 60 * 10**9))


def test_code_expires_by_running_time_and_on_reboot(tmp_path: Path) -> None:
    codes = SetupCode(tmp_path)
    code = codes.generate()
    with minutes_later(VALID_MINUTES + 1).as_current():
        assert not codes.verify(code)
    assert codes.verify(code)
    with Rebooted().as_current():
        assert not codes.verify(code)


def test_a_bounded_number_of_earlier_codes_can_stay_valid(tmp_path: Path) -> None:
    codes = SetupCode(tmp_path)
    oldest, *kept = (codes.generate(keeps_earlier=True) for _ in range(setup_code.EARLIER_KEPT + 2))
    assert not codes.verify(oldest)
    assert all(map(codes.verify, kept))
    codes.generate()
    assert not any(map(codes.verify, kept))


def test_a_kept_code_keeps_its_expiry_time(tmp_path: Path) -> None:
    codes = SetupCode(tmp_path)
    old = codes.generate()
    with minutes_later(10).as_current():
        new = codes.generate(keeps_earlier=True)
    with minutes_later(VALID_MINUTES + 1).as_current():
        assert (codes.verify(old), codes.verify(new)) == (False, True)
