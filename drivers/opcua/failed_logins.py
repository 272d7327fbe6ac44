"""Rate limit for password guessing that one misconfigured client cannot turn against other users.

Failures are counted for each user name at each host. A host that fails with many different names must also
wait before it tries another name. That wait does not apply to users who have logged in from the host before.
"""

from __future__ import annotations

import logging
from typing import Final, TypeVar

import msgspec

from drivers.opcua.services import ServiceError
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.backoff import backoff_delay
from gateway.core.clock import NS_PER_S

GUESSES: Final = 5  # failures until the first wait
WAIT_S_MAX: Final = 300
FORGET_NS: Final = 3600 * NS_PER_S  # without a new failure, a count starts from zero after this time
HOSTS_MAX: Final = 256
USERS_MAX: Final = 64  # for each host
NAME_MAX: Final = 64  # characters of a user name that are kept

_log = logging.getLogger("gateway.opcua")
T = TypeVar("T")


class _Failures(msgspec.Struct):
    count: int = 0
    until_ns: int = 0  # no password is checked before this time

    def add(self, now_ns: int) -> None:
        self.count = 1 if now_ns - self.until_ns > FORGET_NS else self.count + 1
        wait_s = backoff_delay(1, self.count - GUESSES, limit=WAIT_S_MAX) if self.count >= GUESSES else 0
        self.until_ns = now_ns + wait_s * NS_PER_S


class _Host(msgspec.Struct):
    users: dict[str, _Failures] = {}  # names that it has used, with or without success
    new_names: _Failures = msgspec.field(default_factory=_Failures)  # names whose first attempt failed


class FailedLogins:
    """The failed logins of one server. Times are monotonic."""

    def __init__(self, link: str) -> None:
        self._link: Final = link
        self._hosts: Final[dict[str, _Host]] = {}

    def check(self, host: str, user: str, now_ns: int) -> None:
        """Raise `ServiceError` while this user has to wait at this host."""
        known, user = self._hosts.get(host), user[:NAME_MAX]
        if known is None:
            return
        failures = known.users.get(user, known.new_names)
        if now_ns < failures.until_ns:
            cause = "wrong user names or passwords" if failures is known.new_names else "wrong passwords"
            wait_s = (failures.until_ns - now_ns) // NS_PER_S + 1
            raise ServiceError(
                StatusCode.BadUserAccessDenied, f"user {user!r}: too many {cause}: wait {wait_s} s"
            )

    def record(self, host: str, user: str, now_ns: int, *, is_right: bool) -> None:
        """Record the result of a password check, and log when a client first has to wait."""
        known, user = _use(self._hosts, host, _Host(), HOSTS_MAX), user[:NAME_MAX]
        is_new = user not in known.users
        failures = _use(known.users, user, _Failures(), USERS_MAX)
        if is_right:
            known.users[user] = _Failures()
            return
        facts = {"link": self._link, "client": host, "user": user}
        failures.add(now_ns)
        if failures.count == GUESSES:
            _log.warning(
                "too many wrong passwords: this user must wait at this host, even with the right password",
                extra=facts,
            )
        if is_new:
            known.new_names.add(now_ns)
            if known.new_names.count == GUESSES:
                _log.warning("too many user names failed: new users must wait at this host", extra=facts)


def _use(entries: dict[str, T], key: str, default: T, limit: int) -> T:
    """Return the entry for `key`. The least recently used entry makes room for a new one."""
    entry = entries.pop(key, default)
    if len(entries) >= limit:
        del entries[next(iter(entries))]
    entries[key] = entry
    return entry
