"""Sessions expire by running time, lock when idle, and survive a restart."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.api.management.auth.sessions import SESSIONS_MAX, Sessions
from gateway.config.secrets.inventory import Inventory
from gateway.disk.state_directory import is_gateway_data
from gateway.features.backup.collect import Collected, collect_state
from gateway.pipeline.plan.kinds import kinds
from tests.support.declared_limits import reaches

MINUTE = 60_000_000_000
HOUR = 60 * MINUTE


class Clock:
    def __init__(self) -> None:
        self.running_ns, self.wall = 5 * HOUR, 1_700_000_000_000_000_000

    def monotonic_ns(self) -> int:
        return self.running_ns

    def wall_ns(self) -> int:
        return self.wall

    def is_synchronised(self) -> bool:
        return False


def start_session(sessions: Sessions, user: str = "anna") -> str:
    return sessions.create(user, key="k", peer="10.0.0.7", agent="Firefox")


def test_session_locks_when_idle_and_then_expires(tmp_path: Path) -> None:
    clock = Clock()
    sessions = Sessions(clock, tmp_path)
    secret = start_session(sessions)
    for _ in range(4):
        clock.running_ns += 29 * MINUTE
        session = sessions.find(secret)
        assert session is not None
        assert not session.is_locked
        sessions.touch(session.id)
    clock.running_ns += 31 * MINUTE
    assert sessions.find(secret).is_locked
    clock.running_ns += 10 * HOUR
    assert sessions.find(secret) is None


@pytest.mark.parametrize("jump", [-365 * 24 * HOUR, 365 * 24 * HOUR])
def test_wall_clock_jump_has_no_effect(tmp_path: Path, jump: int) -> None:
    clock = Clock()
    sessions = Sessions(clock, tmp_path)
    secret = start_session(sessions)
    clock.wall += jump
    assert not sessions.find(secret).is_locked


def test_restart_keeps_sessions_and_their_elapsed_time(tmp_path: Path) -> None:
    clock = Clock()
    before = Sessions(clock, tmp_path)
    secret, device = start_session(before), before.device_token_for("anna")
    clock.running_ns += 20 * MINUTE
    before.write(before.serialize())
    assert secret not in (tmp_path / "sessions.json").read_text()
    assert (tmp_path / "sessions.json").stat().st_mode & 0o777 == 0o600

    clock.running_ns = MINUTE  # the machine has rebooted
    after = Sessions(clock, tmp_path)
    after.load()
    assert after.find(secret).user == "anna"
    assert after.is_device_of("anna", device)
    assert not after.is_device_of("otto", device)
    clock.running_ns += 11 * MINUTE
    assert after.find(secret).is_locked


def test_corrupt_session_file_requires_a_new_login(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "sessions.json").write_text("{")
    sessions = Sessions(Clock(), tmp_path)
    sessions.load()
    assert "all users must log in again" in caplog.text
    assert sessions.find(start_session(sessions))


@reaches("gateway.api.management.auth.sessions.SESSIONS_MAX")
def test_least_recently_used_session_is_evicted_at_the_limit(tmp_path: Path) -> None:
    clock = Clock()
    sessions = Sessions(clock, tmp_path)
    secrets = []
    for _ in range(SESSIONS_MAX + 1):
        clock.running_ns += 1
        secrets.append(start_session(sessions))
    assert sessions.find(secrets[0]) is None
    assert sessions.find(secrets[1])


def test_backups_exclude_sessions_and_codes_and_treat_tokens_as_secrets(tmp_path: Path) -> None:
    for name in ("sessions.json", "first-code.json", "tokens.json", "users.json", "other.json"):
        (tmp_path / name).write_text("{}")
    names = {}
    for with_secrets in (True, False):
        into = Collected()
        inventory = Inventory(gateway="", journal_directory=None, files=(), named=(), maps=(), kinds=kinds())
        collect_state(into, tmp_path, inventory, with_secrets=with_secrets, leave_out=lambda _: False)
        names[with_secrets] = {file.name for file in into.files}
        into.close()
    assert names[True] == {"state/tokens.json", "state/users.json", "state/other.json"}
    assert names[False] == {"state/other.json"}
    assert not is_gateway_data("sessions.json")
